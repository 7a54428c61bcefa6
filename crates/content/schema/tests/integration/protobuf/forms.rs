//! Spellings, forms and imports.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::FileDescriptorProto;
use thalweg_schema::{Form, Format, Schema, Strictness};

use super::{EVERYTHING, FORMS, forms, lenient, parse, proto3, refusal, schema};

const UNSORTED: &str = r#"syntax = "proto3"; package p;
    import "google/type/date.proto"; import "google/protobuf/any.proto";
    option java_package = "j"; option go_package = "g";
    enum Z { Z0 = 0; TWO = 2; ONE = 1; }
    message B { reserved 9, 7 to 8; reserved "y", "x";
        map<int32, Z> late = 4; message In {} map<bool, A> early = 1;
        oneof o { In c = 5; google.type.Date b = 2; } optional string a_b = 3 [json_name = "aB"]; }
    enum Y { Y0 = 0; } message A {}"#;

const SORTED_HEAD: &str = r#"syntax = "proto3";
package p;

import "google/protobuf/any.proto";
import "google/type/date.proto";

option java_package = "j";
option go_package = "g";

"#;

#[test]
fn identity_and_normalized_never_change() {
    let identity = r#"message B {
  reserved 9, 7 to 8;
  reserved "y", "x";
  map<int32, .p.Z> late = 4;
  message In {}
  map<bool, .p.A> early = 1;
  oneof o {
    .p.B.In c = 5;
    .google.type.Date b = 2;
  }
  optional string a_b = 3;
}

message A {}

enum Y {
  Y0 = 0;
}

enum Z {
  Z0 = 0;
  TWO = 2;
  ONE = 1;
}
"#;
    let normalized = r#"message B {
  reserved 7 to 9;
  reserved "x", "y";
  map<bool, .p.A> early = 1;
  oneof o {
    .google.type.Date b = 2;
    .p.B.In c = 5;
  }
  optional string a_b = 3;
  message In {}
  map<int32, .p.Z> late = 4;
}

message A {}

enum Y {
  Y0 = 0;
}

enum Z {
  Z0 = 0;
  ONE = 1;
  TWO = 2;
}
"#;
    let schema = schema(UNSORTED);
    assert_eq!(schema.text(Form::Identity), format!("{SORTED_HEAD}{identity}"));
    assert_eq!(schema.text(Form::Normalized), format!("{SORTED_HEAD}{normalized}"));
}

#[test]
fn every_construct_is_printed_as_it_was_read() {
    assert_eq!(schema(EVERYTHING).text(Form::Stored), EVERYTHING);
}

#[test]
fn each_form_parses_to_itself() {
    for (text, form) in
        [EVERYTHING, UNSORTED].into_iter().flat_map(|it| FORMS.map(|form| (it, form)))
    {
        let printed = schema(text).text(form);
        for strictness in [Strictness::Strict, Strictness::Lenient] {
            let again = Schema::parse(Format::Protobuf, &printed, &[], strictness).unwrap();
            assert_eq!(again.text(form), printed);
        }
    }
}

#[test]
fn a_descriptor_has_the_forms_of_its_text() {
    for text in [EVERYTHING, UNSORTED] {
        let given = schema(text);
        let serialized = schema(&given.serialized("any/name.proto").unwrap());
        // Only a descriptor gets placeholders in its stored form.
        assert_eq!(forms(&serialized)[1..], forms(&given)[1..]);
    }
    // This is what `protoc` generates for Python.
    assert_eq!(schema(include_str!("everything.base64")).text(Form::Stored), EVERYTHING);
}

#[test]
fn the_descriptor_has_the_given_name_and_resolved_fields() {
    let bytes = BASE64_STANDARD.decode(schema(UNSORTED).serialized("x.proto").unwrap()).unwrap();
    let file = FileDescriptorProto::decode(&bytes[..]).unwrap();
    assert_eq!((file.name(), file.syntax(), &file.source_code_info), ("x.proto", "proto3", &None));
    assert_eq!(file.dependency, ["google/type/date.proto", "google/protobuf/any.proto"]);
    let fields = &file.message_type[0].field;
    assert_eq!((fields[2].type_name(), fields[4].json_name()), (".p.B.In", "aB"));
}

