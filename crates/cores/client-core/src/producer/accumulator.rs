//! All partition queues (lanes) of a producer: which batches are ready for which node, and how a failure affects other batches.

use std::collections::BTreeMap;

use thalweg_types::{Moment, NodeId, PartitionIndex, TopicName, TopicPartition};

use super::lane::Lane;
use super::sticky::Sticky;
use super::{Answer, Cause, Ended, Flight, Guarantee, Identity, Memory, Rules};

mod append;

pub use append::{Appended, Loan, Refusal};

/// Turns records into batches and follows each batch to its end. `T` is a ticket that the caller attaches to each batch, and `E` is the
/// caller's error type.
#[derive(Debug)]
pub struct Accumulator<T, E> {
    rules: Rules,
    memory: Memory,
    names: BTreeMap<TopicName, TopicKey>,
    topics: Vec<Topic>,
    lanes: Vec<Lane<T, E>>,
    /// The lanes that have batches, so that idle partitions cost nothing. Some may have become empty.
    active: Vec<LaneKey>,
    next_batch_id: u64,
    identity: Option<Identity>,
    transaction: Transaction,
    ended: Vec<Ended<T, E>>,
    seed: u64,
}

#[derive(Debug)]
struct Topic {
    /// By partition. Lanes stay when a topic is created again with fewer partitions.
    lanes: Vec<LaneKey>,
    partition_count: usize,
    sticky: Sticky,
}

#[derive(Debug, Default)]
struct Transaction {
    /// A lane must be enlisted before it sends.
    enlists: bool,
    is_doomed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicKey(usize);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneKey(usize);

impl<T, E: Clone> Accumulator<T, E> {
    pub fn new(rules: Rules, memory: Memory, seed: u64) -> Self {
        Self {
            rules,
            memory,
            names: BTreeMap::new(),
            topics: Vec::new(),
            lanes: Vec::new(),
            active: Vec::new(),
            next_batch_id: 0,
            identity: None,
            transaction: Transaction::default(),
            ended: Vec::new(),
            seed,
        }
    }

    // ---- topics ----

    /// Adds a topic or updates it. `leaders` has one item for each partition, and at least one.
    pub fn set_leaders(
        &mut self,
        name: &TopicName,
        mut leaders: impl ExactSizeIterator<Item = Option<NodeId>>,
    ) -> TopicKey {
        let key = *self.names.entry(name.clone()).or_insert_with(|| {
            let sticky = Sticky::new(self.seed.wrapping_add(self.topics.len() as u64));
            self.topics.push(Topic { lanes: Vec::new(), partition_count: 0, sticky });
            TopicKey(self.topics.len() - 1)
        });
        let topic = &mut self.topics[key.0];
        topic.partition_count = leaders.len();
        for index in (0..).take(topic.partition_count).skip(topic.lanes.len()) {
            topic.lanes.push(LaneKey(self.lanes.len()));
            let partition =
                TopicPartition { topic: name.clone(), partition: PartitionIndex(index) };
            self.lanes.push(Lane::new(partition));
        }
        for (index, lane) in topic.lanes.iter().enumerate() {
            let leader = leaders.next().flatten();
            self.lanes[lane.0].set_leader(leader);
            if leader.is_none() && topic.sticky.partition() == Some(index) {
                topic.sticky.forget();
            }
        }
        key
    }

    pub fn topic(&self, name: &str) -> Option<TopicKey> {
        self.names.get(name).copied()
    }

    #[inline]
    pub fn partition_count(&self, topic: TopicKey) -> usize {
        self.topics[topic.0].partition_count
    }

    /// Where records without a key go at present.
    pub fn sticky_partition(&self, topic: TopicKey) -> Option<PartitionIndex> {
        self.topics[topic.0].sticky.partition().map(|index| PartitionIndex(index as i32))
    }

    /// Lets a held partition take records again.
    pub fn resume(&mut self, partition: &TopicPartition) {
        if let Some(lane) = self.lane_of(partition) {
            lane.is_held = false;
        }
    }

    // ---- sending ----

    /// The nodes for which a batch is ready. A node may come several times. `None` stands for a partition without a leader.
    pub fn ready_nodes(&self, now: Moment) -> impl Iterator<Item = Option<NodeId>> {
        let lanes = self.active_lanes().filter(|lane| self.transaction.allows(lane));
        lanes.filter(move |lane| lane.ready(&self.rules, now).is_some()).map(|lane| lane.leader)
    }

    /// The batches for one request to `node`: at most one of each partition.
    pub fn drain(&mut self, node: NodeId, now: Moment) -> Vec<Flight> {
        let (mut flights, mut bytes) = (Vec::new(), 0);
        for position in 0..self.active.len() {
            let key = self.active[position];
            let lane = &mut self.lanes[key.0];
            if lane.leader != Some(node) || !self.transaction.allows(lane) {
                continue;
            }
            let Some((turn, batch)) = lane.ready(&self.rules, now) else { continue };
            let size_bytes = batch.size_bytes();
            if !flights.is_empty() && bytes + size_bytes > self.rules.request_bytes_max {
                // The next request begins here, so that no partition starves.
                self.active.rotate_left(position);
                break;
            }
            if lane.window.prepare(&self.rules, &mut self.identity) {
                bytes += size_bytes;
                flights.extend(lane.send(key, turn));
            }
        }
        flights
    }

    pub fn answer(&mut self, flight: Flight, answer: Answer<E>, now: Moment) {
        let (key, id) = (flight.lane, flight.id);
        if let Some(ended) = self.lanes[key.0].answer(&self.rules, flight, answer, now) {
            self.end(key, id, ended);
        }
    }

