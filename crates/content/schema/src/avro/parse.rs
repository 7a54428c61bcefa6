//! Turns the texts of a schema and of its references into a model.

use std::collections::{HashMap, HashSet};

use super::model::{Enum, Field, Id, Kind, Logical, Model, Name, Properties, Record, Type};
use super::time::Clock;
use super::{Step, brief, cut, encode, located, path};
use crate::json::{Json, quote};
use crate::limits::LINKED_BYTES_MAX;
use crate::{Source, Strictness};

/// The limit for a full name, a field, a symbol or an alias. It lets a check count the comparison of two names as one step.
const NAME_BYTES_MAX: usize = 1000;

pub(super) fn parse(
    text: &str,
    references: &[Source<'_>],
    strictness: Strictness,
) -> Result<Model, String> {
    let mut parser = Parser::default();
    for Source { name, text } in references {
        let text = text.trim_start_matches('\u{feff}');
        parser
            .document(text)
            .map_err(|fault| format!("in the reference {}: {fault}", cut(name)))?;
    }
    // References are stored already, so only the schema itself is held to the strict rules.
    parser.is_strict = strictness == Strictness::Strict;
    parser.document(text)?;
    parser.check_defaults()?;
    Ok(parser.model)
}

#[derive(Default)]
struct Parser {
    model: Model,
    is_strict: bool,
    /// The outermost record, and the fields from there to the current position. After an error, it shows where the error is.
    place: Vec<String>,
    /// The total size of all full names so far. Each name repeats its namespace, so the size of the text does not bound this.
    name_bytes: usize,
}

/// The members of an object that have not been taken yet.
struct Members(Properties);

impl Parser {
    fn document(&mut self, text: &str) -> Result<(), String> {
        self.model.first_own = self.model.types.len();
        let strictness = if self.is_strict { Strictness::Strict } else { Strictness::Lenient };
        let json;
        (json, self.model.flawed) = Json::parse_schema(text, strictness)?;
        self.model.root = self.any(json, "").map_err(|fault| {
            located(&path("", self.place.iter().map(|it| Step::Field(it))), &fault)
        })?;
        Ok(())
    }

    fn any(&mut self, json: Json, namespace: &str) -> Result<Id, String> {
        let (word, mut members) = match json {
            Json::Array(branches) => return self.union(branches, namespace),
            Json::String(word) => return self.by_name(&word, Vec::new(), namespace),
            Json::Object(members) => {
                let mut members = Members(members);
                (members.text("type")?, members)
            }
            other => return Err(format!("{} is not a type", brief(&other))),
        };
        let kind = match word.as_str() {
            "record" | "error" | "enum" | "fixed" => return self.define(&word, members, namespace),
            "array" => Kind::Array(self.any(members.required("items")?, namespace)?),
            "map" => Kind::Map(self.any(members.required("values")?, namespace)?),
            _ => return self.by_name(&word, members.0, namespace),
        };
        Ok(self.add(kind, members.0))
    }

    fn add(&mut self, kind: Kind, properties: Properties) -> Id {
        let logical = logical(&kind, &properties);
        self.model.types.push(Type { kind, name: None, aliases: Vec::new(), logical, properties });
        self.model.types.len() - 1
    }

    /// As in Java, the use of a named type has no properties, and a name that its namespace lacks may be one without a namespace.
    fn by_name(
        &mut self,
        word: &str,
        properties: Properties,
        namespace: &str,
    ) -> Result<Id, String> {
        if let Some(kind) = Kind::primitive(word) {
            return Ok(self.add(kind, properties));
        }
        let (name, named) = (Name::new(word, namespace), &self.model.named);
        let Some(&id) = named.get(&name.0).or_else(|| named.get(word)) else {
            let name = cut(&name.0);
            return Err(format!(
                "the type {name} is not defined before its use, or by a reference"
            ));
        };
        self.count_name(self.model[id].label().len())?;
        Ok(id)
    }

    fn union(&mut self, branches: Vec<Json>, namespace: &str) -> Result<Id, String> {
        if branches.iter().any(|it| matches!(it, Json::Array(_))) {
            return Err("a union cannot hold another union".to_owned());
        }
        let branches = branches.into_iter().map(|it| self.any(it, namespace));
        let branches: Vec<Id> = branches.collect::<Result<_, _>>()?;
        let mut seen = HashSet::new();
        let mut labels = branches.iter().map(|it| self.model[*it].label());
        if let Some(twice) = labels.find(|label| !seen.insert(*label)) {
            return Err(format!("a union has {twice} twice"));
        }
        Ok(self.add(Kind::Union(branches), Vec::new()))
    }

    fn define(&mut self, word: &str, mut members: Members, enclosing: &str) -> Result<Id, String> {
        let name = self.new_name(&mut members, enclosing)?;
        let aliases = members.aliases()?.into_iter().map(|alias| {
            let alias = Name::new(&alias, name.namespace());
            self.count_name(alias.0.len()).map(|()| alias)
        });
        let aliases = aliases.collect::<Result<_, _>>()?;

        // The name comes first, because the fields may use it.
        let id = self.add(Kind::Null, Vec::new());
        self.model.types[id].name = Some(name.clone());
        let earlier = self.model.named.insert(name.0.clone(), id);
        if earlier.is_some_and(|it| it >= self.model.first_own) {
            return Err(format!("the type {} is defined twice", name.0));
        }
        let depth = self.place.len();
        if depth == 0 {
            self.place.push(name.short().to_owned());
        }
        let kind = match word {
            "enum" => self.symbols(&mut members)?,
            "fixed" => {
                let size = members.required("size")?;
                let fault = || format!("{} is not a size", brief(&size));
                Kind::Fixed(whole(&size).ok_or_else(fault)? as usize)
            }
            _ => self.record(word == "error", members.array("fields")?, name.namespace())?,
        };
        self.place.truncate(depth);
        let logical = logical(&kind, &members.0);
        self.model.types[id] =
            Type { kind, name: Some(name), aliases, logical, properties: members.0 };

        // Two references may both bring a type.
        if earlier.is_some_and(|earlier| !self.model.define_alike(earlier, id)) {
            return Err(format!("a reference defines {} differently", self.model[id].label()));
        }
        Ok(id)
    }

    fn new_name(&mut self, members: &mut Members, enclosing: &str) -> Result<Name, String> {
        let name = members.text("name")?;
        let name = match members.take("namespace") {
            None | Some(Json::Null) => Name::new(&name, enclosing),
            Some(Json::String(namespace)) => Name::new(&name, &namespace),
            Some(other) => return Err(format!("{} is not a namespace", brief(&other))),
        };
        self.count_name(name.0.len())?;
        if name.short().is_empty() || Kind::primitive(&name.0).is_some() {
            return Err(format!("a type cannot have the name {}", quote(&name.0)));
        }
        name.0.split('.').try_for_each(|part| self.check_name(part))?;
        Ok(name)
    }

    fn record(
        &mut self,
        is_error: bool,
        fields: Vec<Json>,
        namespace: &str,
    ) -> Result<Kind, String> {
        let mut record = Record { is_error, ..Record::default() };
        for field in fields {
            let field = self.field(field, namespace)?;
            if record.positions.insert(field.name.clone(), record.fields.len()).is_some() {
                return Err(format!("the field {} occurs twice", field.name));
            }
            record.fields.push(field);
        }
        Ok(Kind::Record(Box::new(record)))
    }

    fn field(&mut self, json: Json, namespace: &str) -> Result<Field, String> {
        let Json::Object(members) = json else {
            return Err(format!("{} is not a field", brief(&json)));
        };
        let mut members = Members(members);
        let name = members.text("name")?;
        self.check_name(&name)?;
        self.place.push(name.clone());
        let of = self.any(members.required("type")?, namespace)?;
        let (default, aliases) = (members.take("default"), members.aliases()?);
        aliases.iter().try_for_each(|alias| check_length(alias.len()))?;
        if let Some(order) = members.take("order") {
            match order.as_str().map(str::to_ascii_lowercase).as_deref() {
                Some("ascending") => {}
                Some(it @ ("descending" | "ignore")) => {
                    members.0.push(("order".to_owned(), Json::String(it.to_owned())));
                }
                _ if self.is_strict => return Err(format!("{} is not an order", brief(&order))),
                _ => members.0.push(("order".to_owned(), order)),
            }
        }
        self.place.pop();
        let key = quote(&name) + ":";
        Ok(Field { name, key, aliases, of, default, is_optional: false, properties: members.0 })
    }

    fn symbols(&self, members: &mut Members) -> Result<Kind, String> {
        let symbols = texts(members.array("symbols")?, "a symbol")?;
        let mut positions = HashMap::new();
        for (position, symbol) in symbols.iter().enumerate() {
            self.check_name(symbol)?;
            if positions.insert(symbol.clone(), position).is_some() {
                return Err(format!("the symbol {symbol} occurs twice"));
            }
        }
        let default = find(&members.0, "default").filter(|it| **it != Json::Null);
        let is_open = default.and_then(Json::as_str).is_some_and(|it| positions.contains_key(it));
        if let Some(default) = default.filter(|_| self.is_strict && !is_open) {
            return Err(format!("the default {} is not one of the symbols", brief(default)));
        }
        Ok(Kind::Enum(Box::new(Enum { symbols, positions, is_open })))
    }

    fn check_name(&self, name: &str) -> Result<(), String> {
        check_length(name.len())?;
        let is_valid = name.starts_with(|it: char| !it.is_ascii_digit())
            && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
        if self.is_strict && !is_valid {
            let name = quote(name);
            return Err(format!(
                "{name} is not a name: use A-Z, a-z, 0-9 and _, and no digit first"
            ));
        }
        Ok(())
    }

    fn count_name(&mut self, bytes: usize) -> Result<(), String> {
        self.name_bytes += bytes;
        if self.name_bytes > LINKED_BYTES_MAX {
            return Err(format!(
                "written in full, the names have more than {LINKED_BYTES_MAX} bytes"
            ));
        }
        check_length(bytes)
    }

    /// This comes last, because a default may be of a record that was not complete when its field was read.
    fn check_defaults(&mut self) -> Result<(), String> {
        let mut steps = encode::STEPS_BASE;
        // The schema's own types go first, so that its references cannot use up the steps.
        for id in (self.model.first_own..self.model.types.len()).chain(0..self.model.first_own) {
            let Kind::Record(record) = &self.model[id].kind else { continue };
            let mut verdicts = Vec::new();
            for field in &record.fields {
                let check = |it| encode::check_default(&self.model, field.of, it, &mut steps);
                let verdict = field.default.as_ref().map(check);
                if let Some(Err(fault)) = &verdict
                    && self.is_strict
                    && id >= self.model.first_own
                {
                    let (record, field) = (self.model[id].short_name(), &field.name);
                    return Err(format!("{record}.{field}: the default is invalid: {fault}"));
                }
                verdicts.push(verdict == Some(Ok(())));
            }
            if let Kind::Record(record) = &mut self.model.types[id].kind {
                record.fields.iter_mut().zip(verdicts).for_each(|(it, is)| it.is_optional = is);
            }
        }
        Ok(())
    }
}

impl Members {
    fn take(&mut self, name: &str) -> Option<Json> {
        let position = self.0.iter().position(|it| it.0 == name)?;
        Some(self.0.remove(position).1)
    }

    fn required(&mut self, name: &str) -> Result<Json, String> {
        self.take(name).ok_or_else(|| format!("the member {name:?} is missing"))
    }

    fn text(&mut self, name: &str) -> Result<String, String> {
        match self.required(name)? {
            Json::String(text) => Ok(text),
            other => Err(format!("{name:?} must be a string here, not {}", brief(&other))),
        }
    }

    fn array(&mut self, name: &str) -> Result<Vec<Json>, String> {
        match self.required(name)? {
            Json::Array(items) => Ok(items),
            other => Err(format!("{name:?} must be an array, not {}", brief(&other))),
        }
    }

    /// Any string is accepted, because an alias is the way to migrate from an invalid name.
    fn aliases(&mut self) -> Result<Vec<String>, String> {
        match find(&self.0, "aliases") {
            Some(_) => texts(self.array("aliases")?, "an alias"),
            None => Ok(Vec::new()),
        }
    }
}

fn check_length(bytes: usize) -> Result<(), String> {
    if bytes > NAME_BYTES_MAX {
        return Err(format!("a name has {bytes} bytes, and the limit is {NAME_BYTES_MAX}"));
    }
    Ok(())
}

fn texts(items: Vec<Json>, what: &str) -> Result<Vec<String>, String> {
    let text = |item| match item {
        Json::String(text) => Ok(text),
        other => Err(format!("{} is not {what}", brief(&other))),
    };
    items.into_iter().map(text).collect()
}

fn find<'a>(properties: &'a Properties, name: &str) -> Option<&'a Json> {
    properties.iter().find(|it| it.0 == name).map(|it| &it.1)
}

/// An Avro `int` that is not negative.
fn whole(json: &Json) -> Option<u32> {
    let Json::Number(text) = json else { return None };
    text.parse::<i32>().ok()?.try_into().ok()
}

fn logical(kind: &Kind, properties: &Properties) -> Option<Logical> {
    match (find(properties, "logicalType")?.as_str()?, kind) {
        ("decimal", Kind::Bytes | Kind::Fixed(_)) => {
            let precision = whole(find(properties, "precision")?)?;
            let scale = find(properties, "scale").map_or(Some(0), whole)?;
            let fits = match kind {
                Kind::Fixed(size) => {
                    f64::from(precision) <= (*size as f64 * 8.0 - 1.0) * std::f64::consts::LOG10_2
                }
                _ => true,
            };
            (fits && precision >= scale.max(1)).then_some(Logical::Decimal { precision, scale })
        }
        ("big-decimal", Kind::Bytes) => Some(Logical::BigDecimal),
        ("uuid", Kind::Fixed(16)) => Some(Logical::Uuid),
        (name, kind) => Clock::named(name, kind).map(Logical::Time),
    }
}
