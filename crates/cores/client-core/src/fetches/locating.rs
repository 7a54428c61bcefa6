//! Finding a partition's position, and checking it after a leader change.

use std::collections::BTreeMap;

use thalweg_kafka_codec::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_kafka_codec::messages::offset_for_leader_epoch::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use thalweg_kafka_codec::messages::{
    ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
};
use thalweg_types::{
    ErrorCode, IsolationLevel, LeaderEpoch, Moment, NodeId, Offset, PartitionIndex, TopicName,
    TopicPartition,
};

use super::buffer::Buffer;
use super::slot::SlotPosition;
use super::{Cursor, Failure, Fetches, Gap, Position, Request, Stored};
use crate::wire::{Token, by_topic, error_code};

/// The timestamps that stand for the ends of a log in ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The replica id of a request that comes from no replica.
const CONSUMER: i32 = -1;

/// Asks for the offset of each position, which is `Earliest`, `Latest` or a time.
pub fn offsets_request<'a>(
    isolation: IsolationLevel,
    wanted: impl IntoIterator<Item = (&'a TopicPartition, LeaderEpoch, Position)>,
) -> ListOffsetsRequest {
    let partitions = wanted.into_iter().map(|(partition, epoch, position)| {
        let timestamp = match position {
            Position::Earliest => EARLIEST,
            Position::Time(time) => time.0.max(0),
            Position::Latest | Position::Committed | Position::Offset(_) => LATEST,
        };
        let (partition_index, current_leader_epoch) = (partition.partition.0, epoch.0);
        (
            &partition.topic,
            ListOffsetsPartition { partition_index, current_leader_epoch, timestamp },
        )
    });
    let topic =
        |(name, partitions): (&TopicName, _)| ListOffsetsTopic { name: name.into(), partitions };
    ListOffsetsRequest {
        replica_id: CONSUMER,
        isolation_level: i8::from(isolation == IsolationLevel::ReadCommitted),
        topics: by_topic(partitions).into_iter().map(topic).collect(),
        ..Default::default()
    }
}

impl Fetches {
    pub(super) fn lookups(&mut self, now: Moment) -> Vec<(Token, Request)> {
        let mut committed = Vec::new();
        let mut offsets = BTreeMap::<NodeId, Vec<TopicPartition>>::new();
        let mut epochs = offsets.clone();
        for (partition, slot) in self.slots.iter_mut().filter(|(_, slot)| slot.may_ask(now)) {
            match (&slot.place, slot.leader.node) {
                (SlotPosition::Seeking(Position::Committed), _) => {
                    committed.push(partition.clone())
                }
                (_, None) => {
                    slot.not_before = now.saturating_add_ms(self.config.retry_ms);
                    self.is_metadata_stale = true;
                }
                (
                    SlotPosition::Seeking(_)
                    | SlotPosition::Searching { .. }
                    | SlotPosition::Astray { .. },
                    Some(node),
                ) => offsets.entry(node).or_default().push(partition.clone()),
                (SlotPosition::Reading(_), Some(node)) if slot.needs_validation() => {
                    epochs.entry(node).or_default().push(partition.clone());
                }
                (SlotPosition::Reading(_), Some(_)) => {}
            }
        }
        let mut requests = Vec::new();
        if !committed.is_empty() {
            requests.push((self.fly(&committed, None), Request::Committed(committed)));
        }
        for (node, partitions) in offsets {
            requests.push((
                self.fly(&partitions, None),
                Request::Offsets(node, self.ask_offsets(&partitions)),
            ));
        }
        for (node, partitions) in epochs {
            requests.push((
                self.fly(&partitions, None),
                Request::Epochs(node, self.ask_epochs(&partitions)),
            ));
        }
        requests
    }

    fn ask_offsets(&self, partitions: &[TopicPartition]) -> ListOffsetsRequest {
        let wanted = partitions.iter().filter_map(|partition| {
            let slot = self.slots.get(partition)?;
            let position = match slot.place {
                SlotPosition::Seeking(Position::Time(_)) => Position::Latest,
                SlotPosition::Seeking(position) | SlotPosition::Astray { side: position, .. } => {
                    position
                }
                SlotPosition::Searching { time, .. } => Position::Time(time),
                SlotPosition::Reading(_) => return None,
            };
            Some((partition, slot.leader.epoch, position))
        });
        offsets_request(self.config.isolation, wanted)
    }

    fn ask_epochs(&self, partitions: &[TopicPartition]) -> OffsetForLeaderEpochRequest {
        let wanted = partitions.iter().filter_map(|partition| {
            let slot = self.slots.get(partition)?;
            let wanted = OffsetForLeaderPartition {
                partition: partition.partition.0,
                current_leader_epoch: slot.leader.epoch.0,
                leader_epoch: slot.place.buffer()?.fetched.epoch.0,
            };
            Some((&partition.topic, wanted))
        });
        let topic = |(name, partitions): (&TopicName, _)| OffsetForLeaderTopic {
            topic: name.into(),
            partitions,
        };
        let topics = by_topic(wanted).into_iter().map(topic).collect();
        OffsetForLeaderEpochRequest { replica_id: CONSUMER, topics }
    }

