//! The cluster as far as a plan goes, and where a replica may be put (BAL1, BAL2).
//!
//! Brokers, racks and topics are indexes here, because a search looks at millions of candidates.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{NodeId, TopicIdPartition};

use super::plan::{Goal, Move, Reason};
use super::usage::{FILLING_PERCENT, PartitionUsage, Room, Usage};
use crate::config::BALANCE_CONFIG;
use crate::image::{Image, Partition, Topic};
use crate::record::ConfigResource;

#[derive(Debug, Clone)]
pub(super) struct Layout<'a> {
    pub(super) image: &'a Image,
    pub(super) usage: &'a Usage,
    pub(super) goal: &'a Goal,
    /// Also those that hold replicas and are no longer registered.
    pub(super) brokers: Vec<Broker>,
    /// The brokers that may be given replicas.
    pub(super) open: Vec<usize>,
    pub(super) topics: Vec<&'a Topic>,
    /// The partitions of one topic are adjacent.
    pub(super) partitions: Vec<Placed<'a>>,
    room: Room,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Broker {
    pub(super) id: NodeId,
    /// A broker that names no rack is in one of its own.
    pub(super) rack: usize,
    pub(super) is_registered: bool,
    pub(super) is_live: bool,
    pub(super) is_open: bool,
    /// Why it gives up replicas.
    pub(super) departure: Option<Reason>,
}

#[derive(Debug, Clone)]
pub(super) struct Placed<'a> {
    pub(super) id: TopicIdPartition,
    pub(super) topic: usize,
    pub(super) state: &'a Partition,
    pub(super) usage: PartitionUsage,
    /// Its replicas before the plan.
    pub(super) source: Vec<usize>,
    pub(super) target: Vec<usize>,
    /// Why it must move, if it must.
    pub(super) need: Option<Reason>,
    /// It takes writes and is not moving already, so a move of any one replica will end.
    pub(super) is_movable: bool,
    /// It may also move for evenness.
    pub(super) is_free: bool,
}

impl Image {
    /// BAL2: whether a broker may be given replicas.
    pub(crate) fn is_open(&self, id: NodeId, usage: &Usage) -> bool {
        let is_well = self.is_healthy(id) || (self.is_live(id) && mutant!(Mutant::M102));
        is_well
            && !self.is_cordoned(id)
            && !usage.silent.contains(&id)
            && !usage.failed.contains(&id)
    }
}

impl<'a> Layout<'a> {
    pub(super) fn new(image: &'a Image, usage: &'a Usage, goal: &'a Goal) -> Self {
        let brokers = brokers(image, usage, goal);
        let topics: Vec<&Topic> = image.stored_topics().map(|topic| &**topic).collect();
        let mut partitions = Vec::new();
        for (at, topic) in topics.iter().enumerate() {
            let config = image.config(&ConfigResource::Topic(topic.id), BALANCE_CONFIG);
            let is_pinned = config == Some("false") || topic.is_trashed();
            for (index, state) in &topic.partitions {
                let id = TopicIdPartition { topic_id: topic.id, partition: *index };
                let kept = state.replicas.iter().filter(|id| !state.removing.contains(id));
                let source: Vec<_> =
                    kept.map(|id| brokers.partition_point(|broker| broker.id < *id)).collect();
                let is_movable = !state.is_reassigning()
                    && state.isr.len() >= state.min_isr as usize
                    && source.iter().all(|broker| brokers[*broker].is_registered);
                partitions.push(Placed {
                    id,
                    topic: at,
                    state,
                    usage: usage.of(id),
                    target: source.clone(),
                    source,
                    need: None,
                    is_movable,
                    is_free: is_movable && !is_pinned && !goal.held.contains(&id),
                });
            }
        }
        let open = (0..brokers.len()).filter(|at| brokers[*at].is_open).collect();
        let room = Room::new(image, usage);
        Self { image, usage, goal, brokers, open, topics, partitions, room }
    }

