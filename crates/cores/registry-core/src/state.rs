//! The registry's state: the last entry of each key (E4), with indexes for queries.
//!
//! Compaction removes entries, so they come in any order. Every index is therefore a set of pairs that one entry alone adds and removes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use crate::{Entry, Id, Level, Loss, Mode, Reference, Refusal, Settings, Stored, Version};

/// What a version or a setting takes in memory, besides the name of its subject.
const SMALL_ENTRY_BYTES: usize = 400;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    schemas: BTreeMap<Id, Arc<Stored>>,
    subjects: BTreeMap<String, BTreeMap<i32, Version>>,
    /// The global ones have an empty name.
    settings: BTreeMap<String, Settings>,
    reserved: BTreeMap<Option<Loss>, Id>,
    by_fingerprint: BTreeSet<(String, Id)>,
    by_guid: BTreeSet<(String, Id)>,
    /// Each id with its subjects and versions.
    uses: BTreeSet<(Id, String, i32)>,
    /// Each id with those that refer to it.
    referrers: BTreeSet<(Id, Id)>,
    size_bytes: usize,
}

/// Whether soft-deleted versions count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deleted {
    Hidden,
    Shown,
}

/// One version of a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Which {
    Latest,
    Number(i32),
}

impl State {
    pub fn apply(&mut self, entry: Entry) {
        match entry {
            Entry::Schema(id, stored) => self.set_schema(id, stored),
            Entry::Version { subject, number, version } => {
                self.set_version(subject, number, version)
            }
            Entry::Reserved { loss, id_max } => drop(self.reserved.insert(loss, id_max)),
            Entry::Settings { subject, settings } => {
                let bytes = small_entry_bytes(&subject);
                self.size_bytes -= self.settings.remove(&subject).map_or(0, |_| bytes);
                if settings != Settings::default() {
                    self.settings.insert(subject, settings);
                    self.size_bytes += bytes;
                }
            }
        }
    }

    fn set_schema(&mut self, id: Id, stored: Arc<Stored>) {
        if let Some(old) = self.schemas.remove(&id) {
            self.size_bytes -= old.size_bytes();
            self.by_fingerprint.remove(&(old.fingerprint.clone(), id));
            self.by_guid.remove(&(old.guid.clone(), id));
            for reference in &old.references {
                self.referrers.remove(&(reference.id, id));
            }
        }
        self.size_bytes += stored.size_bytes();
        self.by_fingerprint.insert((stored.fingerprint.clone(), id));
        self.by_guid.insert((stored.guid.clone(), id));
        self.referrers.extend(stored.references.iter().map(|reference| (reference.id, id)));
        self.schemas.insert(id, stored);
    }

    fn set_version(&mut self, subject: String, number: i32, version: Option<Version>) {
        let mut versions = self.subjects.remove(&subject).unwrap_or_default();
        if let Some(old) = versions.remove(&number) {
            self.uses.remove(&(old.id, subject.clone(), number));
            self.size_bytes -= small_entry_bytes(&subject);
        }
        if let Some(version) = version {
            versions.insert(number, version);
            self.uses.insert((version.id, subject.clone(), number));
            self.size_bytes += small_entry_bytes(&subject);
        }
        if !versions.is_empty() {
            self.subjects.insert(subject, versions);
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// The highest id ever given or reserved; 0 without any.
    pub fn id_max(&self) -> Id {
        let given = self.schemas.last_key_value().map_or(0, |(id, _)| *id);
        self.reserved.values().copied().fold(given, Id::max)
    }

    /// The losses for which ids have been skipped, in order.
    pub(crate) fn losses(&self) -> impl Iterator<Item = &Loss> {
        self.reserved.keys().flatten()
    }

    /// Also finds a schema whose versions are all deleted, and which has no text any more.
    pub fn schema(&self, id: Id) -> Option<&Arc<Stored>> {
        self.schemas.get(&id)
    }

    /// Only an import gives a guid several ids. They mean the same schema.
    pub fn ids_of_guid<'a>(&'a self, guid: &'a str) -> impl Iterator<Item = Id> {
        ids_of(&self.by_guid, guid)
    }

    pub fn ids_of_fingerprint<'a>(&'a self, print: &'a str) -> impl Iterator<Item = Id> {
        ids_of(&self.by_fingerprint, print)
    }

    /// The subjects and versions that have this id, soft-deleted ones too.
    pub fn uses(&self, id: Id) -> impl Iterator<Item = (&str, i32)> {
        let from = self.uses.range((id, String::new(), i32::MIN)..);
        from.take_while(move |it| it.0 == id)
            .map(|(_, subject, number)| (subject.as_str(), *number))
    }

    /// Whether a version of `subject` that is not deleted has this id.
    pub fn is_in_subject(&self, id: Id, subject: &str) -> bool {
        let mut uses = self
            .uses
            .range((id, subject.to_owned(), i32::MIN)..=(id, subject.to_owned(), i32::MAX));
        uses.any(|(_, _, number)| {
            self.version(subject, Which::Number(*number), Deleted::Hidden).is_ok()
        })
    }

