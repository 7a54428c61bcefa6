//! The cluster as far as a plan goes, and where a replica may be put (BAL1, BAL2).
//!
//! Brokers, racks and topics are indexes here, because a search looks at millions of candidates.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{NodeId, TopicIdPartition};

use super::plan::{Goal, Move, Reason};
use super::usage::{DiskRoom, FILLING_PERCENT, FULL_PERCENT, PartitionUsage, Usage};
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
    room: DiskRoom<'a>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Broker {
    pub(super) id: NodeId,
    /// A broker that names no rack is in one of its own.
    pub(super) rack: usize,
    pub(super) file_system: NodeId,
    pub(super) is_registered: bool,
    pub(super) is_up: bool,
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
        let room = DiskRoom::new(image, usage);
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

    /// BAL1: whether `broker` has room for the replica in `slot`. A broker that has it already may keep it, unless its disk needs relief.
    pub(super) fn has_room(
        &self,
        placed: &Placed<'_>,
        slot: usize,
        broker: usize,
        percent: u64,
    ) -> bool {
        let (giver, taker) = (&self.brokers[placed.target[slot]], &self.brokers[broker]);
        let is_within = giver.file_system == taker.file_system;
        if is_within && !placed.source.contains(&placed.target[slot]) {
            // The plan has found room on this file system before.
            true
        } else if placed.source.contains(&broker) {
            self.room.fits(taker.id, 0, FILLING_PERCENT)
        } else if placed.state.removing.contains(&taker.id) {
            // A move that has not ended was to take its replica away.
            true
        } else {
            let percent = if is_within && giver.is_up { FULL_PERCENT } else { percent };
            self.room.fits(taker.id, placed.usage.size_bytes, percent)
        }
    }

    /// BAL8: whether a move of the partition to this broker was cancelled lately.
    pub(super) fn is_barred(&self, placed: &Placed<'_>, broker: usize) -> bool {
        self.goal.barred.contains(&(placed.id, self.brokers[broker].id))
    }

    pub(super) fn replace(&mut self, partition: usize, slot: usize, broker: usize) {
        let ends = [self.partitions[partition].target[slot], broker];
        let [from, to] = ends.map(|it| self.brokers[it].file_system);
        let changed = std::iter::once(from).chain((to != from).then_some(to));
        changed.clone().for_each(|it| self.room.release(it, self.growth(partition, it)));
        self.partitions[partition].target[slot] = broker;
        changed.for_each(|it| self.room.book(it, self.growth(partition, it)));
    }

    /// BAL1: whether `broker` has room for one more replica of the partition.
    pub(super) fn has_room_to_add(&self, placed: &Placed<'_>, broker: usize, percent: u64) -> bool {
        self.room.fits(self.brokers[broker].id, placed.usage.size_bytes, percent)
    }

    pub(super) fn add(&mut self, partition: usize, broker: usize) {
        let placed = &mut self.partitions[partition];
        placed.target.push(broker);
        self.room.book(self.brokers[broker].id, placed.usage.size_bytes);
    }

    /// The bytes that the partition's move adds to a file system for good. A broker that is down deletes nothing.
    fn growth(&self, partition: usize, file_system: NodeId) -> u64 {
        let Placed { source, target, usage, .. } = &self.partitions[partition];
        let is_on = |broker: &&usize| self.brokers[**broker].file_system == file_system;
        let arriving = target.iter().filter(is_on).filter(|it| !source.contains(it));
        let leaving = source.iter().filter(is_on).filter(|it| !target.contains(it));
        let deleted = leaving.filter(|it| self.brokers[**it].is_up);
        usage.size_bytes * arriving.count().saturating_sub(deleted.count()) as u64
    }

    /// Puts each replica that stays back into its slot, so that no preferred leader changes by accident.
    pub(super) fn keep_order(&mut self) {
        for Placed { source, target, .. } in &mut self.partitions {
            // Dropping a replica keeps the order of the others.
            if target.len() < source.len() {
                continue;
            }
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
        let drops = self.target.len() < self.source.len();
        if copies || drops { self.need.unwrap_or(Reason::Balance) } else { Reason::Leaders }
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
            file_system: usage.file_system(id),
            is_registered: node.is_some(),
            is_up: image.is_up(id),
            is_open: departure.is_none() && image.is_open(id, usage),
            departure,
        }
    });
    brokers.collect()
}
