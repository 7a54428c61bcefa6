//! Compatibility.

use thalweg_schema::limits::Budget;
use thalweg_schema::{New, Schema};

use super::{parse, proto3, schema};

fn rules(reader: &Schema, writer: &Schema) -> String {
    let faults = reader.cannot_read(writer, New::Reader, &mut Budget::default());
    faults.iter().map(|it| format!("{} {}", it.path, it.rule)).collect::<Vec<_>>().join(", ")
}

fn with_fields(fields: &str) -> Schema {
    schema(&format!("package p; message A {{ {fields} }} message B {{}} enum E {{ E0 = 0; }}"))
}

#[test]
fn scalars_can_change_within_their_family() {
    let families = [
        "int32 uint32 int64 uint64 bool E",
        "sint32 sint64",
        "fixed32 sfixed32",
        "fixed64 sfixed64",
        "string bytes",
        "float",
        "double",
    ];
    let kinds = families.iter().flat_map(|family| family.split(' ').map(move |it| (family, it)));
    let all: Vec<_> =
        kinds.map(|(family, it)| (family, with_fields(&format!("optional {it} a = 1;")))).collect();
    for (ours, reader) in &all {
        for (theirs, writer) in &all {
            let expected = if ours == theirs { "" } else { "A.a FIELD_SCALAR_KIND_CHANGED" };
            assert_eq!(rules(reader, writer), expected);
        }
    }
}

#[test]
fn each_change_of_fields_has_its_verdict() {
    let (a, two) = ("optional int32 a = 1;", "optional int32 a = 1; optional int32 b = 2;");
    let both = "oneof o { int32 a = 1; int32 b = 2; }";
    for (writer, reader, expected) in [
        (a, two, ""),
        (two, "optional int32 renamed = 1;", ""),
        (a, "repeated int32 a = 1;", ""),
        ("repeated int32 a = 1;", a, "A.a FIELD_NUMERIC_LABEL_CHANGED"),
        ("repeated string a = 1; repeated A b = 2;", "optional bytes a = 1; optional A b = 2;", ""),
        (a, "optional B a = 1;", "A.a FIELD_KIND_CHANGED"),
        ("optional A a = 1;", "optional B a = 1;", "A.a FIELD_NAMED_TYPE_CHANGED"),
        ("map<int32, B> a = 1;", "map<int64, B> renamed = 1;", ""),
        ("map<int32, B> a = 1;", "", ""),
        ("map<int32, B> a = 1;", "map<string, B> a = 1;", "A.a FIELD_SCALAR_KIND_CHANGED"),
        ("map<int32, B> a = 1;", "map<int32, A> a = 1;", "A.a FIELD_NAMED_TYPE_CHANGED"),
        ("map<int32, B> a = 1;", "repeated B a = 1;", "A.a FIELD_KIND_CHANGED"),
        ("optional group G = 1 {}", "message G {} optional G g = 1;", "A.g FIELD_KIND_CHANGED"),
        ("", "required int32 a = 1;", "A.a REQUIRED_FIELD_ADDED"),
        (a, "required int32 a = 1;", "A.a REQUIRED_FIELD_ADDED"),
        ("required int32 a = 1;", a, ""),
        ("required int32 a = 1;", "", "A.a REQUIRED_FIELD_REMOVED"),
        (a, both, ""),
        (both, two, ""),
        (both, "", ""),
        (both, "oneof renamed { int32 a = 1; int32 b = 2; int32 c = 3; }", ""),
        (both, "oneof o { int32 a = 1; }", "A.b ONEOF_FIELD_REMOVED"),
        (two, both, "A.o MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
        (
            "oneof o { int32 a = 1; } optional int32 b = 2;",
            both,
            "A.o FIELD_MOVED_TO_EXISTING_ONEOF",
        ),
        (
            "oneof o { int32 a = 1; } oneof q { int32 b = 2; }",
            both,
            "A.o FIELD_MOVED_TO_EXISTING_ONEOF",
        ),
        ("", "message N {}", ""),
        ("message N { message M {} } enum F { F0 = 0; }", "", "A.N MESSAGE_REMOVED"),
    ] {
        assert_eq!(
            rules(&with_fields(reader), &with_fields(writer)),
            expected,
            "{writer} to {reader}"
        );
    }
}

#[test]
fn optional_in_proto3_is_no_oneof() {
    let plain = schema(&proto3("message A { int32 a = 1; }"));
    let optional = schema(&proto3("message A { optional int32 a = 1; optional int32 b = 2; }"));
    assert_eq!([rules(&plain, &optional), rules(&optional, &plain)], ["", ""]);
}

#[test]
fn changes_are_followed_into_references() {
    let linked = |kind: &str| {
        let inner =
            format!("package q; message R {{ map<int32, R> next = 1; optional {kind} n = 2; }}");
        parse(&proto3("import 'r'; message A { map<int32, q.R> r = 1; }"), &[("r", &inner)])
            .unwrap()
    };
    assert_eq!(rules(&linked("int64"), &linked("int32")), "");
    assert_eq!(rules(&linked("string"), &linked("int32")), "q.R.n FIELD_SCALAR_KIND_CHANGED");
}

#[test]
fn faults_are_worded_for_the_new_schema() {
    let old = schema(&proto3("message A { int32 a = 1; }"));
    let new = schema(&proto3("message A { repeated string b = 1; } message B {}"));
    let words = |reader: &Schema, writer, side| {
        let faults = reader.cannot_read(writer, side, &mut Budget::default());
        faults.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let changed = "A.b: field 1 is repeated string in the new schema and int32 in the old schema \
        (FIELD_SCALAR_KIND_CHANGED); keep it as int32, and add a field with a new number";
    assert_eq!(words(&new, &old, New::Reader), [changed]);
    let added =
        "B: the old schema lacks this message (MESSAGE_REMOVED); declare it in an imported file";
    assert_eq!(words(&old, &new, New::Writer), [added, changed]);
    let moved = "the package is \"\" in the new schema and \"p\" in the old schema (PACKAGE_CHANGED); keep the old package";
    assert_eq!(words(&schema("message A {}"), &old, New::Reader), [moved]);
}

#[test]
fn faults_and_work_are_bounded() {
    let wide = |kind| {
        with_fields(&(1..=1000).map(|n| format!("optional {kind} f{n} = {n};")).collect::<String>())
    };
    let (reader, writer, mut budget) = (wide("int32"), wide("string"), Budget::default());
    assert_eq!(reader.cannot_read(&writer, New::Reader, &mut budget).len(), 20);
    let empty = with_fields("");
    let first = (0..2000).find_map(|_| empty.cannot_read(&reader, New::Reader, &mut budget).pop());
    assert_eq!(first.unwrap().rule, "TOO_COMPLEX");
}
