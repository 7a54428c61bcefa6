//! Filters over records that are built as a producer builds them.

use proptest::prelude::*;
use thalweg_record::{BatchBuilder, DecompressLimits, RecordHeader, records};
use thalweg_types::{CompressionType, Timestamp};

use super::*;

const ORDER: &[u8] = r#"{"id": 7, "total": 99.5, "customer": {"name": "Größe", "tier": null},
    "items": [{"sku": "a-1", "count": 2}, {"sku": "b-2", "count": 1}], "a-b": 18446744073709551615}"#
    .as_bytes();

/// `{"id": 7, 1: [nil, true, -2, 1.5], "raw": bin 00ff, "at": ext -1}`
const PACKED: &[u8] = b"\x84\xa2id\x07\x01\x94\xc0\xc3\xfe\xca\x3f\xc0\0\0\xa3raw\xc4\x02\0\xff\xa2at\xd6\xff\0\0\0\x01";

fn judge(filter: &Filter, key: &[u8], value: Option<&[u8]>) -> Result<bool, Undecided> {
    let headers = [(b"source", Some(&b"old"[..])), (b"source", Some(b"Web")), (b"absent", None)]
        .map(|(key, value)| RecordHeader { key, value });
    let mut builder = BatchBuilder::new(CompressionType::None);
    builder.push(Timestamp(5), Some(key), value, &headers).expect("small");
    let batch = builder.finish().expect("one record");
    let records = records(&batch, &DecompressLimits::default()).expect("valid");
    let record = records.iter().next().expect("one record").expect("valid");
    filter.matches(PartitionIndex(3), &record, &Decoders::default())
}

fn evaluate(expression: &str, value: &[u8]) -> Result<bool, Undecided> {
    let filter = Filter::new(None, "", expression).unwrap_or_else(|error| panic!("{error}"));
    judge(&filter, b"123", Some(value))
}

fn refusal(expression: &str) -> String {
    Filter::new(None, "", expression)
        .err()
        .map_or_else(|| format!("accepted: {expression}"), |it| it.to_string())
}

#[test]
fn an_expression_reads_every_part_of_a_record() {
    for expression in [
        "value.id == 7 && value.total > 99 && value.id + 1 == 8 && value.total + 0.5 == 100.0",
        "value.customer.name == 'Größe' && value['customer'].tier == null",
        "value['a-b'] == 18446744073709551615u && value.items[1].sku == 'b-2'",
        "has(value.customer.tier) && !has(value.customer.age) && 'total' in value",
        "value.customer.name != '' && size(value.customer) == 2",
        "value.items.exists(value, value.count == 2) && value.items.all(it, it.count < value.id)",
        "value.items.exists_one(item, item.sku.matches('^a-\\\\d$')) && matches(key, '2')",
        "key == '123' && int(key) in [1, -2, 123] && type(value) == map",
        "headers.source.lowerAscii() == 'web' && headers['absent'] == null",
        "partition == 3 && offset == 0 && timestamp_ms == 5",
        "\u{feff} value.id == 7\r\n",
    ] {
        assert_eq!(evaluate(expression, ORDER), Ok(true), "{expression}");
        let opposite = format!("!({})", expression.trim_start_matches('\u{feff}'));
        assert_eq!(evaluate(&opposite, ORDER), Ok(false), "{opposite}");
    }
}

#[test]
fn other_values_are_text_numbers_or_bytes() {
    for (value, expression) in [
        (&b"{broken"[..], "value.startsWith('{b')"),
        (b"{} and more", "value.endsWith('more')"),
        (b"\xef\xbb\xbf {\"a\": 1}", "value.a == 1"),
        (b"404", "value == '404'"),
        (&42_i64.to_be_bytes(), "value == 42"),
        (&(-2_i32).to_be_bytes(), "value == -2"),
        (PACKED, "value.id == 7 && value['1'][2] == -2"),
        (b"\0\xff\x01", "value == b'\\x00\\xff\\x01'"),
    ] {
        assert_eq!(evaluate(expression, value), Ok(true), "{expression}");
    }
    assert_eq!(judge(&Filter::new(None, "", "value == null").unwrap(), b"k", None), Ok(true));
}

#[test]
fn message_pack_becomes_json_only_if_all_of_it_is_valid() {
    let decode = |bytes: &[u8]| payload::guess(bytes).map(|it| it.json);
    let json = r#"{"id":7,"1":[null,true,-2,1.5],"raw":"00ff","at":[-1,"00000001"]}"#;
    assert_eq!(decode(PACKED).as_deref(), Some(json));
    for bytes in
        [&PACKED[..9], &[PACKED, b"\0"].concat(), &[0x91; 100_000], b"\xdd\xff\xff\xff\xff"]
    {
        assert_eq!(decode(bytes), None);
    }
}

