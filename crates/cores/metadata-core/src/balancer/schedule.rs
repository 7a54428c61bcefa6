//! Which moves of a plan start now, and which in progress are cancelled (BAL1 to BAL3, BAL8).
//!
//! Disks and brokers change while a move waits, so each is checked again when its turn comes.
//!
//! A cancellation throws a copy away, so it is the last resort. A move that is merely [stuck](super::stuck) goes on, but takes no slot, and
//! nothing waits for it.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Moment, NodeId, TopicIdPartition};

use super::MINUTE_MS;
use super::roster::Roster;
use crate::decide::ReplicaChange;
use crate::image::{Image, Partition, Rebalance};
use crate::placement::{DiskRoom, FULL_PERCENT, Move, Reason, Usage};

/// The copies that one broker sends or receives at a time, and the default for the whole cluster.
const COPIES_PER_BROKER_MAX: usize = 2;
const COPIES_MAX: usize = 10;

/// A smaller replica costs less to copy than to create, so it does not count as a copy.
const COPY_BYTES_MIN: u64 = 256 << 10;

/// Each move interrupts its partition briefly, so a tenth of all partitions move at a time, within these bounds.
const MOVES_MIN: usize = 10;
const MOVES_MAX: usize = 200;

/// How long a replica stays where evening or an operator has put it.
const REST_MS: u64 = 24 * 60 * MINUTE_MS;

/// An older plan is made again, from newer measurements.
const PLAN_AGE_MS_MAX: u64 = 60 * MINUTE_MS;

/// How long a move waits for a replica that is out of sync, or for a target that is down.
const PATIENCE_MS: u64 = MINUTE_MS;

/// How long a stuck move waits for a degraded target. The copy itself may have been the cause, and the longest probation is shorter.
const DEGRADED_PATIENCE_MS: u64 = 15 * MINUTE_MS;

/// A move that was cancelled because of its target is not tried again for the repair delay, but at most for this time.
pub(super) const BARRED_MS_MAX: u64 = 5 * MINUTE_MS;

#[derive(Debug, Clone, Default)]
pub(super) struct Schedule {
    /// The plan's moves that have not reached their targets, and whether each has begun.
    waiting: Vec<(Move, bool)>,
    /// The balancer's own reassignments in progress.
    running: BTreeMap<TopicIdPartition, Reason>,
    /// Whether any of those is not stuck.
    is_moving: bool,
    resting: BTreeMap<(TopicIdPartition, NodeId), Moment>,
    /// Until when.
    barred: BTreeMap<(TopicIdPartition, NodeId), Moment>,
    held: BTreeMap<TopicIdPartition, Moment>,
    planned_at: Moment,
    moved_at: Moment,
}

/// How many more reassignments may start.
struct Slots {
    moves_left: usize,
    copies_left: usize,
    copies: BTreeMap<NodeId, usize>,
}

impl Schedule {
    pub(super) fn follow(&mut self, moves: Vec<Move>, now: Moment) {
        self.waiting = moves.into_iter().map(|it| (it, false)).collect();
        (self.planned_at, self.moved_at) = (now, now);
    }

    pub(super) fn drop_waiting(&mut self) {
        self.waiting = Vec::new();
    }

    pub(super) fn end_rests(&mut self) {
        self.resting.clear();
        self.barred.clear();
    }

    pub(super) fn hold(&mut self, partitions: &BTreeSet<TopicIdPartition>, now: Moment) {
        self.held.extend(partitions.iter().map(|id| (*id, now)));
        self.running.retain(|id, _| !partitions.contains(id));
        self.waiting.retain(|(it, _)| !partitions.contains(&it.id));
    }

