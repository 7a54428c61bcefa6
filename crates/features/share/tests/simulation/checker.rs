//! Judges a run by what workers say and hear, by the dead letters, and by the coordinator's committed records. It never looks into a window.
//!
//! A worker cannot know when within its call a thing happened. So each rule counts on the end of the call that is kinder to the leader.

mod deliveries;
mod storage;

use std::collections::BTreeMap;

use thalweg_share_core::{Holder, ShareConfig};
use thalweg_types::{IsolationLevel, ShareStart, Uuid};

use crate::log::{Log, Written};
use storage::StoredWindow;

/// A later load or reset has a higher one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WindowId(u128);

/// One call of a worker.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call {
    pub(crate) holder: Holder,
    pub(crate) began: i64,
    pub(crate) ended: i64,
}

pub(crate) struct Checker {
    /// The first one.
    pub(crate) violation: Option<String>,
    config: ShareConfig,
    partitions: Vec<Partition>,
    /// The id of the last reset that was asked for.
    next_reset: Option<WindowId>,
}

/// What is known since the last reset.
struct Partition {
    reset: WindowId,
    owed: Owed,
    /// By the record's id.
    histories: BTreeMap<usize, History>,
    stored: StoredWindow,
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
    holds: Vec<Hold>,
    /// The delivery count of each window's last grant.
    grants: BTreeMap<WindowId, u8>,
    /// The highest that a worker or the store has seen.
    deliveries: u8,
    /// Sent, and not clearly refused.
    acceptances: u32,
    rejections: u32,
    /// The acceptance was answered by this window or an earlier one.
    accepted_by: Option<WindowId>,
    releases: Vec<Release>,
    has_letter: bool,
}

/// A worker may rely on it until then.
#[derive(Debug, Clone, Copy)]
struct Hold {
    holder: Holder,
    window: WindowId,
    deliveries: u8,
    since: i64,
    until: i64,
    /// Its holder has begun to end it.
    is_given_back: bool,
}

/// An answered release. It binds its window and all later ones.
#[derive(Debug, Clone, Copy)]
struct Release {
    window: WindowId,
    deliveries: u8,
    due: i64,
}

impl WindowId {
    pub(crate) fn of(id: Uuid) -> Self {
        Self(u128::from_be_bytes(*id.as_bytes()))
    }
}

impl Owed {
    fn at_first(config: &ShareConfig) -> Self {
        if config.start == ShareStart::Earliest { Self::FromOffset(0) } else { Self::NotYet }
    }
}

impl Hold {
    fn lasts(&self, now: i64) -> bool {
        !self.is_given_back && now < self.until
    }
}

impl Checker {
    pub(crate) fn new(config: ShareConfig, partitions: usize) -> Self {
        let partition = |_| Partition {
            reset: WindowId::default(),
            owed: Owed::at_first(&config),
            histories: BTreeMap::new(),
            stored: StoredWindow::default(),
        };
        let partitions = (0..partitions).map(partition).collect();
        Self { violation: None, config, partitions, next_reset: None }
    }

    pub(crate) fn fail(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    pub(crate) fn letter(&mut self, record: &Written) {
        self.history(record).has_letter = true;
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
            && (is_after_position || self.known(record).is_some_and(|it| !it.grants.is_empty()))
    }

    /// Whether nothing has happened that could have finished the record.
    fn is_open(&self, record: &Written, log: &Log) -> bool {
        let may_be_finished = |history: &History| {
            let is_given_up =
                history.rejections > 0 || history.deliveries >= self.config.deliveries_max;
            history.acceptances > 0
                || is_given_up && (history.has_letter || self.config.dead_letters.is_none())
        };
        !self.known(record).is_some_and(may_be_finished) && self.is_owed(record, log)
    }
}
