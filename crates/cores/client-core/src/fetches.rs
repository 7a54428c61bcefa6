//! A consumer's fetching: which requests it sends to brokers, and which records it returns to the user.
//!
//! ```text
//!       finished ──── handed out ──── fetched
//!   0 ─────│──────────────│──────────────│──────► offsets
//!          └ with the user┴── buffered ──┘
//! ```
//!
//! - Records count as finished when the next poll begins. Only finished records may be committed.
//! - A position is reset only if the coordinator reports no committed offset without an error, or the leader reports it out of range.
//!   A position below the log's start goes to that start, whatever the reset policy is. Every jump that the user has not asked for is a [`Gap`].
//! - After a leader change, the position is checked against the new leader's log before reading goes on (KIP-320).
//! - One budget covers buffered batches and fetches in flight. Batches stay compressed until their turn comes, and then count
//!   at their decompressed size. A broker's first batch may exceed what was asked for, or a large batch could never be read.
//! - The user's pauses and the client's own holds are separate. A pause outlives the assignment.

mod buffer;
mod gap;
mod handing;
mod locating;
mod reading;
mod session;
mod slot;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use thalweg_kafka_codec::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use thalweg_record::BatchError;
use thalweg_types::{
    ErrorCode, IsolationLevel, LeaderEpoch, Moment, NodeId, Offset, Timestamp, TopicId,
    TopicPartition,
};

use crate::wire::Token;
use session::ClientFetchSession;
use slot::{Slot, SlotPosition};

pub use gap::Gap;
pub use locating::offsets_request;

/// Pause before a partition whose failure was reported is tried again.
const FAILURE_PAUSE_MS: u64 = 1_000;

/// A broker may repair a corrupt batch from another replica. The error is reported to the user only after this time.
const REPAIR_WAIT_MS: u64 = 30_000;

/// The partitions that one consumer reads.
#[derive(Debug)]
pub struct Fetches {
    config: Config,
    slots: BTreeMap<TopicPartition, Slot>,
    paused: BTreeSet<TopicPartition>,
    /// Partitions with buffered batches, in the order of their turns.
    turns: VecDeque<TopicPartition>,
    sessions: BTreeMap<NodeId, ClientFetchSession>,
    flights: BTreeMap<Token, Flight>,
    failures: BTreeMap<TopicPartition, Failure>,
    starts: BTreeMap<TopicPartition, Stored>,
    gaps: Vec<(TopicPartition, Gap)>,
    last: Counts,
    /// A partition was not fetched for lack of memory.
    is_starved: bool,
    is_metadata_stale: bool,
}

/// The settings of fetching.
#[derive(Debug, Clone)]
pub struct Config {
    pub isolation: IsolationLevel,
    pub rack: String,
    pub wait_ms_max: u64,
    pub fetch_bytes_min: usize,
    pub fetch_bytes_max: usize,
    pub partition_bytes_max: usize,
    pub memory_bytes: usize,
    pub checks_crcs: bool,
    pub retry_ms: u64,
    /// How long a replica that the leader named is used.
    pub preferred_replica_ms: u64,
}

/// Where to read a partition from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    /// The group's committed offset. Without one, `auto.offset.reset` decides.
    Committed,
    /// The oldest record that the partition still has.
    Earliest,
    /// The next record to be written.
    Latest,
    /// This offset.
    Offset(Offset),
    /// The first record at or after this time, or the end if there is none.
    Time(Timestamp),
}

/// The next offset to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cursor {
    pub offset: Offset,
    /// Of the batch before `offset`, if it is known.
    pub epoch: LeaderEpoch,
}

/// A position with the text that was committed beside it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    pub cursor: Cursor,
    pub metadata: String,
}

/// What the metadata says about a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    pub topic_id: TopicId,
    pub node: Option<NodeId>,
    pub epoch: LeaderEpoch,
}

/// A request to send.
#[derive(Debug, Clone)]
pub enum Request {
    /// With `by_name`, a topic has no id, so the version must be below 13.
    Fetch {
        node: NodeId,
        request: FetchRequest,
        by_name: bool,
    },
    Offsets(NodeId, ListOffsetsRequest),
    Epochs(NodeId, OffsetForLeaderEpochRequest),
    /// Ask the group's coordinator.
    Committed(Vec<TopicPartition>),
}

