//! Schemas and data that are deep, huge or broken.

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message;
use prost_reflect::prost_types::{
    DescriptorProto, FileDescriptorProto, FileOptions, UninterpretedOption,
};
use thalweg_schema::{Form, Schema};

use super::data::KNOWN;
use super::{FORMS, parse, proto3, refusal, schema};

/// It imports nothing, so it is quick to parse.
const COMPACT: &str = r#"package p; option java_package = "j"; message A { reserved 9; extensions 20 to 29;
    optional bytes b = 1 [default = "\001"]; map<string, A> m = 2; oneof o { E e = 3; group G = 4 {} }
    message N {} optional N n = 5; } enum E { X = 0; } extend A { repeated int32 x = 20 [packed = true]; }
    service S { rpc R(A) returns (stream A); }"#;

static DESCRIPTOR: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let text = schema(COMPACT).serialized("a").expect("it is Protobuf");
    BASE64_STANDARD.decode(text).expect("it is base64")
});

fn edited(edit: impl FnOnce(&mut FileDescriptorProto)) -> String {
    let mut file = FileDescriptorProto::decode(&DESCRIPTOR[..]).expect("it is a descriptor");
    edit(&mut file);
    BASE64_STANDARD.encode(file.encode_to_vec())
}

#[test]
fn a_descriptor_cannot_inject_text() {
    let name = edited(|it| it.message_type[0].name = Some("A {} message B".into()));
    assert_eq!(refusal(&name), r#""A {} message B" is not a valid name"#);
    assert_eq!(
        refusal(&edited(|it| it.package = Some("p;".into()))),
        r#""p;" is not a valid name"#
    );
    let option = edited(|it| {
        it.options.get_or_insert_default().java_package = Some("\";\nmessage B {} //".into())
    });
    let expected =
        schema(COMPACT).text(Form::Stored).replace(r#""j""#, r#""\";\nmessage B {} //""#);
    assert_eq!(schema(&option).text(Form::Stored), expected);
}

#[test]
fn descriptors_that_no_compiler_writes_are_refused() {
    let uninterpreted_option = vec![UninterpretedOption::default()];
    let options = Some(FileOptions { uninterpreted_option, ..Default::default() });
    for (text, error) in [
        (
            edited(|it| it.syntax = Some("editions".into())),
            "editions are not supported: use proto2 or proto3",
        ),
        (edited(|it| it.options = options), "the descriptor has uninterpreted options"),
        (edited(|it| it.public_dependency = vec![-1]), "an import is missing"),
        (
            edited(|it| it.message_type[0].nested_type[0].field.clear()),
            "p.A.MEntry is a map entry, and must have only a key and a value",
        ),
        (
            edited(|it| it.message_type[0].field[3].type_name = Some(".p.A".into())),
            "the group g must have a message of its name beside it",
        ),
        (
            edited(|it| it.message_type[0].field[0].default_value = Some(r"\777".into())),
            "the default of p.A.b has a bad escape",
        ),
        (
            edited(|it| it.message_type[0].nested_type.swap(0, 1)),
            "no .proto text means the same as this schema",
        ),
        (
            BASE64_STANDARD.encode([&DESCRIPTOR[..], b"\x42\x03\xc0\x3e\x01"].concat()),
            "no import declares the option 1000 of google.protobuf.FileOptions",
        ),
    ] {
        assert_eq!(refusal(&text), error);
    }
}

#[test]
fn deep_schemas_are_refused() {
    let nested = |depth| "message A {".repeat(depth) + &"}".repeat(depth);
    schema(&schema(&nested(31)).serialized("a").unwrap());
    let descriptor = |depth| {
        let outer = |inner| {
            vec![DescriptorProto {
                name: Some("A".into()),
                nested_type: inner,
                ..Default::default()
            }]
        };
        edited(|it| it.message_type = (0..depth).fold(Vec::new(), |inner, _| outer(inner)))
    };
    assert_eq!(refusal(&descriptor(99)), "the file has more than 31 levels of messages");
    assert_eq!(
        refusal(&descriptor(200)),
        "it is neither .proto text nor a file descriptor in base64"
    );
    let option = |value: String| {
        format!(
            "import 'google/protobuf/descriptor.proto'; message R {{ optional R r = 1; }} \
            extend google.protobuf.FileOptions {{ optional R r = 5000; }} option (r){value};"
        )
    };
    schema(&option(format!("= {{ {} {} }}", "r <".repeat(39), ">".repeat(39))));
    for text in [
        nested(50_000),
        option(format!("= {{ {} }}", "r <".repeat(50_000))),
        option(".r".repeat(50_000) + "= {}"),
    ] {
        assert_eq!(refusal(&text), "line 1: it is nested more than 40 deep");
    }
}

#[test]
fn schemas_that_would_multiply_their_size_are_refused() {
    let ranges: String = (1..100).map(|n| format!("{n},")).collect();
    let shared = format!("message A {{ extensions {ranges} 100 [a = 1]; }}");
    assert_eq!(refusal(&shared), "line 1: too many ranges share their options");
    assert_eq!(refusal(&format!("extend {} {{}}", "A".repeat(5000))), "line 1: a name is too long");
    let fields: String = (1..2100).map(|n| format!("A f{n} = {n};")).collect();
    let long = format!("syntax = 'proto3'; package {}; message A {{ {fields} }}", "p".repeat(490));
    assert_eq!(refusal(&long), "with full type names it has more than 1000000 bytes");
}

#[test]
fn long_strings_and_blanks_fit_the_stack() {
    let (text, blanks) = ("é".repeat(30_000), " \n".repeat(30_000));
    schema(&format!(
        "import 'confluent/meta.proto'; {blanks} option (confluent.file_meta) = {{ doc: '{text}' }};"
    ));
}

#[test]
fn many_fields_and_many_errors_take_linear_time() {
    let wide = |kind: &str| {
        let fields: String =
            (1..5000).map(|n| format!("{kind} f{n} = {n} [deprecated = true];\n")).collect();
        proto3(&format!("message A {{ {fields} }}"))
    };
    assert_eq!(schema(&wide("A")).decode(&[0, 10, 0]).unwrap(), r#"{"f1":{}}"#);
    assert_eq!(refusal(&wide("B")), "line 1: name 'B' is not defined");
}

#[test]
fn a_chain_of_references_can_be_as_long_as_the_limit() {
    let file = |n: usize| {
        (n.to_string(), if n == 0 { "message A {}".into() } else { format!("import '{}';", n - 1) })
    };
    let files: Vec<(_, String)> = (0..1000).map(file).collect();
    let references: Vec<_> = files.iter().map(|it| (it.0.as_str(), it.1.as_str())).collect();
    parse("import '999';", &references).unwrap();
}

#[test]
fn data_is_as_deep_as_json_may_be() {
    let chain = schema(&proto3("message A { A a = 1; }"));
    let json = r#"{"a":"#.repeat(99) + "{}" + &"}".repeat(99);
    let data = chain.encode(&json, None).unwrap();
    assert_eq!(chain.decode(&data).unwrap(), json);
    let mut deeper = vec![0];
    prost::encoding::bytes::encode(1, &data[1..].to_vec(), &mut deeper);
    let error = format!("A{}: it is nested more than 100 deep", ".a".repeat(100));
    assert_eq!(chain.decode(&deeper).unwrap_err().0, error);
    let lists = format!(r#"{{"v":{}{}}}"#, "[".repeat(99), "]".repeat(99));
    assert_eq!(KNOWN.decode(&KNOWN.encode(&lists, None).unwrap()).unwrap(), lists);
}

#[test]
fn large_output_loses_its_defaults_and_then_is_refused() {
    let name = "n".repeat(400);
    let list = schema(&proto3(&format!("message A {{ repeated A a = 1; bool {name} = 2; }}")));
    let record = |item: &[u8]| [vec![0], item.repeat(2000)].concat();
    let empty = format!(r#"{{"a":[{}]}}"#, ["{}"; 2000].join(","));
    assert_eq!(list.decode(&record(&[10, 0])).unwrap(), empty);
    let error = list.decode(&record(&[10, 2, 16, 1])).unwrap_err().0;
    assert!(error.ends_with(": its JSON has more than 518176 bytes"), "{error}");
}

/// Each edit overwrites a byte with a new one, or with another of the input.
fn mutate(bytes: &[u8], edits: &[(Index, Index, Option<u8>)]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for (target, source, new) in edits {
        let (at, copied) = (target.index(bytes.len()), *source.get(&bytes));
        bytes[at] = new.unwrap_or(copied);
    }
    bytes
}

fn edits() -> impl Strategy<Value = Vec<(Index, Index, Option<u8>)>> {
    prop::collection::vec(any::<(Index, Index, Option<u8>)>(), 1..3)
}

fn is_stable(parsed: &Schema) -> bool {
    FORMS.into_iter().all(|form| schema(&parsed.text(form)).text(form) == parsed.text(form))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_mutated_schema_is_refused_or_has_stable_forms(edits in edits()) {
        let text = String::from_utf8_lossy(&mutate(COMPACT.as_bytes(), &edits)).into_owned();
        for text in [text, BASE64_STANDARD.encode(mutate(&DESCRIPTOR, &edits))] {
            prop_assert!(parse(&text, &[]).ok().is_none_or(|it| is_stable(&it)));
        }
    }

    #[test]
    fn mutated_data_is_refused_or_can_be_written_again(edits in edits()) {
        let json = r#"{"t":"2020-01-01T00:00:00.5Z","d":"-1.5s","m":"aB,c","s":{"a":[1,null,"x"]},"w":1,
            "a":{"@type":"/google.protobuf.p.K","v":true}}"#;
        let _ = KNOWN.encode(&String::from_utf8_lossy(&mutate(json.as_bytes(), &edits)), None);
        let body = mutate(&KNOWN.encode(json, None).unwrap()[1..], &edits);
        if let Ok(json) = KNOWN.decode(&[vec![0], body].concat()) {
            prop_assert_eq!(KNOWN.decode(&KNOWN.encode(&json, None).unwrap()).unwrap(), json);
        }
    }
}
