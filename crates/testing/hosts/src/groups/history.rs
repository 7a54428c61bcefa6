//! The offset commits and fetches of a run, and the checks on them.
//!
//! Every commit has a unique offset that rises with the member's epoch, and within an epoch with time. So a partition's committed offset
//! must only rise, and a fetched offset identifies its commit.
//!
//! | rule | is broken by |
//! |---|---|
//! | G1 | a fetch that returns less than was acknowledged or fetched before it began |
//! | G2 | an acknowledged commit below one that was acknowledged before it began: it came from an old epoch |
//! | G4 | a fetch that returns an offset which nobody sent, or which was refused |
//! | V6 | a run without an acknowledged commit that was fetched again |
//!
//! G1 has one exception, as in Kafka. A commit whose connection failed may still be on its way, and overwrite later commits of the same member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_kafka::KafkaString;
use thalweg_types::{ErrorCode, Outcome};

/// More than the commits of a run.
const OFFSETS_PER_EPOCH: i64 = 1_000_000;

/// What a fetch returns before the first commit.
const NO_OFFSET: i64 = -1;

/// Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct History(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    sent_count: i64,
    /// By group and partition.
    calls: BTreeMap<(&'static str, i32), Calls>,
}

#[derive(Debug, Default)]
struct Calls {
    commits: Vec<Commit>,
    fetches: Vec<Fetch>,
}

#[derive(Debug)]
pub(super) struct Commit {
    pub(super) member_id: KafkaString,
    pub(super) offset: i64,
    pub(super) begun: Duration,
    pub(super) ended: Duration,
    pub(super) result: Result<(), ErrorCode>,
}

#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) offset: i64,
    pub(super) begun: Duration,
    pub(super) ended: Duration,
}

impl History {
    pub(super) fn next_offset(&self, epoch: i32) -> i64 {
        let mut state = self.0.lock();
        state.sent_count += 1;
        i64::from(epoch) * OFFSETS_PER_EPOCH + state.sent_count
    }

    pub(super) fn add_commit(&self, group: &'static str, partition: i32, commit: Commit) {
        self.0.lock().calls.entry((group, partition)).or_default().commits.push(commit);
    }

    pub(super) fn add_fetch(&self, group: &'static str, partition: i32, fetch: Fetch) {
        self.0.lock().calls.entry((group, partition)).or_default().fetches.push(fetch);
    }

    /// Counts each partition of a commit.
    pub(crate) fn acknowledged_count(&self) -> usize {
        self.0.lock().calls.values().flat_map(Calls::acknowledged).count()
    }

    /// Returns the first violation. All commits must have ended.
    pub(crate) fn check(&self) -> Result<(), String> {
        let state = self.0.lock();
        for ((group, partition), calls) in &state.calls {
            calls.check().map_err(|what| format!("{what} ({group}, partition {partition})"))?;
        }
        if state.calls.values().any(Calls::has_progress) {
            Ok(())
        } else {
            Err("V6: no offset was committed and fetched again".to_owned())
        }
    }
}

impl Calls {
    fn check(&self) -> Result<(), String> {
        self.acknowledged().try_for_each(|commit| self.check_commit(commit))?;
        self.fetches.iter().try_for_each(|fetch| self.check_fetch(fetch))
    }

    fn check_commit(&self, commit: &Commit) -> Result<(), String> {
        let Commit { offset, begun, .. } = *commit;
        match self.acknowledged().find(|other| other.ended < begun && other.offset > offset) {
            Some(newer) => {
                Err(format!("G2: {offset} was accepted at {begun:?}, after {}", newer.offset))
            }
            None => Ok(()),
        }
    }

    fn check_fetch(&self, fetch: &Fetch) -> Result<(), String> {
        let Fetch { offset, begun, .. } = *fetch;
        let source = self.source_of(fetch);
        if source.is_none() && offset != NO_OFFSET {
            return Err(format!("G4: {offset} was fetched at {begun:?}, but never committed"));
        }
        let acknowledged = self.acknowledged().filter(|commit| commit.ended < begun);
        let fetched =
            self.fetches.iter().filter(|other| other.ended < begun && other.offset > offset);
        let lost =
            acknowledged.chain(fetched.filter_map(|other| self.source_of(other))).find(|known| {
                known.offset > offset && !source.is_some_and(|source| source.may_overwrite(known))
            });
        match lost {
            Some(lost) => {
                Err(format!("G1: {offset} was fetched at {begun:?}, after {}", lost.offset))
            }
            None => Ok(()),
        }
    }

    /// The commit that can have stored what the fetch returned.
    fn source_of(&self, fetch: &Fetch) -> Option<&Commit> {
        let sent = self.commits.iter().find(|commit| commit.offset == fetch.offset)?;
        (sent.begun <= fetch.ended && !sent.is_refused()).then_some(sent)
    }

    fn has_progress(&self) -> bool {
        self.fetches.iter().filter_map(|fetch| self.source_of(fetch)).any(|one| one.result.is_ok())
    }

    fn acknowledged(&self) -> impl Iterator<Item = &Commit> {
        self.commits.iter().filter(|commit| commit.result.is_ok())
    }
}

impl Commit {
    /// Whether it was surely not stored.
    fn is_refused(&self) -> bool {
        self.result.is_err_and(|code| code.outcome() == Outcome::NotApplied)
    }

    /// Whether its member gave up on its connection, and then sent `later` on a new one.
    fn may_overwrite(&self, later: &Self) -> bool {
        self.result == Err(ErrorCode::NetworkException)
            && self.member_id == later.member_id
            && self.ended <= later.begun
    }
}

#[cfg(test)]
mod tests;
