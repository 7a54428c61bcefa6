//! Registering, deleting, and changing settings. A decision holds only for the state that it was made on, so its entries are appended on
//! the condition that the log has not moved.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::Refusal::NotPermitted;
use crate::state::small_entry_bytes;
use crate::{
    Deleted, Entry, Id, Level, Loss, Mode, Reference, Refusal, STATE_BYTES_MAX, Settings, State,
    Stored, Version, Which,
};

const SUBJECT_BYTES_MAX: usize = 1024;
/// The limit on versions, because deleting a subject must fit into one batch.
const VERSIONS_MAX: usize = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision<T> {
    /// Empty if the state already is as wanted.
    pub entries: Vec<Entry>,
    /// These must pass before the entries are appended.
    pub checks: Vec<Check>,
    pub result: T,
}

/// The new schema must be compatible with this version, in the directions of `level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Check {
    pub version: i32,
    pub id: Id,
    pub level: Level,
}

#[derive(Debug, Clone)]
pub struct Registration {
    pub subject: String,
    pub schema: Arc<Stored>,
    pub normalizes: bool,
    /// The number that the version must have. `None`: the next one, unless the subject has the schema.
    pub number: Option<i32>,
    pub imported: Option<Imported>,
}

/// A schema's identity in the registry that it is imported from.
#[derive(Debug, Clone, Copy)]
pub struct Imported {
    pub id: Id,
    /// The schema's guid is the foreign one, and not one made here.
    pub has_guid: bool,
    pub is_deleted: bool,
}

#[derive(Debug, Clone)]
pub struct Deletion {
    pub subject: String,
    /// `None`: the whole subject.
    pub which: Option<Which>,
    pub is_permanent: bool,
}

/// The outer `None` leaves a setting as it is, and the inner one unsets it.
#[derive(Debug, Clone, Default)]
pub struct SettingsChange {
    /// Empty for the global ones.
    pub subject: String,
    pub level: Option<Option<Level>>,
    pub mode: Option<Option<Mode>>,
    pub normalize: Option<Option<bool>>,
    /// Allows IMPORT where there are schemas already.
    pub is_forced: bool,
}

pub fn check_subject(subject: &str) -> Result<(), Refusal> {
    Err(Refusal::InvalidSubject(match subject {
        "" => "the name is empty",
        _ if subject.len() > SUBJECT_BYTES_MAX => "the name has more than 1024 bytes",
        _ if subject.contains(char::is_control) => "the name has a control character",
        _ if subject.starts_with(":.") => "contexts are not supported",
        _ => return Ok(()),
    }))
}

impl State {
    /// The result is the version that has the schema.
    pub fn decide_register(
        &self,
        registration: &Registration,
        loss: Option<&Loss>,
        unix_seconds: i64,
    ) -> Result<Decision<(i32, Version)>, Refusal> {
        let Registration { subject, schema, imported, .. } = registration;
        check_subject(subject)?;
        if let Some(existing) = self.registered(registration) {
            return Ok(Decision::unchanged(existing));
        }
        let mut entries = Vec::new();
        let (id, checks) = match (self.writable(subject)?, imported) {
            (Mode::Import, Some(imported)) => (self.importable(schema, *imported)?, Vec::new()),
            (Mode::Import, None) => {
                return Err(NotPermitted(format!(
                    "'{subject}' is in mode IMPORT, which needs an id"
                )));
            }
            (_, Some(_)) => {
                return Err(NotPermitted(format!(
                    "an id can be given only in mode IMPORT, and '{subject}' is not"
                )));
            }
            (_, None) => {
                let (id, skip) = match self.ids_of_fingerprint(&schema.fingerprint).next() {
                    Some(known) => (known, None),
                    None => self.next_id(loss, unix_seconds)?,
                };
                entries.extend(skip);
                (id, self.checks(subject, None)?)
            }
        };
        let deleted = Deleted::shown_if(imported.is_some());
        schema.references.iter().try_for_each(|it| self.check_reference(it, deleted))?;
        let number = self.number_for(registration, id)?;
        let version = Version { id, is_deleted: imported.is_some_and(|it| it.is_deleted) };
        let mut bytes = small_entry_bytes(subject);
        if self.uses(id).next().is_none() {
            // Records may carry the guid that the id had before its hard delete.
            let guid = self.schema(id).unwrap_or(schema).guid.clone();
            entries.push(Entry::Schema(id, Arc::new(Stored { guid, ..Stored::clone(schema) })));
            bytes += schema.size_bytes();
        }
        self.check_room(bytes)?;
        entries.push(Entry::Version { subject: subject.clone(), number, version: Some(version) });
        Ok(Decision { entries, checks, result: (number, version) })
    }

