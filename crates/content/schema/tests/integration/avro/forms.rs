//! What parses, and how it is written out.

use proptest::prelude::*;
use thalweg_schema::{Form, Strictness};

use super::generator::case;
use super::{json, parse, record, refusal, schema};

const FORMS: [Form; 3] = [Form::Stored, Form::Identity, Form::Normalized];

const ORDER: &str = "{
    'fields': [
        {'type': {'type': 'long'}, 'name': 'id', 'order': 'ascending', 'aliases': ['no', 'key', 'no']},
        {'x-pii': true, 'default': 1.50, 'doc': 'in €', 'name': 'price', 'type': 'double', 'order': 'DESCENDING'},
        {'name': 'state', 'type': {'default': 'NEW', 'symbols': ['NEW', 'DONE'], 'name': 'shop.State', 'type': 'enum'}},
        {'name': 'hash', 'type': {'type': 'fixed', 'size': 4, 'name': 'Hash', 'namespace': ''}},
        {'name': 'at', 'type': {'logicalType': 'date', 'type': 'int'}},
        {'name': 'more', 'type': {'values': ['null', 'shop.Order', {'type': 'Hash'}], 'type': 'map'}}
    ],
    'aliases': ['Purchase', 'old.Order', '.Order'], 'owner': {'b': 1, 'a': 2}, 'doc': 'An order', 'name': 'shop.Order', 'type': 'record'
}";

/// Also checks that each form gives itself again.
#[track_caller]
fn forms(text: &str, references: &[&str], strictness: Strictness) -> [String; 3] {
    let parse = |text: &str| parse(text, references, strictness).expect("the schema is valid");
    let schema = parse(text);
    FORMS.map(|form| {
        let text = schema.text(form);
        let again = parse(&text);
        assert_eq!(again.text(form), text);
        assert_eq!(again.text(Form::Normalized), schema.text(Form::Normalized));
        text.replace('"', "'")
    })
}

#[test]
fn forms_are_pinned() {
    let [stored, identity, normalized] = forms(ORDER, &[], Strictness::Strict);
    let expected = concat!(
        "{'type':'record','name':'Order','namespace':'shop','doc':'An order','fields':[",
        "{'name':'id','type':'long','aliases':['no','key','no']},",
        "{'name':'price','type':'double','doc':'in €','default':1.50,'order':'descending','x-pii':true},",
        "{'name':'state','type':{'type':'enum','name':'State','symbols':['NEW','DONE'],'default':'NEW'}},",
        "{'name':'hash','type':{'type':'fixed','name':'Hash','namespace':'','size':4}},",
        "{'name':'at','type':{'type':'int','logicalType':'date'}},",
        "{'name':'more','type':{'type':'map','values':['null','Order','Hash']}}],",
        "'owner':{'b':1,'a':2},'aliases':['Purchase','old.Order','.Order']}",
    );
    assert_eq!(stored, expected);
    let expected = concat!(
        "{'aliases':['shop.Purchase','old.Order','.Order'],'doc':'An order','fields':[",
        "{'aliases':['no','key','no'],'name':'id','type':'long'},",
        "{'default':1.5,'doc':'in €','name':'price','order':'descending','type':'double','x-pii':true},",
        "{'name':'state','type':{'default':'NEW','name':'shop.State','symbols':['NEW','DONE'],'type':'enum'}},",
        "{'name':'hash','type':{'name':'Hash','namespace':'','size':4,'type':'fixed'}},",
        "{'name':'at','type':{'logicalType':'date','type':'int'}},",
        "{'name':'more','type':{'type':'map','values':['null','shop.Order','Hash']}}],",
        "'name':'shop.Order','owner':{'a':2,'b':1},'type':'record'}",
    );
    assert_eq!(identity, expected);
    let sorted = expected
        .replace("'shop.Purchase','old.Order','.Order'", "'.Order','old.Order','shop.Purchase'")
        .replace("'no','key','no'", "'key','no'");
    assert_eq!(normalized, sorted);
}

#[test]
fn spelling_does_not_change_the_identity() {
    let saved =
        format!("\u{feff}// An order.\r\n{} /* the end */\r\n", ORDER.replace('\n', "\r\n"));
    let split = ORDER.replace("'name': 'shop.Order'", "'namespace': 'shop', 'name': 'Order'");
    for text in [saved, split, ORDER.replace('€', "\\u20ac"), ORDER.replace("1.50", "15e-1")] {
        assert_eq!(schema(&text).text(Form::Identity), schema(ORDER).text(Form::Identity));
    }
    assert_eq!(forms("{'type':'string'}", &[], Strictness::Strict), ["'string'"; 3]);
}

#[test]
fn numbers_of_defaults_are_pinned() {
    let with = |numbers| {
        record("A", &[format!("a:{{'type':'array','items':'double'}},'default':[{numbers}]")])
    };
    let identity = schema(&with("1.0,0.0,-0,1E3,9000000000000000000,1.0e30,0.00250,-12e-60"))
        .text(Form::Identity);
    assert!(
        identity.contains("[1,0,-0.0,1000,9000000000000000000,1e30,0.0025,-12e-60]"),
        "{identity}"
    );
}

#[test]
fn name_without_a_namespace_keeps_its_meaning() {
    let fixed = |name| format!("{{'type':'fixed','name':'{name}','size':1}}");
    let fields = [
        format!("a:{}", fixed(".B")),
        format!("b:{}", fixed("B")),
        format!("c:{}", fixed("int")),
        "d:['.B','B','n.int','int']".to_owned(),
    ];
    let [stored, identity, _] = forms(&record("n.A", &fields), &[], Strictness::Strict);
    assert!(stored.contains("['.B','B','n.int','int']"), "{stored}");
    assert!(identity.contains("['.B','n.B','n.int','int']"), "{identity}");
}

