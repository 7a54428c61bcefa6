//! Records as JSON, and back.

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use proptest::prelude::*;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use thalweg_schema::Schema;

use super::{EVERYTHING, proto3, schema};

pub(super) static KNOWN: LazyLock<Schema> = LazyLock::new(|| {
    let imports = ["any", "duration", "field_mask", "struct", "timestamp", "wrappers"];
    let imports = imports.map(|it| format!("import 'google/protobuf/{it}.proto';")).concat();
    schema(&format!(
        "syntax = 'proto3'; package google.protobuf.p; {imports} message K {{ Timestamp t = 1; Duration d = 2;
        FieldMask m = 3; Struct s = 4; Value v = 5; Int64Value w = 6; Any a = 7; }} message N {{ int32 n = 1; }}"
    ))
});

static SCALARS: LazyLock<Schema> = LazyLock::new(|| {
    schema(&proto3(
        "message S { int32 a = 1; int64 b = 2; uint32 c = 3; uint64 d = 4; sint32 e = 5; sint64 f = 6; fixed32 g = 7;
        fixed64 h = 8; sfixed32 i = 9; sfixed64 j = 10; float k = 11; double l = 12; bool m = 13; string n = 14; repeated sint64 o = 15; }",
    ))
});

static SMALL: LazyLock<Schema> = LazyLock::new(|| {
    schema(&proto3(
        "message A { message In { bool on = 1; } string user_name = 2; int64 id = 1; repeated int32 list = 3; map<int32, E> map = 4;
        optional bytes raw = 5; oneof o { A next = 6; double x = 7; } }
        message B { message In {} } enum E { NONE = 0; ONE = 1; }",
    ))
});

