//! Which source decides a setting, and where a secret may be sent.

use super::*;

fn merged(layers: [&str; 3]) -> Result<(Bootstrap, Option<Source>), String> {
    let layer = |text: &str| Profile::parse(&format!("[a]\n{}", text.replace(' ', "\n")), "a");
    merge(layers.map(|text| layer(text).unwrap()))
}

#[test]
fn a_flag_wins_over_the_profile_and_the_profile_over_a_variable() {
    let (bootstrap, source) = merged([
        "user='ann'",
        "bootstrap='https://prod:1' user='bob' ca='prod.pem'",
        "bootstrap='https://dev:1' ca='dev.pem' password_file='pw' token_file='token'",
    ])
    .unwrap();
    assert_eq!(bootstrap.uri, "https://prod:1");
    assert_eq!(bootstrap.files.roots, Some("prod.pem".into()));
    assert_eq!(source, Some(Source::Password { user: "ann".into(), file: Some("pw".into()) }));

    let profile = "bootstrap='https://prod:1' user='bob' password_file='pw'";
    let (_, source) = merged(["token_file='token'", profile, ""]).unwrap();
    assert_eq!(source, Some(Source::Token("token".into())));
}

#[test]
fn a_secret_goes_only_over_tls_or_to_loopback() {
    for login in ["user='ann'", "token_file='token'"] {
        let at = |address: &str| merged([login, &format!("bootstrap='{address}'"), ""]);
        for address in ["localhost:1", "127.3.2.1:1", "[::1]:1", "https://example.com:1"] {
            assert!(at(address).is_ok(), "{address}");
        }
        for address in ["192.0.2.1:1", "http://example.com:1", "127.0.0.1.example.com:1"] {
            assert!(at(address).unwrap_err().contains("use --bootstrap https://"), "{address}");
        }
    }
    assert!(merged(["bootstrap='192.0.2.1:1'", "", ""]).is_ok());
}

#[test]
fn settings_that_do_not_fit_are_named_without_repeating_a_secret() {
    for (flags, advice) in [
        ("user='ann:hunter2'", "must not contain ':'"),
        ("user='ann' token_file='hunter2'", "not both"),
        ("password_file='hunter2'", "needs --user"),
        ("key='hunter2'", "needs --cert"),
    ] {
        let error = merged([flags, "bootstrap='localhost:1'", ""]).unwrap_err();
        assert!(error.contains(advice) && !error.contains("hunter2"), "{error}");
    }
    let error = read_secret("--password-file", Path::new("hunter2")).unwrap_err();
    assert!(error.contains("--password-file") && !error.contains("hunter2"), "{error}");
    for (text, advice) in [
        ("[a]\npassword = 'hunter2'", "line 2: unknown field `password`"),
        ("password = 'hunter2'", "line 1: expected text in quotes"),
        ("[a]\n\nuser = hunter2", "line 3"),
        ("[b]", "the file has [\"b\"]"),
    ] {
        let error = Profile::parse(text, "a").unwrap_err();
        assert!(error.contains(advice) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_pasted_name_is_cleaned() {
    for text in ["ann", "ann\r\n", "\u{feff}ann", "\"ann\"", "User:ann"] {
        assert_eq!(user_name(text).as_deref(), Ok("ann"));
    }
}

#[test]
fn paths_of_a_profile_do_not_depend_on_the_working_directory() {
    let profile = Profile::parse("[a]\nca='ca.pem'\ncert='~/c.pem'\nkey='/k.pem'", "a").unwrap();
    let Profile { ca, cert, key, .. } = profile.anchored("/etc/t".as_ref(), Some("/h".as_ref()));
    assert_eq!([ca, cert, key], ["/etc/t/ca.pem", "/h/c.pem", "/k.pem"].map(|it| Some(it.into())));
}
