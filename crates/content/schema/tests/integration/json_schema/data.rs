//! `decode` and `encode`.

use super::{complaint, schema, spell};

#[test]
fn data_is_compacted_and_otherwise_kept() {
    let spaced = br#" { "b" : [ 1.50, 12345678901234567890123 ],
        "a" : " \" \\" , "c": { } } "#;
    let compact = r#"{"b":[1.50,12345678901234567890123],"a":" \" \\","c":{}}"#;
    assert_eq!(schema("false").decode(spaced).unwrap(), compact);
    let encoded = schema("true").encode(str::from_utf8(spaced).unwrap(), None).unwrap();
    assert_eq!(encoded, compact.as_bytes());
}

#[test]
fn decode_refuses_what_is_not_json() {
    for data in [&b""[..], b"{} 1", b"[1,", b"\"\xff\"", b"1 2"] {
        assert!(schema("true").decode(data).unwrap_err().0.starts_with("it is not JSON: "));
    }
}

#[test]
fn faults_name_their_path_and_keyword() {
    let order = schema(
        "{'required':['id'],'additionalProperties':false,'properties':{'id':{},
          'note':{'oneOf':[{'type':'null'},{'type':'string','maxLength':1}]},
          'lines':{'items':{'properties':{'count':{'type':'integer','minimum':1}}}}}}",
    );
    let expected = "the property 'id' is missing (required); \
        lines[0].count: 0 is below 1 (minimum); lines[1].count: expected integer, found 1.5 (type); \
        note: the length 2 is above 1 (maxLength); x: it is not allowed (additionalProperties)";
    let value = "{'lines':[{'count':0},{'count':1.5}],'note':'éé','x':1,'y':1}";
    assert_eq!(complaint(&order, value), spell(expected));
}

#[test]
fn each_schema_takes_one_value_and_refuses_another() {
    for (text, valid, invalid) in [
        ("{'multipleOf':0.01}", "19.99", "19.999"),
        ("{'multipleOf':8}", "1e400", "1e2"),
        ("{'maximum':9007199254740992}", "9007199254740992", "9007199254740993"),
        ("{'exclusiveMinimum':-1.5}", "-1.25", "-15e-1"),
        ("{'const':{'a':1,'b':[0]}}", "{'b':[-0.0],'a':1.0}", "{'a':1}"),
        ("{'uniqueItems':true}", "[1,'1']", "[1,1.0]"),
        (r"{'pattern':'^\\d\\w\\s[\\w-.[]\\/\\p{Lu}\\b$'}", "'1_ [/A'", "'١_ [/A'"),
        ("{'pattern':'^.{1,255}$'}", "'é'", "''"),
        ("{'format':'date-time'}", "'2024-02-29T23:59:59.5+01:00'", "'2023-02-29T23:59:59Z'"),
        ("{'format':'uuid'}", "'01234567-89ab-cdef-0123-456789ABCDEF'", "'0123'"),
        ("{'format':'ipv4'}", "1", "'1.2.3'"),
        ("{@20,'format':'ipv4','minLength':1}", "'a'", "''"),
        ("{@4,'const':1,'maximum':2}", "2", "3"),
        ("{'$ref':'#a','type':'null','definitions':{'a':{'$id':'#a','minimum':1}}}", "1", "0"),
        (
            "{@19,'$recursiveAnchor':true,'maxItems':1,'$ref':'list','$defs':{'a':{'$id':'list','$recursiveAnchor':true,'items':{'$recursiveRef':'#'}}}}",
            "[[1]]",
            "[[1,2]]",
        ),
        (
            "{@20,'$ref':'list','$defs':{'a':{'$dynamicAnchor':'t','type':'null'},'b':{'$id':'list','items':{'$dynamicRef':'#t'},'$defs':{'a':{'$dynamicAnchor':'t'}}}}}",
            "[null]",
            "[1]",
        ),
    ] {
        let schema = schema(text);
        assert_eq!(complaint(&schema, valid), "", "{text}");
        let refused = complaint(&schema, invalid);
        assert!(refused.ends_with(')'), "{text}: {refused}");
    }
}

#[test]
fn a_pattern_that_cannot_be_run_refuses_only_the_values_that_reach_it() {
    let schema = schema("{'properties':{'a':{'pattern':'(?!x)'}}}");
    assert_eq!(complaint(&schema, "{'a':1,'b':'y'}"), "");
    let expected = "a: a pattern with look-around, back-references or too many repetitions, here '(?!x)', cannot be checked";
    assert_eq!(complaint(&schema, "{'a':'y'}"), spell(expected));
}

#[test]
fn a_slow_pattern_is_given_up_and_an_ordinary_one_reads_a_long_string() {
    let letter =
        |at: u64| if at.pow(2).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 63 == 0 { 'a' } else { 'b' };
    let long = format!("\"{}\"", (0..300_000).map(letter).collect::<String>());
    let slow = schema("{'pattern':'[ab]*a[ab]{1500}[cd]'}").encode(&long, None).unwrap_err().0;
    assert!(!slow.contains("pattern"), "it was run to its end: {slow:.300}");
    assert!(schema("{'pattern':'^[a-z]+$'}").encode(&long, None).is_ok());
    let counted = format!("\"{}\"", "ä".repeat(3_000));
    assert!(schema("{'pattern':'^.{1,3000}$'}").encode(&counted, None).is_ok());
}
