//! Messages that are nested beside a map.

use thalweg_schema::Form;

use super::{forms, lenient, proto3, refusal, schema};

const EVENTS: &str =
    "message Paid { int64 cents = 1; } message Owed { int64 debt = 1; string why = 2; }";
const MAP: &str = "map<string, string> tags = 1;";
/// The same map, as Java sends it.
const ENTRY: &str = "repeated TagsEntry tags = 1; message TagsEntry { option map_entry = true; string key = 1; string value = 2; }";
const USES: &str = "Paid paid = 2; Owed owed = 3;";

fn account(parts: &[&str]) -> String {
    proto3(&format!("message Account {{ {} }}", parts.join(" ")))
}

#[test]
fn a_new_schema_has_no_message_behind_a_map_that_only_records_can_use() {
    let inner = "Box box = 2; message Box { int32 n = 1; message Paid { int32 n = 1; } }";
    for parts in [[MAP, EVENTS], [ENTRY, EVENTS], [MAP, inner]] {
        let error = refusal(&account(&parts));
        assert!(error.contains("is nested behind a map") && error.contains("top level"), "{error}");
        lenient(&account(&parts));
    }
    schema(&account(&[EVENTS, MAP]));
    schema(&account(&[MAP, EVENTS, USES]));
    schema(&account(&[MAP, "message Kinds { enum Kind { NONE = 0; } }"]));
}

#[test]
fn placeholders_keep_the_indexes_of_a_sender_that_counts_maps() {
    let stored = r#"syntax = "proto3";
package p;

message Account {
  message PlaceOfTagsEntry {} // Keeps the indexes of the messages below.
  message Paid {
    int64 cents = 1;
  }
  message Owed {
    int64 debt = 1;
    string why = 2;
  }
  map<string, string> tags = 1;
  .p.Account.Paid paid = 2;
  .p.Account.Owed owed = 3;
}
"#;
    let plain = schema(&account(&[MAP, USES, EVENTS]));
    assert!(!plain.text(Form::Stored).contains("PlaceOf"));
    // What Go and Python send if their code is generated from the stored text.
    let by_go = account(&[MAP, USES, "message PlaceOfTagsEntry {}", EVENTS]);
    let renamed = lenient(&stored.replace("PlaceOf", "PlaceAt")).serialized("").unwrap();
    let by_python = replaced(&renamed, "PlaceAt", "PlaceOf");
    let descriptor = plain.serialized("").unwrap();
    for text in [&account(&[ENTRY, USES, EVENTS]), &descriptor, stored, &by_go, &by_python] {
        let [own, rest @ ..] = forms(&schema(text));
        assert_eq!((&own[..], &rest[..]), (stored, &forms(&plain)[1..]), "{text}");
    }
    assert!(!schema(&account(&[EVENTS, ENTRY])).text(Form::Stored).contains("PlaceOf"));
}

fn replaced(descriptor: &str, from: &str, to: &str) -> String {
    use base64::prelude::{BASE64_STANDARD, Engine};
    let mut bytes = BASE64_STANDARD.decode(descriptor).expect("it is base64");
    let at =
        bytes.windows(from.len()).position(|it| it == from.as_bytes()).expect("it has the name");
    bytes[at..at + to.len()].copy_from_slice(to.as_bytes());
    BASE64_STANDARD.encode(bytes)
}

#[test]
fn a_record_is_decoded_only_if_its_message_is_certain() {
    for map in [MAP, ENTRY] {
        let account = lenient(&account(&[map, EVENTS]));
        let decode = |index: u8, data: &[u8]| account.decode(&[&[4, 0, 2 * index], data].concat());
        assert_eq!(decode(0, &[8, 5]).unwrap(), r#"{"cents":5}"#);
        assert_eq!(decode(2, &[8, 5]).unwrap(), r#"{"debt":5,"why":""}"#);
        assert_eq!(decode(1, b"\x08\x05\x12\x01x").unwrap(), r#"{"debt":5,"why":"x"}"#);
        let doubt = decode(1, &[8, 5]).unwrap_err().0;
        assert!(doubt.starts_with("it may be Account.Paid or Account.Owed"), "{doubt}");
        assert!(decode(3, &[]).unwrap_err().0.contains("no message at"));
        assert!(account.encode("{}", Some("Owed")).unwrap_err().0.contains("top level"));
    }
    let account = schema(&account(&[EVENTS, MAP]));
    let data = account.encode(r#"{"debt":5}"#, Some("Owed")).unwrap();
    assert_eq!(data, [4, 0, 2, 8, 5]);
    assert_eq!(account.decode(&data).unwrap(), r#"{"debt":5,"why":""}"#);
}
