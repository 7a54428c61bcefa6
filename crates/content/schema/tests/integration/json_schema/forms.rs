//! Parsing, references and the three forms.

use thalweg_schema::{Form, Format, Schema, Strictness};

use super::{complaint, linked, parse, refusal, schema, spell};

const ORDER: &str = r"{'type':['object','null'],'required':['type','enum'],'confluent:tags':['b','a'],
    'properties':{'type':{'enum':['é\n',2,1.50,null]},'enum':{'const':{'type':['b','a']},'default':[2,1]}},
    'dependencies':{'type':['z','y']},'anyOf':[{'required':['b','a']},true]}";

#[test]
fn the_forms_are_pinned_and_stable() {
    let forms = [
        (
            Form::Stored,
            r"{'type':['object','null'],'required':['type','enum'],'confluent:tags':['b','a'],'properties':{'type':{'enum':['é\n',2,1.50,null]},'enum':{'const':{'type':['b','a']},'default':[2,1]}},'dependencies':{'type':['z','y']},'anyOf':[{'required':['b','a']},true]}",
        ),
        (
            Form::Identity,
            r"{'anyOf':[{'required':['b','a']},true],'confluent:tags':['b','a'],'dependencies':{'type':['z','y']},'properties':{'enum':{'const':{'type':['b','a']},'default':[2,1]},'type':{'enum':['é\n',2,1.50,null]}},'required':['type','enum'],'type':['object','null']}",
        ),
        (
            Form::Normalized,
            r"{'anyOf':[{'required':['a','b']},true],'confluent:tags':['b','a'],'dependencies':{'type':['y','z']},'properties':{'enum':{'const':{'type':['b','a']},'default':[2,1]},'type':{'enum':['é\n',1.50,2,null]}},'required':['enum','type'],'type':['null','object']}",
        ),
    ];
    for (form, text) in forms {
        assert_eq!(schema(ORDER).text(form), spell(text));
        assert_eq!(schema(text).text(form), spell(text));
    }
}

#[test]
fn spelling_does_not_change_the_identity() {
    let saved =
        "\u{feff}// An id.\r\n{ 'type' : 'string', /* short */\r\n\t'title': '\\u0041' }\r\n";
    assert_eq!(schema(saved).text(Form::Identity), spell("{'title':'A','type':'string'}"));
}

#[test]
fn what_real_schemas_hold_is_accepted() {
    for text in [
        "true",
        "{'connect.index':0,'connect.type':'int32','javaType':'a.B','id':7,'examples':1}",
        r"{'pattern':'^(?!x)(?=.*\\d)\\1','patternProperties':{'(?<!a)b':{}}}",
        "{'$schema':'https://json-schema.org/draft-07/schema'}",
        "{'$schema':'http://json-schema.org/draft/2020-12/schema#','prefixItems':[{}]}",
        "{'$schema':'http://json-schema.org/schema#','items':[{}]}",
        "{'$ref':'http://json-schema.org/draft-07/schema#'}",
        "{'$id':'#/root','properties':{'a':{'$id':'#/properties/a'},'b':{'$id':'#/properties/a'}}}",
        "{'$ref':'#/components/a~1b%20c','components':{'a/b c':{}}}",
    ] {
        assert_eq!(refusal(text), "", "{text}");
    }
}

#[test]
fn a_refusal_names_the_place() {
    for (text, expected) in [
        ("[]", "# must be a schema: an object, true or false"),
        ("{'items':[{},3]}", "#/items/1 must be a schema: an object, true or false"),
        (
            "{'properties':{'a':{'required':true}}}",
            "#/properties/a/required must be a list of names",
        ),
        ("{'minLength':-1}", "#/minLength must be an integer that is not negative"),
        ("{'multipleOf':0}", "#/multipleOf must be a number above 0"),
        ("{'pattern':'(a'}", "#/pattern must be a regular expression"),
        ("{'exclusiveMinimum':true}", "#/exclusiveMinimum must be a number"),
        ("{@4,'exclusiveMinimum':1}", "#/exclusiveMinimum must be true or false"),
        ("{'oneOf':[]}", "#/oneOf must be a list of at least one schema"),
        ("{'maximum':1e9999999999}", "the number 1e9999999999 is out of range"),
        ("{'$ref':'#/definitions/a'}", "$ref '#/definitions/a' does not name one schema"),
        ("{'$ref':'#/a','a':{'enum':1}}", "#/a/enum must be a list"),
    ] {
        assert_eq!(refusal(text), spell(expected));
    }
    assert!(refusal("{'type':'int'}").starts_with("#/type must be null, boolean, integer"));
}

#[test]
fn a_stored_schema_may_have_harmless_faults() {
    for text in ["{'title':1}", "{'pattern':'['}", "{'$schema':'urn:ours'}"].map(spell) {
        assert_ne!(refusal(&text), "");
        let stored = Schema::parse(Format::Json, &text, &[], Strictness::Lenient).unwrap();
        assert_eq!(stored.text(Form::Stored), text);
    }
}

#[test]
fn a_file_is_not_read() {
    // Cargo makes this folder only when it compiles a test.
    let folder = std::path::Path::new(env!("CARGO_TARGET_TMPDIR"));
    std::fs::create_dir_all(folder).unwrap();
    let path = folder.join("unread-schema.json");
    std::fs::write(&path, "{}").unwrap();
    for url in [format!("file://{}", path.display()), path.display().to_string()] {
        for keyword in ["$ref", "$schema"] {
            assert!(refusal(&format!("{{'{keyword}':'{url}'}}")).contains("nothing is fetched"));
        }
    }
}

#[test]
fn a_reference_is_found_by_its_name_or_its_id() {
    let customer =
        "{'$id':'urn:customer','$ref':'#/definitions/a','definitions':{'a':{'type':'null'}}}";
    for (name, referrer) in [
        ("customer.json", "'$ref':'customer.json'"),
        ("./customer.json", "'$ref':'customer.json#/definitions/a'"),
        ("customer.json", "'$id':'x://shop/order.json','allOf':[{'$ref':'customer.json'}]"),
        ("customer.json", "'$id':'x://shop/order.json','$ref':'x://shop/customer.json'"),
        ("x://shop/b/c.json", "'$id':'x://shop/a/order.json','$ref':'../b/c.json'"),
        ("x://shop/c.json", "'$ref':'x://shop/c.json#'"),
        ("other", "'$ref':'urn:customer'"),
        ("c", "'$id':'urn:customer','$ref':'c','definitions':{'a':true}"),
    ] {
        let schema = linked(&format!("{{{referrer}}}"), &[(name, customer)]);
        assert_eq!(complaint(&schema, "1"), "expected null, found 1 (type)", "{referrer}");
    }
}

#[test]
fn references_refer_to_each_other_and_keep_their_own_draft() {
    let references =
        [("a/id", "{@4,'minimum':1,'exclusiveMinimum':true}"), ("a/b", "{'$ref':'id'}")];
    let schema = linked("{@20,'$ref':'a/b'}", &references);
    assert_eq!(complaint(&schema, "1"), "1 is not above 1 (exclusiveMinimum)");
    let ours = linked("{'$schema':'ours','items':false,'prefixItems':[{}]}", &[("ours", "{@20}")]);
    assert_eq!(complaint(&ours, "[1,2]"), "[1]: it is not allowed (items)");
    let refused = parse("{}", &[("a", "{'enum':1}")]).err().unwrap();
    assert_eq!(refused.0, spell("the reference 'a': #/enum must be a list"));
}