    /// Gives up the batches whose delivery timeout has passed.
    pub fn expire(&mut self, now: Moment) {
        for position in 0..self.active.len() {
            let key = self.active[position];
            while let Some((id, ended)) = self.lanes[key.0].expire(&self.rules, now) {
                self.end(key, id, ended);
            }
        }
        self.active.retain(|key| {
            let lane = &mut self.lanes[key.0];
            lane.is_active = lane.len() > 0;
            lane.is_active
        });
    }

    /// Ends the linger time of all current batches. Returns whether any was still lingering.
    pub fn hurry(&mut self) -> bool {
        let mut has_changed = false;
        for key in &self.active {
            if let Some(open) = self.lanes[key.0].waiting.back_mut() {
                has_changed |= !std::mem::replace(&mut open.is_due, true);
            }
        }
        has_changed
    }

    /// Gives up every batch for `node`, or every batch at all.
    pub fn give_up(&mut self, node: Option<NodeId>, error: &E) {
        for position in 0..self.active.len() {
            let key = self.active[position];
            if node.is_some() && self.lanes[key.0].leader != node {
                continue;
            }
            if self.give_up_from(key, 0, &Cause::Error(error.clone())) && node.is_some() {
                self.spread_failure(key, 0);
            }
        }
    }

    /// Moves the batches that have ended to `into`.
    pub fn take_ended(&mut self, into: &mut Vec<Ended<T, E>>) {
        into.append(&mut self.ended);
    }

    pub fn next_deadline(&self, now: Moment) -> Option<Moment> {
        self.active_lanes().filter_map(|lane| lane.next_deadline(&self.rules, now)).min()
    }

    /// The tickets of all batches that `take_ended` has not given yet.
    pub fn tickets(&self) -> impl Iterator<Item = &T> {
        let present = self.active_lanes().flat_map(Lane::batches).map(|batch| &batch.ticket);
        self.ended.iter().map(|ended| &ended.ticket).chain(present)
    }

    /// Whether an attempt is unanswered, even one of a batch that was given up.
    pub fn is_in_flight(&self) -> bool {
        self.active_lanes().any(|lane| lane.window.is_in_flight())
    }

    // ---- identity and transactions ----

    /// Whether the producer must ask for an id before all partitions can send.
    pub fn needs_identity(&self) -> bool {
        self.rules.guarantee != Guarantee::Plain && self.identity.is_none()
    }

    /// Sets the producer id and epoch. An idempotent producer's partitions adopt them when they need to. A transactional producer's
    /// partitions all restart with them, so nothing may be in flight.
    pub fn set_identity(&mut self, identity: Identity) {
        if self.rules.guarantee == Guarantee::Transactional && self.identity != Some(identity) {
            self.lanes.iter_mut().for_each(|lane| lane.window.restart(None));
        }
        self.identity = Some(identity);
    }

    /// With `enlists`, a partition sends only after [`Self::enlist`].
    pub fn begin_transaction(&mut self, enlists: bool) {
        self.transaction = Transaction { enlists, is_doomed: false };
        if enlists {
            self.lanes.iter_mut().for_each(|lane| lane.is_enlisted = false);
        }
    }

    /// The partitions that wait for [`Self::enlist`].
    pub fn unenlisted(&self) -> impl Iterator<Item = &TopicPartition> {
        let waiting = self.active_lanes().filter(|lane| !lane.waiting.is_empty());
        waiting.filter(|lane| !self.transaction.allows(lane)).map(|lane| &lane.partition)
    }

    pub fn enlist(&mut self, partition: &TopicPartition) {
        if let Some(lane) = self.lane_of(partition) {
            lane.is_enlisted = true;
        }
    }

    /// Gives up every batch, and refuses records until the next transaction.
    pub fn doom(&mut self, cause: &Cause<E>) {
        self.transaction.is_doomed = true;
        for position in 0..self.active.len() {
            self.give_up_from(self.active[position], 0, cause);
        }
    }

    fn end(&mut self, key: LaneKey, id: u64, ended: Ended<T, E>) {
        let has_failed = ended.result.is_err();
        self.ended.push(ended);
        if has_failed {
            self.spread_failure(key, id);
        }
    }

    fn spread_failure(&mut self, key: LaneKey, id: u64) {
        if self.rules.guarantee == Guarantee::Transactional {
            self.doom(&Cause::Behind);
        } else if self.rules.holds {
            self.lanes[key.0].is_held = true;
            self.give_up_from(key, id, &Cause::Behind);
        }
    }

    /// Returns whether there was anything to give up.
    fn give_up_from(&mut self, key: LaneKey, id_min: u64, cause: &Cause<E>) -> bool {
        let (lane, before) = (&mut self.lanes[key.0], self.ended.len());
        self.ended.extend(std::iter::from_fn(|| lane.give_up_first(id_min, cause.clone())));
        self.ended.len() > before
    }

    fn active_lanes(&self) -> impl Iterator<Item = &Lane<T, E>> {
        self.active.iter().map(|key| &self.lanes[key.0])
    }

    fn lane_of(&mut self, partition: &TopicPartition) -> Option<&mut Lane<T, E>> {
        let topic = &self.topics[self.topic(partition.topic.as_str())?.0];
        let key = topic.lanes.get(usize::try_from(partition.partition.0).ok()?)?;
        Some(&mut self.lanes[key.0])
    }
}

impl Transaction {
    fn allows<T, E>(&self, lane: &Lane<T, E>) -> bool {
        !self.enlists || lane.is_enlisted
    }
}