    /// Forgets what has ended. Returns whether it gave up a plan of which nothing could start.
    pub(super) fn review(&mut self, image: &Image, usage: &Usage, now: Moment) -> bool {
        // A move that has nothing left to copy, or no leader, waits for other brokers. Nothing should wait for it in turn.
        let moving =
            image.stored_partitions().filter(|(_, it)| it.is_copying() && it.leader.is_some());
        let reasons = moving.map(|(id, state)| (id, self.reason(image, id, state)));
        self.running = reasons.filter(|(_, reason)| *reason != Reason::Manual).collect();
        self.waiting.retain(|(planned, _)| {
            let is_on_the_way = |id| planned.source.contains(id) || planned.target.contains(id);
            image.partition_by_id(planned.id).is_some_and(|state| {
                let replicas = state.target();
                replicas != planned.target
                    && [planned.source.len(), planned.target.len()].contains(&replicas.len())
                    && state
                        .replicas
                        .iter()
                        .all(|id| is_on_the_way(id) || state.removing.contains(id))
            })
        });
        self.resting.retain(|_, since| now.ms_since(*since) < REST_MS);
        self.held.retain(|_, since| now.ms_since(*since) < REST_MS);
        self.barred.retain(|_, until| now < *until);
        self.is_moving = self.running.keys().any(|id| !usage.stuck.contains_key(id));
        if self.is_moving {
            self.moved_at = now;
        }
        let is_given_up = self.has_waiting() && now.ms_since(self.moved_at) >= PATIENCE_MS;
        if is_given_up || now.ms_since(self.planned_at) >= PLAN_AGE_MS_MAX {
            self.drop_waiting();
        }
        is_given_up
    }

    /// Why a partition is being reassigned. If an earlier controller started that, the stored requests tell.
    pub(super) fn reason(&self, image: &Image, id: TopicIdPartition, state: &Partition) -> Reason {
        match self.running.get(&id) {
            Some(reason) => *reason,
            // An operator's reassignment would have ended the range.
            None if state.factor_range.is_some() && state.adding.len() > state.removing.len() => {
                Reason::ReplicationFactor
            }
            None if self.held.contains_key(&id) || state.adding.len() != state.removing.len() => {
                Reason::Manual
            }
            None if state.removing.iter().any(|it| image.decommission(*it).is_some()) => {
                Reason::Decommission
            }
            None if image.rebalance().is_none() => Reason::Manual,
            None if state.removing.iter().any(|it| !image.is_up(*it)) => Reason::Lost,
            None => Reason::Balance,
        }
    }

    /// Cancels the balancer's moves to brokers that can no longer take them, and any move to a broker that is being decommissioned.
    /// Optional copies also give way to a stopping or lost broker's repairs, because they may take hours.
    pub(super) fn cancel(
        &mut self,
        image: &Image,
        usage: &Usage,
        roster: &Roster,
        barred_until: Moment,
        now: Moment,
    ) -> Vec<ReplicaChange> {
        let full =
            usage.disks.iter().filter(|(_, it)| it.is_above(FULL_PERCENT)).map(|(id, _)| *id);
        let mut unfit: BTreeSet<_> = full.chain(roster.down_for(PATIENCE_MS, now)).collect();
        unfit.extend(usage.failed.iter().chain(roster.stopping()));
        let is_urgent = self.waiting().any(|it| it.reason <= Reason::Lost);
        let mut cancelled = Vec::new();
        let moving = image.stored_partitions().filter(|(_, it)| it.is_copying());
        for (id, state) in moving.filter(|(_, it)| it.leader.is_some()) {
            let own = self.running.get(&id);
            let is_awaited = state.isr.iter().any(|it| roster.stopping().contains(it));
            let gives_way = own.is_some_and(|it| it.is_optional()) && (is_urgent || is_awaited);
            let has_waited = usage.stuck.get(&id).is_some_and(|ms| *ms >= DEGRADED_PATIENCE_MS)
                || mutant!(Mutant::M111);
            let is_unfit = |it: &NodeId| {
                unfit.contains(it)
                    || (is_awaited && !image.is_up(*it))
                    || (has_waited && !image.is_healthy(*it))
            };
            let is_hopeless =
                |it: &NodeId| image.decommission(*it).is_some() || (own.is_some() && is_unfit(it));
            let (complete, partial): (Vec<_>, Vec<_>) =
                state.adding.iter().partition(|it| state.complete_count(&[**it]) > 0);
            let hopeless: Vec<_> = partial.iter().copied().filter(is_hopeless).collect();
            if !hopeless.is_empty() || (gives_way && !partial.is_empty()) {
                cancelled.push(ReplicaChange {
                    id,
                    partition_epoch: state.partition_epoch,
                    target: (!complete.is_empty()).then(|| without(state, &partial)),
                    reason: self.reason(image, id, state),
                    is_cancellation: true,
                });
            }
            let barred = hopeless.into_iter().filter(|_| !mutant!(Mutant::M115));
            self.barred.extend(barred.map(|broker| ((id, broker), barred_until)));
        }
        if !cancelled.is_empty() {
            self.drop_waiting();
        }
        cancelled
    }

