//! Protobuf files in proto2 and proto3, as text or as a descriptor in base64.
//!
//! A file means what its stored form means: other spellings are printed and read again. So all clients get the same forms, and a stored form always parses.
//!
//! | module | job |
//! |---|---|
//! | `read`, `shape` | one file's descriptor, with the checks that must come before the parser and the linker |
//! | `link`, `builtin` | a file with its imports |
//! | `print`, `options` | the forms |
//! | `types` | the messages and enums, as checks and data need them |
//! | `check` | compatibility |
//! | `decode`, `encode`, `wire`, `well_known` | data |

mod builtin;
mod check;
mod decode;
mod encode;
mod link;
mod options;
mod print;
mod read;
mod shape;
mod types;
mod well_known;
mod wire;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::limits::{Budget, Exhausted, SCHEMA_BYTES_MAX};
use crate::{Form, Incompatibility, Invalid, Mismatch, New, Source, Strictness};
use link::Linked;
use read::Reading;
use types::Types;

/// Errors quote the schema, and one of its strings can be a megabyte.
const ERROR_CHARS_MAX: usize = 600;

pub(crate) struct Schema {
    stored: String,
    identity: String,
    normalized: String,
    /// A `FileDescriptorProto` without a name.
    descriptor: Vec<u8>,
    types: Box<Types>,
}

impl Schema {
    pub(crate) fn parse(
        text: &str,
        references: &[Source<'_>],
        strictness: Strictness,
    ) -> Result<Self, Invalid> {
        let read = |reading| Self::read(text, references, reading);
        match strictness {
            Strictness::Strict => read(Reading::Strict),
            // Other registries store custom options that nothing declares.
            Strictness::Lenient => read(Reading::Lenient)
                .or_else(|error| read(Reading::WithoutCustomOptions).map_err(|_| error)),
        }
        .map_err(|error| Invalid(error.chars().take(ERROR_CHARS_MAX).collect()))
    }

    fn read(text: &str, references: &[Source<'_>], reading: Reading) -> Result<Self, String> {
        let print = |linked: &Linked, form| match print::file(linked, form)? {
            text if text.len() <= SCHEMA_BYTES_MAX => Ok(text),
            _ => Err(format!("with full type names it has more than {SCHEMA_BYTES_MAX} bytes")),
        };
        let mut linked = Linked::new(text, references, reading)?;
        let stored = print(&linked, Form::Stored)?;
        if stored != text {
            let given = linked.indexes();
            linked = linked.replace(&stored, reading)?;
            if linked.indexes() != given || print(&linked, Form::Stored)? != stored {
                return Err("no .proto text means the same as this schema".to_owned());
            }
        }
        Ok(Self {
            stored,
            identity: print(&linked, Form::Identity)?,
            normalized: print(&linked, Form::Normalized)?,
            descriptor: linked.descriptor()?,
            types: Box::new(linked.types),
        })
    }

    pub(crate) fn text(&self, form: Form) -> String {
        match form {
            Form::Stored => self.stored.clone(),
            Form::Identity => self.identity.clone(),
            Form::Normalized => self.normalized.clone(),
        }
    }

    pub(crate) fn serialized(&self, name: &str) -> String {
        let mut bytes = Vec::new();
        wire::put(&mut bytes, 1, wire::Value::Bytes(name.as_bytes()));
        bytes.extend(&self.descriptor);
        BASE64_STANDARD.encode(bytes)
    }

    pub(crate) fn cannot_read(
        &self,
        writer: &Self,
        new: New,
        budget: &mut Budget,
    ) -> Result<Vec<Incompatibility>, Exhausted> {
        check::cannot_read(&self.types, &writer.types, new, budget)
    }

    pub(crate) fn decode(&self, data: &[u8]) -> Result<String, Mismatch> {
        decode::record(&self.types, data)
    }

    pub(crate) fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, Mismatch> {
        encode::record(&self.types, json, message)
    }
}