#[test]
fn text_is_found_anywhere_in_any_case_and_a_key_must_be_whole() {
    let finds = |key, text| judge(&Filter::new(key, text, "").unwrap(), b"k.1", Some(ORDER));
    for text in ["GRÖße", "K.1", "SOURCE", "web", "[{\"sku"] {
        assert_eq!(finds(None, text), Ok(true), "{text}");
    }
    assert_eq!([finds(None, "k.."), finds(Some(b"k"), "")], [Ok(false), Ok(false)]);
    assert_eq!([finds(Some(b"k.1"), "web"), finds(Some(b"k.1"), "app")], [Ok(true), Ok(false)]);
    assert!(Filter::new(None, &"ß".repeat(128), "").is_ok());
}

#[test]
fn text_is_found_however_json_has_escaped_it() {
    let value = br#"{"a": "Z\u00FCrich \ud83d\ude00 x\/y a\u0026b \"q\"", "log": "{\"c\": \"Gen\\u00e8ve\"}"} \u12"#;
    let finds = |text| judge(&Filter::new(None, text, "").unwrap(), b"k", Some(value));
    for text in ["zÜrich", "😀", "x/y", "a&b", "\"q\"", "genève", r"Z\u00fc", r"\u12"] {
        assert_eq!(finds(text), Ok(true), "{text}");
    }
    assert_eq!(finds("zurich"), Ok(false));
}

#[test]
fn a_key_is_found_as_it_is_shown_only_if_that_is_asked_for() {
    let filter = |or_decoded| Filter::new(Some(b"42"), "", "").unwrap().or_decoded_key(or_decoded);
    for (key, is_text) in [(&42_i64.to_be_bytes()[..], false), (b"\0\0\0*", false), (b"42", true)] {
        assert_eq!(judge(&filter(true), key, None), Ok(true));
        assert_eq!(judge(&filter(false), key, None), Ok(is_text));
    }
    assert_eq!(judge(&filter(true), &43_i64.to_be_bytes(), None), Ok(false));
}

#[test]
fn what_writers_add_to_json_hides_no_record() {
    let value = br#"{"t": NaN, "s": "cut \ud83d", "big": 1e999, "low": -Infinity, "\u0069d": 7, "l": [{"]": "\"}"}]}"#;
    for expression in [
        "value.id == 7",
        "size(value) == 6 && value.t != value.t && value.big > 1e308 && value.low < -1e308",
        r#"value.s == 'cut \ufffd' && value.l[0][']'] == '"}'"#,
    ] {
        assert_eq!(evaluate(expression, value), Ok(true), "{expression}");
    }
    for text in ["[007]", "[inf]", "[1.2.3]", "[1,]", "[INFO] up", "{\"a\" 1}", "{\"a\": \"\\"] {
        assert_eq!(evaluate("type(value) == string", text.as_bytes()), Ok(true), "{text}");
    }
    assert_eq!(evaluate("value[0] == 0.1", b"\x91\xca\x3d\xcc\xcc\xcd"), Ok(true));
}

#[test]
fn all_numbers_add_and_patterns_match_whole_characters() {
    for expression in [
        "1u + 2u == 3u && 0 + (-9223372036854775807 - 1) < 0",
        "value.matches('^Z.rich$') && value.matches('^.{6}$') && !value.matches('^.{7}$')",
        "value.matches('^Z[uü]rich$') && value.matches('^Z[^a]rich$') && !value.matches('Z[^ü]')",
        r"value.matches(r'^\w\W\w{4}$') && value.matches(r'^[\wà-ÿ]{6}$') && value.matches(r'^\S{6}$')",
        r"value.matches('(?i)^[^]a]{6}$') && !value.matches('(?i)^[^z]') && !value.matches(r'[.]|\.')",
        "value.matches('^.{1,1000}$')",
    ] {
        assert_eq!(evaluate(expression, "Zürich".as_bytes()), Ok(true), "{expression}");
    }
}

proptest! {
    #[test]
    fn a_fraction_equals_itself(number in -180.0..180.0_f64) {
        let value = format!("[{number:?}, {number:.30}]");
        let expression = format!("value.all(it, it == {number:?})");
        prop_assert_eq!(evaluate(&expression, value.as_bytes()), Ok(true));
    }
}