    /// The reassignments to start now. They are counted against the limits of `rebalance`.
    pub(super) fn start(
        &mut self,
        image: &Image,
        usage: &Usage,
        moves_max: Option<usize>,
        rebalance: &mut Option<Rebalance>,
        now: Moment,
    ) -> Vec<ReplicaChange> {
        let is_requested = rebalance.is_some_and(|it| !it.is_automatic);
        let at_once = rebalance.and_then(|it| usize::try_from(it.limits.at_once?).ok());
        let mut budget = rebalance.as_mut().and_then(|it| it.limits.moves.as_mut());
        let mut slots = Slots::new(image, usage, at_once.or(moves_max));
        let (mut room, mut started) = (DiskRoom::new(image, usage), Vec::new());
        self.waiting.retain_mut(|(planned, has_begun)| {
            let Move { id, reason, .. } = *planned;
            let budget = budget.as_deref_mut().filter(|_| !*has_begun && reason >= Reason::Racks);
            let Some(state) = image.partition_by_id(id).filter(|_| budget != Some(&mut 0)) else {
                return false;
            };
            let is_held_back =
                reason.is_optional() && !is_requested && !state.is_in_sync_but_for_moves();
            let may_start = state.leader.is_some()
                || state.replicas.iter().any(|id| image.decommission(*id).is_some());
            let overtakes = reason < Reason::Racks && usage.stuck.contains_key(&id);
            if !may_start || (state.is_copying() && !overtakes) || is_held_back {
                return true;
            }
            // Waiting for a slot is no reason to give the plan up.
            self.moved_at = now;
            if slots.moves_left == 0 {
                return true;
            }
            let target = next_replicas(image, state, &planned.target, &slots);
            let added: Vec<_> =
                target.iter().copied().filter(|it| !state.replicas.contains(it)).collect();
            let bytes = usage.of(id).size_bytes;
            if !added.iter().all(|it| image.is_open(*it, usage)) {
                return false;
            }
            let givers = state.target().into_iter().filter(|it| !target.contains(it));
            let freed: Vec<_> =
                givers.filter(|it| image.is_up(*it)).map(|it| usage.file_system(it)).collect();
            let has_room = |it: &NodeId| {
                let is_within = freed.contains(&usage.file_system(*it));
                room.fits(*it, bytes, if is_within { FULL_PERCENT } else { reason.percent_max() })
            };
            if !added.iter().all(has_room) {
                // The moves in progress may free the room.
                return self.is_moving;
            }
            let copying = state.leader.map(|it| copying(usage, id, it, &added)).unwrap_or_default();
            if !slots.are_free(&copying) {
                return true;
            }
            slots.take(&copying);
            for broker in added {
                room.book(broker, bytes);
                self.resting.extend(reason.is_optional().then_some(((id, broker), now)));
            }
            if let Some(budget) = budget {
                *budget -= 1;
            }
            *has_begun = true;
            self.running.insert(id, reason);
            self.is_moving = true;
            started.push(ReplicaChange {
                id,
                partition_epoch: state.partition_epoch,
                target: Some(target),
                reason,
                is_cancellation: false,
            });
            true
        });
        started
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && !self.is_moving
    }

    pub(super) fn waiting(&self) -> impl Iterator<Item = &Move> {
        self.waiting.iter().map(|(planned, _)| planned)
    }

    pub(super) fn resting(&self) -> BTreeSet<(TopicIdPartition, NodeId)> {
        self.resting.keys().copied().collect()
    }

    pub(super) fn barred(&self) -> BTreeSet<(TopicIdPartition, NodeId)> {
        self.barred.keys().copied().collect()
    }