    /// The schemas that refer to this version, which has this id.
    pub fn referrers(&self, subject: &str, number: i32, id: Id) -> impl Iterator<Item = Id> {
        let names_it = move |it: &Reference| it.subject == subject && it.version == number;
        let all = self.referrers.range((id, Id::MIN)..=(id, Id::MAX)).map(|(_, by)| *by);
        all.filter(move |by| self.schemas[by].references.iter().any(names_it))
    }

    /// In order of name.
    pub fn subjects<'a>(
        &'a self,
        prefix: &'a str,
        deleted: Deleted,
    ) -> impl Iterator<Item = &'a str> {
        let from = self.subjects.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let named = from.take_while(move |(subject, _)| subject.starts_with(prefix));
        let shown = named.filter(move |(_, all)| all.values().rev().any(|it| deleted.shows(*it)));
        shown.map(|(subject, _)| subject.as_str())
    }

    /// The oldest first.
    pub fn versions(
        &self,
        subject: &str,
        deleted: Deleted,
    ) -> impl DoubleEndedIterator<Item = (i32, Version)> + use<'_> {
        let all = self.subjects.get(subject).into_iter().flatten();
        all.map(|(number, version)| (*number, *version)).filter(move |(_, it)| deleted.shows(*it))
    }

    pub fn version(
        &self,
        subject: &str,
        which: Which,
        deleted: Deleted,
    ) -> Result<(i32, Version), Refusal> {
        let latest = self.versions(subject, deleted).next_back();
        let latest = latest.ok_or_else(|| Refusal::NoSubject(subject.to_owned()))?;
        let Which::Number(number) = which else { return Ok(latest) };
        let version = self.subjects[subject].get(&number).filter(|it| deleted.shows(**it));
        Ok((number, *version.ok_or_else(|| Refusal::NoVersion(subject.to_owned(), number))?))
    }

    /// The latest version of `subject` that equals `schema`. One that is not deleted comes first.
    pub fn find(
        &self,
        subject: &str,
        schema: &Stored,
        normalizes: bool,
        deleted: Deleted,
    ) -> Option<(i32, Version)> {
        let is_equal = |known: &Arc<Stored>| {
            if normalizes {
                known.normalized_fingerprint == schema.normalized_fingerprint
            } else {
                known.fingerprint == schema.fingerprint
            }
        };
        let equal = self
            .versions(subject, deleted)
            .filter(|(_, it)| self.schema(it.id).is_some_and(is_equal));
        equal.max_by_key(|(number, version)| (!version.is_deleted, *number))
    }

    /// All schemas that `references` reach, each after those that it refers to. The search stops soon after `count_max`.
    pub fn closure(
        &self,
        references: &[Reference],
        count_max: usize,
    ) -> Vec<(String, Arc<Stored>)> {
        let (mut linked, mut seen) = (Vec::new(), BTreeSet::new());
        let mut stack: Vec<_> = references.iter().rev().map(|it| (it, false)).collect();
        while linked.len() <= count_max
            && let Some((reference, is_expanded)) = stack.pop()
        {
            let Some(stored) = self.schemas.get(&reference.id) else { continue };
            if is_expanded {
                linked.push((reference.name.clone(), Arc::clone(stored)));
            } else if seen.insert((&reference.name, reference.id)) {
                stack.push((reference, true));
                stack.extend(stored.references.iter().rev().map(|it| (it, false)));
            }
        }
        linked
    }

    /// The settings of `subject` itself, or the global ones if it is empty.
    pub fn own_settings(&self, subject: &str) -> Settings {
        self.settings.get(subject).copied().unwrap_or_default()
    }

    pub fn all_settings(&self) -> impl Iterator<Item = (&str, Settings)> {
        self.settings.iter().map(|(subject, settings)| (subject.as_str(), *settings))
    }

    pub fn level(&self, subject: &str) -> Level {
        self.own_settings(subject).level.or_else(|| self.own_settings("").level).unwrap_or_default()
    }

    pub fn mode(&self, subject: &str) -> Mode {
        self.own_settings(subject).mode.or_else(|| self.own_settings("").mode).unwrap_or_default()
    }

    pub fn normalizes(&self, subject: &str) -> bool {
        self.own_settings(subject).normalize.or_else(|| self.own_settings("").normalize)
            == Some(true)
    }
}

fn ids_of<'a>(index: &'a BTreeSet<(String, Id)>, key: &'a str) -> impl Iterator<Item = Id> {
    index.range((key.to_owned(), Id::MIN)..).take_while(move |it| it.0 == key).map(|it| it.1)
}

pub(crate) fn small_entry_bytes(subject: &str) -> usize {
    SMALL_ENTRY_BYTES + 2 * subject.len()
}

impl Deleted {
    pub fn shown_if(is_shown: bool) -> Self {
        if is_shown { Self::Shown } else { Self::Hidden }
    }

    fn shows(self, version: Version) -> bool {
        self == Self::Shown || !version.is_deleted
    }
}

impl Which {
    /// -1 is the latest.
    pub fn of(number: i32) -> Result<Self, Refusal> {
        match number {
            -1 => Ok(Self::Latest),
            1.. => Ok(Self::Number(number)),
            _ => Err(Refusal::InvalidVersion(number.to_string())),
        }
    }
}