#[test]
fn spelling_does_not_change_the_forms() {
    let plain = proto3(
        r#"import "confluent/meta.proto"; message A {
        map<string, A> by_name = 1 [deprecated = true, (confluent.field_meta) = { doc: "d" tags: ["x", "y"] }]; }"#,
    );
    let saved = "\u{feff}// a \"\r\nsyntax /* { */ = 'proto3';\r\npackage p;;\r\nimport 'confluent/' 'meta.proto';
        message A { repeated p.A.ByNameEntry by_name = 0x1 [(confluent.field_meta).tags = 'x', json_name = 'byName',
            (.confluent.field_meta).doc = '\\x64', (confluent.field_meta).tags = 'y', deprecated = true]; // }
        message ByNameEntry { option map_entry = true; string key = 1; .p.A value = 2; } }";
    assert_eq!(forms(&schema(saved)), forms(&schema(&plain)));
}

#[test]
fn the_package_io_confluent_does_not_hide_the_meta_options() {
    let text = "package io.confluent; import 'confluent/meta.proto'; option (confluent.file_meta).doc = 'd';";
    assert_eq!(forms(&schema(text)), forms(&schema(&text.replace('(', "(."))));
}

#[test]
fn no_form_hides_a_message_that_has_moved() {
    let pairs = [
        ("message A {} message B {}", "message B {} message A {}"),
        (
            "message A { message I {} map<int32, A> m = 1; }",
            "message A { map<int32, A> m = 1; message I {} }",
        ),
    ];
    for (a, b) in pairs {
        let normalized = |text| lenient(&proto3(text)).text(Form::Normalized);
        assert_ne!(normalized(a), normalized(b));
    }
}