    /// Whether `broker` is in the rack of a replica other than the one in `slot`.
    pub(super) fn shares_rack(&self, placed: &Placed<'_>, slot: usize, broker: usize) -> bool {
        let rack = self.brokers[broker].rack;
        let mut replicas = placed.target.iter().enumerate();
        replicas.any(|(at, other)| at != slot && self.brokers[*other].rack == rack)
    }

    /// BAL2: whether the partition is in at least as many racks with `broker` in `slot`.
    pub(super) fn keeps_racks(&self, placed: &Placed<'_>, slot: usize, broker: usize) -> bool {
        !self.shares_rack(placed, slot, broker)
            || self.shares_rack(placed, slot, placed.target[slot])
    }

    /// BAL1. A broker that has the replica already may keep it, unless its disk needs relief.
    pub(super) fn has_room(&self, placed: &Placed<'_>, broker: usize, percent: u64) -> bool {
        let id = self.brokers[broker].id;
        if placed.source.contains(&broker) {
            self.room.fits(id, 0, FILLING_PERCENT)
        } else {
            self.room.fits(id, placed.usage.size_bytes, percent)
        }
    }

    pub(super) fn replace(&mut self, partition: usize, slot: usize, broker: usize) {
        let placed = &mut self.partitions[partition];
        let former = std::mem::replace(&mut placed.target[slot], broker);
        if !placed.source.contains(&former) {
            self.room.release(self.brokers[former].id, placed.usage.size_bytes);
        }
        if !placed.source.contains(&broker) {
            self.room.book(self.brokers[broker].id, placed.usage.size_bytes);
        }
    }

    /// Puts each replica that stays back into its slot, so that no preferred leader changes by accident.
    pub(super) fn keep_order(&mut self) {
        for Placed { source, target, .. } in &mut self.partitions {
            for (slot, broker) in source.iter().enumerate() {
                if let Some(at) = target.iter().position(|it| it == broker) {
                    target.swap(slot, at);
                }
            }
        }
    }

    pub(super) fn into_moves(self) -> Vec<Move> {
        let ids = |brokers: &[usize]| brokers.iter().map(|at| self.brokers[*at].id).collect();
        let mut changed: Vec<_> =
            self.partitions.iter().filter(|it| it.target != it.source).collect();
        // Busy partitions go first, so that new brokers take load early.
        changed.sort_by_cached_key(|it| (it.reason(), std::cmp::Reverse(it.usage.write_rate)));
        let moves = changed.into_iter().map(|placed| Move {
            id: placed.id,
            topic: self.topics[placed.topic].name.clone(),
            source: ids(&placed.source),
            target: ids(&placed.target),
            reason: placed.reason(),
        });
        moves.collect()
    }
}

impl Placed<'_> {
    fn reason(&self) -> Reason {
        let copies = self.target.iter().any(|broker| !self.source.contains(broker));
        if copies { self.need.unwrap_or(Reason::Balance) } else { Reason::Leaders }
    }
}

/// In order of id.
fn brokers(image: &Image, usage: &Usage, goal: &Goal) -> Vec<Broker> {
    let mut ids: BTreeSet<_> = image.brokers().map(|node| node.id).collect();
    ids.extend(image.replica_counts().into_keys());
    let departures = [
        (&goal.leaving, Reason::Decommission),
        (&goal.lost, Reason::Lost),
        (&goal.stopping, Reason::Stopping),
    ];
    let mut racks = BTreeMap::new();
    let brokers = ids.into_iter().enumerate().map(|(at, id)| {
        let node = image.node(id);
        let rack = node.and_then(|node| node.rack.as_deref());
        let departure = departures.iter().find(|(ids, _)| ids.contains(&id)).map(|(_, why)| *why);
        Broker {
            id,
            rack: rack.map_or(at, |name| *racks.entry(name).or_insert(at)),
            is_registered: node.is_some(),
            is_live: image.is_live(id),
            is_open: departure.is_none() && image.is_open(id, usage),
            departure,
        }
    });
    brokers.collect()
}
