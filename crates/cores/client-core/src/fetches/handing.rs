//! Returns buffered records to the user, taking partitions in turn, and tracks each partition's position.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_record::{BatchHeader, Record};
use thalweg_types::{Moment, TopicId, TopicPartition};

use super::slot::Slot;
use super::{Cursor, Failure, Fetches, Gap, Stored};

impl Fetches {
    /// Everything that was handed out is finished now.
    pub fn begin_poll(&mut self) {
        self.last.poll += 1;
    }

    /// Hands out up to `records_max` records. Partitions take turns by batches. Returns whether that made room for a fetch.
    pub fn take(
        &mut self,
        mut records_max: usize,
        now: Moment,
        mut hand: impl FnMut(&TopicPartition, &BatchHeader, &Bytes, &Record<'_>),
    ) -> bool {
        let low_bytes = self.depth_bytes() / 2;
        let (mut has_room, mut opened_bytes) = (false, 0);
        // Records keep their batches in memory, so one poll must not open too many.
        while records_max > 0 && opened_bytes <= self.config.memory_bytes / 4 {
            let Some(partition) = self.turns.front() else { break };
            let buffer = self.slots.get_mut(partition).and_then(|slot| slot.place.buffer_mut());
            let mut is_turn_over = true;
            if let Some(buffer) = buffer {
                buffer.note_poll(self.last.poll);
                let wanted = records_max;
                let read = buffer.read(
                    &mut records_max,
                    self.config.checks_crcs,
                    |header, bytes, record| {
                        hand(partition, header, bytes, record);
                    },
                );
                has_room |= buffer.size_bytes() <= low_bytes;
                is_turn_over = !buffer.has_open_batch();
                match read {
                    Ok(bytes) if records_max < wanted => opened_bytes += bytes,
                    // Compaction has left the batch no record from the position on.
                    Ok(_) => {}
                    Err(failure) => {
                        self.fail(&partition.clone(), failure, now);
                        self.is_starved = true;
                    }
                }
            }
            if is_turn_over {
                self.end_turn();
            }
        }
        has_room && std::mem::take(&mut self.is_starved)
    }

    pub fn take_failure(&mut self) -> Option<(TopicPartition, Failure)> {
        self.failures.pop_first()
    }

    /// The partitions whose position was found or has jumped since the last call.
    pub fn take_starts(&mut self) -> BTreeMap<TopicPartition, Stored> {
        std::mem::take(&mut self.starts)
    }

    /// The gaps since the last call. Each comes before the records that follow it can be taken.
    pub fn take_gaps(&mut self) -> Vec<(TopicPartition, Gap)> {
        std::mem::take(&mut self.gaps)
    }

    /// Whether records or a failure wait to be taken.
    pub fn has_news(&self) -> bool {
        !self.turns.is_empty() || !self.failures.is_empty()
    }

    pub fn assigned(&self) -> impl Iterator<Item = &TopicPartition> {
        self.slots.keys()
    }

    /// The number of the partition's assignment. Later assignments have higher numbers.
    pub fn assignment(&self, partition: &TopicPartition) -> Option<u64> {
        self.slots.get(partition).map(|slot| slot.assignment)
    }

    /// The topic that the partition's positions belong to, if its id is known.
    pub fn topic_id(&self, partition: &TopicPartition) -> Option<TopicId> {
        Some(self.slots.get(partition)?.leader.topic_id).filter(|id| !id.is_zero())
    }

    pub fn last_assignment(&self) -> u64 {
        self.last.assignment
    }

    /// The position after the last record handed out. `None` until the position is known.
    pub fn handed(&self, partition: &TopicPartition) -> Option<Cursor> {
        Some(self.slots.get(partition)?.place.buffer()?.handed)
    }

    /// The position after the last record that was handed out before the latest poll.
    pub fn finished(&self, partition: &TopicPartition) -> Option<Cursor> {
        Some(self.slots.get(partition)?.place.buffer()?.finished(self.last.poll))
    }

    /// Offsets between the position and the end that the last fetch reported.
    pub fn lag(&self, partition: &TopicPartition) -> Option<u64> {
        let end = self.slots.get(partition)?.end?;
        Some(u64::try_from(end.records_since(self.handed(partition)?.offset)).unwrap_or(0))
    }

    /// The memory that batches take now.
    pub fn buffered_bytes(&self) -> usize {
        self.slots.values().map(Slot::buffered_bytes).sum()
    }

    fn end_turn(&mut self) {
        let Some(partition) = self.turns.pop_front() else { return };
        let Some(slot) = self.slots.get_mut(&partition) else { return };
        slot.has_turn = slot.buffered_bytes() > 0;
        if slot.has_turn {
            self.turns.push_back(partition);
        }
    }

    /// Gives the partition a turn or takes it away, after its buffer or its pauses have changed.
    pub(super) fn settle(&mut self, partition: &TopicPartition) {
        let Some(slot) = self.slots.get_mut(partition) else { return };
        let is_aside = slot.is_held || self.paused.contains(partition);
        if is_aside && let Some(buffer) = slot.place.buffer_mut() {
            buffer.detach();
        }
        let deserves_turn = !is_aside && slot.buffered_bytes() > 0;
        match (std::mem::replace(&mut slot.has_turn, deserves_turn), deserves_turn) {
            (false, true) => self.turns.push_back(partition.clone()),
            (true, false) => self.turns.retain(|other| other != partition),
            _ => {}
        }
    }
}
