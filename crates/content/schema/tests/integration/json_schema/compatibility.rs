//! What the check accepts, and what it says otherwise.

use thalweg_schema::New;
use thalweg_schema::limits::Budget;

use super::{faults, linked, rules, schema, spell};

/// A schema, a wider one, and the faults of the step back. No faults mean that they are equivalent.
const WIDENINGS: &str = r"
{'type':'integer'} | {'type':'number'} | TYPE_NARROWED
{'type':'integer'} | {'type':'number','multipleOf':1} |
{'type':'string','title':'a','default':'b'} | {'type':'string','description':'c','connect.index':1} |
{'type':'string'} | {'oneOf':[{'type':'null'},{'type':'string'}]} | TYPE_CHANGED
{'type':['string','null']} | {'oneOf':[{'type':'null'},{'type':'string'}]} |
{'type':'boolean'} | {'enum':[true,false]} |
{'type':'integer','exclusiveMinimum':0,'maximum':9.5} | {'type':'integer','minimum':1,'exclusiveMaximum':10} |
{@4,'maximum':5,'exclusiveMaximum':true} | {'maximum':5} | EXCLUSIVE_MAXIMUM_DECREASED
{'maximum':9007199254740992} | {'maximum':9007199254740993} | MAXIMUM_DECREASED
{'minLength':2,'maxLength':3} | {'minLength':1} | MIN_LENGTH_INCREASED, MAX_LENGTH_ADDED
{'multipleOf':0.3} | {'multipleOf':0.1} | MULTIPLE_OF_CHANGED
{'pattern':'(?!a)','format':'date'} | {} | PATTERN_ADDED, FORMAT_ADDED
{'type':'integer','format':'int32'} | {'type':'integer','format':'int64'} |
{'format':'date'} | {@20,'format':'date'} | FORMAT_CHANGED
{'const':'a'} | {'enum':['b','a']} | ENUM_ARRAY_NARROWED
{'enum':['ab']} | {'type':'string','pattern':'^a'} | ENUM_ADDED
{'enum':[1,2]} | {'oneOf':[{'const':2},{'const':1}]} |
{'required':['a','b']} | {'required':['a']} | b REQUIRED_ATTRIBUTE_ADDED
{'properties':{'a':{'type':'null'}}} | {} | a PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL
{'properties':{'a':{'title':'a'}}} | {} |
{'additionalProperties':false} | {'properties':{'a':{'type':'null'}},'additionalProperties':false} | a PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
{@20,'unevaluatedProperties':false} | {@20,'properties':{'a':{}},'unevaluatedProperties':false} | a PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
{'additionalProperties':false} | {} | * ADDITIONAL_PROPERTIES_REMOVED
{'additionalProperties':{'type':'null'}} | {} | * ADDITIONAL_PROPERTIES_NARROWED
{'additionalProperties':{'type':'null'}} | {'properties':{'a':{}},'additionalProperties':{'type':'null'}} | a PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
{'properties':{'s_a':{'const':1}},'patternProperties':{'^s_':{'minimum':0}}} | {'patternProperties':{'^s_':{'minimum':0}}} | s_a PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
{'patternProperties':{'^a':{'const':1}},'additionalProperties':false} | {'patternProperties':{'^a':{'const':1},'^b':{'const':2}},'additionalProperties':false} | * PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
{'properties':{'a':{'const':1}},'patternProperties':{'(?!a)':{'const':3}}} | {'properties':{'a':{'enum':[1,2]}},'patternProperties':{'(?!a)':{'const':3}}} | a ENUM_ARRAY_NARROWED
{'dependencies':{'a':['b','c']}} | {@20,'dependentRequired':{'a':['b']}} | DEPENDENCY_CHANGED
{'propertyNames':{'maxLength':1}} | {'propertyNames':{'type':'string','maxLength':2}} | KEYWORD_CHANGED
{'items':{'type':'integer'},'uniqueItems':true} | {'items':{'type':'number'}} | UNIQUE_ITEMS_ADDED, [] TYPE_NARROWED
{'items':[{'const':1}],'additionalItems':false} | {@20,'prefixItems':[{'const':1},{'const':2}],'items':false} | [1] ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL
{'items':[{},{'const':1}]} | {'items':[{}]} | [1] ITEM_ADDED_TO_OPEN_CONTENT_MODEL
{'not':{'type':'number'}} | {'not':{'type':'integer'}} | NOT_TYPE_EXTENDED
{'allOf':[{'required':['a']},{'required':['b']}]} | {'required':['a','b']} |
{'anyOf':[{'type':'null'},{'type':'string'}]} | {'anyOf':[{'type':'array'},{'type':'string'},{'type':'null'}]} | SUM_TYPE_NARROWED
{'oneOf':[{'type':'null'},{'properties':{'a':{'maxLength':1}}}]} | {'oneOf':[{'properties':{'a':{'maxLength':2}}},{'type':'null'}]} | a MAX_LENGTH_DECREASED
{'oneOf':[{'required':['a']},{'required':['b']}]} | {'oneOf':[{'required':['b']},{'required':['a']}]} |
{'type':'object','oneOf':[{'required':['k'],'properties':{'k':{'const':1}}}]} | {'type':'object','oneOf':[{'required':['k'],'properties':{'k':{'const':2}}},{'required':['k'],'properties':{'k':{'const':1}}}]} | k ENUM_ARRAY_NARROWED
{'if':{'const':1},'then':false,'maximum':5} | {'if':{'const':1,'title':'a'},'then':false} | MAXIMUM_ADDED
{'properties':{'n':{'$ref':'#'},'v':{'type':'integer'}}} | {'$ref':'#/$defs/a','$defs':{'a':{'properties':{'n':{'$ref':'#/$defs/a'},'v':{'type':'number'}}}}} | v TYPE_NARROWED";