    /// The existing version that already satisfies this registration, if any (E3).
    pub fn registered(&self, registration: &Registration) -> Option<(i32, Version)> {
        let Registration { subject, schema, normalizes, number, imported } = registration;
        let has_number = |found: i32| number.is_none_or(|it| it == found);
        let Some(imported) = imported else {
            let found = self.find(subject, schema, *normalizes, Deleted::Hidden);
            return found.filter(|(found, _)| has_number(*found));
        };
        self.importable(schema, *imported).ok()?;
        let wanted = Version { id: imported.id, is_deleted: imported.is_deleted };
        let mut versions = self.versions(subject, Deleted::Shown);
        versions.rfind(|(found, it)| *it == wanted && has_number(*found))
    }

    /// The checks that the subject's compatibility level requires, latest version first. `which` names one version to check instead.
    pub fn checks(&self, subject: &str, which: Option<Which>) -> Result<Vec<Check>, Refusal> {
        let level = self.level(subject);
        let versions = self.versions(subject, Deleted::Hidden).rev();
        let versions = match which {
            Some(number @ Which::Number(_)) => {
                vec![self.version(subject, number, Deleted::Hidden)?]
            }
            None if level.is_transitive() => versions.collect(),
            _ => versions.take(1).collect(),
        };
        let checks = versions.into_iter().map(|(version, it)| Check { version, id: it.id, level });
        Ok(checks.filter(|_| level != Level::None).collect())
    }

    /// Refuses an import that would give an id or a guid a second meaning (E1).
    fn importable(&self, schema: &Stored, imported: Imported) -> Result<Id, Refusal> {
        let (id, guid) = (imported.id, &schema.guid);
        let is_other = |id| self.schema(id).is_some_and(|it| it.fingerprint != schema.fingerprint);
        Err(NotPermitted(match self.schema(id) {
            _ if id < 1 => format!("an id must be at least 1, and not {id}"),
            _ if is_other(id) => format!("id {id} means another schema"),
            _ if self.ids_of_guid(guid).any(is_other) => {
                format!("guid {guid} means another schema")
            }
            Some(known) if imported.has_guid && known.guid != *guid => {
                format!("id {id} has the guid {}, and not {guid}", known.guid)
            }
            _ => return Ok(id),
        }))
    }

    fn check_reference(&self, reference: &Reference, deleted: Deleted) -> Result<(), Refusal> {
        let Reference { name, subject, version, id } = reference;
        match self.version(subject, Which::Number(*version), deleted) {
            Ok((_, found)) if found.id == *id => Ok(()),
            _ => Err(Refusal::InvalidSchema(format!(
                "the reference {name:.200} names version {version} of '{subject}', which is deleted"
            ))),
        }
    }

    fn number_for(&self, registration: &Registration, id: Id) -> Result<i32, Refusal> {
        let Registration { subject, number: given, imported, .. } = registration;
        let last =
            self.versions(subject, Deleted::Shown).next_back().map_or(0, |(number, _)| number);
        let number = given.or_else(|| last.checked_add(1)).unwrap_or(0);
        match self.version(subject, Which::Number(number), Deleted::Shown) {
            _ if number < 1 => Err(Refusal::InvalidVersion(number.to_string())),
            _ if imported.is_none() && number - 1 != last => Err(Refusal::InvalidSchema(format!(
                "it asks to be version {number} of '{subject}', whose last version is {last}"
            ))),
            Ok((_, taken)) if taken.id == id => Ok(number),
            Ok((_, taken)) => Err(NotPermitted(format!(
                "version {number} of '{subject}' has the id {}",
                taken.id
            ))),
            Err(_) if self.versions(subject, Deleted::Shown).count() >= VERSIONS_MAX => {
                Err(Refusal::Full(format!(
                    "'{subject}' has {VERSIONS_MAX} versions; delete some permanently"
                )))
            }
            Err(_) => Ok(number),
        }
    }

