//! Decides whether a schema that a client sends is equivalent to a stored schema, although their fingerprints differ.
//!
//! An imported schema has the text that the old registry made of it, and its producers still send their own. Generated Avro classes have the
//! types of their references written out. Nothing here is stored, so these rules may change.

use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::LazyLock;

use crate::{Format, Invalid, Source, avro, json_schema, limits, protobuf};

/// A few hashes that stand for a schema, within one process.
#[derive(Debug, Clone, Default)]
pub struct Likeness {
    /// Without and with `normalize`.
    pub(crate) spellings: [u64; 2],
    /// The spellings of this schema as a registry that drops parts of it would have stored it.
    pub(crate) remains: Vec<[u64; 2]>,
    pub(crate) places: Places,
}

/// How the messages of a Protobuf file are numbered.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Places {
    pub(crate) hash: u64,
    /// The sender counts each map exactly where it is declared. In other texts, a printer may have moved the maps.
    pub(crate) are_certain: bool,
    /// Some message follows a map.
    pub(crate) are_disputed: bool,
}

/// How closely a text must match.
#[derive(Debug, Clone, Copy)]
pub struct Search {
    pub normalizes: bool,
    /// The text cannot be registered as a new version, so accept a match that lacks what other registries drop, such as custom options.
    pub is_last_resort: bool,
}

impl Likeness {
    /// The arguments are those of [`Schema::parse`](crate::Schema::parse).
    pub fn of(format: Format, text: &str, references: &[Source<'_>]) -> Result<Self, Invalid> {
        limits::check_size(text, references)?;
        let text = text.trim_start_matches('\u{feff}');
        let spellings = match format {
            Format::Avro => avro::spellings(text, references)?,
            Format::Json => json_schema::spellings(text)?,
            Format::Protobuf => return protobuf::likeness(text, references),
        };
        Ok(Self { spellings: spellings.map(hash), ..Self::default() })
    }

    /// Whether the sender of this schema may use the id of `known`, which has the same format. The caller compares their references.
    pub fn finds(&self, known: &Self, search: Search) -> bool {
        let (ours, theirs, at) = (self.places, known.places, usize::from(search.normalizes));
        // Java's serializer counts no map if it normalizes, and neither do the readers of a text without placeholders.
        let has_placeholders = theirs.are_certain && theirs.are_disputed;
        let counts_alike = ours.hash == theirs.hash
            || !has_placeholders && (search.normalizes || !ours.are_certain);
        let remains = self.remains.iter().filter(|_| search.is_last_resort);
        counts_alike && remains.chain([&self.spellings]).any(|it| it[at] == known.spellings[at])
    }
}

/// The key is secret, so that nobody can make two schemas collide.
pub(crate) fn hash(value: impl Hash) -> u64 {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    KEY.hash_one(value)
}