    pub(super) fn held(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.held.keys().copied()
    }
}

impl Slots {
    fn new(image: &Image, usage: &Usage, limit: Option<usize>) -> Self {
        let tenth = (image.stored_partitions().count() / 10).clamp(MOVES_MIN, MOVES_MAX);
        let (moves_left, copies_left) = (limit.unwrap_or(tenth), limit.unwrap_or(COPIES_MAX));
        let mut slots = Self { moves_left, copies_left, copies: BTreeMap::new() };
        let moving = image.stored_partitions().filter(|(_, it)| it.is_copying());
        for (id, state) in moving.filter(|(id, _)| !usage.stuck.contains_key(id)) {
            let added: Vec<_> =
                state.adding.iter().copied().filter(|it| image.is_up(*it)).collect();
            if let Some(leader) = state.leader.filter(|_| !added.is_empty()) {
                slots.take(&copying(usage, id, leader, &added));
            }
        }
        slots
    }

    fn copies_of(&self, broker: NodeId) -> usize {
        self.copies.get(&broker).copied().unwrap_or(0)
    }

    fn are_free(&self, copying: &[NodeId]) -> bool {
        copying.iter().all(|it| self.copies_left > 0 && self.copies_of(*it) < COPIES_PER_BROKER_MAX)
    }

    fn take(&mut self, copying: &[NodeId]) {
        self.moves_left = self.moves_left.saturating_sub(1);
        self.copies_left = self.copies_left.saturating_sub(usize::from(!copying.is_empty()));
        copying.iter().for_each(|it| *self.copies.entry(*it).or_default() += 1);
    }
}

/// The brokers that a move keeps busy. A partition of unknown size may be large.
fn copying(usage: &Usage, id: TopicIdPartition, leader: NodeId, added: &[NodeId]) -> Vec<NodeId> {
    let is_small = usage.partitions.get(&id).is_some_and(|it| it.copy_bytes < COPY_BYTES_MIN);
    if is_small || added.is_empty() { Vec::new() } else { [&[leader], added].concat() }
}

/// The replicas after one replacement on the way to `target`. There are more only if that one could not complete alone (R15).
fn next_replicas(
    image: &Image,
    state: &Partition,
    target: &[NodeId],
    slots: &Slots,
) -> Vec<NodeId> {
    let mut replicas = state.target();
    loop {
        let leaving = (0..replicas.len()).filter(|slot| !target.contains(&replicas[*slot]));
        let arriving = || target.iter().copied().filter(|id| !replicas.contains(id));
        let pairs = leaving.flat_map(|slot| arriving().map(move |id| (slot, id)));
        let best = pairs.min_by_key(|&(slot, id)| {
            let mut after = replicas.clone();
            after[slot] = id;
            let loses_rack = image.rack_count(&after) < image.rack_count(&replicas);
            (loses_rack, state.complete_count(&[replicas[slot]]), slots.copies_of(id))
        });
        let Some((slot, id)) = best.filter(|_| arriving().count() > 1) else {
            return target.to_vec();
        };
        replicas[slot] = id;
        let in_sync =
            replicas.iter().filter(|id| state.isr.contains(id) || !state.replicas.contains(id));
        if in_sync.count() >= state.min_isr as usize
            && replicas.iter().all(|id| image.node(*id).is_some())
        {
            return replicas;
        }
    }
}

/// The target without these copies. Cancelling outright would also delete the complete ones, which the partition may depend on.
fn without(state: &Partition, copies: &[NodeId]) -> Vec<NodeId> {
    let mut former = state.removing.clone();
    former.sort_by_key(|id| state.isr.contains(id));
    let replicas = state.target().into_iter();
    replicas.filter_map(|id| if copies.contains(&id) { former.pop() } else { Some(id) }).collect()
}

impl Image {
    /// A broker that names no rack is in one of its own.
    fn rack_count(&self, replicas: &[NodeId]) -> usize {
        let rack = |&id| self.node(id).and_then(|node| node.rack.as_ref()).ok_or(id);
        replicas.iter().map(rack).collect::<BTreeSet<_>>().len()
    }
}
