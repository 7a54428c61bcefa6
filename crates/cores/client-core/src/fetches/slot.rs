//! One assigned partition.

use thalweg_types::{LeaderEpoch, Moment, NodeId, Offset, Timestamp, TopicId};

use super::buffer::Buffer;
use super::{Leader, Position};
use crate::wire::Token;

#[derive(Debug)]
pub(super) struct Slot {
    pub(super) assignment: u64,
    pub(super) reset: Option<Position>,
    pub(super) leader: Leader,
    /// The replica that the leader named (KIP-392), and until when it is used.
    pub(super) preferred: Option<(NodeId, Moment)>,
    pub(super) place: SlotPosition,
    /// The request whose answer it waits for.
    pub(super) flight: Option<Token>,
    pub(super) not_before: Moment,
    pub(super) is_held: bool,
    /// Whether it is in the queue of turns.
    pub(super) has_turn: bool,
    /// The last fetch that brought batches. The partition that has waited longest comes first in the next one.
    pub(super) served: Token,
    /// The high watermark, or with read_committed the last stable offset.
    pub(super) end: Option<Offset>,
    /// Where the brokers last reported corruption, and since when. The offset is `None` during a lookup.
    pub(super) corrupt: Option<(Option<Offset>, Moment)>,
}

#[derive(Debug)]
pub(super) enum SlotPosition {
    Seeking(Position),
    /// The second step towards a time. The end is asked for first, so that a record which arrives in between is not passed over.
    Searching {
        time: Timestamp,
        end: Offset,
    },
    /// The leader has refused `position` as out of range. `side` is the end of the log that is asked for, first its start.
    Astray {
        position: Offset,
        side: Position,
    },
    Reading(Box<Buffer>),
}

impl Slot {
    pub(super) fn new(assignment: u64, reset: Option<Position>) -> Self {
        Self {
            assignment,
            reset,
            leader: Leader { topic_id: TopicId::ZERO, node: None, epoch: LeaderEpoch::NONE },
            preferred: None,
            place: SlotPosition::Seeking(Position::Committed),
            flight: None,
            not_before: Moment::default(),
            is_held: false,
            has_turn: false,
            served: Token::default(),
            end: None,
            corrupt: None,
        }
    }

    pub(super) fn may_ask(&self, now: Moment) -> bool {
        self.flight.is_none() && self.not_before <= now
    }

    /// Whether the leader has changed since the position was last known to be in its log.
    pub(super) fn needs_validation(&self) -> bool {
        self.place.buffer().is_some_and(|buffer| {
            buffer.fetched.epoch != LeaderEpoch::NONE
                && self.leader.epoch > buffer.fetched.epoch.max(buffer.validated_in)
        })
    }

    pub(super) fn source(&self, now: Moment) -> Option<NodeId> {
        let preferred = self.preferred.filter(|(_, until)| now < *until);
        preferred.map(|(node, _)| node).or(self.leader.node)
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.place.buffer().map_or(0, Buffer::size_bytes)
    }
}

impl SlotPosition {
    pub(super) fn buffer(&self) -> Option<&Buffer> {
        match self {
            Self::Seeking(_) | Self::Searching { .. } | Self::Astray { .. } => None,
            Self::Reading(buffer) => Some(buffer),
        }
    }

    pub(super) fn buffer_mut(&mut self) -> Option<&mut Buffer> {
        match self {
            Self::Seeking(_) | Self::Searching { .. } | Self::Astray { .. } => None,
            Self::Reading(buffer) => Some(buffer),
        }
    }
}
