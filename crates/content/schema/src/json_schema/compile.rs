//! Turns the schemas that the top one reaches into a model. The index has checked their form.

use std::collections::BTreeMap;

use super::index::{Index, Target};
use super::keywords::Draft;
use super::model::{ANYTHING, Id, Limit, Model, NOTHING, Node, Rule, Test};
use super::value::{ARRAY, Decimal, Kinds, NUMBER, OBJECT, STRING, Value, type_named};

const LIMITS: [(&str, Kinds); 10] = [
    ("minimum", NUMBER),
    ("maximum", NUMBER),
    ("exclusiveMinimum", NUMBER),
    ("exclusiveMaximum", NUMBER),
    ("minLength", STRING),
    ("maxLength", STRING),
    ("minItems", ARRAY),
    ("maxItems", ARRAY),
    ("minProperties", OBJECT),
    ("maxProperties", OBJECT),
];

struct Compiler<'a> {
    index: Index<'a>,
    nodes: Vec<Node>,
    ids: BTreeMap<*const Value, Id>,
    /// Schemas that have an id and no rules yet. A list, because a chain of `$ref`s can be longer than the stack.
    pending: Vec<(Id, &'a Value)>,
}

pub(super) fn model(index: Index<'_>) -> Result<Model, String> {
    let mut compiler =
        Compiler { index, nodes: Vec::new(), ids: BTreeMap::new(), pending: Vec::new() };
    compiler.add(Vec::new());
    compiler.add(vec![leaf("false", Test::Type(0))]);
    compiler.add(vec![leaf("type", Test::Type(STRING))]);
    let top = compiler.id(compiler.index.top());
    while let Some((id, schema)) = compiler.pending.pop() {
        compiler.nodes[id].rules = compiler.rules(schema)?;
        compiler.nodes[id].rules.shrink_to_fit();
    }
    Model::new(compiler.nodes, top)
}

impl<'a> Compiler<'a> {
    fn add(&mut self, rules: Vec<Rule>) -> Id {
        self.nodes.push(Node { rules, ..Node::default() });
        self.nodes.len() - 1
    }

    fn id(&mut self, schema: &'a Value) -> Id {
        match (schema, self.ids.get(&std::ptr::from_ref(schema))) {
            (_, Some(id)) => *id,
            (Value::Bool(false), _) => NOTHING,
            _ if schema.members().is_empty() => ANYTHING,
            _ => {
                let id = self.add(Vec::new());
                self.ids.insert(schema, id);
                self.pending.push((id, schema));
                id
            }
        }
    }

    fn ids(&mut self, schemas: impl IntoIterator<Item = &'a Value>) -> Vec<Id> {
        schemas.into_iter().map(|it| self.id(it)).collect()
    }

