//! Avro, Protobuf and JSON schemas: their forms, their compatibility, and their data as JSON.
//!
//! Nothing here reads a file or a URL. A schema can name only the references that it is given.
//!
//! | module | job |
//! |---|---|
//! | `avro`, `protobuf`, `json_schema` | one format each, behind the methods of [`Schema`] |
//! | `framing` | how a record names its schema |
//! | `json` | JSON that keeps the order of its members and the spelling of its numbers |
//! | `likeness` | whether a text means a stored schema that has another fingerprint |
//! | `limits` | the bounds on schemas, on checks and on data |
//! | `pattern` | users' regular expressions, matched within a budget |

mod avro;
pub mod framing;
mod json;
mod json_schema;
mod likeness;
pub mod limits;
pub mod pattern;
mod protobuf;

use std::borrow::Cow;
use std::fmt;

pub use likeness::{Likeness, Search};
use limits::{Budget, Exhausted};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{}", self.name())]
pub enum Format {
    Avro,
    Protobuf,
    Json,
}

/// A schema that another one refers to.
#[derive(Debug, Clone, Copy)]
pub struct Source<'a> {
    /// What the referrer calls it: a full name in Avro, an import in Protobuf, a `$ref` in JSON.
    pub name: &'a str,
    pub text: &'a str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strictness {
    /// For a new schema.
    Strict,
    /// For a schema that is stored or imported. Faults that do not change the meaning of data, such as a bad default, are accepted.
    Lenient,
}

/// How a schema is written out. Parsing a form gives the same form again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// What is stored and served. It keeps the author's order, but not the comments. A text with a flaw that printing would remove stays as it is.
    Stored,
    /// Equal for schemas that differ only in spelling, such as the order of JSON members. Ids depend on it, so it must never change.
    Identity,
    /// Like `Identity`, but all other unordered parts are sorted too.
    Normalized,
}

/// A valid schema, linked with its references.
pub struct Schema(Parsed);

enum Parsed {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
    Json(json_schema::Schema),
}

/// Why a reader cannot read some of a writer's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incompatibility {
    /// The field, such as `Order.customer.name`.
    pub path: String,
    /// The rule's name, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// What differs, in the words "the new schema" and "the old schema".
    pub fault: String,
    /// A change of the new schema that would be accepted.
    pub cure: String,
}

/// Which side of a check is the schema that its author can still change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum New {
    Reader,
    Writer,
}

/// Why a schema is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String);

/// Why data does not fit a schema.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Mismatch(pub String);

