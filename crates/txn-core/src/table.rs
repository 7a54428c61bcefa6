//! The transactional ids by name and by deadline.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{Moment, TopicPartition, TransactionalId};

use crate::transaction::Transaction;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Table {
    entries: BTreeMap<TransactionalId, Entry>,
    /// Deadlines of idle ids. The first has been idle longest.
    idle: BTreeSet<(Moment, TransactionalId)>,
    /// Deadlines of all others.
    open: BTreeSet<(Moment, TransactionalId)>,
    /// Of all entries together.
    partition_count: usize,
}

/// What is stored about an id, and what only this core knows.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    pub(crate) transaction: Transaction,
    /// When an idle id expires, an ongoing transaction times out, or failed markers are ordered again.
    pub(crate) due: Option<Moment>,
    /// The partitions whose marker is not committed yet.
    pub(crate) markers: BTreeMap<TopicPartition, Delivery>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Delivery {
    /// No order is under way: none was given yet, or the last one failed.
    Unsent,
    Ordered,
}

impl Table {
    /// Replaces the id's entry.
    pub(crate) fn put(&mut self, id: TransactionalId, entry: Entry) {
        self.remove(&id);
        if let Some(due) = entry.due {
            self.deadlines_of(&entry).insert((due, id.clone()));
        }
        self.partition_count += entry.transaction.partitions.len();
        self.entries.insert(id, entry);
    }

    pub(crate) fn remove(&mut self, id: &TransactionalId) -> Option<Entry> {
        let (id, entry) = self.entries.remove_entry(id)?;
        if let Some(due) = entry.due {
            self.deadlines_of(&entry).remove(&(due, id));
        }
        self.partition_count -= entry.transaction.partitions.len();
        Some(entry)
    }

    pub(crate) fn set_due(&mut self, id: &TransactionalId, due: Option<Moment>) {
        if let Some(entry) = self.remove(id) {
            self.put(id.clone(), Entry { due, ..entry });
        }
    }

    pub(crate) fn markers_mut(
        &mut self,
        id: &TransactionalId,
    ) -> Option<&mut BTreeMap<TopicPartition, Delivery>> {
        self.entries.get_mut(id).map(|entry| &mut entry.markers)
    }

    pub(crate) fn get(&self, id: &TransactionalId) -> Option<&Entry> {
        self.entries.get(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TransactionalId, &Entry)> {
        self.entries.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// The id that has been idle longest, if it expires by `moment`.
    pub(crate) fn idle_due_by(&self, moment: Moment) -> Option<TransactionalId> {
        first_by(&self.idle, moment)
    }

    /// The unfinished transaction with the earliest deadline, if that is by `moment`.
    pub(crate) fn open_due_by(&self, moment: Moment) -> Option<TransactionalId> {
        first_by(&self.open, moment)
    }

    pub(crate) fn next_due(&self) -> Option<Moment> {
        self.idle.first().into_iter().chain(self.open.first()).map(|(due, _)| *due).min()
    }

    fn deadlines_of(&mut self, entry: &Entry) -> &mut BTreeSet<(Moment, TransactionalId)> {
        if entry.transaction.state.is_idle() { &mut self.idle } else { &mut self.open }
    }
}

impl Entry {
    pub(crate) fn new(transaction: Transaction, due: Option<Moment>) -> Self {
        Self { transaction, due, markers: BTreeMap::new() }
    }
}

fn first_by(
    deadlines: &BTreeSet<(Moment, TransactionalId)>,
    moment: Moment,
) -> Option<TransactionalId> {
    deadlines.first().filter(|(due, _)| *due <= moment).map(|(_, id)| id.clone())
}