    fn rules(&mut self, schema: &'a Value) -> Result<Vec<Rule>, String> {
        let draft = self.index.draft(schema);
        let mut applied = Vec::new();
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            let Some(link) = draft.get(schema, keyword).and_then(Value::as_str) else { continue };
            applied.push(match self.index.resolve(schema, keyword, link)? {
                Target::Schema(target) => Rule::new(keyword, Test::All, vec![self.id(target)]),
                Target::Metaschema(url) => leaf(keyword, Test::Metaschema(url)),
                Target::Dynamic => leaf(keyword, Test::Dynamic),
            });
            // The older drafts ignore all siblings of a `$ref`.
            if draft < Draft::V2019 {
                return Ok(applied);
            }
        }
        self.add_combinations(schema, draft, &mut applied);
        // With nothing else to evaluate the parts, `unevaluated` is only another word for `additional`.
        let plain = applied.is_empty() && schema.get("contains").is_none();
        let unevaluated = [("unevaluatedProperties", OBJECT), ("unevaluatedItems", ARRAY)];
        let [members, items] = unevaluated.map(|it| draft.get(schema, it.0).filter(|_| plain));
        applied.extend(self.members(schema, members));
        applied.extend(self.items(schema, draft, items));
        applied.extend(self.contains(schema, draft));
        for (keyword, kinds) in unevaluated {
            if let Some(rest) = draft.get(schema, keyword).filter(|_| !plain) {
                let children = vec![self.add(applied), self.id(rest)];
                applied = vec![Rule::new(keyword, Test::Unevaluated(kinds), children)];
            }
        }
        let mut rules = leaves(schema, draft);
        if let Some(names) = draft.get(schema, "propertyNames") {
            rules.push(Rule::new("propertyNames", Test::Names, vec![self.id(names)]));
        }
        rules.append(&mut applied);
        Ok(rules)
    }

    fn add_combinations(&mut self, schema: &'a Value, draft: Draft, rules: &mut Vec<Rule>) {
        for (keyword, test) in [("allOf", Test::All), ("anyOf", Test::Any), ("oneOf", Test::One)] {
            if let Some(list) = schema.get(keyword) {
                rules.push(Rule::new(keyword, test, self.ids(list.items())));
            }
        }
        if let Some(excluded) = schema.get("not") {
            rules.push(Rule::new("not", Test::Not, vec![self.id(excluded)]));
        }
        if draft.get(schema, "if").is_some() {
            let id = |keyword| schema.get(keyword).map_or(ANYTHING, |it| self.id(it));
            rules.push(Rule::new("if", Test::If, ["if", "then", "else"].map(id).to_vec()));
        }
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, needed) in draft.get(schema, keyword).map_or(&[][..], Value::members) {
                let child = match needed {
                    Value::Array(_) => self.add(vec![required(keyword, needed)]),
                    _ => self.id(needed),
                };
                rules.push(Rule::new(keyword, Test::Dependent(name.clone()), vec![child]));
            }
        }
    }

    fn members(&mut self, schema: &'a Value, unevaluated: Option<&'a Value>) -> Option<Rule> {
        let lists = ["properties", "patternProperties"]
            .map(|keyword| schema.get(keyword).map_or(&[][..], Value::members));
        let (keyword, rest) = match schema.get("additionalProperties") {
            None if unevaluated.is_some() => ("unevaluatedProperties", unevaluated),
            rest => ("additionalProperties", rest),
        };
        let children = self.ids(lists.into_iter().flatten().map(|it| &it.1).chain(rest));
        let [names, patterns] = lists.map(|list| list.iter().map(|it| it.0.clone()).collect());
        (!children.is_empty())
            .then(|| Rule::new(keyword, Test::Members { names, patterns }, children))
    }

    fn items(
        &mut self,
        schema: &'a Value,
        draft: Draft,
        unevaluated: Option<&'a Value>,
    ) -> Option<Rule> {
        let (first, keyword) = match schema.get("items") {
            Some(Value::Array(first)) => (&first[..], "additionalItems"),
            _ => (draft.get(schema, "prefixItems").map_or(&[][..], Value::items), "items"),
        };
        let (keyword, rest) = match schema.get(keyword) {
            None if unevaluated.is_some() => ("unevaluatedItems", unevaluated),
            rest => (keyword, rest),
        };
        let children = self.ids(first.iter().chain(rest));
        (!children.is_empty())
            .then(|| Rule::new(keyword, Test::Items { first: first.len() }, children))
    }

    fn contains(&mut self, schema: &'a Value, draft: Draft) -> Option<Rule> {
        let child = self.id(draft.get(schema, "contains")?);
        let count = |keyword| draft.get(schema, keyword).and_then(Value::as_number).cloned();
        let (min, max) =
            (count("minContains").unwrap_or_else(|| Decimal::count(1)), count("maxContains"));
        let test = Test::Contains { min, max, evaluates: draft == Draft::V2020 };
        Some(Rule::new("contains", test, vec![child]))
    }
}

/// The rules that have no children.
fn leaves(schema: &Value, draft: Draft) -> Vec<Rule> {
    let text = |keyword| schema.get(keyword).and_then(Value::as_str).map(str::to_owned);
    let number = |keyword| schema.get(keyword).and_then(Value::as_number).cloned();
    let flag = |keyword| schema.get(keyword) == Some(&Value::Bool(true));
    let mut rules = Vec::new();
    if let Some(types) = schema.get("type") {
        let named = types.items().iter().chain([types]).filter_map(|it| type_named(it.as_str()?));
        rules.push(leaf("type", Test::Type(named.fold(0, |kinds, it| kinds | it))));
    }
    rules.extend(schema.get("enum").map(|it| leaf("enum", Test::Values(set(it.items().to_vec())))));
    rules
        .extend(draft.get(schema, "const").map(|it| leaf("const", Test::Values(vec![it.clone()]))));
    for (keyword, of) in LIMITS {
        let Some(value) = number(keyword) else { continue };
        // Draft 4 makes a limit exclusive by a flag beside it.
        let keyword = match keyword {
            "minimum" if flag("exclusiveMinimum") => "exclusiveMinimum",
            "maximum" if flag("exclusiveMaximum") => "exclusiveMaximum",
            _ => keyword,
        };
        let upper = keyword.starts_with("max") || keyword == "exclusiveMaximum";
        let exclusive = keyword.starts_with("exclusive");
        rules.push(leaf(keyword, Test::Limit(Limit { of, upper, exclusive, value })));
    }
    rules.extend(number("multipleOf").map(|it| leaf("multipleOf", Test::MultipleOf(it))));
    rules.extend(text("pattern").map(|it| leaf("pattern", Test::Pattern(it))));
    let optional = draft >= Draft::V2019;
    rules.extend(text("format").map(|name| leaf("format", Test::Format { name, optional })));
    rules.extend(flag("uniqueItems").then(|| leaf("uniqueItems", Test::Unique)));
    rules.extend(schema.get("required").map(|it| required("required", it)));
    rules
}

fn required(keyword: &'static str, names: &Value) -> Rule {
    let names = names.items().iter().filter_map(Value::as_str).map(str::to_owned);
    leaf(keyword, Test::Required(set(names.collect())))
}

fn leaf(keyword: &'static str, test: Test) -> Rule {
    Rule::new(keyword, test, Vec::new())
}

fn set<T: Ord>(mut list: Vec<T>) -> Vec<T> {
    list.sort_unstable();
    list.dedup();
    list
}