/// The outcome of a [`Request`].
#[derive(Debug, Clone)]
pub enum Answer {
    Fetch(FetchResponse),
    Offsets(ListOffsetsResponse),
    Epochs(OffsetForLeaderEpochResponse),
    /// A partition that is missing here is asked for again.
    Committed(BTreeMap<TopicPartition, Result<Option<Stored>, ErrorCode>>),
    Lost,
}

/// Why a partition cannot be read. It is tried again after a pause.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("the group has no committed offset, and auto.offset.reset is none")]
    NoOffset,
    #[error("offset {0} is out of range, and auto.offset.reset is none")]
    OutOfRange(Offset),
    #[error("the log was truncated to offset {end}, below the position {position}")]
    Truncated { position: Offset, end: Offset },
    #[error("the batch at offset {at} cannot be read: {cause}")]
    Corrupt { at: Offset, cause: BatchError },
    #[error("the broker refused with {0}")]
    Refused(ErrorCode),
    #[error("the broker's log is corrupt at offset {0}, and has not been repaired")]
    Unrepaired(Offset),
}

#[derive(Debug)]
struct Flight {
    partitions: Vec<(TopicPartition, TopicId)>,
    /// Of a fetch: its node, and the memory that is set aside for the response.
    fetch: Option<(NodeId, usize)>,
}

#[derive(Debug, Default)]
struct Counts {
    token: Token,
    assignment: u64,
    poll: u64,
}

impl Fetches {
    pub fn new(config: Config) -> Self {
        Self {
            config,
            slots: BTreeMap::new(),
            paused: BTreeSet::new(),
            turns: VecDeque::new(),
            sessions: BTreeMap::new(),
            flights: BTreeMap::new(),
            failures: BTreeMap::new(),
            starts: BTreeMap::new(),
            gaps: Vec::new(),
            last: Counts::default(),
            is_starved: false,
            is_metadata_stale: false,
        }
    }

    // ---- Partitions ----

    /// Begins to read at `start`. `reset` is where to go without a valid offset; `None` makes that a failure.
    pub fn assign(&mut self, partition: TopicPartition, start: Position, reset: Option<Position>) {
        self.unassign(&partition);
        self.last.assignment += 1;
        self.slots.insert(partition.clone(), Slot::new(self.last.assignment, reset));
        self.seek(&partition, start);
    }

    pub fn unassign(&mut self, partition: &TopicPartition) {
        if self.slots.remove(partition).is_some_and(|slot| slot.has_turn) {
            self.turns.retain(|other| other != partition);
        }
        self.failures.remove(partition);
        self.starts.remove(partition);
    }

    /// Drops what is buffered and in flight. Returns whether the partition is assigned.
    pub fn seek(&mut self, partition: &TopicPartition, position: Position) -> bool {
        let Some(slot) = self.slots.get_mut(partition) else { return false };
        (slot.place, slot.flight) = (SlotPosition::Seeking(position), None);
        (slot.not_before, slot.corrupt) = Default::default();
        self.failures.remove(partition);
        self.starts.remove(partition);
        self.settle(partition);
        if let Position::Offset(offset) = position {
            self.start_at(partition, Cursor::at(offset), String::new());
        }
        true
    }

    /// The user's pause. The partition need not be assigned.
    pub fn set_paused(&mut self, partition: &TopicPartition, is_paused: bool) {
        if is_paused {
            self.paused.insert(partition.clone())
        } else {
            self.paused.remove(partition)
        };
        self.settle(partition);
    }

    /// The client's own pause: nothing is handed out, but the partition's share of memory is still filled.
    pub fn set_held(&mut self, partition: &TopicPartition, is_held: bool) {
        if let Some(slot) = self.slots.get_mut(partition) {
            slot.is_held = is_held;
            self.settle(partition);
        }
    }

    pub fn on_leader(&mut self, partition: &TopicPartition, mut leader: Leader) {
        let Some(slot) = self.slots.get_mut(partition) else { return };
        let known = slot.leader;
        if leader.topic_id.is_zero() {
            leader.topic_id = known.topic_id;
        }
        let is_recreated = known.topic_id != leader.topic_id && !known.topic_id.is_zero();
        let is_older = leader.epoch != LeaderEpoch::NONE && leader.epoch < known.epoch;
        if known == leader || (is_older && !is_recreated) {
            return;
        }
        (slot.leader, slot.preferred, slot.flight) = (leader, None, None);
        slot.not_before = Moment::default();
        if is_recreated {
            // The old offsets mean nothing here, and none of the new records has been read. As after a new assignment, progress
            // from before must not be committed.
            self.last.assignment += 1;
            slot.assignment = self.last.assignment;
            self.seek(partition, Position::Earliest);
            self.gaps.push((partition.clone(), Gap::CreatedAgain));
        }
    }