#[test]
fn a_record_is_shown_in_the_order_of_the_schema_with_its_defaults() {
    assert_eq!(SMALL.decode(&[0]).unwrap(), r#"{"user_name":"","id":0,"list":[],"map":{}}"#);
    let json = r#"{"user_name":"\"é","id":9007199254740993,"list":[1,150],"map":{"1":"ONE","2":7},"raw":"","x":"-Infinity"}"#;
    let data = b"\0\x08\x81\x80\x80\x80\x80\x80\x80\x10\x12\x03\"\xc3\xa9\x1a\x03\x01\x96\x01\
        \x22\x04\x08\x01\x10\x01\x22\x04\x08\x02\x10\x07\x2a\0\x39\0\0\0\0\0\0\xf0\xff";
    assert_eq!(SMALL.decode(data).unwrap(), json);
    assert_eq!(SMALL.encode(json, None).unwrap(), data);
}

#[test]
fn repeated_occurrences_merge_and_unknown_fields_are_skipped() {
    let data = [
        &[0, 8, 1, 8, 2, 24, 1, 26, 1, 2, 34, 4, 8, 1, 16, 1, 34, 2, 8, 1, 120, 5][..],
        &[50, 2, 24, 9, 57, 0, 0, 0, 0, 0, 0, 0, 0, 50, 2, 8, 3, 50, 3, 18, 1, b'n'],
    ];
    assert_eq!(
        SMALL.decode(&data.concat()).unwrap(),
        r#"{"user_name":"","id":2,"list":[1,2],"map":{"1":"NONE"},"next":{"user_name":"n","id":3,"list":[],"map":{}}}"#
    );
}

#[test]
fn input_can_have_other_spellings() {
    let json = r#"{"userName":"u","id":"1e2","raw":"-_8","next":null,"map":{"0":1}}"#;
    assert_eq!(
        SMALL.encode(json, None).unwrap(),
        b"\0\x08\x64\x12\x01u\x22\x04\x08\0\x10\x01\x2a\x02\xfb\xff"
    );
}

#[test]
fn indexes_name_the_message() {
    for (name, indexes) in
        [("A", &[0][..]), (".p.B", &[2, 2]), ("A.In", &[4, 0, 0]), ("p.B.In", &[4, 2, 0])]
    {
        assert_eq!(SMALL.encode("{}", Some(name)).unwrap(), indexes);
    }
    assert_eq!(SMALL.encode("{}", Some("In")).unwrap_err().0, "In can mean p.A.In or p.B.In");
    assert_eq!(SMALL.encode("{}", Some("C")).unwrap_err().0, "the schema has no message C");
    assert_eq!(SMALL.decode(&[4, 0, 0, 8, 1]).unwrap(), r#"{"on":true}"#);
}

#[test]
fn proto2_has_groups_extensions_and_required_fields() {
    let order = schema(EVERYTHING);
    let json = r#"{"id":0,"state":"OPEN","steps":[-1],"lines":{},"card":{"number":1},"[shop.v1.Order.note]":[{}]}"#;
    let data = b"\0\x08\0\x20\x02\x2a\x01\x01\x43\x09\x01\0\0\0\0\0\0\0\x44\xa3\x06\xa4\x06";
    assert_eq!(order.encode(json, None).unwrap(), data);
    assert_eq!(order.decode(data).unwrap(), json);
    let missing = "Order.id: this required field is missing";
    assert_eq!(order.decode(&[0]).unwrap_err().0, missing);
    assert_eq!(order.encode("{}", None).unwrap_err().0, missing);
}

#[test]
fn well_known_types_have_their_own_json() {
    for json in [
        r#"{"t":"1969-12-31T23:59:59.500Z","d":"-0.000001s","m":"userName,a.b","w":0}"#,
        r#"{"t":"9999-12-31T23:59:59.999999999Z","d":"0s","m":""}"#,
        r#"{"t":{"seconds":999999999999,"nanos":0},"d":{"seconds":1,"nanos":-1},"m":{"paths":["A"]}}"#,
        r#"{"s":{"a":[1.5,2,null,"x",{}],"b":false},"v":null,"a":{}}"#,
        r#"{"a":{"@type":"x/google.protobuf.p.N","n":1}}"#,
        r#"{"a":{"@type":"x/google.protobuf.Duration","value":"1.010s"}}"#,
        r#"{"a":{"@type":"x/other.Type","@bytes":"CAE="}}"#,
    ] {
        assert_eq!(KNOWN.decode(&KNOWN.encode(json, None).unwrap()).unwrap(), json);
    }
    let time = KNOWN.encode(r#"{"t":"1970-01-01T01:00:05+01:00"}"#, None);
    assert_eq!(time.unwrap(), [0, 10, 2, 8, 5]);
    let unknown = KNOWN.encode(r#"{"a":{"@type":"x/T","n":1}}"#, None).unwrap_err();
    assert_eq!(unknown.0, "K.a: the schema lacks the type x/T: give @bytes in base64");
}

#[test]
fn bad_json_is_refused_with_its_path() {
    for (json, error) in [
        ("[]", "A: expected an object, found []"),
        (r#"{"next":{"list":[1,2147483648]}}"#, "A.next.list[1]: expected int32, found 2147483648"),
        (r#"{"id":1.5}"#, "A.id: expected int64, found 1.5"),
        (r#"{"x":1e999}"#, "A.x: expected double, found 1e999"),
        (r#"{"map":{"1":"TWO"}}"#, r#"A.map["1"]: expected p.E, found "TWO""#),
        (r#"{"nope":1}"#, "A.nope: there is no such field"),
        (r#"{"user_name":"","userName":""}"#, "A.userName: it is given under both of its names"),
        (r#"{"next":{},"x":1}"#, "A.x: it shares a oneof with next, so give only one"),
    ] {
        assert_eq!(SMALL.encode(json, None).unwrap_err().0, error);
    }
}

#[test]
fn bad_data_is_refused_with_its_path() {
    for (data, error) in [
        (&[][..], "the data does not begin with message indexes"),
        (&[0xfe, 0xff, 0xff, 0x7f, 0], "the data does not begin with message indexes"),
        (&[2, 1], "the schema has no message at the indexes [-1]"),
        (&[0, 18, 0xff, 0xff, 0xff, 0xff, 0x0f], "A: the data ends inside a value"),
        (&[0, 8, 1, 0], "A: a field's number is out of range"),
        (&[0, 50, 3, 18, 1, 0xff], "A.next.user_name: it is not UTF-8"),
        (&[0, 16, 1], "A.user_name: it has the wire type 0, not 2"),
        (&[0, 123, 116], "A: a group has the wrong end"),
        (&[&[0][..], &[123; 500]].concat(), "A: groups are nested too deeply"),
    ] {
        assert_eq!(SMALL.decode(data).unwrap_err().0, error);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn scalars_are_written_as_prost_writes_them(
        (a, b, c, d) in any::<(i32, i64, u32, u64)>(),
        (k, l) in (prop::num::f32::NORMAL, prop::num::f64::NORMAL),
        (m, n) in any::<(bool, String)>(),
    ) {
        let n = serde_json::to_string(&n).unwrap();
        let json = format!(
            r#"{{"a":{a},"b":{b},"c":{c},"d":{d},"e":{a},"f":{b},"g":{c},"h":{d},"i":{a},"j":{b},"k":{k:?},"l":{l:?},"m":{m},"n":{n},"o":[{a},{b}]}}"#
        );
        let mut pool = DescriptorPool::new();
        let file = BASE64_STANDARD.decode(SCALARS.serialized("s").unwrap()).unwrap();
        pool.decode_file_descriptor_proto(&file[..]).unwrap();
        // In strings, `serde_json` does not round the floats.
        let exact = json.replace(&format!(r#""k":{k:?},"l":{l:?}"#), &format!(r#""k":"{k:?}","l":"{l:?}""#));
        let mut exact = serde_json::Deserializer::from_str(&exact);
        let message = DynamicMessage::deserialize(pool.get_message_by_name("p.S").unwrap(), &mut exact);
        let data = [vec![0], message.unwrap().encode_to_vec()].concat();
        prop_assert_eq!(&SCALARS.encode(&json, None).unwrap(), &data);
        prop_assert_eq!(SCALARS.decode(&data).unwrap(), json);
    }
}