#[test]
fn types_of_references_stay_names() {
    let references = [&record("a.B", &["x:'int'"]), "{'type':'enum','name':'c.D','symbols':['E']}"];
    let stored = |text: &str| forms(text, &references, Strictness::Strict)[0].clone();
    assert_eq!(stored("['a.B', 'c.D']"), "['a.B','c.D']");
    assert_eq!(stored("{'type': 'a.B'}"), "'a.B'");
    assert_eq!(
        stored(&record("a.A", &["b:'a.B'", "d:'c.D'"])),
        "{'type':'record','name':'A','namespace':'a','fields':[{'name':'b','type':'B'},{'name':'d','type':'c.D'}]}"
    );
    let named = parse("'a.B'", &references, Strictness::Strict).unwrap();
    assert_eq!(named.decode(&[6]).unwrap(), json("{'x':3}"));
}

#[test]
fn type_may_arrive_through_two_references() {
    let money = record("Money", &["cents:['long','null']"]);
    let top = record("Top", &["left:'Left'", "right:'Right'"]);
    let side = |name, money: &str| record(name, &[format!("m:{money}")]);
    let (left, right) = (side("Left", "'Money'"), side("Right", "'Money'"));
    let (left_with, right_with) = (side("Left", &money), side("Right", &money));
    for references in [
        &[&*money, &left, &right][..],
        &[&money, &left, &money, &right],
        &[&left_with, &right_with],
    ] {
        let schema = parse(&top, references, Strictness::Strict).unwrap();
        assert_eq!(
            schema.decode(&[0, 2, 2]).unwrap(),
            json("{'left':{'m':{'cents':1}},'right':{'m':{'cents':null}}}")
        );
    }
    let other = right_with.replace("long", "int");
    let refusal = parse(&top, &[&left_with, &other], Strictness::Lenient).err().unwrap();
    assert_eq!(refusal.0, "in the reference other: Right.m: a reference defines Money differently");
}

#[test]
fn invalid_schemas_are_refused_even_on_import() {
    let fixed = "{'type':'fixed','name':'F','size':1}";
    for (text, expected) in [
        ("7", "7 is not a type"),
        (
            "'file:///etc/hosts'",
            "the type file:///etc/hosts is not defined before its use, or by a reference",
        ),
        ("{'type':['null']}", "'type' must be a string here, not an array"),
        ("{'type':'array'}", "the member 'items' is missing"),
        ("['int',['null']]", "a union cannot hold another union"),
        ("['int',{'type':'int','logicalType':'date'}]", "a union has int twice"),
        ("{'type':'fixed','name':'F','size':-1}", "F: -1 is not a size"),
        ("{'type':'fixed','name':'long','size':8}", "a type cannot have the name 'long'"),
        ("{'type':'enum','name':'E','symbols':['A','A']}", "E: the symbol A occurs twice"),
        (&record("A", &["a:'int'", "a:'int'"]), "A: the field a occurs twice"),
        (
            &record("A", &[format!("a:{fixed}"), format!("b:{fixed}")]),
            "A.b: the type F is defined twice",
        ),
        (
            &record("n.A", &[format!("b:{}", record("B", &["c:'C'"]))]),
            "A.b.c: the type n.C is not defined before its use, or by a reference",
        ),
    ] {
        assert_eq!(parse(text, &[], Strictness::Lenient).err().unwrap().0, json(expected));
    }
}

#[test]
fn harmless_faults_are_refused_only_in_a_new_schema() {
    let field = |rest: &str| record("A", &[format!("a:{rest}")]);
    for (text, expected) in [
        (
            field("'string','default':null"),
            "A.a: the default is invalid: expected a string, not null",
        ),
        (
            field("'int','default':2147483648"),
            "A.a: the default is invalid: expected an int, not 2147483648",
        ),
        (
            field("['null','int'],'default':'x'"),
            "A.a: the default is invalid: expected null or int, not 'x'",
        ),
        (
            field("'bytes','default':'€'"),
            "A.a: the default is invalid: expected characters up to \\u00ff, not '€'",
        ),
        (
            field("'A','default':{}"),
            "A.a: the default is invalid: the value is nested more than 100 deep",
        ),
        (field("'int','order':'up'"), "A.a: 'up' is not an order"),
        (
            record("my-shop.A", &["a:'int'"]),
            "'my-shop' is not a name: use A-Z, a-z, 0-9 and _, and no digit first",
        ),
        (
            record("A", &["1st:'int'"]),
            "A: '1st' is not a name: use A-Z, a-z, 0-9 and _, and no digit first",
        ),
        (
            "{'type':'enum','name':'E','symbols':['A'],'default':'B'}".to_owned(),
            "E: the default 'B' is not one of the symbols",
        ),
    ] {
        assert_eq!(refusal(&text), json(expected));
        forms(&text, &[], Strictness::Lenient);
        assert!(parse("'int'", &[&text], Strictness::Strict).is_ok());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn each_form_of_a_generated_schema_gives_itself_again(seed: u64) {
        let text = case(seed).reader;
        if parse(&text, &[], Strictness::Strict).is_ok() {
            forms(&text, &[], Strictness::Strict);
        }
    }
}
