//! Schemas and data that are huge, deep or wrong. Tests run on threads of 2 MiB, like the server's work.

use proptest::prelude::*;
use proptest::sample::Index;
use thalweg_schema::{Form, Format, New, Schema, Strictness};

use super::generator::case;
use super::{faults, parse, record, refusal, schema};

/// A union of records, each of which but the first has the `fields` with `@` for the one before it.
fn chain(count: usize, first: &str, fields: &[&str]) -> String {
    let link =
        |at: usize| record(&format!("R{at}"), fields).replace('@', &format!("'R{}'", at - 1));
    format!("[{},{}]", record("R0", &[first]), (1..count).map(link).collect::<Vec<_>>().join(","))
}

#[test]
fn deep_schema_works_up_to_the_limit() {
    let nested =
        |depth| format!("{}'int'{}", "{'type':'array','items':".repeat(depth), "}".repeat(depth));
    let deepest = schema(&nested(100));
    assert_eq!(faults(&deepest, &deepest, New::Reader), []);
    assert_eq!(refusal(&nested(101)), "it is nested more than 100 deep");
}

#[test]
fn deep_data_works_up_to_the_limit() {
    let list = schema(&record("L", &["n:['null','L']"]));
    let data = |depth: usize| [vec![2; depth - 1], vec![0]].concat();
    assert_eq!(list.encode(&list.decode(&data(100)).unwrap(), None), Ok(data(100)));
    assert!(
        list.decode(&data(101))
            .unwrap_err()
            .0
            .ends_with("n.n: the data is nested more than 100 deep")
    );
    assert!(schema(&record("L", &["n:'L'"])).decode(&[]).unwrap_err().0.ends_with("100 deep"));
}

#[test]
fn long_chain_of_names_is_compared_to_its_end() {
    let of =
        |first| parse("'R2999'", &[&chain(3000, first, &["n:@"])], Strictness::Strict).unwrap();
    let (int, long) = (of("x:'int'"), of("x:'long'"));
    assert_eq!(faults(&long, &int, New::Reader), []);
    assert_eq!(faults(&int, &long, New::Reader)[0].path, format!("R99{}.x", ".n".repeat(99)));
}

#[test]
fn wide_schemas_fit_the_budget() {
    let wide =
        |of| schema(&record("A", &Vec::from_iter((0..5000).map(|at| format!("f{at}:'{of}'")))));
    let (int, long) = (wide("int"), wide("long"));
    assert_eq!(faults(&long, &int, New::Reader), []);
    assert_eq!(faults(&int, &long, New::Reader).len(), 20);
    assert_eq!(int.encode(&int.decode(&[2; 5000]).unwrap(), None).unwrap(), [2; 5000]);
    let union = schema(&chain(2000, "x:'int'", &[]));
    assert_eq!(faults(&union, &union, New::Reader), []);
}

#[test]
fn check_that_is_too_long_is_no_acceptance() {
    // All have the same short name, so each could read each.
    let branches = (0..800).map(|at| format!("{{'type':'fixed','name':'n{at}.F','size':1}}"));
    let union = schema(&format!("[{}]", branches.collect::<Vec<_>>().join(",")));
    assert_eq!(faults(&union, &union, New::Reader)[0].rule, "TOO_COMPLEX");
}

#[test]
fn namespace_cannot_multiply_the_size() {
    let with = |namespace: usize, aliases: usize| {
        let (namespace, aliases) = ("n".repeat(namespace), vec!["'B'"; aliases].join(","));
        refusal(&format!(
            "{{'type':'fixed','size':1,'name':'{namespace}.A','aliases':[{aliases}]}}"
        ))
    };
    assert_eq!(with(999, 0), "a name has 1001 bytes, and the limit is 1000");
    assert_eq!(
        with(998, 1000),
        "with its names written in full, the schema has more than 1000000 bytes"
    );
    assert_eq!(with(998, 8000), "written in full, the names have more than 8000000 bytes");
}

