//! The types of a schema and of its references. They name each other by index, so a recursive type needs nothing special.

use std::collections::HashMap;
use std::ops::Index;

use super::list;
use super::time::Clock;
use crate::json::Json;

pub(super) const PRIMITIVES: [Kind; 8] = [
    Kind::Null,
    Kind::Boolean,
    Kind::Int,
    Kind::Long,
    Kind::Float,
    Kind::Double,
    Kind::Bytes,
    Kind::String,
];

pub(super) type Id = usize;
/// The members of an object that mean nothing to its structure, such as `doc`. They are kept for printing.
pub(super) type Properties = Vec<(String, Json)>;

#[derive(Default)]
pub(super) struct Model {
    /// A named type comes before all types that its definition holds.
    pub types: Vec<Type>,
    /// By full name.
    pub named: HashMap<String, Id>,
    /// The types before it come from references.
    pub first_own: Id,
    pub root: Id,
    /// The schema's original text, kept if it has a duplicate member.
    pub flawed: Option<String>,
}

pub(super) struct Type {
    pub kind: Kind,
    /// Records, enums and fixed types have one.
    pub name: Option<Name>,
    pub aliases: Vec<Name>,
    /// Also `None` if the logical type is unknown or invalid, because the specification says to ignore those.
    pub logical: Option<Logical>,
    pub properties: Properties,
}

pub(super) enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Record(Box<Record>),
    Enum(Box<Enum>),
    Fixed(usize),
}

#[derive(Default)]
pub(super) struct Record {
    /// Its `type` is `error`, which only code generators treat differently.
    pub is_error: bool,
    pub fields: Vec<Field>,
    pub positions: HashMap<String, usize>,
}

pub(super) struct Field {
    pub name: String,
    /// The name as JSON, with its colon.
    pub key: String,
    pub aliases: Vec<String>,
    pub of: Id,
    pub default: Option<Json>,
    /// It has a default, and that is a value of its type.
    pub is_optional: bool,
    pub properties: Properties,
}

pub(super) struct Enum {
    pub symbols: Vec<String>,
    pub positions: HashMap<String, usize>,
    /// It has a default, and that is one of its symbols.
    pub is_open: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Logical {
    Decimal {
        precision: u32,
        scale: u32,
    },
    /// Each value carries its own scale.
    BigDecimal,
    /// In 16 fixed bytes. One in a string is like any string.
    Uuid,
    Time(Clock),
}

/// A full name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name(pub String);

impl Model {
    /// Confluent's format leaves out the length of a value that is nothing but bytes.
    pub(super) fn is_bare(&self) -> bool {
        matches!(self[self.root].kind, Kind::Bytes)
    }

    /// For messages, such as `int` or `record shop.Order`.
    pub(super) fn describe(&self, id: Id) -> String {
        match (&self[id].kind, &self[id].name) {
            (Kind::Union(branches), _) => {
                format!("a union of {}", list(branches.iter().map(|it| self[*it].label()), "and"))
            }
            (kind, Some(name)) => format!("{} {}", kind.word(), name.0),
            (kind, None) => kind.word().to_owned(),
        }
    }

    /// Whether two definitions mean the same. The named types within them are compared by name alone.
    pub(super) fn define_alike(&self, a: Id, b: Id) -> bool {
        let alike = |a: &Id, b: &Id| match (&self[*a].name, &self[*b].name) {
            (None, None) => self.define_alike(*a, *b),
            (a, b) => a == b,
        };
        let (a, b) = (&self[a], &self[b]);
        (&a.aliases, a.logical) == (&b.aliases, b.logical)
            && match (&a.kind, &b.kind) {
                (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => alike(a, b),
                (Kind::Union(a), Kind::Union(b)) => {
                    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| alike(a, b))
                }
                (Kind::Record(a), Kind::Record(b)) => {
                    let default = |it: &Field| it.default.as_ref().map(super::print::canonical);
                    a.fields.len() == b.fields.len()
                        && a.fields.iter().zip(&b.fields).all(|(a, b)| {
                            (&a.name, &a.aliases, default(a)) == (&b.name, &b.aliases, default(b))
                                && alike(&a.of, &b.of)
                        })
                }
                (Kind::Enum(a), Kind::Enum(b)) => {
                    (&a.symbols, a.is_open) == (&b.symbols, b.is_open)
                }
                (Kind::Fixed(a), Kind::Fixed(b)) => a == b,
                (a, b) => a.word() == b.word(),
            }
    }
}

impl Index<Id> for Model {
    type Output = Type;

    fn index(&self, id: Id) -> &Type {
        &self.types[id]
    }
}

impl Type {
    /// The label that distinguishes this type from the other branches of a union.
    pub(super) fn label(&self) -> &str {
        self.name.as_ref().map_or_else(|| self.kind.word(), |name| &name.0)
    }

    /// Empty if it has none.
    pub(super) fn short_name(&self) -> &str {
        self.name.as_ref().map_or("", Name::short)
    }
}

impl Kind {
    pub(super) fn primitive(word: &str) -> Option<Self> {
        PRIMITIVES.into_iter().find(|kind| kind.word() == word)
    }

    pub(super) fn word(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
            Self::Enum(_) => "enum",
            Self::Fixed(_) => "fixed",
        }
    }
}

impl Name {
    /// A `name` with a dot brings its own namespace. After a leading dot, that is the empty one.
    pub(super) fn new(name: &str, namespace: &str) -> Self {
        match name.rsplit_once('.').unwrap_or((namespace, name)) {
            ("", short) => Self(short.to_owned()),
            (namespace, short) => Self(format!("{namespace}.{short}")),
        }
    }

    pub(super) fn namespace(&self) -> &str {
        self.0.rsplit_once('.').map_or("", |it| it.0)
    }

    pub(super) fn short(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |it| it.1)
    }

    /// In full, such that [`new`](Self::new) gives it back within `namespace`.
    pub(super) fn within(&self, namespace: &str) -> String {
        let is_rooted = self.namespace().is_empty() && !namespace.is_empty();
        format!("{}{}", if is_rooted { "." } else { "" }, self.0)
    }
}
