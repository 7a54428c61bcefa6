//! Generated schemas and values, judged by `boon`.

use serde_json::{Map, Value, json};
use thalweg_schema::Schema;

use super::{faults, schema};

const PAIRS: u64 = 500;
const VALUES: usize = 60;
const NAMES: [&str; 4] = ["a", "b", "ab", "c"];
const PATTERNS: [&str; 4] = ["^a", "^b", "b$", "^ab?"];
const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];

/// SplitMix64. Few names and numbers are drawn, so that values often meet the schemas' edges.
struct Dice {
    state: u64,
    modern: bool,
}

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 33) as usize % end
    }

    fn pick(&mut self, list: &[&'static str]) -> &'static str {
        list[self.below(list.len())]
    }

    fn several(&mut self, min: usize, mut each: impl FnMut(&mut Self) -> Value) -> Value {
        (0..min + self.below(3)).map(|_| each(self)).collect()
    }

    fn set(&mut self, each: impl FnMut(&mut Self) -> Value) -> Value {
        let mut items = self.several(1, each).as_array().cloned().unwrap_or_default();
        items.sort_by_key(Value::to_string);
        items.dedup();
        items.into()
    }

    fn map(&mut self, names: &[&'static str], mut each: impl FnMut(&mut Self) -> Value) -> Value {
        (0..self.below(4)).map(|_| (self.pick(names), each(self))).collect()
    }

    fn number(&mut self) -> Value {
        let whole = self.below(6) as i32 - 2;
        if self.below(3) == 0 { json!(f64::from(whole) + 0.5) } else { json!(whole) }
    }

    fn value(&mut self, depth: usize) -> Value {
        match self.below(if depth == 0 { 5 } else { 10 }) {
            0 => [json!(null), json!(true), json!(false)][self.below(3)].clone(),
            1 | 2 => self.number(),
            3 | 4 => self.pick(&["", "a", "b", "ab", "abc"]).into(),
            5 | 6 => self.several(0, |it| it.value(depth - 1)),
            _ => self.map(&["a", "b", "ab", "c", "bb", "d"], |it| it.value(depth - 1)),
        }
    }

    fn schema(&mut self, depth: usize) -> Value {
        match self.below(12) {
            0 => json!(self.below(3) == 0),
            _ => (0..1 + self.below(3)).map(|_| self.keyword(depth)).collect(),
        }
    }

    fn part(&mut self, depth: usize) -> Value {
        match self.below(10) {
            0 => json!({"$ref": self.pick(&["#", "#/definitions/a"])}),
            1 => json!(false),
            _ => self.schema(depth),
        }
    }

    fn keyword(&mut self, depth: usize) -> (&'static str, Value) {
        let (inner, modern) = (depth.saturating_sub(1), self.modern);
        match self.below(if depth == 0 { 11 } else { 27 }) {
            0 | 1 => ("type", self.pick(&TYPES).into()),
            2 => ("type", self.set(|it| it.pick(&TYPES).into())),
            3 => ("enum", self.set(|it| it.value(1))),
            4 => ("const", self.value(0)),
            5 => (
                self.pick(&["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"]),
                self.number(),
            ),
            6 => (self.pick(&["minLength", "minItems", "minProperties"]), self.below(3).into()),
            7 => (self.pick(&["maxLength", "maxItems", "maxProperties"]), self.below(3).into()),
            8 => [
                ("multipleOf", json!([0.5, 1.0, 1.5, 2.0][self.below(4)])),
                ("uniqueItems", json!(true)),
            ][self.below(2)]
            .clone(),
            9 => ("pattern", self.pick(&PATTERNS).into()),
            10 => ("required", json!([self.pick(&NAMES)])),
            11..=13 => ("properties", self.map(&NAMES, |it| it.part(inner))),
            14 => ("patternProperties", self.map(&PATTERNS, |it| it.part(inner))),
            15 | 16 => ("additionalProperties", self.part(inner)),
            17 => {
                (if modern { "prefixItems" } else { "items" }, self.several(1, |it| it.part(inner)))
            }
            18 => (
                self.pick(&["items", "additionalItems", "contains", "propertyNames"]),
                self.part(inner),
            ),
            19..=22 => (
                self.pick(&["allOf", "anyOf", "oneOf", "oneOf"]),
                self.several(1, |it| it.schema(inner)),
            ),
            23 => (self.pick(&["not", "not", "if"]), self.schema(inner)),
            24 => ("dependencies", self.map(&NAMES, |it| it.set(|it| it.pick(&NAMES).into()))),
            25 => (self.pick(&["then", "else", "items"]), self.schema(inner)),
            _ => (self.pick(&["unevaluatedProperties", "unevaluatedItems"]), self.part(inner)),
        }
    }

    /// Changes one schema within `schema`.
    fn mutate(&mut self, schema: &mut Value) {
        let Value::Object(members) = schema else { return *schema = self.schema(1) };
        let keyword =
            members.keys().nth(self.below(members.len().max(1))).cloned().unwrap_or_default();
        let mut children = children(members, &keyword);
        if !children.is_empty() && self.below(4) > 0 {
            let child = children.swap_remove(self.below(children.len()));
            return self.mutate(child);
        }
        match self.below(8) {
            0 | 1 => drop(members.remove(&keyword)),
            2 => *schema = json!({self.pick(&["anyOf", "oneOf"]): [self.schema(1), schema.take()]}),
            choice => {
                let like =
                    (0..60).map(|_| self.keyword(1)).find(|it| choice == 3 || it.0 == keyword);
                members.extend(like.map(|(keyword, value)| (keyword.to_owned(), value)));
            }
        }
    }
}

fn children<'a>(members: &'a mut Map<String, Value>, keyword: &str) -> Vec<&'a mut Value> {
    match (keyword, members.get_mut(keyword)) {
        ("enum" | "const" | "dependencies", _) => Vec::new(),
        ("properties" | "patternProperties", Some(Value::Object(map))) => {
            map.values_mut().collect()
        }
        (_, Some(Value::Array(list))) => list.iter_mut().filter(|it| !it.is_string()).collect(),
        (_, schema) => schema.into_iter().filter(|it| it.is_object()).collect(),
    }
}