    /// The result is the numbers of the versions. A subject's settings go with it.
    pub fn decide_delete(&self, deletion: &Deletion) -> Result<Decision<Vec<i32>>, Refusal> {
        let Deletion { subject, is_permanent, .. } = deletion;
        let doomed = self.doomed(deletion)?;
        self.writable(subject)?;
        let numbers: BTreeSet<i32> = doomed.iter().map(|(number, _)| *number).collect();
        let is_doomed = |(its, number): (&str, i32)| its == subject && numbers.contains(&number);
        let (mut entries, mut unused) = (Vec::new(), BTreeSet::new());
        for (number, Version { id, .. }) in doomed {
            // A soft-deleted referrer counts, because records may still carry its id.
            if let Some(by) =
                self.referrers(subject, number, id).find(|by| !self.uses(*by).all(is_doomed))
            {
                return Err(Refusal::Referenced { subject: subject.clone(), version: number, by });
            }
            let version = (!is_permanent).then_some(Version { id, is_deleted: true });
            entries.push(Entry::Version { subject: subject.clone(), number, version });
            unused.extend((*is_permanent && self.uses(id).all(is_doomed)).then_some(id));
        }
        let emptied = |id| Some(Entry::Schema(id, Arc::new(self.schema(id)?.without_text())));
        entries.extend(unused.into_iter().filter_map(emptied));
        if deletion.which.is_none() && self.own_settings(subject) != Settings::default() {
            entries
                .push(Entry::Settings { subject: subject.clone(), settings: Settings::default() });
        }
        Ok(Decision { entries, checks: Vec::new(), result: numbers.into_iter().collect() })
    }

    fn doomed(&self, deletion: &Deletion) -> Result<Vec<(i32, Version)>, Refusal> {
        let Deletion { subject, which, is_permanent } = deletion;
        let Some(which) = *which else {
            self.version(subject, Which::Latest, Deleted::Shown)?;
            return match (self.versions(subject, Deleted::Hidden).next(), is_permanent) {
                (None, false) => Err(Refusal::SubjectDeleted(subject.clone())),
                (Some(_), true) => Err(Refusal::SubjectNotDeleted(subject.clone())),
                _ => Ok(self.versions(subject, Deleted::shown_if(*is_permanent)).collect()),
            };
        };
        let deleted = Deleted::shown_if(*is_permanent || which != Which::Latest);
        let (number, version) = self.version(subject, which, deleted)?;
        match (version.is_deleted, is_permanent) {
            (true, false) => Err(Refusal::VersionDeleted(subject.clone(), number)),
            (false, true) => Err(Refusal::VersionNotDeleted(subject.clone(), number)),
            _ => Ok(vec![(number, version)]),
        }
    }

    /// The result is what was set before.
    pub fn decide_settings(&self, change: &SettingsChange) -> Result<Decision<Settings>, Refusal> {
        let SettingsChange { subject, level, mode, normalize, is_forced } = change;
        if !subject.is_empty() {
            check_subject(subject)?;
        }
        let old = self.own_settings(subject);
        let settings = Settings {
            level: level.unwrap_or(old.level),
            mode: mode.unwrap_or(old.mode),
            normalize: normalize.unwrap_or(old.normalize),
        };
        if settings == old {
            return Ok(Decision::unchanged(old));
        }
        if mode.is_none() {
            self.writable(subject)?;
        }
        let has_schemas = match subject.as_str() {
            "" => self.subjects("", Deleted::Hidden).next().is_some(),
            _ => self.versions(subject, Deleted::Hidden).next().is_some(),
        };
        if settings.mode == Some(Mode::Import)
            && old.mode != settings.mode
            && has_schemas
            && !is_forced
        {
            return Err(NotPermitted(
                "there are schemas already, so mode IMPORT needs force".into(),
            ));
        }
        if old == Settings::default() {
            self.check_room(small_entry_bytes(subject))?;
        }
        let entries = vec![Entry::Settings { subject: subject.clone(), settings }];
        Ok(Decision { entries, checks: Vec::new(), result: old })
    }

    fn writable(&self, subject: &str) -> Result<Mode, Refusal> {
        match (self.mode(subject), subject) {
            (Mode::ReadOnly, "") => Err(NotPermitted("the registry is in mode READONLY".into())),
            (Mode::ReadOnly, _) => Err(NotPermitted(format!("'{subject}' is in mode READONLY"))),
            (mode, _) => Ok(mode),
        }
    }

    fn check_room(&self, bytes: usize) -> Result<(), Refusal> {
        if self.size_bytes() + bytes > STATE_BYTES_MAX {
            Err(Refusal::Full(format!(
                "it holds {} MiB; delete schemas permanently",
                STATE_BYTES_MAX >> 20
            )))
        } else {
            Ok(())
        }
    }
}

impl<T> Decision<T> {
    pub(crate) fn unchanged(result: T) -> Self {
        Self { entries: Vec::new(), checks: Vec::new(), result }
    }
}
