//! Makes a schema, a changed copy of it and a value from a seed. A few of the schemas are invalid, for example by a name that occurs twice.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};
use thalweg_dice::Dice;

const SIMPLE: [&str; 11] = [
    "null",
    "boolean",
    "int",
    "long",
    "float",
    "double",
    "bytes",
    "string",
    "date",
    "timestamp-millis",
    "decimal",
];
const NAMESPACES: [&str; 2] = ["a", "a.b"];

pub(super) struct Case {
    pub writer: String,
    pub reader: String,
    /// Of the writer, with the branch of each union named.
    pub value: Option<String>,
}

pub(super) fn case(seed: u64) -> Case {
    let mut dice = Dice::new(seed);
    let mut old = Draft { root: Type::Simple("null"), named: Vec::new() };
    old.root = if dice.one_in(4) { old.any(&mut dice, 3) } else { old.define(&mut dice, 3, 0) };
    let mut new = old.clone();
    for _ in 0..=dice.index(3) {
        new.change(&mut dice);
    }
    let (writer, reader) = if dice.one_in(3) { (new, old) } else { (old, new) };
    // Bytes alone have no length in Confluent's format, which Java's Avro does not know.
    let is_bare = matches!(writer.root, Type::Simple("bytes" | "decimal"));
    // Java's reader overflows its stack on a schema with a record that always holds itself.
    let mut value = |of: &Type| writer.value(of, &mut dice, 5, false);
    let is_finite = (0..writer.named.len()).all(|id| value(&Type::Named(id)).is_some());
    let value = value(&writer.root).filter(|_| is_finite && !is_bare);
    let [writer, reader] =
        [writer, reader].map(|it| it.print(&it.root, &mut Vec::new(), &mut dice).to_string());
    Case { writer, reader, value: value.map(|it| it.to_string()) }
}

/// A schema that is easy to change. A named type is printed where it is first used, so it moves when fields do.
#[derive(Clone)]
struct Draft {
    root: Type,
    named: Vec<Named>,
}

#[derive(Clone)]
enum Type {
    Simple(&'static str),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    Named(usize),
}

#[derive(Clone)]
struct Named {
    namespace: &'static str,
    name: String,
    aliases: Vec<String>,
    body: Body,
}

#[derive(Clone)]
enum Body {
    Record(Vec<Field>),
    Enum { symbols: Vec<String>, has_default: bool },
    Fixed(usize),
}

#[derive(Clone)]
struct Field {
    name: String,
    aliases: Vec<String>,
    of: Type,
    has_default: bool,
}

impl Draft {
    fn any(&mut self, dice: &mut Dice, depth: usize) -> Type {
        match dice.index(if depth == 0 { 5 } else { 12 }) {
            4 if !self.named.is_empty() => Type::Named(dice.index(self.named.len())),
            0..=4 => Type::Simple(SIMPLE[dice.index(SIMPLE.len())]),
            5 => Type::Array(Box::new(self.any(dice, depth - 1))),
            6 => Type::Map(Box::new(self.any(dice, depth - 1))),
            7 | 8 => {
                let branches = (0..=dice.index(3)).map(|_| self.any(dice, depth - 1)).collect();
                self.union(branches)
            }
            _ => {
                let kind = dice.index(4);
                self.define(dice, depth, kind)
            }
        }
    }

    fn define(&mut self, dice: &mut Dice, depth: usize, kind: usize) -> Type {
        let id = self.named.len();
        // The same short name may occur in two namespaces.
        let name = format!("T{}", if dice.one_in(12) { dice.index(id + 1) } else { id });
        let body = Body::Fixed(dice.index(3));
        self.named.push(Named {
            namespace: NAMESPACES[dice.index(2)],
            name,
            aliases: Vec::new(),
            body,
        });
        if kind < 2 {
            let fields =
                (0..=dice.index(4)).map(|at| self.field(format!("f{at}"), dice, depth - 1));
            self.named[id].body = Body::Record(fields.collect());
        } else if kind == 2 {
            let symbols = (0..=dice.index(3)).map(|at| format!("S{at}")).collect();
            self.named[id].body = Body::Enum { symbols, has_default: dice.one_in(3) };
        }
        Type::Named(id)
    }

    fn field(&mut self, name: String, dice: &mut Dice, depth: usize) -> Field {
        Field { name, aliases: Vec::new(), of: self.any(dice, depth), has_default: dice.one_in(2) }
    }