    // ---- Brokers ----

    /// Everything that can be asked now. Each request must be answered, if only with [`Answer::Lost`].
    pub fn poll_requests(&mut self, now: Moment) -> Vec<(Token, Request)> {
        let mut requests = self.lookups(now);
        requests.extend(self.reads(now));
        requests
    }

    pub fn on_answer(&mut self, token: Token, answer: Answer, now: Moment) {
        let Some(flight) = self.flights.remove(&token) else { return };
        match answer {
            Answer::Fetch(response) => self.on_fetch(token, &flight, response, now),
            Answer::Offsets(response) => self.on_offsets(token, response, now),
            Answer::Epochs(response) => self.on_epochs(token, response, now),
            Answer::Committed(offsets) => self.on_committed(token, offsets, now),
            Answer::Lost => self.on_lost(token, &flight, now),
        }
        // A fetch session leaves out partitions without news. Any other response has to name them all.
        let pause_ms = if flight.fetch.is_some() { 0 } else { self.config.retry_ms };
        for (partition, _) in &flight.partitions {
            if let Some(slot) = self.answered(partition, token) {
                slot.not_before = now.saturating_add_ms(pause_ms);
            }
        }
    }

    /// When [`poll_requests`](Self::poll_requests) has more to ask without any other input.
    pub fn next_deadline(&self, now: Moment) -> Option<Moment> {
        self.slots.values().map(|slot| slot.not_before).filter(|due| *due > now).min()
    }

    /// Whether the metadata should be refreshed. Calling this clears the flag.
    pub fn take_metadata_request(&mut self) -> bool {
        std::mem::take(&mut self.is_metadata_stale)
    }

    // ---- Inside ----

    /// The slot, if it still waits for this answer. A seek, a new leader or a new assignment ends the wait.
    fn answered(&mut self, partition: &TopicPartition, token: Token) -> Option<&mut Slot> {
        let slot = self.slots.get_mut(partition)?;
        slot.flight.take_if(|flight| *flight == token).map(|_| slot)
    }

    fn fly(&mut self, partitions: &[TopicPartition], fetch: Option<(NodeId, usize)>) -> Token {
        let token = self.last.token.raise();
        let mut flight = Flight { partitions: Vec::with_capacity(partitions.len()), fetch };
        for partition in partitions {
            if let Some(slot) = self.slots.get_mut(partition) {
                slot.flight = Some(token);
                flight.partitions.push((partition.clone(), slot.leader.topic_id));
            }
        }
        self.flights.insert(token, flight);
        token
    }

    fn fail(&mut self, partition: &TopicPartition, failure: Failure, now: Moment) {
        if let Some(slot) = self.slots.get_mut(partition) {
            (slot.flight, slot.not_before) = (None, now.saturating_add_ms(FAILURE_PAUSE_MS));
            self.failures.insert(partition.clone(), failure);
        }
    }

    fn refused(&mut self, partition: &TopicPartition, code: ErrorCode, now: Moment) {
        if !code.is_retriable() {
            return self.fail(partition, Failure::Refused(code), now);
        }
        let Some(slot) = self.slots.get_mut(partition) else { return };
        (slot.preferred, slot.not_before) = (None, now.saturating_add_ms(self.config.retry_ms));
        self.is_metadata_stale = true;
        if code == ErrorCode::CorruptMessage {
            let at = slot.place.buffer().map(|buffer| buffer.fetched.offset);
            slot.corrupt.take_if(|(known, _)| *known != at);
            let (_, since) = *slot.corrupt.get_or_insert((at, now));
            // The records before it come first.
            if now.ms_since(since) >= REPAIR_WAIT_MS && slot.buffered_bytes() == 0 {
                self.fail(partition, at.map_or(Failure::Refused(code), Failure::Unrepaired), now);
            }
        }
    }

    fn on_lost(&mut self, token: Token, flight: &Flight, now: Moment) {
        if let Some(session) = flight.fetch.and_then(|(node, _)| self.sessions.get_mut(&node)) {
            session.restart();
        }
        for (partition, _) in &flight.partitions {
            if self.answered(partition, token).is_some() {
                self.refused(partition, ErrorCode::NetworkException, now);
            }
        }
    }
}

impl Cursor {
    pub fn at(offset: Offset) -> Self {
        Self { offset, epoch: LeaderEpoch::NONE }
    }
}
