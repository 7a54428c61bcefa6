//! A partition's leader: `log-core` with its guards, and who waits for the high watermark.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

use thalweg_log_core::{
    AppendDecision, AppendError, EpochIndex, Guard, Guards, LogConfig, Origin, PartitionLog,
    ProducerStates, RecoveredLog, SegmentFacts,
};
use thalweg_record::{Attributes, BatchHeader, ControlRecord};
use thalweg_txn_core::Producer;
use thalweg_types::{
    AbortedRange, CoordinatorEpoch, LeaderEpoch, Marker, Offset, Sequence, Timestamp,
    TransactionProtocol,
};

use super::state::Reply;

const NOW: Timestamp = Timestamp(0);

/// Bits of a header's attributes.
pub(crate) const TRANSACTIONAL: i16 = 0x10;
pub(crate) const CONTROL: i16 = 0x20;

/// A batch of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Batch {
    /// Which of the producer's transactions it belongs to.
    pub(super) attempt: usize,
    pub(super) producer: Producer,
    pub(super) sequence: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Entry {
    Batch(Batch),
    Marker(Marker),
}

#[derive(Debug, Clone)]
pub(super) struct Partition {
    pub(super) entries: Vec<Entry>,
    pub(super) log: PartitionLog,
    pub(super) aborted: Vec<AbortedRange>,
    guards: Guards,
    leader_epoch: LeaderEpoch,
    /// Replies that leave when the high watermark has reached their offset.
    pub(super) waiting: BTreeSet<(Offset, Reply)>,
}

/// What becomes of a batch.
pub(super) enum Admission {
    Decided(AppendDecision),
    /// The coordinator must be asked under this guard.
    Unverified(Guard),
    Refused,
}

impl Partition {
    pub(super) fn new() -> Self {
        let mut partition = Self {
            entries: Vec::new(),
            log: PartitionLog::new(LogConfig::default(), 0, NOW),
            aborted: Vec::new(),
            guards: Guards::default(),
            leader_epoch: LeaderEpoch(0),
            waiting: BTreeSet::new(),
        };
        partition.elect(0);
        partition
    }

    /// `guard`: the one under which the coordinator has said yes.
    pub(super) fn write(
        &mut self,
        batch: Batch,
        protocol: TransactionProtocol,
        guard: Option<Guard>,
    ) -> Admission {
        let (header, leader_epoch) = (Entry::Batch(batch).header(), self.leader_epoch);
        let is_verified = guard.is_some_and(|it| self.guards.holds(it, &header, leader_epoch));
        let origin =
            Origin::Transaction { leader_epoch, min_timestamp: NOW, protocol, is_verified };
        match self.log.decide_append(&header, origin, NOW) {
            Ok(decision) => {
                if self.apply(Entry::Batch(batch), decision) {
                    self.guards.opened(&header);
                }
                Admission::Decided(decision)
            }
            Err(AppendError::Unverified { .. }) => {
                let guard = self.guards.note(&header, leader_epoch);
                guard.map_or(Admission::Refused, Admission::Unverified)
            }
            Err(_) => Admission::Refused,
        }
    }

    pub(super) fn mark(&mut self, marker: Marker) -> Result<AppendDecision, AppendError> {
        self.guards.ended(&marker);
        let entry = Entry::Marker(marker);
        let decision = self.log.decide_marker(&marker, &entry.header(), self.leader_epoch, NOW)?;
        self.apply(entry, decision);
        Ok(decision)
    }

    /// Returns whether the entry was appended.
    fn apply(&mut self, entry: Entry, decision: AppendDecision) -> bool {
        let AppendDecision::Append { base_offset, leader_epoch, roll, .. } = decision else {
            return false;
        };
        let header = BatchHeader { base_offset, leader_epoch, ..entry.header() };
        self.aborted.extend(self.log.apply_append_with(&header, entry.control(), roll, NOW).1);
        self.log.flushed(header.next_offset());
        self.entries.push(entry);
        true
    }

    pub(super) fn commit(&mut self, count: usize) {
        self.log.advance_high_watermark(Offset(count as i64));
    }

    /// The next leader has the first `count` entries. It starts from a snapshot of their producers, and still has the guards of before.
    pub(super) fn elect(&mut self, count: usize) {
        let (config, end) = (LogConfig::default(), Offset(count as i64));
        self.entries.truncate(count);
        self.aborted.retain(|range| range.last_offset < end);
        self.waiting.clear();
        let (mut producers, mut segment) =
            (ProducerStates::default(), SegmentFacts::empty_at(Offset::ZERO, NOW));
        for (offset, entry) in (0..).map(Offset).zip(&self.entries) {
            let header = BatchHeader { base_offset: offset, ..entry.header() };
            producers.apply_with(&header, entry.control(), NOW);
            segment.push(&header, &config, NOW);
        }
        let restored = ProducerStates::restore(&producers.snapshot(end));
        let found = RecoveredLog {
            log_start: Offset::ZERO,
            high_watermark: self.log.offsets().high_watermark(),
            segments: vec![segment],
            epochs: EpochIndex::default(),
            producers: restored.expect("a snapshot that was just taken").0,
        };
        self.log = PartitionLog::recover(found, config, 0, NOW);
        self.leader_epoch.0 += 1;
        self.log.begin_leader_epoch(self.leader_epoch).expect("epochs only rise");
    }

    pub(super) fn committed(&self) -> &[Entry] {
        &self.entries[..self.log.offsets().high_watermark().0 as usize]
    }

    /// Of the last marker.
    pub(super) fn last_author(&self) -> Option<CoordinatorEpoch> {
        self.entries.iter().rev().find_map(|entry| Some(entry.control()?.coordinator_epoch))
    }
}

impl Entry {
    pub(super) fn producer(self) -> Producer {
        match self {
            Self::Batch(batch) => batch.producer,
            Self::Marker(marker) => {
                Producer { id: marker.producer_id, epoch: marker.producer_epoch }
            }
        }
    }

    fn control(self) -> Option<ControlRecord> {
        let Self::Marker(marker) = self else { return None };
        Some(ControlRecord::from(&marker))
    }

    pub(super) fn header(self) -> BatchHeader {
        let (attributes, base_sequence) = match self {
            Self::Batch(batch) => (TRANSACTIONAL, Sequence(batch.sequence)),
            Self::Marker(_) => (TRANSACTIONAL | CONTROL, Sequence::NONE),
        };
        header(Attributes(attributes), self.producer(), base_sequence)
    }
}

/// Of a batch of one record that has no offset yet.
pub(crate) fn header(
    attributes: Attributes,
    producer: Producer,
    base_sequence: Sequence,
) -> BatchHeader {
    BatchHeader {
        base_offset: Offset::ZERO,
        batch_length: 70,
        leader_epoch: LeaderEpoch::NONE,
        magic: 2,
        crc: 0,
        attributes,
        last_offset_delta: 0,
        base_timestamp: NOW,
        max_timestamp: NOW,
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        base_sequence,
        record_count: 1,
    }
}

/// The rest of the log's state follows from these (X7).
impl Hash for Partition {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let offsets = self.log.offsets();
        (&self.entries, offsets.high_watermark(), offsets.last_stable()).hash(state);
        (&self.guards, self.leader_epoch, &self.waiting).hash(state);
    }
}
