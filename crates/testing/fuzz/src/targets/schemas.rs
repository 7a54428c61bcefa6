//! Schemas, and data that claims to have them. An input is a schema's text, a zero byte, and data.

use thalweg_schema::limits::Budget;
use thalweg_schema::{Form, Format, New, Schema, Strictness};

use super::numbered;
use crate::{Seeds, peak};

const BYTES_MAX: usize = 64 << 20;

/// Each with a value that fits it.
const AVRO: [(&str, &str); 3] = [
    (
        r#"{"type":"record","name":"a.Node","fields":[{"name":"id","type":"long","default":1},{"name":"next","type":["null","Node"]},
        {"name":"kind","type":{"type":"enum","name":"Kind","symbols":["A","B"],"default":"A"},"aliases":["sort"]}]}"#,
        r#"{"id":7,"next":{"next":null,"kind":"B"},"kind":"A"}"#,
    ),
    (
        r#"{"type":"map","values":{"type":"array","items":["null","double","string"]}}"#,
        r#"{"a":[null,1.5,"x"]}"#,
    ),
    (
        r#"[{"type":"fixed","name":"F","size":4,"logicalType":"decimal","precision":8,"scale":2},{"type":"long","logicalType":"timestamp-millis"}]"#,
        "12.34",
    ),
];
const PROTOBUF: [(&str, &str); 2] = [
    (
        r#"syntax = "proto3"; package a; import "google/protobuf/timestamp.proto";
        message A { map<string, B> m = 1; message B { repeated sint32 n = 1; A a = 2; } oneof o { string s = 2; google.protobuf.Timestamp t = 3; } }"#,
        r#"{"m":{"k":{"n":[1,-1],"a":{"s":"x"}}},"t":"2020-01-01T00:00:00Z"}"#,
    ),
    (
        r#"message A { required E e = 1 [default = X]; optional group G = 2 { optional bytes b = 1; } extensions 9 to 99; reserved 3; }
        enum E { X = 0; } extend A { optional float f = 9; }"#,
        r#"{"e":"X"}"#,
    ),
];
const JSON: [(&str, &str); 2] = [
    (
        r##"{"type":"object","properties":{"id":{"type":"integer","minimum":0},"next":{"oneOf":[{"type":"null"},{"$ref":"#"}]}},
        "required":["id"],"additionalProperties":false}"##,
        r#"{"id":1,"next":{"id":2}}"#,
    ),
    (
        r#"{"type":"array","items":{"anyOf":[{"enum":[1,"a"]},{"type":"string","pattern":"^b+$"}]},"maxItems":3}"#,
        r#"[1,"bb"]"#,
    ),
];

pub(super) fn avro(input: &[u8]) {
    run(Format::Avro, AVRO[0].0, input);
}

pub(super) fn protobuf(input: &[u8]) {
    run(Format::Protobuf, PROTOBUF[0].0, input);
}

pub(super) fn json(input: &[u8]) {
    run(Format::Json, JSON[0].0, input);
}

fn run(format: Format, other: &str, input: &[u8]) {
    let (text, data) =
        input.split_at(input.iter().position(|byte| *byte == 0).unwrap_or(input.len()));
    let parse = |text: &str, strictness| Schema::parse(format, text, &[], strictness);
    peak::within(BYTES_MAX, || {
        let Ok(schema) = parse(&String::from_utf8_lossy(text), Strictness::Strict) else { return };
        let stored = parse(&schema.text(Form::Stored), Strictness::Lenient)
            .expect("what is stored can be read");
        assert_eq!(stored.text(Form::Identity), schema.text(Form::Identity));
        assert_eq!(stored.cannot_read(&schema, New::Reader, &mut Budget::default()), []);
        let other = parse(other, Strictness::Strict).expect("a seed is valid");
        schema.cannot_read(&other, New::Reader, &mut Budget::default());
        other.cannot_read(&schema, New::Writer, &mut Budget::default());
        let decoded = schema.decode(data.get(1..).unwrap_or_default());
        if let Ok(Ok(encoded)) = decoded.map(|json| schema.encode(&json, None)) {
            schema.decode(&encoded).expect("what was encoded can be decoded");
        }
    });
}

// ---- Seeds ----

pub(super) fn avro_seeds() -> Seeds {
    seeds(Format::Avro, &AVRO)
}

pub(super) fn protobuf_seeds() -> Seeds {
    seeds(Format::Protobuf, &PROTOBUF)
}

pub(super) fn json_seeds() -> Seeds {
    seeds(Format::Json, &JSON)
}

fn seeds(format: Format, samples: &[(&str, &str)]) -> Seeds {
    numbered(samples.iter().flat_map(|(text, value)| {
        let schema = Schema::parse(format, text, &[], Strictness::Strict).expect("a seed is valid");
        let data = schema.encode(value, None).expect("its value fits");
        let spellings =
            [Some((*text).to_owned()), schema.serialized("default")].into_iter().flatten();
        spellings.map(move |text| [text.as_bytes(), &[0], &data].concat())
    }))
}
