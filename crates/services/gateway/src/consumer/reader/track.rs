//! One partition of a reader: where it is, and what the answers of its log mean for that.

use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_record::BatchHeader;
use thalweg_routes::{FetchPartition, Fetched, OffsetQuery, Position, Wanted};
use thalweg_types::{IsolationLevel, LeaderEpoch, Offset, TopicId, TopicPartition};
use tokio::time::Instant;

use super::gap::{Cause, Gap};
use super::lookups::Question;

/// Retention may delete a partition's first record just after it was looked up. For so long, the reader then gets the new first one.
const FIRST_RECORD_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
pub(in crate::consumer) enum Start {
    At(Position),
    /// If no record matches, reading starts at the end.
    Query(OffsetQuery),
}

#[derive(Debug)]
pub(in crate::consumer) struct Track {
    /// `None` while there is no topic of its name.
    pub(in crate::consumer) topic_id: Option<TopicId>,
    /// Its offset is negative until the start has been found.
    pub(in crate::consumer) position: Position,
    /// The log's offsets as they were last seen.
    pub(in crate::consumer) log: Fetched,
    /// The end that the survey has found.
    pub(in crate::consumer) first_end: Option<Offset>,
    pub(in crate::consumer) reader_epoch: LeaderEpoch,
    /// Of one fetch, and of one message.
    pub(in crate::consumer) max_bytes: usize,
    pub(super) start: Start,
    /// Records from here on are not read.
    pub(super) end: Offset,
    /// The end of the records in hand.
    pub(super) fetched_to: Offset,
    pub(super) stage: Stage,
    pub(super) is_paused: bool,
    /// Records of this epoch are known to continue the position's log.
    pub(super) checked_epoch: LeaderEpoch,
    pub(super) leaderless_since: Option<Instant>,
    /// Set while it is at the first record that a look-up has found.
    pub(super) unread_since: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// It waits for the look-up of this number.
    Asking(u64),
    /// The log has more records.
    Behind,
    /// The log had no more, or has not answered yet.
    AtEnd,
    /// The same, and a watch tells when that changes.
    Resting,
    /// After a gap or an error.
    Stopped,
}

/// Why a reader cannot just take an answer.
pub(super) enum Doubt {
    Question(Question),
    Gap(Gap),
}

impl Track {
    /// Without an id, it is of the topic that has its name when it is added.
    pub(in crate::consumer) fn new(
        topic_id: Option<TopicId>,
        start: Start,
        max_bytes: usize,
    ) -> Self {
        let position = if let Start::At(it) = start { it } else { Position::at(Offset::NONE) };
        Self {
            topic_id,
            position,
            log: Fetched::NOTHING,
            first_end: None,
            reader_epoch: LeaderEpoch::NONE,
            max_bytes,
            start,
            end: Offset::MAX,
            fetched_to: position.offset,
            stage: Stage::AtEnd,
            is_paused: false,
            checked_epoch: LeaderEpoch::NONE,
            leaderless_since: None,
            unread_since: None,
        }
    }

    /// Whether it has read all that the survey has found.
    pub(in crate::consumer) fn has_caught_up(&self) -> bool {
        self.first_end.is_some_and(|end| self.position.offset >= end)
    }

    /// Whether it waits for nothing: it has read up to its end, or has stopped.
    pub(in crate::consumer) fn is_over(&self) -> bool {
        self.stage == Stage::Stopped || (self.is_placed() && self.position.offset >= self.end)
    }

    /// What a message says of the partition, without its records.
    pub(in crate::consumer) fn answer(&self, name: &TopicPartition) -> proto::FetchedPartition {
        proto::FetchedPartition {
            topic: name.topic.to_string(),
            partition: name.partition.0,
            high_watermark: self.log.high_watermark.0,
            last_stable_offset: self.log.last_stable_offset.0,
            log_start_offset: self.log.log_start_offset.0,
            next_offset: self.position.offset.0,
            ..Default::default()
        }
    }

    pub(super) fn move_to(&mut self, position: Position) {
        (self.position, self.fetched_to, self.stage) = (position, position.offset, Stage::Behind);
        (self.checked_epoch, self.unread_since) = (LeaderEpoch::NONE, None);
    }

    /// Whether it has a position from which it may read.
    pub(super) fn is_placed(&self) -> bool {
        matches!(self.stage, Stage::Behind | Stage::AtEnd | Stage::Resting)
    }

    pub(super) fn is_unread(&self) -> bool {
        self.unread_since.is_some_and(|since| since.elapsed() < FIRST_RECORD_TIME)
    }

    pub(super) fn asked(
        &self,
        name: &TopicPartition,
        offset: Offset,
        max_bytes: usize,
    ) -> FetchPartition {
        let wanted = Wanted { offset, max_bytes, reader_epoch: self.reader_epoch };
        FetchPartition { topic: name.topic.clone(), partition: name.partition, wanted }
    }

    /// Compares the position with an answer for its offset. `is_thorough`: do not leave it to the records to show a replaced log.
    pub(super) fn doubt(&self, fetched: &Fetched, is_thorough: bool) -> Option<Doubt> {
        let Position { offset, epoch, erased_to } = self.position;
        // Two logs that have a record of the same epoch are the same up to there, so only another epoch needs a look-up.
        let first = fetched.batches.iter().find_map(|it| BatchHeader::parse(it).ok());
        let is_last = is_thorough || offset >= fetched.high_watermark;
        let next = first.map(|it| it.leader_epoch);
        let next =
            next.or_else(|| Some(fetched.last_epoch).filter(|last| is_last && *last > epoch));
        if let Some(next) = next.filter(|next| ![epoch, self.checked_epoch].contains(next))
            && epoch != LeaderEpoch::NONE
        {
            return Some(Doubt::Question(Question::Continues(next)));
        }
        // A tombstone that was applied before the reader began has taken its key's records with it.
        let has_missed = erased_to != Offset::NONE && fetched.erased_to > offset.max(erased_to);
        (has_missed && offset > Offset::ZERO && self.unread_since.is_none()).then(|| {
            let resume = Position { erased_to: fetched.erased_to, ..self.position };
            Doubt::Gap(Gap { cause: Cause::Erased, from: offset, resume })
        })
    }

    /// Learns from an answer that has raised no doubt.
    pub(super) fn note(&mut self, fetched: &Fetched, isolation: IsolationLevel) {
        let position = &mut self.position;
        if position.erased_to == Offset::NONE
            || position.offset == Offset::ZERO
            || self.unread_since.is_some()
        {
            position.erased_to = fetched.applied_to();
        } else if !fetched.batches.is_empty() {
            // Each replica compacts for itself, so this one may still have records that the first had removed.
            position.erased_to = position.erased_to.min(fetched.applied_to());
        }
        // A reader that begins at the end has read no record, but it would skip those that replace the ones before it.
        if position.epoch == LeaderEpoch::NONE
            && position.offset >= fetched.readable_end(isolation)
            && position.offset > Offset::ZERO
        {
            position.epoch = fetched.last_epoch;
        }
    }
}
