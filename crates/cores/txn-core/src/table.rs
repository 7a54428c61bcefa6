//! The transactional ids by name and by deadline.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{Moment, TopicPartition, TransactionProtocol, TransactionalId};

use crate::transaction::{State, Transaction};

type Deadlines = BTreeSet<(Moment, TransactionalId)>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Table {
    entries: BTreeMap<TransactionalId, Entry>,
    /// Deadlines of idle ids, by [`Usage`]. The first of each has been idle longest.
    idle: [Deadlines; 3],
    /// Deadlines of all others.
    open: Deadlines,
    /// Of all entries together.
    partition_count: usize,
}

/// The stored state of an id, together with its in-memory state.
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

/// How much an idle id was used, as far as its epoch shows.
#[derive(Debug, Clone, Copy)]
enum Usage {
    /// One producer asked for it, and began no transaction.
    Never,
    /// By one producer; under protocol 2, for one transaction. Flink makes such an id for each checkpoint.
    Once,
    Again,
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

    /// The id to evict, if it expires by `moment`: the one idle longest in the least used [`Usage`] class that has a quarter of all ids. So
    /// a flood of new ids evicts ids of its own class, and not the few of other classes.
    pub(crate) fn dispensable_by(&self, moment: Moment) -> Option<TransactionalId> {
        match self.idle.iter().find(|kind| kind.len() >= self.len().div_ceil(4)) {
            Some(kind) => first_by([kind], moment),
            None => self.idle_due_by(moment),
        }
    }

    /// The unfinished transaction with the earliest deadline, if that is by `moment`.
    pub(crate) fn open_due_by(&self, moment: Moment) -> Option<TransactionalId> {
        first_by([&self.open], moment)
    }

    pub(crate) fn next_due(&self) -> Option<Moment> {
        self.idle.iter().chain([&self.open]).filter_map(Deadlines::first).map(|(due, _)| *due).min()
    }

    fn deadlines_of(&mut self, entry: &Entry) -> &mut Deadlines {
        if entry.transaction.state.is_idle() {
            &mut self.idle[Usage::of(&entry.transaction) as usize]
        } else {
            &mut self.open
        }
    }
}

impl Usage {
    fn of(idle: &Transaction) -> Self {
        match (idle.state, idle.protocol, idle.producer.epoch.0) {
            (State::Empty, _, 0) => Self::Never,
            (State::Complete(_), _, 0) | (State::Complete(_), TransactionProtocol::V2, 1) => {
                Self::Once
            }
            _ => Self::Again,
        }
    }
}

impl Entry {
    pub(crate) fn new(transaction: Transaction, due: Option<Moment>) -> Self {
        Self { transaction, due, markers: BTreeMap::new() }
    }
}

fn first_by<'a>(
    deadlines: impl IntoIterator<Item = &'a Deadlines>,
    moment: Moment,
) -> Option<TransactionalId> {
    let first = deadlines.into_iter().filter_map(Deadlines::first).min();
    first.filter(|(due, _)| *due <= moment).map(|(_, id)| id.clone())
}
