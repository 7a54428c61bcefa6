//! Matches a client's schema text with a subject's versions: it may be one of them written differently, or be accepted despite a flaw.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use thalweg_access::Rights;
use thalweg_registry_core::{Deleted, Id, Mode, Stored, Which};
use thalweg_schema::limits::REFERENCES_MAX;
use thalweg_schema::{Format, Likeness, Schema, Search, Source, Strictness};

use super::parsing::{Purpose, sources};
use super::{Registry, rights};
use crate::turns::Abandoned;

/// Only the first search of a subject parses its versions, and the next one goes on where it stopped.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(3);
const LIKENESSES_MAX: usize = 100_000;

/// By id, whose meaning never changes. `None` if this release cannot read the schema. It is emptied when it is full.
#[derive(Default)]
pub(super) struct Likenesses(Mutex<HashMap<Id, Option<Likeness>>>);

/// A schema as it was sent, for a subject and by a caller with these rights.
pub(super) struct Sent<'a> {
    pub(super) subject: &'a str,
    pub(super) rights: Rights<'a>,
    pub(super) format: Format,
    pub(super) text: &'a str,
    pub(super) sources: &'a [Source<'a>],
    pub(super) stored: &'a Arc<Stored>,
}

impl Registry {
    /// Returns `sent` itself if the subject has it, or else the subject's latest version whose text is equivalent.
    pub(super) fn version_like(
        &self,
        sent: &Sent<'_>,
        purpose: Purpose,
        normalizes: bool,
        abandoned: &Abandoned,
    ) -> Option<Arc<Stored>> {
        let deleted = match purpose {
            Purpose::Registration => Deleted::Hidden,
            Purpose::LookUp(deleted) => deleted,
            Purpose::Import => return None,
        };
        let (mut versions, mode) = {
            let (state, subject) = (&self.state(), sent.subject);
            if state.find(subject, sent.stored, normalizes, deleted).is_some() {
                return Some(Arc::clone(sent.stored));
            }
            (state.versions(subject, deleted).rev().collect::<Vec<_>>(), state.mode(subject))
        };
        versions.first()?;
        versions.sort_by_key(|(_, it)| it.is_deleted);
        let likeness = Likeness::of(sent.format, sent.text, sent.sources).ok()?;
        let cannot_add = purpose != Purpose::Registration || mode != Mode::ReadWrite;
        let (until, mut last_resort) = (Instant::now() + SEARCH_TIME_MAX, None);
        for (_, version) in versions {
            if abandoned.is_so() || Instant::now() > until {
                break;
            }
            let Some(known) = self.schema(sent.format, version.id) else { continue };
            let Some(theirs) = self.likeness(sent.format, version.id, &known) else { continue };
            let finds =
                |is_last_resort| likeness.finds(&theirs, Search { normalizes, is_last_resort });
            if finds(cannot_add) && self.refers_alike(sent, version.id, &known) {
                if finds(false) {
                    return Some(known);
                }
                last_resort.get_or_insert(known);
            }
        }
        last_resort
    }

    /// Whether to accept `sent` although strict parsing fails. An import may have stored such a schema, and it must stay usable. So `sent`
    /// passes if it is a stored schema that the caller may read, or if the subject's latest version fails strict parsing too.
    pub(super) fn inherits_flaw(&self, sent: &Sent<'_>) -> bool {
        let (latest, linked) = {
            let state = &self.state();
            let mut ids = state.ids_of_fingerprint(&sent.stored.fingerprint);
            if ids.any(|id| rights::may_read_id(sent.rights, state, id)) {
                return true;
            }
            let latest = state.version(sent.subject, Which::Latest, Deleted::Hidden).ok();
            let Some(latest) = latest.and_then(|(_, it)| state.schema(it.id)) else { return false };
            (Arc::clone(latest), state.closure(&latest.references, REFERENCES_MAX))
        };
        latest.format == sent.format.name()
            && Schema::parse(sent.format, &latest.text, &sources(&linked), Strictness::Strict)
                .is_err()
    }

    /// Whether `known`, which has this id, has the references of `sent`. An Avro schema may have them written out instead.
    fn refers_alike(&self, sent: &Sent<'_>, id: Id, known: &Arc<Stored>) -> bool {
        if sent.format == Format::Avro && sent.stored.references.is_empty() {
            // Needs permission, because a match would confirm a guess at the content of the referenced schemas.
            return rights::check_references(sent.rights, &self.state(), id).is_ok();
        }
        // The old registry may have a version for each client's spelling of one file. A client that looks that file up here gets the latest.
        let (mut pending, mut seen) = (vec![[sent.stored, known].map(Arc::clone)], HashSet::new());
        while let Some(pair) = pending.pop() {
            let [ours, theirs] = pair.each_ref().map(|it| {
                let named = it.references.iter().map(|it| ((&it.name, &it.subject), it.id));
                named.collect::<BTreeMap<_, _>>()
            });
            if !ours.keys().eq(theirs.keys()) || seen.len() > REFERENCES_MAX {
                return false;
            }
            let ids = ours.into_values().zip(theirs.into_values());
            for (a, b) in ids.filter(|(a, b)| a != b && seen.insert((*a, *b))) {
                let Some(pair) = self.twins(sent.format, a, b) else { return false };
                pending.push(pair);
            }
        }
        true
    }

    /// Both schemas, if their texts are equivalent.
    fn twins(&self, format: Format, a: Id, b: Id) -> Option<[Arc<Stored>; 2]> {
        let pair = [self.schema(format, a)?, self.schema(format, b)?];
        let (a, b) = (self.likeness(format, a, &pair[0])?, self.likeness(format, b, &pair[1])?);
        let search = Search { normalizes: true, is_last_resort: false };
        (a.finds(&b, search) || b.finds(&a, search)).then_some(pair)
    }

    fn schema(&self, format: Format, id: Id) -> Option<Arc<Stored>> {
        self.state().schema(id).filter(|it| it.format == format.name()).cloned()
    }

    fn likeness(&self, format: Format, id: Id, known: &Stored) -> Option<Likeness> {
        if let Some(likeness) = self.likenesses.0.lock().get(&id) {
            return likeness.clone();
        }
        let linked = self.state().closure(&known.references, REFERENCES_MAX);
        let likeness = Likeness::of(format, &known.text, &sources(&linked)).ok();
        let mut all = self.likenesses.0.lock();
        if all.len() >= LIKENESSES_MAX {
            all.clear();
        }
        // A schema that is deleted for good has no text, and may get it back.
        all.extend((!known.text.is_empty()).then(|| (id, likeness.clone())));
        likeness
    }
}
