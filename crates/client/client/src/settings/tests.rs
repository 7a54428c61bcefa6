//! Tests of the settings, and the check that every table shares.

use std::time::Duration;

use super::*;

/// Every default is in its range and stands in the table of the manual.
pub(crate) fn assert_documented<T: Table>() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/client-settings.md");
    let manual = std::fs::read_to_string(path).unwrap();
    for (name, default) in T::DEFAULTS {
        T::default().set(name, default).unwrap();
        let row = match *default {
            "" => format!("| `{name}` | |"),
            _ => format!("| `{name}` | `{default}` |"),
        };
        assert!(manual.contains(&row), "docs/reference/client-settings.md lacks the row {row}");
    }
}

fn problem(name: &str, value: &str) -> String {
    let error = ClientSettings::default().set(name, value).unwrap_err();
    assert_eq!(error.kind, ErrorKind::InvalidSetting);
    error.message().to_owned()
}

#[test]
fn the_client_settings_are_documented() {
    assert_documented::<ClientSettings>();
}

#[test]
fn an_unknown_name_is_answered_with_the_nearest() {
    assert_eq!(
        problem("REQUEST_TIMEOUT", "1"),
        r#"unknown client setting "REQUEST_TIMEOUT"; did you mean "request.timeout.ms"?"#
    );
    assert_eq!(problem("colour", "red"), r#"unknown client setting "colour""#);
    assert!(!problem("sasl.password=hunter2", "").contains("hunter2"));
}

#[test]
fn a_bad_value_names_the_setting_and_what_is_allowed() {
    assert_eq!(
        problem("request.timeout.ms", "5s"),
        r#"request.timeout.ms: "5s" is not a whole number of milliseconds"#
    );
    assert_eq!(
        problem("receive.message.max.bytes", "7"),
        "receive.message.max.bytes: must be from 1024 to 2147483647, got 7"
    );
    assert!(problem("security.protocol", "TLS").ends_with("SSL, SASL_PLAINTEXT, SASL_SSL"));
}

#[test]
fn pasted_values_are_cleaned_and_secrets_stay_hidden() {
    let mut settings = ClientSettings::default();
    settings.set("\u{feff}sasl.password ", "\u{feff}hunter2\r\n").unwrap();
    settings.set("request.timeout.ms", "9223372036854775807").unwrap();
    assert_eq!(settings.password.as_ref().unwrap().expose(), "hunter2");
    assert_eq!(settings.request_timeout, Duration::from_millis(i32::MAX as u64));
    assert!(!format!("{settings:?}").contains("hunter2"));
}
