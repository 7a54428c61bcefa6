//! Which texts find a stored schema. The stored texts have the changes that Confluent's registry 8.3 makes.

use thalweg_schema::{Form, Format, Likeness, Schema, Search, Source, Strictness};

/// The least that a search needs to find a schema.
#[derive(Debug, PartialEq)]
enum Needs {
    Nothing,
    Normalize,
    LastResort,
    Both,
    NotFound,
}

fn needs(format: Format, sent: &str, known: &str, references: &[Source<'_>]) -> Needs {
    let stored =
        Schema::parse(format, known, references, Strictness::Lenient).expect("it is valid");
    let known = Likeness::of(format, &stored.text(Form::Stored), references).expect("it is valid");
    let sent = Likeness::of(format, sent, &[]).expect("it is valid");
    let searches = [
        (false, false, Needs::Nothing),
        (true, false, Needs::Normalize),
        (false, true, Needs::LastResort),
        (true, true, Needs::Both),
    ];
    let found = searches.into_iter().find(|&(normalizes, is_last_resort, _)| {
        sent.finds(&known, Search { normalizes, is_last_resort })
    });
    found.map_or(Needs::NotFound, |it| it.2)
}

fn descriptor(text: &str) -> String {
    Schema::parse(Format::Protobuf, text, &[], Strictness::Lenient)
        .expect("it is valid")
        .serialized("")
        .expect("it is valid")
}

#[test]
fn protobuf_is_found_whatever_the_old_registry_has_moved_or_lost() {
    let message = |parts: &[&str]| format!("message M {{ {} }}", parts.join(" "));
    let (oneof, a, b) =
        ("oneof o { int32 x = 1; }", "optional int32 a = 2;", "optional int32 b = 3;");
    let (map, inner) = ("map<int32, int32> m = 4;", "message In {}");
    let entry = "repeated MEntry m = 4; message MEntry { option map_entry = true; optional int32 key = 1; optional int32 value = 2; }";
    let option = "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FieldOptions { optional bool own = 5000; }";
    let [marked, unmarked] = ["optional int32 a = 2 [(own) = true];", a]
        .map(|it| format!("{option} {}", message(&[it])));
    let default = |it: &str| message(&[&format!("optional double d = 1 [default = {it}];")]);
    let with_meta = message(&["optional int32 a = 2 [(confluent.field_meta).doc = 'd'];"]);
    for (sent, known, wanted) in [
        (descriptor(&message(&[oneof, a])), message(&[a, oneof]), Needs::Nothing),
        (message(&[b, a]), message(&[a, b]), Needs::Normalize),
        (message(&[a]), message(&[b]), Needs::NotFound),
        (message(&[inner, map]), message(&[map, inner]), Needs::Nothing),
        (message(&[inner, entry]), message(&[map, inner]), Needs::Normalize),
        (message(&[inner, entry]), message(&[entry, inner]), Needs::NotFound),
        ("message A {} message B {}".into(), "message B {} message A {}".into(), Needs::NotFound),
        (descriptor(&marked), unmarked.clone(), Needs::LastResort),
        (marked.clone(), unmarked.clone(), Needs::NotFound),
        (descriptor(&unmarked), marked, Needs::NotFound),
        (with_meta, message(&[a]), Needs::LastResort),
        ("enum E { B = 2; A = 1; }".into(), "enum E { A = 1; B = 2; }".into(), Needs::Both),
        (default("0.12345"), default("0.123"), Needs::Both),
    ] {
        assert_eq!(needs(Format::Protobuf, &sent, &known, &[]), wanted, "{sent} and {known}");
    }
}

#[test]
fn avro_is_found_with_its_references_written_out() {
    let record = |name: &str, of: &str| {
        format!(r#"{{"type":"record","name":"shop.{name}","fields":[{{"name":"a","type":{of}}}]}}"#)
    };
    let (city, home) = (record("City", r#""string""#), record("Home", r#"["null","City"]"#));
    let references = [Source { name: "city", text: &city }, Source { name: "home", text: &home }];
    let whole = record("User", &home.replace(r#""City""#, &city));
    let float = |default| record("F", &format!(r#""float","default":{default}"#));
    for (sent, known, wanted) in [
        (whole.clone(), record("User", r#""Home""#), Needs::Nothing),
        (whole.replace("string", "bytes"), record("User", r#""Home""#), Needs::NotFound),
        (float("0.123456789123"), float("0.12345679"), Needs::Normalize),
        (float("0.1"), float("0.2"), Needs::NotFound),
    ] {
        assert_eq!(needs(Format::Avro, &sent, &known, &references), wanted, "{sent}");
    }
}

#[test]
fn json_schema_is_found_with_its_numbers_spelled_otherwise() {
    let needs = |sent, known| needs(Format::Json, sent, known, &[]);
    assert_eq!(
        needs(r#"{"minimum":1.50,"maximum":1e3}"#, r#"{"maximum":1E+3,"minimum":1.5}"#),
        Needs::Nothing
    );
    assert_eq!(needs(r#"{"minimum":1.5}"#, r#"{"minimum":1.51}"#), Needs::NotFound);
}

#[test]
fn of_a_member_that_an_imported_schema_has_twice_the_last_counts() {
    let text = r#"{"type":"int","title":"a","type":"string","title":"b"}"#;
    for format in [Format::Avro, Format::Json] {
        assert!(Schema::parse(format, text, &[], Strictness::Strict).is_err());
        let schema = Schema::parse(format, text, &[], Strictness::Lenient).unwrap();
        assert_eq!(schema.text(Form::Stored), text);
        assert_eq!(schema.text(Form::Identity), r#"{"title":"b","type":"string"}"#);
    }
}