#[test]
fn a_mistake_is_named_at_once_or_for_each_record() {
    for (expression, told) in [
        ("value.id = 7", "not valid CEL at column 10"),
        ("total > 5", "a field is written value.total"),
        ("key.includes('a')", "calls includes, which is none of"),
        ("key.matches('(')", "unclosed group"),
        ("key.matches(value)", "one pattern in quotes"),
    ] {
        assert!(refusal(expression).contains(told), "{}", refusal(expression));
    }
    assert_eq!(evaluate("value.totl > 5", ORDER).unwrap_err().to_string(), "No such key: totl");
    assert_eq!(evaluate("value.id", ORDER), Err(Undecided::NoVerdict("int".into())));
}

#[test]
fn nothing_can_grow_or_run_without_end() {
    for (expression, told) in [
        ("value.map(a, value).size() > 0", "builds a list with map"),
        ("[value, value].size() > 0", "builds a list or map"),
        ("key.replace('', key) == ''", "calls replace"),
        ("key.matches('(a{1000}){1000}')", "size limit"),
        (&format!("{}1{}", "-(".repeat(600), ")".repeat(600)), "not valid CEL"),
        (&format!("value{} == 1", ".a".repeat(1000)), "expression"),
        (&format!("0{} == 1", "-1".repeat(1000)), "expression"),
        (&["key == ''"; 40].join("||"), "more than 64"),
        (&"1".repeat(3000), "the limit is 2048"),
    ] {
        assert!(refusal(expression).contains(told), "{}", refusal(expression));
    }
    assert!(matches!(evaluate("key + key == ''", ORDER), Err(Undecided::Failed(_))));
    let list = |count| format!("[{}]", vec!["1"; count].join(",")).into_bytes();
    let endless = "value.all(a, value.all(b, value.all(c, value.all(d, a == d))))";
    assert_eq!(evaluate(endless, &list(1000)), Err(Undecided::OverBudget));
    assert_eq!(evaluate("size(value) > 0", &list(300_000)), Err(Undecided::OverBudget));
    let deep = [[b'['; 100_000], [b']'; 100_000]].concat();
    assert_eq!(evaluate("type(value) == string", &deep), Ok(true));
}

fn token() -> impl Strategy<Value = &'static str> {
    let tokens = "value key headers . .id .items [ ] ( ) , 0 -1 9223372036854775807 1.5 'ä' b'\\xff' \
                  null + - * / % ! == < && || ? : in .substring( .exists(a, a size( int( string( \\ ' {";
    prop::sample::select(tokens.split(' ').collect::<Vec<_>>())
}

proptest! {
    #[test]
    fn no_expression_panics(tokens in prop::collection::vec(token(), 1..8)) {
        if let Ok(filter) = Filter::new(None, "", &tokens.join(" ")) {
            let _ = judge(&filter, "ä".as_bytes(), Some(ORDER));
        }
    }

    #[test]
    fn what_a_decoder_returns_is_json(first in 0x80_u8..0xa0, rest in prop::collection::vec(any::<u8>(), 0..12)) {
        if let Some(decoded) = payload::guess(&[&[first], &rest[..]].concat()) {
            prop_assert!(serde_json::from_str::<serde_json::Value>(&decoded.json).is_ok());
        }
    }
}

#[test]
fn a_slow_pattern_is_given_up_and_an_ordinary_one_reads_a_long_record() {
    let letter =
        |at: u64| b'a' + (at.wrapping_mul(at).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 63) as u8;
    let long: Vec<u8> = (0..200_000).map(letter).chain(*b" id=42").collect();
    let slow = "value.matches('[ab]*a[ab]{1500}[cd]')";
    assert_eq!(evaluate(slow, &long), Err(Undecided::OverBudget));
    assert_eq!(evaluate(&format!("!{slow} || true"), &long), Err(Undecided::OverBudget));
    assert_eq!(evaluate(slow, b"abba"), Ok(false));
    assert_eq!(evaluate(r"value.matches('(?i)^[a-z]+ ID=\\d{1,9}$')", &long), Ok(true));
}

proptest! {
    #[test]
    fn a_pattern_matches_what_the_crate_regex_matches(
        pattern in r"\^?(\(?[ab.]\)?[*+?|]?|\[\^a\]|\\\\[bdwW]|\(\?i\)){0,6}\$?",
        text in "[abA1 ä]{0,8}",
    ) {
        let plain = pattern.replace(r"\\", r"\");
        let expected = regex::bytes::RegexBuilder::new(&plain).unicode(false).build();
        let filter = Filter::new(None, "", &format!("key.matches('{pattern}')"));
        prop_assert_eq!(
            filter.ok().map(|it| judge(&it, text.as_bytes(), None)),
            expected.ok().map(|it| Ok(it.is_match(text.replace('ä', "~").as_bytes())))
        );
    }
}