#[test]
fn references_come_in_either_spelling_and_pass_on_public_imports() {
    let d = schema(&proto3("message D { int32 n = 1; }")).serialized("other.proto").unwrap();
    let (c, b) = (proto3("import public 'd';"), proto3("import public 'c';"));
    let text = proto3("import 'b'; message A { D d = 1; }");
    let linked = parse(&text, &[("d", &d), ("c", &c), ("b", &b)]).unwrap();
    assert_eq!(linked.decode(&[0, 10, 2, 8, 7]).unwrap(), r#"{"d":{"n":7}}"#);
    let private = parse(&text, &[("d", &d), ("b", &proto3("import 'd';"))]);
    assert_eq!(private.err().unwrap().0, "line 1: name 'p.D' is not defined");
}

#[test]
fn built_in_files_need_no_reference_and_a_reference_wins() {
    let google = "calendar_period color date datetime dayofweek decimal expr fraction interval latlng \
        localized_text money month phone_number postal_address quaternion timeofday";
    let google: String =
        google.split(' ').map(|it| format!("import 'google/type/{it}.proto';")).collect();
    schema(&proto3(&format!(
        "{google} import 'confluent/types/decimal.proto'; import 'confluent/type/variant.proto';
        import 'google/protobuf/api.proto'; message A {{ confluent.type.Decimal d = 1; }}"
    )));
    let text = proto3(
        "import 'google/protobuf/timestamp.proto'; message A { google.protobuf.Timestamp t = 1; }",
    );
    let other = "package google.protobuf; message Timestamp { optional bool on = 1; }";
    let linked = parse(&text, &[("google/protobuf/timestamp.proto", other)]).unwrap();
    assert_eq!(linked.decode(&[0, 10, 2, 8, 1]).unwrap(), r#"{"t":{"on":true}}"#);
}

#[test]
fn refusals_say_what_and_where() {
    for (text, error) in [
        (" \n", "it is empty"),
        ("// c\nedition = '2023';", "editions are not supported: use proto2 or proto3"),
        ("import 'Cargo.toml';", r#"the import "Cargo.toml" has no reference"#),
        ("import 'google/type/x.proto';", r#"the import "google/type/x.proto" has no reference"#),
        ("import 'a'; import 'a';", r#"an import is empty, too long or repeated: "a""#),
        ("/*\n*/ message A {\n optional B b = 1; }", "line 3: name 'B' is not defined"),
        ("message A {\n optional int32 = 1; }", "line 2:17: expected an identifier, but found '='"),
        (
            "message A {\n optional int32 a = 1;\n",
            "line 2: expected a message field, oneof, reserved range, enum, message, option or '}', but reached end of file",
        ),
        ("message A { reserved 'a'; optional A a = 1; }", r#"A uses the reserved name "a""#),
        ("message A { reserved 1 to 5, 5; }", "A has ranges that are empty or overlap"),
        ("option a = 'b;", "line 1: a string does not end, or has a bad escape"),
        ("abcd", "it is neither .proto text nor a file descriptor in base64"),
    ] {
        assert_eq!(refusal(text), error);
    }
    let cycle = parse("import 'a';", &[("a", "import 'b';"), ("b", "import 'a';")]);
    assert_eq!(cycle.err().unwrap().0, r#""a" imports itself"#);
}

#[test]
fn an_imported_schema_with_an_undeclared_option_keeps_its_text_and_can_be_imported() {
    let text = "message A { optional int32 a = 1 [(unknown) = 1, deprecated = true]; }";
    assert_eq!(refusal(text), "line 1: name 'unknown' is not defined");
    let [stored, rest @ ..] = forms(&lenient(text));
    assert_eq!(stored, text);
    assert_eq!(rest, forms(&schema(&text.replace("(unknown) = 1, ", "")))[1..]);
    let user = parse("import 'a'; message B { optional A a = 1; }", &[("a", text)]).unwrap();
    assert_eq!(user.decode(&[0, 10, 2, 8, 7]).unwrap(), r#"{"a":{"a":7}}"#);
}

#[test]
fn confluents_options_need_no_import() {
    let row = "message Row { int32 n = 1 [(confluent.field_meta) = { params: [{ key: 'scale', value: '2' }] }]; }";
    let whole = schema(&proto3(&format!("import 'confluent/meta.proto'; {row}")));
    assert_eq!(forms(&schema(&proto3(row))), forms(&whole));
    assert_eq!(forms(&lenient(&proto3(row))), forms(&whole));

    let bytes = BASE64_STANDARD.decode(whole.serialized("").unwrap()).unwrap();
    let import = b"\x1a\x14confluent/meta.proto";
    let at = bytes.windows(import.len()).position(|it| it == import).unwrap();
    let descriptor = BASE64_STANDARD.encode([&bytes[..at], &bytes[at + import.len()..]].concat());
    assert_eq!(forms(&schema(&descriptor)), forms(&whole));
}

#[test]
fn descriptor_proto_can_be_a_schema_but_replaces_nothing() {
    let name = "google/protobuf/descriptor.proto";
    let file = DescriptorPool::global().get_file_by_name(name).unwrap();
    let stored = schema(&BASE64_STANDARD.encode(file.encode_to_vec())).text(Form::Stored);
    assert!(stored.contains("message FieldOptions {"), "{stored}");
    assert_eq!(schema(&stored).text(Form::Stored), stored);

    let odd = "package google.protobuf; message FieldOptions { optional string deprecated = 1 [deprecated = true]; }";
    schema(odd);
    let user =
        format!("import '{name}'; message A {{ optional int32 a = 1 [deprecated = true]; }}");
    assert_eq!(forms(&parse(&user, &[(name, odd)]).unwrap()), forms(&schema(&user)));
    let error = parse("import 'other';", &[("other", odd)]).err().unwrap().0;
    assert!(error.ends_with(&format!("built in: import {name}")), "{error}");
}

#[test]
fn any_line_end_ends_a_comment() {
    let text =
        "// Orders.\nsyntax = 'proto3';\nmessage A {\n  int32 a = 1; // One.\n  int32 b = 2;\n}\n";
    for saved in [text.replace('\n', "\r"), text.replace('\n', "\r\n"), text.replace(".\n", ".\r")]
    {
        assert_eq!(forms(&schema(&saved)), forms(&schema(text)));
    }
    assert!(refusal("// c\rmessage A {\r optional B b = 1; }").starts_with("line 3:"));
}