#[test]
fn a_wider_schema_reads_a_narrower_one_and_not_the_reverse() {
    let mut wrong = Vec::new();
    for line in WIDENINGS.lines().skip(1) {
        let parts: Vec<_> = line.split('|').map(str::trim).collect();
        let (narrow, wide) = (schema(parts[0]), schema(parts[1]));
        let found = (rules(&narrow, &wide), rules(&wide, &narrow));
        if found != (String::new(), parts[2].to_owned()) {
            wrong.push(format!("{line}: {found:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn what_cannot_be_proven_is_incompatible() {
    for (writer, reader, expected) in [
        ("{'pattern':'^ab'}", "{'pattern':'^a'}", "PATTERN_CHANGED"),
        ("{'const':'a'}", "{'format':'ours'}", "FORMAT_ADDED"),
        (
            "{'required':['a']}",
            "{'oneOf':[{'required':['a']},{'required':['b']}],'type':['object']}",
            "TYPE_NARROWED, ONE_OF_BRANCHES_OVERLAP",
        ),
        (
            "{'additionalProperties':false}",
            "{'required':['a'],'properties':{'a':{'default':1}}}",
            "a REQUIRED_ATTRIBUTE_ADDED",
        ),
        (
            "{'contains':{'$ref':'#/$defs/a'},'$defs':{'a':{'const':1}}}",
            "{'contains':{'$ref':'#/$defs/a'},'$defs':{'a':{'const':2}}}",
            "KEYWORD_CHANGED",
        ),
        (
            "{@20,'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false}",
            "{@20,'allOf':[{}],'unevaluatedProperties':false}",
            "KEYWORD_CHANGED",
        ),
    ] {
        assert_eq!(rules(&schema(writer), &schema(reader)), expected, "{reader}");
    }
}

#[test]
fn a_claim_that_relied_on_a_failed_one_is_withdrawn() {
    let with = |combination: &str, leaf: &str| {
        schema(&format!(
            "{{'properties':{{'x':{{'{combination}':[{{'$ref':'#/$defs/a'}},{{'maxProperties':9}}]}},'y':{{'$ref':'#/$defs/b'}}}},'$defs':{{
              'a':{{'properties':{{'c':{{'$ref':'#/$defs/c'}}}}}},'b':{{'properties':{{'c':{{'$ref':'#/$defs/c'}}}}}},
              'c':{{'properties':{{'b':{{'$ref':'#/$defs/b'}},'v':{{'type':'{leaf}'}}}}}}}}}}"
        ))
    };
    assert_eq!(rules(&with("allOf", "number"), &with("anyOf", "integer")), "y.c.v TYPE_NARROWED");
}

#[test]
fn a_change_behind_a_reference_counts() {
    let order =
        |customer| linked("{'properties':{'by':{'$ref':'c.json'}}}", &[("c.json", customer)]);
    let (old, new) = (order("{'required':['a']}"), order("{'required':['a','b']}"));
    assert_eq!(rules(&old, &new), "by.b REQUIRED_ATTRIBUTE_ADDED");
    assert_eq!(rules(&new, &old), "");
}

#[test]
fn an_open_dynamic_reference_is_compatible_only_with_an_equal_schema() {
    let list = "{@20,'items':{'$dynamicRef':'#t'},'$defs':{'t':{'$dynamicAnchor':'t'}}}";
    let of = |name: &str| {
        let typed = format!(
            "{{@20,'$ref':'list','$defs':{{'t':{{'$dynamicAnchor':'t','type':'{name}'}}}}}}"
        );
        linked("{'$ref':'typed'}", &[("list", list), ("typed", &typed)])
    };
    assert_eq!(rules(&of("null"), &of("null")), "");
    assert_eq!(rules(&of("null"), &of("string")), "[] KEYWORD_CHANGED");
}

#[test]
fn faults_and_cures_speak_to_the_author_of_the_new_schema() {
    let (without, with) = (schema("{}"), schema("{'properties':{'a':{'type':'string'}}}"));
    let added = "a: the new schema restricts the property, and the old schema allows any value there, because it is open to other properties \
        (PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL); give the property the schema {}, or set the subject`s level to FORWARD, \
        or start a new subject whose first schema has 'additionalProperties' false";
    assert_eq!(faults(&without, &with)[0].to_string(), spell(added).replace('`', "'"));
    let removed = "a: the old schema restricts the property, and the new schema allows any value there, because it is open to other properties \
        (PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL); keep the property as it is in the old schema";
    let found = with.cannot_read(&without, New::Writer, &mut Budget::default());
    assert_eq!(found[0].to_string(), removed);
}
