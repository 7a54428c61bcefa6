//! Protobuf files in proto2 and proto3, as text or as a descriptor in base64.
//!
//! A file means what its stored form means: other spellings are printed and read again. So all clients get the same forms, and a stored form always parses.
//!
//! | module | job |
//! |---|---|
//! | `read`, `shape` | one file's descriptor, with the checks that must come before the parser and the linker |
//! | `link`, `builtin` | a file with its imports |
//! | `print`, `options` | the forms |
//! | `places` | how clients number the messages beside a map |
//! | `types` | the messages and enums, as checks and data need them |
//! | `check` | compatibility |
//! | `decode`, `encode`, `wire`, `well_known` | data |

mod builtin;
mod check;
mod decode;
mod encode;
mod link;
mod options;
mod places;
mod print;
mod read;
mod shape;
mod types;
mod well_known;
mod wire;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::likeness::{Places, hash};
use crate::limits::{Budget, Exhausted, SCHEMA_BYTES_MAX};
use crate::{
    Form, Incompatibility, Invalid, Likeness, Mismatch, New, Source, Strictness, with_line_feeds,
};
use link::Linked;
use print::Loss;
use read::{File, Import, Reading};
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

/// A file that is linked and printed.
struct Read {
    linked: Linked,
    stored: String,
    /// These three fields describe the original text.
    counts_maps: bool,
    is_descriptor: bool,
    lacked_meta: bool,
}

impl Schema {
    pub(crate) fn parse(
        text: &str,
        references: &[Source<'_>],
        strictness: Strictness,
    ) -> Result<Self, Invalid> {
        let parse = || {
            let Read { linked, stored, .. } = Read::new(text, references, strictness)?;
            if strictness == Strictness::Strict {
                places::check(&linked.file, &linked.types)?;
            }
            Ok(Self {
                stored,
                identity: print(&linked, Form::Identity)?,
                normalized: print(&linked, Form::Normalized)?,
                descriptor: linked.descriptor()?,
                types: Box::new(linked.types),
            })
        };
        parse().map_err(invalid)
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

    pub(crate) fn decode_plain(
        &self,
        data: &[u8],
        message: Option<&str>,
    ) -> Result<String, Mismatch> {
        let (message, _) = encode::choose(&self.types, message).map_err(Mismatch)?;
        decode::decode(&self.types, message, data, crate::limits::decoded_bytes_max(data))
    }

    pub(crate) fn encode_plain(
        &self,
        json: &str,
        message: Option<&str>,
    ) -> Result<Vec<u8>, Mismatch> {
        let (message, _) = encode::choose(&self.types, message).map_err(Mismatch)?;
        encode::body(&self.types, message, json)
    }

    pub(crate) fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, Mismatch> {
        encode::record(&self.types, json, message)
    }
}

impl Read {
    fn new(text: &str, references: &[Source<'_>], strictness: Strictness) -> Result<Self, String> {
        let reading = match strictness {
            Strictness::Strict => Reading::Strict,
            Strictness::Lenient => Reading::Lenient,
        };
        // Kafka Connect uses Confluent's options without importing them.
        let read = Self::once(text, references, reading, false).or_else(|error| {
            if builtin::is_about_meta(&error) {
                Self::once(text, references, reading, true)
            } else {
                Err(error)
            }
        });
        if strictness == Strictness::Strict {
            return read;
        }
        // Other registries store custom options that nothing declares. They cannot be printed, so the text stays as it is.
        read.or_else(|error| {
            let bare = Self::once(text, references, Reading::WithoutCustomOptions, false);
            Ok(Self { stored: with_line_feeds(text).into_owned(), ..bare.map_err(|_| error)? })
        })
    }

    fn once(
        text: &str,
        references: &[Source<'_>],
        reading: Reading,
        adds_meta: bool,
    ) -> Result<Self, String> {
        let mut file = File::read(text, reading)?;
        let lacked_meta = adds_meta && file.imports.iter().all(|it| it.name != builtin::META_NAME);
        if lacked_meta {
            file.imports.push(Import {
                name: builtin::META_NAME.into(),
                public: false,
                weak: false,
            });
        }
        let File { counts_maps, is_descriptor, .. } = file;
        let mut linked = Linked::new(file, references)?;
        let stored = print(&linked, Form::Stored)?;
        if stored != text {
            let given = linked.indexes();
            linked = linked.replace(&stored, reading)?;
            if linked.indexes() != given || print(&linked, Form::Stored)? != stored {
                return Err("no .proto text means the same as this schema".to_owned());
            }
        }
        Ok(Self { linked, stored, counts_maps, is_descriptor, lacked_meta })
    }
}

pub(crate) fn likeness(text: &str, references: &[Source<'_>]) -> Result<Likeness, Invalid> {
    let spellings = |linked: &Linked, loss| {
        let spell = |form| print::spelling(linked, form, loss).map(hash);
        Ok::<_, String>([spell(Form::Identity)?, spell(Form::Normalized)?])
    };
    let likeness = || {
        let read = Read::new(text, references, Strictness::Lenient)?;
        let loss = Loss { custom_options: read.is_descriptor, by_normalizing: true };
        let mut remains = vec![spellings(&read.linked, loss)?];
        if read.lacked_meta {
            // Release 0.3.0 imported such a schema without its options.
            let bare = Read::once(text, references, Reading::WithoutCustomOptions, false);
            remains.extend(bare.and_then(|it| spellings(&it.linked, Loss::default())));
        }
        let places = Places {
            hash: hash(read.linked.indexes()),
            are_certain: read.counts_maps,
            are_disputed: !places::disputed(&read.linked.file).is_empty(),
        };
        Ok(Likeness { spellings: spellings(&read.linked, Loss::default())?, remains, places })
    };
    likeness().map_err(invalid)
}

fn print(linked: &Linked, form: Form) -> Result<String, String> {
    match print::file(linked, form)? {
        text if text.len() <= SCHEMA_BYTES_MAX => Ok(text),
        _ => Err(format!("with full type names it has more than {SCHEMA_BYTES_MAX} bytes")),
    }
}

fn invalid(error: String) -> Invalid {
    Invalid(error.chars().take(ERROR_CHARS_MAX).collect())
}