    fn union(&self, types: Vec<Type>) -> Type {
        let mut branches = Vec::new();
        for of in
            types.into_iter().flat_map(|it| if let Type::Union(all) = it { all } else { vec![it] })
        {
            if branches.iter().all(|it| self.label(it) != self.label(&of)) {
                branches.push(of);
            }
        }
        Type::Union(branches)
    }

    fn label(&self, of: &Type) -> String {
        match of {
            Type::Simple("date") => "int",
            Type::Simple("timestamp-millis") => "long",
            Type::Simple("decimal") => "bytes",
            Type::Simple(word) => word,
            Type::Array(_) => "array",
            Type::Map(_) => "map",
            Type::Union(_) => "union",
            Type::Named(id) => {
                return format!("{}.{}", self.named[*id].namespace, self.named[*id].name);
            }
        }
        .to_owned()
    }

    fn change(&mut self, dice: &mut Dice) {
        if self.named.is_empty() || dice.one_in(10) {
            self.root = self.changed(self.root.clone(), dice);
            return;
        }
        let id = dice.index(self.named.len());
        let (mut named, label) = (self.named[id].clone(), self.label(&Type::Named(id)));
        match (dice.index(6), &mut named.body) {
            (0, _) => {
                let aliases = [label, named.name.clone()];
                named.aliases = aliases.get(dice.index(3)).cloned().into_iter().collect();
                named.namespace = NAMESPACES[dice.index(2)];
                named.name += if dice.one_in(4) { "" } else { "x" };
            }
            (_, Body::Fixed(size)) => *size = dice.index(3),
            (1, Body::Enum { has_default, .. }) => *has_default ^= true,
            (2, Body::Enum { symbols, .. }) => symbols.reverse(),
            (3, Body::Enum { symbols, .. }) if symbols.len() > 1 => drop(symbols.remove(0)),
            (_, Body::Enum { symbols, .. }) => symbols.push(format!("N{}", dice.index(99))),
            (_, Body::Record(fields)) => self.change_fields(fields, dice),
        }
        self.named[id] = named;
    }

    fn change_fields(&mut self, fields: &mut Vec<Field>, dice: &mut Dice) {
        let at = dice.index(fields.len());
        match dice.index(10) {
            0 if fields.len() > 1 => drop(fields.remove(at)),
            1 | 2 => fields.insert(at, self.field(format!("n{}", dice.index(99)), dice, 2)),
            3 => fields.reverse(),
            4 => fields[at].has_default ^= true,
            5 => {
                let field = &mut fields[at];
                let aliases = [field.name.clone(), format!("f{}", dice.index(4))];
                field.aliases = aliases[..dice.index(3)].to_vec();
                field.aliases.dedup();
                field.name += "x";
            }
            _ => fields[at].of = self.changed(fields[at].of.clone(), dice),
        }
    }

    fn changed(&mut self, of: Type, dice: &mut Dice) -> Type {
        match (dice.index(6), of) {
            (0, _) => self.any(dice, 1),
            (1, of) => {
                let other = self.any(dice, 1);
                self.union(vec![other, of])
            }
            (2, Type::Union(mut branches)) => branches.remove(dice.index(branches.len())),
            (_, Type::Union(mut branches)) => {
                let branch = branches.remove(dice.index(branches.len()));
                if branches.is_empty() || dice.one_in(2) {
                    branches.push(self.changed(branch, dice));
                }
                self.union(branches)
            }
            (_, Type::Array(items)) => Type::Array(Box::new(self.changed(*items, dice))),
            (_, Type::Map(values)) => Type::Map(Box::new(self.changed(*values, dice))),
            (_, Type::Simple("int" | "long" | "float" | "double")) => {
                Type::Simple(SIMPLE[2 + dice.index(4)])
            }
            (_, Type::Simple(_)) => Type::Simple(SIMPLE[2 + dice.index(9)]),
            // A copy in another namespace, so that two branches of a union answer to one name.
            (_, Type::Named(id)) => {
                let mut copy = self.named[id].clone();
                copy.namespace = "c";
                if let Body::Record(fields) = &mut copy.body {
                    self.change_fields(fields, dice);
                }
                self.named.push(copy);
                self.union(vec![Type::Named(self.named.len() - 1), Type::Named(id)])
            }
        }
    }

