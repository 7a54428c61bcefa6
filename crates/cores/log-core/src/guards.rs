//! Verification guards (KIP-890): a coordinator's confirmation is used only while its transaction cannot have ended (X2).
//!
//! The leader asks the coordinator before it appends a transaction's first batch. The transaction may end while the answer is on its way,
//! and the batch would then open one that nobody ends. So the leader takes a guard before it asks. The transaction's marker removes the
//! guard, and the append needs that very guard.
//!
//! ```text
//! unverified ─► note ─► ask the coordinator ─► holds? ─ yes ─► append as verified ─► opened
//!                ▲                               │ no
//!                └───────────────────────────────┘
//! ```
//!
//! Guards are in memory only. Use them under the same lock as the log's appends.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_record::BatchHeader;
use thalweg_types::{LeaderEpoch, Marker, ProducerEpoch, ProducerId, Sequence};

use crate::marker;
use crate::producers::ProducerError;

/// The most guards of one partition. Refused batches leave theirs behind, so the oldest are evicted, at the cost of another verification.
pub const GUARDS_MAX: usize = 4096;

/// Names one verification. Its [`Guards`] never give the same one again once it is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guard(u64);

/// The verifications of one partition's leader.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Guards {
    entries: BTreeMap<(ProducerId, ProducerEpoch), Entry>,
    issued_count: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Entry {
    guard: Guard,
    leader_epoch: LeaderEpoch,
    /// The lowest sequence seen. Without this, a log that does not know the producer would let a later batch go first.
    sequence: Sequence,
}

impl Guards {
    /// The guard for an unverified batch; take it before asking. Refuses a batch that would overtake an earlier unverified one, also
    /// after that one's verification has failed.
    pub fn note(
        &mut self,
        header: &BatchHeader,
        leader_epoch: LeaderEpoch,
    ) -> Result<Guard, ProducerError> {
        let (producer_id, given) = (header.producer_id, header.base_sequence);
        let key = (producer_id, header.producer_epoch);
        if let Some(entry) = self.entries.get_mut(&key).filter(|it| it.leader_epoch == leader_epoch)
        {
            if is_later(given, entry.sequence) {
                let expected = entry.sequence;
                return Err(ProducerError::OutOfOrder { producer_id, given, expected });
            }
            entry.sequence = given;
            return Ok(entry.guard);
        }
        if self.entries.len() >= GUARDS_MAX {
            let oldest_kept = Guard(self.issued_count - GUARDS_MAX as u64 / 2);
            self.entries.retain(|_, entry| entry.guard >= oldest_kept);
        }
        let guard = Guard(self.issued_count);
        self.issued_count += 1;
        self.entries.insert(key, Entry { guard, leader_epoch, sequence: given });
        Ok(guard)
    }

    /// Whether a confirmation that was requested under `guard` still lets the leader of `leader_epoch` append this batch.
    pub fn holds(&self, guard: Guard, header: &BatchHeader, leader_epoch: LeaderEpoch) -> bool {
        let expected = Entry { guard, leader_epoch, sequence: header.base_sequence };
        self.entries.get(&(header.producer_id, header.producer_epoch)) == Some(&expected)
    }

    /// The batch was appended, so the rest of its transaction needs no guard.
    pub fn opened(&mut self, header: &BatchHeader) {
        self.entries.remove(&(header.producer_id, header.producer_epoch));
    }

    /// A marker has arrived, whether or not the log appends it. Removes the guards of the epochs that it ends. The next transaction keeps
    /// its guard, because its first batch often arrives before this marker.
    pub fn ended(&mut self, marker: &Marker) {
        let id = marker.producer_id;
        let epochs = (id, ProducerEpoch(i16::MIN))..=(id, marker.producer_epoch);
        while let Some((&key, _)) = self.entries.range(epochs.clone()).next()
            && marker::ends(marker, key.1)
            && !mutant!(Mutant::M37)
        {
            self.entries.remove(&key);
        }
    }
}

/// Sequences wrap, so "later" means less than half their range ahead.
fn is_later(sequence: Sequence, than: Sequence) -> bool {
    (1..1 << 30).contains(&(sequence.0.wrapping_sub(than.0) & i32::MAX))
}

#[cfg(test)]
mod tests;
