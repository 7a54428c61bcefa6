//! Judges a run by the workers' requests and answers, by the dead letters, and by the coordinator's committed records. It never looks into
//! a share-partition.
//!
//! A worker cannot know at which moment of its call something happened. Each rule therefore assumes the start or the end of the call,
//! whichever favours the leader.

mod acknowledgements;
mod deliveries;
mod storage;

use std::collections::BTreeMap;

use thalweg_share_core::{ShareConfig, ShareMemberId};
use thalweg_types::{IsolationLevel, ShareStart, Uuid};

use crate::log::{Log, Written};
pub(crate) use acknowledgements::Replica;
use acknowledgements::Unanswered;
use storage::StoredSharePartition;

/// Identifies one load or reset of a share-partition. A later one has a higher id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LoadId(u128);

/// One call of a worker.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call {
    pub(crate) member_id: ShareMemberId,
    pub(crate) began: i64,
    pub(crate) ended: i64,
}

pub(crate) struct Checker {
    /// The first violation that was found.
    pub(crate) violation: Option<String>,
    config: ShareConfig,
    partitions: Vec<Partition>,
    /// The id of the last reset that was asked for.
    next_reset: Option<LoadId>,
    /// Oldest first. A member has one call at a time.
    unanswered: Vec<Unanswered>,
}

/// What is known since the last reset.
struct Partition {
    reset: LoadId,
    owed: Owed,
    /// By the record's id.
    histories: BTreeMap<usize, History>,
    stored: StoredSharePartition,
}

/// The records that the group must get.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owed {
    FromOffset(i64),
    /// Those that were written after the first worker was served.
    FromId(usize),
    NotYet,
}

#[derive(Debug, Default)]
struct History {
    locks: Vec<Lock>,
    /// The delivery count of the last acquisition under each load.
    acquisitions: BTreeMap<LoadId, u8>,
    /// The highest delivery count that a worker or the store has seen.
    deliveries: u8,
    /// The acceptances that were sent and not clearly refused.
    acceptances: u32,
    rejections: u32,
    /// The acceptance was answered under this load or an earlier one.
    accepted_by: Option<LoadId>,
    releases: Vec<Release>,
    has_dead_letter: bool,
}

/// An acquisition lock, which a worker may rely on until the time `until`.
#[derive(Debug, Clone, Copy)]
struct Lock {
    member_id: ShareMemberId,
    load_id: LoadId,
    deliveries: u8,
    since: i64,
    until: i64,
    /// The member has started to acknowledge the record or to end its session.
    is_given_back: bool,
}

/// A release that was answered. It binds its own load and all later ones.
#[derive(Debug, Clone, Copy)]
struct Release {
    load_id: LoadId,
    deliveries: u8,
    due: i64,
}

impl LoadId {
    pub(crate) fn of(id: Uuid) -> Self {
        Self(u128::from_be_bytes(*id.as_bytes()))
    }
}

impl Owed {
    fn at_first(config: &ShareConfig) -> Self {
        if config.start == ShareStart::Earliest { Self::FromOffset(0) } else { Self::NotYet }
    }
}

impl Lock {
    fn lasts(&self, now: i64) -> bool {
        !self.is_given_back && now < self.until
    }
}

impl Checker {
    pub(crate) fn new(config: ShareConfig, partitions: usize) -> Self {
        let partition = |_| Partition {
            reset: LoadId::default(),
            owed: Owed::at_first(&config),
            histories: BTreeMap::new(),
            stored: StoredSharePartition::default(),
        };
        let partitions = (0..partitions).map(partition).collect();
        Self { violation: None, config, partitions, next_reset: None, unanswered: Vec::new() }
    }

    pub(crate) fn fail(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    pub(crate) fn dead_letter(&mut self, record: &Written) {
        self.history(record).has_dead_letter = true;
    }

    fn history(&mut self, record: &Written) -> &mut History {
        self.partitions[record.partition].histories.entry(record.id).or_default()
    }

    fn known(&self, record: &Written) -> Option<&History> {
        self.partitions[record.partition].histories.get(&record.id)
    }

    fn is_hidden(&self, record: &Written) -> bool {
        record.is_aborted && self.config.isolation == IsolationLevel::ReadCommitted
    }

    /// Whether the group must get the record, or has got it.
    fn is_owed(&self, record: &Written, log: &Log) -> bool {
        let is_after_position = match self.partitions[record.partition].owed {
            Owed::FromOffset(offset) => record.offset >= offset,
            Owed::FromId(id) => record.id >= id,
            Owed::NotYet => false,
        };
        record.offset >= log.start
            && !self.is_hidden(record)
            && (is_after_position
                || self.known(record).is_some_and(|it| !it.acquisitions.is_empty()))
    }

    /// Whether nothing has happened that could have finished the record.
    fn is_open(&self, record: &Written, log: &Log) -> bool {
        let may_be_finished = |history: &History| {
            let is_given_up =
                history.rejections > 0 || history.deliveries >= self.config.deliveries_max;
            history.acceptances > 0
                || is_given_up && (history.has_dead_letter || self.config.dead_letters.is_none())
        };
        !self.known(record).is_some_and(may_be_finished) && self.is_owed(record, log)
    }
}
