//! Deep, cyclic, huge and mutated input. Each test has a thread's usual 2 MiB of stack.

use proptest::prelude::*;
use thalweg_schema::{Form, Format, Schema, Strictness};

use super::{complaint, faults, refusal, rules, schema, spell};

const TOO_COMPLEX: &str = "the schema is too complex to check this value";

fn list(count: usize, each: impl Fn(usize) -> String) -> String {
    (0..count).map(each).collect::<Vec<_>>().join(",")
}

/// Definitions in which `NEXT` refers to the following one.
fn chain(length: usize, link: &str, last: &str) -> String {
    let next = |at: usize| format!("{{'$ref':'#/$defs/{}'}}", at + 1);
    let links = list(length, |at| format!("'{at}':{}", link.replace("NEXT", &next(at))));
    format!("{{@20,'$ref':'#/$defs/0','$defs':{{{links},'{length}':{last}}}}}")
}

fn nest(depth: usize, open: &str, inner: &str, close: &str) -> String {
    open.repeat(depth) + inner + &close.repeat(depth)
}

#[test]
fn loops_and_long_chains_of_refs_are_refused() {
    let expected = "its $refs form a loop, or a chain of more than 100 schemas, with no property or item in between";
    assert_eq!(refusal("{'$ref':'#'}"), expected);
    assert_eq!(refusal("{'anyOf':[{'type':'null'},{'not':{'$ref':'#'}}]}"), expected);
    assert_eq!(refusal(&chain(3000, "NEXT", "{}")), expected);
}

#[test]
fn depth_100_works_and_more_is_refused() {
    let deep = |last| schema(&nest(99, "{'items':", last, "}"));
    assert_eq!(faults(&deep("{'type':'number'}"), &deep("{'type':'null'}")).len(), 1);
    let tree = schema("{'oneOf':[{'type':'null'},{'type':'array','items':{'$ref':'#'}}]}");
    assert_eq!(complaint(&tree, &nest(100, "[", "null", "]")), "");
    let too_deep = nest(101, "[", "", "]");
    assert_eq!(complaint(&tree, &too_deep), "it is nested more than 100 deep");
    assert_eq!(tree.decode(too_deep.as_bytes()).unwrap_err().0, "it is nested more than 100 deep");
    assert_eq!(refusal(&nest(5000, "{'not':", "{}", "}")), "it is nested more than 100 deep");
}

#[test]
fn long_paths_through_refs_end_before_the_stack_does() {
    for link in [
        "{'properties':{'a':NEXT}}",
        "{'patternProperties':{'a':NEXT}}",
        "{'additionalProperties':NEXT}",
        "{'anyOf':[{'items':NEXT},{'maxItems':0}]}",
        "{'dependencies':{'a':{'additionalProperties':NEXT}}}",
        "{'type':'object','required':['a'],'properties':{'a':NEXT}}",
    ] {
        let [old, new] = ["{'const':1}", "{'const':2}"].map(|last| schema(&chain(450, link, last)));
        assert_eq!(faults(&old, &new).len(), 1, "{link}");
        assert_eq!(faults(&old, &schema("false")).len(), 1, "{link}");
    }
    for link in ["{'anyOf':[NEXT,{'const':[]}]}", "{'if':NEXT,'unevaluatedItems':{}}"] {
        let schema = schema(&chain(20, link, "{'contains':{'$ref':'#'}}"));
        assert_eq!(complaint(&schema, &nest(99, "[", "1", "]")), TOO_COMPLEX);
    }
}

#[test]
fn an_exponential_fan_runs_out_of_steps() {
    let fan = |last| schema(&chain(40, "{'anyOf':[NEXT,NEXT]}", last));
    assert_eq!(complaint(&fan("{'minimum':2}"), "1"), TOO_COMPLEX);
    assert_eq!(rules(&fan("{'minimum':1}"), &fan("{'minimum':2}")), "TOO_COMPLEX");
    assert_eq!(rules(&fan("{'minimum':1}"), &fan("{'minimum':1,'title':'a'}")), "");
}

#[test]
fn large_patterns_cost_nothing_until_they_run_and_then_spend_steps() {
    let patterns = list(2000, |at| format!("{{'not':{{'pattern':'(a{{99}}){{200}}{at}'}}}}"));
    assert_eq!(complaint(&schema(&format!("{{'allOf':[{patterns}]}}")), "'b'"), TOO_COMPLEX);
}

#[test]
fn long_urls_are_not_repeated_without_end() {
    let ids = list(400, |at| format!("{{'$id':'{at}'}}"));
    let text =
        format!("{{'$id':'x://{}/','allOf':[{ids}]}}", "a".repeat(50_000).replace("aa", "a/"));
    assert_eq!(refusal(&text), "its URLs have more than 16000000 bytes when written out");
}

#[test]
fn wide_schemas_are_compared_within_the_budget() {
    let object = |name| {
        let properties = list(10_000, |at| format!("'p{at}':{{'type':'{name}'}}"));
        schema(&format!("{{'properties':{{{properties}}}}}"))
    };
    let (integers, numbers) = (object("integer"), object("number"));
    assert_eq!(rules(&integers, &numbers), "");
    assert_eq!(faults(&numbers, &integers).len(), 20);
    let events = |count| {
        let event = |at| {
            format!("{{'type':'object','required':['k'],'properties':{{'k':{{'const':{at}}}}}}}")
        };
        schema(&format!("{{'oneOf':[{}]}}", list(count, event)))
    };
    assert_eq!(rules(&events(200), &events(201)), "");
}

const SEED: &str = r"{@20,'$id':'x://a/b','type':['object','null'],'required':['a'],'properties':{'a':{'$ref':'#/$defs/n'},
    'b':{'prefixItems':[{'pattern':'^[a-c]\\d+$','format':'time'}],'items':{'$ref':'b#'}}},'patternProperties':{'^c':{'enum':[1.5,'é']}},
    '$defs':{'n':{'oneOf':[{'multipleOf':0.25,'maximum':1e3},{'not':{'minimum':-2}}]}},'unevaluatedProperties':false}";
const VALUE: &str = "{'a':12.5,'b':['a1',{'a':-3.1},null],'c':'é'}";

fn mutate(text: &str, edits: &[(usize, usize)]) -> String {
    let mut chars: Vec<char> = spell(text).chars().collect();
    for (target, source) in edits {
        let count = chars.len();
        chars[target % count] = chars[source % count];
    }
    chars.into_iter().collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn mutated_schemas_and_data_never_panic(edits in prop::collection::vec(any::<(usize, usize)>(), 1..3)) {
        let (original, value) = (schema(SEED), mutate(VALUE, &edits));
        let _ = (original.decode(value.as_bytes()), original.encode(&value, None));
        let lenient = |text: &str| Schema::parse(Format::Json, text, &[], Strictness::Lenient);
        if let Ok(mutant) = lenient(&mutate(SEED, &edits)) {
            let _ = (faults(&original, &mutant), faults(&mutant, &original), complaint(&mutant, VALUE));
            for form in [Form::Stored, Form::Identity, Form::Normalized] {
                let again = lenient(&mutant.text(form))?;
                prop_assert_eq!(again.text(form), mutant.text(form));
                prop_assert_eq!(rules(&mutant, &again), "");
            }
        }
    }
}