    fn print(&self, of: &Type, defined: &mut Vec<usize>, dice: &mut Dice) -> Value {
        let id = match of {
            Type::Simple("decimal") => {
                return json!({"type": "bytes", "logicalType": "decimal", "precision": 14 + dice.index(2), "scale": 2});
            }
            Type::Simple(word) if self.label(of) != *word => {
                return json!({"type": self.label(of), "logicalType": word});
            }
            Type::Simple(word) => {
                return if dice.one_in(5) { json!({"type": word}) } else { json!(word) };
            }
            Type::Array(items) => {
                return json!({"type": "array", "items": self.print(items, defined, dice)});
            }
            Type::Map(values) => {
                return json!({"type": "map", "values": self.print(values, defined, dice)});
            }
            Type::Union(branches) => {
                return branches.iter().map(|it| self.print(it, defined, dice)).collect();
            }
            Type::Named(id) if defined.contains(id) => return json!(self.label(of)),
            Type::Named(id) => *id,
        };
        defined.push(id);
        let Named { namespace, name, aliases, body } = &self.named[id];
        let mut json = match body {
            Body::Fixed(size) => json!({"type": "fixed", "size": size}),
            Body::Enum { symbols, has_default: false } => {
                json!({"type": "enum", "symbols": symbols})
            }
            Body::Enum { symbols, .. } => {
                json!({"type": "enum", "symbols": symbols, "default": symbols[0]})
            }
            Body::Record(fields) => {
                let field = |Field { name, aliases, of, has_default }: &Field| {
                    let mut json = json!({"name": name, "aliases": aliases, "type": self.print(of, defined, dice)});
                    if let Some(default) = self.value(of, dice, 2, true).filter(|_| *has_default) {
                        json["default"] = default;
                    }
                    json
                };
                json!({"type": "record", "doc": "a record", "fields": fields.iter().map(field).collect::<Value>()})
            }
        };
        json["aliases"] = json!(aliases);
        json["name"] = json!(self.label(of));
        if dice.one_in(2) {
            (json["name"], json["namespace"]) = (json!(name), json!(namespace));
        }
        json
    }

    /// None if it would be too deep.
    fn value(&self, of: &Type, dice: &mut Dice, depth: usize, is_default: bool) -> Option<Value> {
        let number = (dice.bits() as i64) >> dice.index(64);
        let bytes = |size: usize| {
            json!(if is_default {
                "x".repeat(size)
            } else {
                STANDARD.encode(&number.to_le_bytes()[..size])
            })
        };
        let count = dice.index(3);
        let mut inner = |of| self.value(of, dice, depth.checked_sub(1)?, is_default);
        Some(match of {
            Type::Simple("null") => Value::Null,
            Type::Simple("boolean") => json!(number < 0),
            Type::Simple("int") => json!(number as i32),
            Type::Simple("long") => json!(number),
            Type::Simple("float" | "double") => json!((number % 4000) as f64 / 4.0),
            Type::Simple("string") => json!(["", "é\"\n", "plain"][count]),
            Type::Simple("date") => json!(number % 700_000),
            Type::Simple("timestamp-millis") => json!(number % 60_000_000_000_000),
            Type::Simple("decimal") if !is_default => {
                json!(format!("{}e-2", number % 10_i64.pow(14)))
            }
            Type::Simple(_) => bytes(count),
            Type::Array(items) => (0..count).filter_map(|_| inner(items)).collect(),
            Type::Map(values) => (0..count)
                .filter_map(|at| Some((format!("k{at}"), inner(values)?)))
                .collect::<Map<_, _>>()
                .into(),
            Type::Union(branches) => {
                let branch = &branches[number.unsigned_abs() as usize % branches.len()];
                // A needless name beside base64 is refused.
                let choices = branches.iter().filter(|it| self.label(it) != "null").count();
                if is_default || choices == 1 {
                    inner(branch)?
                } else {
                    json!({self.label(branch): inner(branch)?})
                }
            }
            Type::Named(id) => match &self.named[*id].body {
                Body::Fixed(size) => bytes(*size),
                Body::Enum { symbols, .. } => json!(symbols[count % symbols.len()]),
                Body::Record(fields) => {
                    let members = fields.iter().map(|it| Some((it.name.clone(), inner(&it.of)?)));
                    members.collect::<Option<Map<_, _>>>()?.into()
                }
            },
        })
    }
}
