//! What a reader of the audit log keeps from one record to the next.

use std::collections::HashMap;

use thalweg_audit::Entry;
use thalweg_proto::security::v1 as proto;

/// Decodes records, and drops the second copy of those that were sent twice.
#[derive(Default)]
pub(crate) struct Entries {
    last_sequences: HashMap<String, u64>,
}

impl Entries {
    /// `None` also for a record that cannot be read, which only verification reports.
    pub(crate) fn decode(&mut self, value: &[u8]) -> Option<Entry> {
        let entry = Entry::decode(value).ok()?;
        match self.last_sequences.get_mut(&entry.chain) {
            Some(last) if entry.sequence <= *last => return None,
            Some(last) => *last = entry.sequence,
            None => drop(self.last_sequences.insert(entry.chain.clone(), entry.sequence)),
        }
        Some(entry)
    }
}

/// The recent outages among the records before `next`. `doctor` and the console ask for them often, and the log may be long.
#[derive(Default)]
pub(crate) struct Outages {
    pub(crate) next: i64,
    pub(crate) entries: Entries,
    pub(crate) events: Vec<proto::AuditEvent>,
}