#[test]
fn defaults_cannot_multiply_the_work() {
    let text = chain(60, "x:'null','default':null", &["a:@,'default':{}", "b:@,'default':{}"]);
    assert!(
        refusal(&text).ends_with("the default is invalid: the value takes too much work to encode")
    );
    let padded = schema(
        "{'type':'fixed','name':'F','size':2000000000,'logicalType':'decimal','precision':1}",
    );
    assert_eq!(
        padded.encode("1", None).unwrap_err().0,
        "F: the value takes too much work to encode"
    );
}

#[test]
fn nested_unions_are_not_searched_exponentially() {
    // At each level, `A` fails only after all levels below it have been encoded.
    let b = record("B", &["next:['null','A','B']", "tag:'string'"]);
    let a = record("A", &[format!("next:['null','A',{b}]"), "tag:'int'".to_owned()]);
    let of = parse("'B'", &[&a], Strictness::Strict).unwrap();
    let value = |end| format!("{}{end}{}", r#"{"next":"#.repeat(90), r#","tag":""}"#.repeat(90));
    assert_eq!(of.encode(&value("null"), None).unwrap(), [vec![4; 89], vec![0; 91]].concat());
    assert_eq!(
        of.encode(&value("7"), None).unwrap_err().0,
        format!("B{}: expected null, A or B, not 7", ".next".repeat(90))
    );
}

#[test]
fn data_that_lies_is_refused() {
    let huge = [254, 255, 255, 255, 255, 255, 255, 255, 255, 1];
    for (of, data, expected) in [
        ("'string'", &huge[..], "the data ends too soon"),
        ("'string'", &[1], "-1 is not a length"),
        ("'string'", &[2, 255], "a string is not UTF-8"),
        ("'int'", &huge, "9223372036854775807 is not an int"),
        ("'long'", &[255; 11], "a number has more than 64 bits"),
        ("'int'", &[0, 0], "the value ends after 1 of 2 bytes"),
        ("'boolean'", &[2], "2 is not a boolean"),
        ("['null']", &[2], "the union has no branch 1"),
        ("{'type':'enum','name':'E','symbols':['A']}", &[1], "E: the enum has no symbol -1"),
        (
            "{'type':'array','items':'null'}",
            &huge,
            "[52492]: as JSON, the data has more than 262464 bytes",
        ),
        (
            "{'type':'bytes','logicalType':'decimal','precision':1}",
            &[1; 100_000],
            "the number has more than 1000 digits",
        ),
    ] {
        assert_eq!(schema(of).decode(data).unwrap_err().0, expected);
    }
}

/// Overwrites some bytes with others of the same text, or with `noise`.
fn mutate(bytes: &[u8], edits: &[(Index, Index, Option<u8>)]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for (target, source, noise) in edits {
        if let length @ 1.. = bytes.len() {
            bytes[target.index(length)] = noise.unwrap_or(bytes[source.index(length)]);
        }
    }
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn mutations_never_panic(seed: u64, edits in prop::collection::vec(any::<(Index, Index, Option<u8>)>(), 1..3)) {
        let case = case(seed);
        let mutated = |text: &str| String::from_utf8_lossy(&mutate(text.as_bytes(), &edits)).into_owned();
        let parse = |text: &str| Schema::parse(Format::Avro, text, &[], Strictness::Lenient);
        let (Ok(writer), Some(value)) = (parse(&case.writer), case.value) else { return Ok(()) };
        let data = writer.encode(&value, None).unwrap();
        let _ = (writer.encode(&mutated(&value), None), writer.decode(&mutate(&data, &edits)));
        if let Ok(other) = parse(&mutated(&case.writer)) {
            let _ = (other.decode(&data), other.encode(&value, None), faults(&other, &writer, New::Writer));
            for form in [Form::Stored, Form::Identity, Form::Normalized] {
                prop_assert_eq!(parse(&other.text(form)).unwrap().text(form), other.text(form));
            }
        }
    }
}