    pub(super) fn on_committed(
        &mut self,
        token: Token,
        offsets: BTreeMap<TopicPartition, Result<Option<Stored>, ErrorCode>>,
        now: Moment,
    ) {
        for (partition, stored) in offsets {
            if self.answered(&partition, token).is_none() {
                continue;
            }
            match stored {
                Ok(Some(stored)) => self.start_at(&partition, stored.cursor, stored.metadata),
                Ok(None) => self.reset(&partition, now),
                Err(code) => self.refused(&partition, code, now),
            }
        }
    }

    pub(super) fn on_offsets(&mut self, token: Token, response: ListOffsetsResponse, now: Moment) {
        for topic in response.topics {
            let Ok(name) = TopicName::new(&topic.name) else { continue };
            for found in topic.partitions {
                let index = PartitionIndex(found.partition_index);
                let partition = TopicPartition { topic: name.clone(), partition: index };
                let Some(slot) = self.answered(&partition, token) else { continue };
                match (error_code(found.error_code), &slot.place) {
                    (ErrorCode::None, &SlotPosition::Seeking(Position::Time(time)))
                        if found.offset >= 0 =>
                    {
                        slot.place = SlotPosition::Searching { time, end: Offset(found.offset) };
                    }
                    (ErrorCode::None, &SlotPosition::Astray { position, side })
                        if found.offset >= 0 =>
                    {
                        self.come_back(&partition, position, (side, Offset(found.offset)));
                    }
                    (ErrorCode::None, _) if found.offset >= 0 => {
                        self.start_at(&partition, Cursor::at(Offset(found.offset)), String::new());
                    }
                    (ErrorCode::None, &SlotPosition::Searching { end, .. }) => {
                        self.start_at(&partition, Cursor::at(end), String::new());
                    }
                    (ErrorCode::None, _) => {
                        self.refused(&partition, ErrorCode::OffsetNotAvailable, now)
                    }
                    (code, _) => self.refused(&partition, code, now),
                }
            }
        }
    }

    pub(super) fn on_epochs(
        &mut self,
        token: Token,
        response: OffsetForLeaderEpochResponse,
        now: Moment,
    ) {
        for topic in response.topics {
            let Ok(name) = TopicName::new(&topic.topic) else { continue };
            for found in topic.partitions {
                let index = PartitionIndex(found.partition);
                let partition = TopicPartition { topic: name.clone(), partition: index };
                if self.answered(&partition, token).is_none() {
                    continue;
                }
                let end = Cursor {
                    offset: Offset(found.end_offset),
                    epoch: LeaderEpoch(found.leader_epoch),
                };
                match error_code(found.error_code) {
                    ErrorCode::None => self.validate(&partition, end, now),
                    code => self.refused(&partition, code, now),
                }
            }
        }
    }

    /// `end` is where the epoch of the last fetched batch ends in the leader's log.
    fn validate(&mut self, partition: &TopicPartition, end: Cursor, now: Moment) {
        let Some(slot) = self.slots.get_mut(partition) else { return };
        let Some(buffer) = slot.place.buffer_mut() else { return };
        if end.offset < Offset::ZERO || end.offset >= buffer.fetched.offset {
            // If the leader no longer knows the epoch, the next fetch tells whether the offset is in range.
            buffer.validated_in = slot.leader.epoch;
        } else if buffer.handed != buffer.fetched {
            // The position that is left may be from an earlier epoch, and is checked in turn.
            buffer.rewind();
            self.settle(partition);
        } else if slot.reset.is_some() {
            let gap = Gap::Replaced { position: buffer.handed.offset, end: end.offset };
            self.gaps.push((partition.clone(), gap));
            self.start_at(partition, end, String::new());
        } else {
            let failure = Failure::Truncated { position: buffer.handed.offset, end: end.offset };
            self.fail(partition, failure, now);
        }
    }

    fn reset(&mut self, partition: &TopicPartition, now: Moment) {
        match self.slots.get(partition).and_then(|slot| slot.reset) {
            Some(position) => _ = self.seek(partition, position),
            None => self.fail(partition, Failure::NoOffset, now),
        }
    }

    /// The refusal does not say on which side of the log the position is.
    pub(super) fn go_astray(&mut self, partition: &TopicPartition, position: Offset, now: Moment) {
        match self.slots.get_mut(partition).filter(|slot| slot.reset.is_some()) {
            Some(slot) => slot.place = SlotPosition::Astray { position, side: Position::Earliest },
            None => self.fail(partition, Failure::OutOfRange(position), now),
        }
    }

    fn come_back(
        &mut self,
        partition: &TopicPartition,
        position: Offset,
        (side, found): (Position, Offset),
    ) {
        let Some(slot) = self.slots.get_mut(partition) else { return };
        let (next, gap) = match side {
            Position::Earliest if position < found => {
                (found, Gap::Deleted { position, start: found })
            }
            Position::Earliest if slot.reset == Some(Position::Latest) => {
                slot.place = SlotPosition::Astray { position, side: Position::Latest };
                return;
            }
            // The log may have grown past the position meanwhile.
            _ => (found.min(position), Gap::BeyondEnd { position, next: found.min(position) }),
        };
        self.gaps.push((partition.clone(), gap));
        self.start_at(partition, Cursor::at(next), String::new());
    }

    pub(super) fn start_at(
        &mut self,
        partition: &TopicPartition,
        cursor: Cursor,
        metadata: String,
    ) {
        if let Some(slot) = self.slots.get_mut(partition) {
            slot.place = SlotPosition::Reading(Box::new(Buffer::at(cursor)));
            self.starts.insert(partition.clone(), Stored { cursor, metadata });
        }
    }
}