impl Schema {
    /// `references` holds the direct and the indirect ones, each after those that it refers to.
    pub fn parse(
        format: Format,
        text: &str,
        references: &[Source<'_>],
        strictness: Strictness,
    ) -> Result<Self, Invalid> {
        limits::check_size(text, references)?;
        let text = text.trim_start_matches('\u{feff}');
        Ok(Self(match format {
            Format::Avro => Parsed::Avro(avro::Schema::parse(text, references, strictness)?),
            Format::Protobuf => {
                Parsed::Protobuf(protobuf::Schema::parse(text, references, strictness)?)
            }
            Format::Json => Parsed::Json(json_schema::Schema::parse(text, references, strictness)?),
        }))
    }

    pub fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    pub fn text(&self, form: Form) -> String {
        match &self.0 {
            Parsed::Avro(schema) => schema.text(form),
            Parsed::Protobuf(schema) => schema.text(form),
            Parsed::Json(schema) => schema.text(form),
        }
    }

    /// A Protobuf file's descriptor in base64, under the file name `name`. The other formats have none.
    pub fn serialized(&self, name: &str) -> Option<String> {
        match &self.0 {
            Parsed::Protobuf(schema) => Some(schema.serialized(name)),
            Parsed::Avro(_) | Parsed::Json(_) => None,
        }
    }

    /// Empty only if this schema reads all that `writer` writes (E6).
    pub fn cannot_read(
        &self,
        writer: &Self,
        new: New,
        budget: &mut Budget,
    ) -> Vec<Incompatibility> {
        let found = match (&self.0, &writer.0) {
            (Parsed::Avro(it), Parsed::Avro(writer)) => it.cannot_read(writer, new, budget),
            (Parsed::Protobuf(it), Parsed::Protobuf(writer)) => it.cannot_read(writer, new, budget),
            (Parsed::Json(it), Parsed::Json(writer)) => it.cannot_read(writer, new, budget),
            _ => {
                let old = if new == New::Reader { writer } else { self }.format();
                Ok(vec![Incompatibility {
                    path: String::new(),
                    rule: "SCHEMA_TYPE_CHANGED",
                    fault: format!("the old schema is {old}, and the new schema is not"),
                    cure: "use a new subject".to_owned(),
                }])
            }
        };
        found.unwrap_or_else(|Exhausted| {
            vec![Incompatibility {
                path: String::new(),
                rule: "TOO_COMPLEX",
                fault: "the schemas are too complex to compare".to_owned(),
                cure: "simplify the new schema, or set the subject's level to NONE".to_owned(),
            }]
        })
    }

    /// The compact JSON of `data`, which is what follows the id of a record. In Protobuf it begins with the message indexes.
    pub fn decode(&self, data: &[u8]) -> Result<String, Mismatch> {
        match &self.0 {
            Parsed::Avro(schema) => schema.decode(data),
            Parsed::Protobuf(schema) => schema.decode(data),
            Parsed::Json(schema) => schema.decode(data),
        }
    }

    /// Decodes Protobuf as its own libraries write it, with nothing in front. `message` is as for
    /// [`encode`](Self::encode).
    pub fn decode_plain(&self, data: &[u8], message: Option<&str>) -> Result<String, Mismatch> {
        self.protobuf()?.decode_plain(data, message)
    }

    /// The reverse of [`decode_plain`](Self::decode_plain).
    pub fn encode_plain(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, Mismatch> {
        self.protobuf()?.encode_plain(json.trim_start_matches('\u{feff}'), message)
    }

    fn protobuf(&self) -> Result<&protobuf::Schema, Mismatch> {
        match &self.0 {
            Parsed::Protobuf(schema) => Ok(schema),
            _ => Err(Mismatch("the schema is not Protobuf".to_owned())),
        }
    }

    /// The reverse of [`decode`](Self::decode). `message` names a Protobuf message other than the file's first.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, Mismatch> {
        let json = json.trim_start_matches('\u{feff}');
        match (&self.0, message) {
            (Parsed::Protobuf(schema), _) => schema.encode(json, message),
            (_, Some(_)) => Err(Mismatch("only a Protobuf schema has messages".to_owned())),
            (Parsed::Avro(schema), None) => schema.encode(json),
            (Parsed::Json(schema), None) => schema.encode(json),
        }
    }
}

impl Format {
    pub const ALL: [Self; 3] = [Self::Avro, Self::Protobuf, Self::Json];

    /// As the registry's API spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }

    /// In any letter case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }

    /// A stored form with one part on each line, for people and for comparing versions.
    pub fn indent(self, stored: &str) -> String {
        match (self, json::Json::parse(stored)) {
            (Self::Avro | Self::Json, Ok(json)) => json.indented(),
            _ => stored.to_owned(),
        }
    }
}

/// `text` with each lone carriage return (the line ending of classic Mac OS) replaced by a line feed.
fn with_line_feeds(text: &str) -> Cow<'_, str> {
    if text.contains('\r') {
        text.replace("\r\n", "\n").replace('\r', "\n").into()
    } else {
        text.into()
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, rule, fault, cure } = self;
        if !path.is_empty() {
            write!(out, "{path}: ")?;
        }
        write!(out, "{fault} ({rule}); {cure}")
    }
}