/// The schema, and `boon`'s verdict on each value, which must be ours too.
fn judge(
    [top, definition]: &[Value; 2],
    modern: bool,
    values: &[Value],
) -> (Value, Schema, Vec<bool>) {
    let draft = if modern { "draft/2020-12" } else { "draft-07" };
    let json = json!({
        "$schema": format!("https://json-schema.org/{draft}/schema"), "allOf": [top], "definitions": {"a": definition}
    });
    let (mut compiler, mut compiled) = (boon::Compiler::new(), boon::Schemas::new());
    compiler.use_loader(Box::new(boon::SchemeUrlLoader::new()));
    assert!(compiler.add_resource("urn:test", json.clone()).is_ok());
    let index = compiler.compile("urn:test", &mut compiled);
    let index = index.unwrap_or_else(|error| panic!("{json}: {error:#}"));
    let ours = schema(&json.to_string());
    let verdicts = values.iter().map(|value| {
        let valid = compiled.validate(value, index).is_ok();
        assert_eq!(ours.encode(&value.to_string(), None).is_ok(), valid, "{json} on {value}");
        valid
    });
    let verdicts = verdicts.collect();
    (json, ours, verdicts)
}

#[test]
fn an_accepted_reader_takes_every_value_of_the_writer() {
    let (mut accepted, mut witnessed, mut refuted) = (0, 0, 0);
    for seed in 0..PAIRS {
        let mut dice = Dice { state: seed, modern: seed % 2 == 0 };
        let old = [dice.schema(2 + seed as usize % 3 / 2), dice.schema(1)];
        let mut new = old.clone();
        while new == old {
            dice.mutate(&mut new[usize::from(seed % 16 == 0)]);
            dice.mutate(&mut new[usize::from(seed % 3 != 0)]);
        }
        let values: Vec<_> = (0..VALUES).map(|at| dice.value(1 + at % 2)).collect();
        let [old, new] = [old, new].map(|it| judge(&it, dice.modern, &values));
        for (writer, reader) in [(&old, &new), (&new, &old)] {
            let lost = (0..VALUES).find(|at| writer.2[*at] && !reader.2[*at]).map(|at| &values[at]);
            refuted += u64::from(lost.is_some());
            if faults(&writer.1, &reader.1).is_empty() {
                assert_eq!(lost, None, "seed {seed}: {} read by {}", writer.0, reader.0);
                accepted += 1;
                witnessed += writer.2.iter().filter(|it| **it).count() as u64;
            }
        }
    }
    let figures = format!("{accepted} accepted with {witnessed} valid values, {refuted} refuted");
    assert!(accepted > PAIRS && witnessed > 15 * accepted && refuted > PAIRS / 4, "{figures}");
}
