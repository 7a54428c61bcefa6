//! Writes a model in one of the forms.
//!
//! `Stored` has the members in the order of Java's Avro, and leaves out a namespace that is inherited. The other two have full names and sorted
//! members, and one spelling for each number of a default. `Normalized` also sorts aliases. The types of references stay names.

use std::collections::BTreeMap;

use super::decimal::Decimal;
use super::model::{Field, Id, Kind, Model, Name, Properties, Type};
use crate::Form;
use crate::json::Json;

pub(super) fn print(model: &Model, form: Form) -> String {
    let mut is_defined = vec![false; model.types.len()];
    is_defined[..model.first_own].fill(true);
    let mut json = Printer { model, form, is_defined, mentioned: None }.any(model.root, "");
    if form != Form::Stored {
        json.sort_members();
    }
    json.to_string()
}

/// The root, and then each named type that it needs, by name. So it makes no difference whether a type comes from a reference.
///
/// Numbers are as Java's Avro leaves them.
pub(super) fn flat(model: &Model, form: Form) -> String {
    let is_defined = vec![true; model.types.len()];
    let mut printer = Printer { model, form, is_defined, mentioned: Some(Vec::new()) };
    let root = canonical(&printer.any(model.root, "")).to_string();
    let mut definitions = BTreeMap::new();
    while let Some(id) = printer.mentioned.as_mut().and_then(Vec::pop) {
        definitions.entry(model[id].label()).or_insert_with(|| {
            printer.is_defined[id] = false;
            canonical(&printer.any(id, "")).to_string()
        });
    }
    definitions.into_values().fold(root, |all, it| all + &it)
}

/// A default with one spelling for each value. JavaScript and Go turn `1.0` into `1` when they pass a schema on.
pub(crate) fn canonical(value: &Json) -> Json {
    match value {
        Json::Number(text) => {
            Json::Number(Decimal::parse(text).map_or_else(|| text.clone(), Decimal::canonical))
        }
        Json::Array(items) => Json::Array(items.iter().map(canonical).collect()),
        Json::Object(members) => {
            let mut members: Properties =
                members.iter().map(|(name, it)| (name.clone(), canonical(it))).collect();
            members.sort_unstable_by(|a, b| a.0.cmp(&b.0));
            Json::Object(members)
        }
        _ => value.clone(),
    }
}

struct Printer<'a> {
    model: &'a Model,
    form: Form,
    is_defined: Vec<bool>,
    /// Only [`flat`] collects them.
    mentioned: Option<Vec<Id>>,
}

impl Printer<'_> {
    fn any(&mut self, id: Id, enclosing: &str) -> Json {
        let Type { kind, name, aliases, properties, .. } = &self.model[id];
        let is_error = matches!(kind, Kind::Record(record) if record.is_error);
        let mut members = vec![member("type", text(if is_error { "error" } else { kind.word() }))];
        let namespace = name.as_ref().map_or(enclosing, Name::namespace);
        if let Some(name) = name {
            if std::mem::replace(&mut self.is_defined[id], true) {
                self.mentioned.iter_mut().for_each(|all| all.push(id));
                return self.mention(name, enclosing);
            }
            let is_stored = self.form == Form::Stored;
            members.push(member("name", text(if is_stored { name.short() } else { &name.0 })));
            if namespace != enclosing && (is_stored || namespace.is_empty()) {
                members.push(member("namespace", text(namespace)));
            }
        }
        members.extend(only(properties, "doc"));
        match kind {
            Kind::Union(branches) => {
                return Json::Array(branches.iter().map(|it| self.any(*it, namespace)).collect());
            }
            Kind::Array(items) => members.push(member("items", self.any(*items, namespace))),
            Kind::Map(values) => members.push(member("values", self.any(*values, namespace))),
            Kind::Fixed(size) => members.push(member("size", Json::Number(size.to_string()))),
            Kind::Enum(it) => {
                members.push(member(
                    "symbols",
                    Json::Array(it.symbols.iter().map(|it| text(it)).collect()),
                ));
            }
            Kind::Record(record) => {
                let fields = record.fields.iter().map(|it| self.field(it, namespace));
                members.push(member("fields", Json::Array(fields.collect())));
            }
            _ => {}
        }
        members.extend(properties.iter().filter(|it| it.0 != "doc").cloned());
        members.extend(self.aliases(aliases.iter().map(|it| self.spell(it, namespace)).collect()));
        if members.len() == 1 { text(kind.word()) } else { Json::Object(members) }
    }

    fn field(&mut self, field: &Field, namespace: &str) -> Json {
        let Field { name, of, default, aliases, properties, .. } = field;
        let mut members =
            vec![member("name", text(name)), member("type", self.any(*of, namespace))];
        members.extend(only(properties, "doc"));
        let spell = if self.form == Form::Stored { Json::clone } else { canonical };
        let default = default.as_ref().map(|it| self.rounded(*of, it).unwrap_or_else(|| spell(it)));
        members.extend(default.map(|it| member("default", it)));
        members.extend(properties.iter().filter(|it| it.0 == "order").cloned());
        members.extend(self.aliases(aliases.clone()));
        members.extend(properties.iter().filter(|it| it.0 != "doc" && it.0 != "order").cloned());
        Json::Object(members)
    }

    /// Java keeps no more digits of a default than a double has, and Confluent's `normalize` no more than its type has.
    fn rounded(&self, of: Id, default: &Json) -> Option<Json> {
        self.mentioned.as_ref()?;
        let (Json::Number(text) | Json::String(text)) = default else { return None };
        let number = text.parse::<f64>().ok().filter(|it| it.is_finite())?;
        let of = match &self.model[of].kind {
            Kind::Union(branches) if matches!(default, Json::Number(_)) => *branches.first()?,
            _ => of,
        };
        Some(Json::Number(match self.model[of].kind {
            Kind::Float if self.form == Form::Normalized => format!("{:e}", number as f32),
            Kind::Float | Kind::Double => format!("{number:e}"),
            _ => return None,
        }))
    }

    fn mention(&self, name: &Name, namespace: &str) -> Json {
        // Few parsers support the leading dot, so a name gets one only if it would otherwise refer to another type.
        let is_hidden = || {
            let other = self.model.named.get(&Name::new(&name.0, namespace).0);
            other.is_some_and(|it| self.is_defined[*it] || self.model.first_own > 0)
        };
        let is_plain = name.namespace().is_empty() && !is_hidden();
        if is_plain || Kind::primitive(name.short()).is_some() {
            return text(&name.0);
        }
        Json::String(self.spell(name, namespace))
    }

    fn spell(&self, name: &Name, namespace: &str) -> String {
        if self.form == Form::Stored && name.namespace() == namespace {
            return name.short().to_owned();
        }
        name.within(namespace)
    }

    fn aliases(&self, mut aliases: Vec<String>) -> Option<(String, Json)> {
        if self.form == Form::Normalized {
            aliases.sort_unstable();
            aliases.dedup();
        }
        let aliases: Vec<Json> = aliases.into_iter().map(Json::String).collect();
        (!aliases.is_empty()).then(|| member("aliases", Json::Array(aliases)))
    }
}

/// The property `name`, unless it is null.
fn only(properties: &Properties, name: &str) -> Option<(String, Json)> {
    properties.iter().find(|it| it.0 == name && it.1 != Json::Null).cloned()
}

fn member(name: &str, value: Json) -> (String, Json) {
    (name.to_owned(), value)
}

fn text(text: &str) -> Json {
    Json::String(text.to_owned())
}
