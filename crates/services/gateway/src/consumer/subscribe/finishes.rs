//! The writes of `finish` that are not committed yet, and which of them one transaction can take.
//!
//! A finish is committed together with offsets that pass all its records, and no offset passes one
//! of them earlier (X9). So finishes of several records can hold each other up:
//!
//! ```text
//!   offset    10  11  12  13  14      All before 13 is finished. But B needs an offset of 15, so
//!   finish     A   B   A   -   B      none may pass 11, and then none may pass 10 either.
//! ```

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_rpc::unsent::Share;
use tokio::time::Instant;

use crate::convert::Name;
use crate::producer::own::Write;

/// With so many bytes waiting, the client gets no new records.
const BYTES_MAX: usize = 8 << 20;

/// So many may wait even if other streams have used up the budget.
const BYTES_MIN: usize = 256 << 10;

/// What a finish takes for each of its records, and for each topic, besides the writes' bytes.
const ENTRY_BYTES: usize = 128;

/// When only other finishes have held one up for so long, no new records are read until that ends.
const TANGLE_TIME_MAX: Duration = Duration::from_millis(250);

pub(super) struct Finish {
    /// Sorted, and not empty.
    pub(super) records: Vec<(Name, i64)>,
    pub(super) writes: Vec<Write>,
    at: Instant,
}

pub(super) struct Finishes {
    /// In the order in which they came. Those of a transaction stay until it is committed.
    waiting: Vec<Arc<Finish>>,
    bytes: usize,
    memory: Share,
    /// The budget has no room for all of them.
    is_short: bool,
    is_tangled: bool,
    /// Of one transaction. It is halved to find the finish that a topic refuses.
    pub(super) count_max: usize,
}

impl Finish {
    pub(super) fn new(records: Vec<(Name, i64)>, writes: Vec<Write>) -> Self {
        Self { records, writes, at: Instant::now() }
    }

    pub(super) fn written_bytes(&self) -> usize {
        self.writes.iter().map(|write| write.encoded.len()).sum()
    }

    fn bytes(&self) -> usize {
        self.written_bytes() + ENTRY_BYTES * (self.records.len() + self.writes.len())
    }

    fn has(&self, is_meant: impl Fn(&Name) -> bool) -> bool {
        self.records.iter().any(|(name, _)| is_meant(name))
    }
}

impl Finishes {
    pub(super) fn new(memory: Share) -> Self {
        let (waiting, count_max) = (Vec::new(), usize::MAX);
        Self { waiting, bytes: 0, memory, is_short: false, is_tangled: false, count_max }
    }

    pub(super) fn add(&mut self, finish: Finish) {
        self.resize(self.bytes + finish.bytes());
        self.waiting.push(Arc::new(finish));
    }

    /// The finishes of the next transaction, in the order of their writes. `ends` has the offset
    /// before which each of their partitions is finished, and is lowered to what may be committed.
    pub(super) fn cut(&mut self, ends: &mut BTreeMap<Name, i64>) -> Vec<Arc<Finish>> {
        let mut all: Vec<_> = self.waiting.iter().collect();
        // The order of arrival keeps each key's. With one record each, all keep their inputs' order.
        if all.iter().all(|finish| finish.records.len() == 1) {
            all.sort_by_key(|finish| &finish.records[0]);
        }
        let is_passed = |finish: &Finish, ends: &BTreeMap<Name, i64>| {
            finish.records.iter().all(|(name, offset)| *offset < ends[name])
        };
        let were_passed: Vec<_> = all.iter().map(|finish| is_passed(finish, ends)).collect();
        let passed = (0..all.len()).filter(|place| were_passed[*place]);
        let surplus: Vec<_> = passed.skip(self.count_max).collect();
        let is_limited = !surplus.is_empty();
        let unpassed = (0..all.len()).filter(|place| !were_passed[*place]);
        hold_back(&all, unpassed.chain(surplus).collect(), ends);
        self.is_tangled = !is_limited
            && all.iter().zip(were_passed).any(|(finish, was_passed)| {
                was_passed && !is_passed(finish, ends) && finish.at.elapsed() >= TANGLE_TIME_MAX
            });
        all.into_iter().filter(|finish| is_passed(finish, ends)).cloned().collect()
    }

    /// They are committed.
    pub(super) fn remove(&mut self, finishes: &[Arc<Finish>]) {
        if finishes.len() < self.count_max {
            self.count_max = usize::MAX;
        }
        let gone: HashSet<_> = finishes.iter().map(Arc::as_ptr).collect();
        self.retain(|finish| !gone.contains(&Arc::as_ptr(finish)));
    }

    /// Drops the finishes with a record of these partitions. Returns whether that has left records
    /// of other partitions without their writes.
    pub(super) fn abandon(&mut self, is_lost: impl Fn(&Name) -> bool) -> bool {
        let is_torn = |finish: &Arc<Finish>| finish.has(&is_lost) && finish.has(|it| !is_lost(it));
        // Those must go on holding back their partitions' offsets.
        if self.waiting.iter().any(is_torn) {
            return true;
        }
        self.retain(|finish| !finish.has(&is_lost));
        self.is_tangled &= !self.is_empty();
        false
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn has(&self, is_meant: impl Fn(&Name) -> bool) -> bool {
        self.waiting.iter().any(|finish| finish.has(&is_meant))
    }

    pub(super) fn partitions(&self) -> HashSet<&Name> {
        self.waiting.iter().flat_map(|finish| &finish.records).map(|(name, _)| name).collect()
    }

    /// Whether the client is to get no new records.
    pub(super) fn holds_back(&self) -> bool {
        self.is_tangled || self.is_full()
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_short || self.bytes >= BYTES_MAX
    }

    /// Whether a further finish would take memory that no budget counts.
    pub(super) fn is_short(&self) -> bool {
        self.is_short
    }

    fn retain(&mut self, is_kept: impl Fn(&Arc<Finish>) -> bool) {
        self.waiting.retain(is_kept);
        self.resize(self.waiting.iter().map(|finish| finish.bytes()).sum());
    }

    fn resize(&mut self, bytes: usize) {
        (self.bytes, self.is_short) = (bytes, !self.memory.try_resize(bytes) && bytes > BYTES_MIN);
    }
}

/// Lowers `ends` to the first record of each finish in `held`, and of each that this holds back.
fn hold_back(all: &[&Arc<Finish>], mut held: Vec<usize>, ends: &mut BTreeMap<Name, i64>) {
    let mut places = BTreeMap::<&Name, BTreeMap<i64, usize>>::new();
    for (place, finish) in all.iter().enumerate().filter(|(_, it)| it.records.len() > 1) {
        for (name, offset) in &finish.records {
            places.entry(name).or_default().insert(*offset, place);
        }
    }
    let mut is_held = vec![false; all.len()];
    while let Some(place) = held.pop() {
        if std::mem::replace(&mut is_held[place], true) {
            continue;
        }
        for (name, offset) in &all[place].records {
            if let Some(end) = ends.get_mut(name) {
                *end = (*end).min(*offset);
            }
            held.extend(
                places.get_mut(name).into_iter().flat_map(|it| it.split_off(offset).into_values()),
            );
        }
    }
}
