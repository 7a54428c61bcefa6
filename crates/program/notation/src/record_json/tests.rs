//! Records to JSON and back, with what could get lost or break a reader.

use proptest::prelude::*;

use super::*;

fn written(value: &[u8], style: Style) -> String {
    let (key, value, headers) = (Some(value), Some(value), vec![(&b"h"[..], Some(value))]);
    let record = Written {
        topic: "t",
        partition: 1,
        offset: 2,
        timestamp_ms: 3,
        key,
        value,
        headers,
        style,
        decoded: None,
    };
    serde_json::to_string(&record).unwrap()
}

fn value_of(json: &str) -> Vec<u8> {
    parse(json).unwrap().value.unwrap().into_owned()
}

#[test]
fn numbers_keep_their_digits_both_ways() {
    let value = r#"{"id": 9007199254740993, "n": 123456789012345678901234567890.10}"#;
    assert_eq!(value_of(&format!(r#"{{"value": {value} }}"#)), value.as_bytes());
    assert!(written(value.as_bytes(), Style::Json).contains(&format!(r#""value":{value},"#)));
    let late = parse(r#"{"value": 9007199254740993, "timestamp_ms": 9007199254740993}"#).unwrap();
    assert_eq!(late.timestamp.unwrap().0, 9_007_199_254_740_993);
    assert_eq!(&*late.value.unwrap(), b"9007199254740993");
}

#[test]
fn only_what_every_reader_can_parse_is_embedded() {
    assert!(written(b"{\r\n \"a\": [1]\r\n}\n", Style::Json).contains(r#""value":{ "a": [1]},"#));
    let deep = "[".repeat(500) + &"]".repeat(500);
    for text in ["404", "null", "\"a\"", "{\"a\":", "[1] [2]", "[\"a\nb\"]", r#"["\ud800"]"#, &deep]
    {
        let record: serde_json::Value =
            serde_json::from_str(&written(text.as_bytes(), Style::Json)).unwrap();
        assert_eq!(record["value"], text);
    }
}

#[test]
fn a_wrong_record_is_named_for_what_it_is() {
    for (json, reason) in [
        (r#"{"user": 1}"#, "unknown field \"user\""),
        (r#"{"key": "k"}"#, "`value` is missing"),
        (r#"{"value": "a", "value_base64": "YQ=="}"#, "either"),
        (r#"{"value_base64": "!"}"#, "`value_base64`"),
        (r#"{"value": "\ud800"}"#, "not text"),
        (r#"{"value": 1, "timestamp_ms": 1.5}"#, "milliseconds"),
        (r#"{"value": 1, "headers": {"a": "b"}}"#, "must be a list"),
        (r#"{"value": 1, "headers": [{"value": "b"}]}"#, "no `key`"),
        (r#"{"value": 1, "value": 2}"#, "`value` is given twice"),
        (
            r#"{"value": 1, "headers": [{"key": "a", "value": "b", "offset": 1}]}"#,
            "a header has only",
        ),
        ("[1]", "not one JSON object"),
    ] {
        let said = parse(json).unwrap_err().to_string();
        assert!(said.contains(reason), "{json}: {said}");
    }
}

proptest! {
    #[test]
    fn what_is_written_as_text_or_base64_reads_back_exactly(
        value in prop_oneof![any::<Vec<u8>>(), "[\\[\\]{}\"\\\\:,0-9a \n]{0,8}".prop_map(String::into_bytes)],
    ) {
        for style in [Style::Text, Style::Base64] {
            let json = written(&value, style);
            let record = parse(&json).unwrap();
            for field in [&record.key, &record.value, &record.headers[0].1] {
                prop_assert_eq!(field.as_deref(), Some(&value[..]));
            }
        }
        let json = written(&value, Style::Json);
        prop_assert!(!json.contains('\n') && parse(&json).is_ok());
    }
}
