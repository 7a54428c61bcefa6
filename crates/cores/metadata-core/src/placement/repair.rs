//! The moves that are needed: off brokers that go, up to the replication factor, into racks that lack a replica, and off disks that fill.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::NodeId;

use super::layout::{Layout, Placed};
use super::obstacle::{Obstacle, StayReason, Staying};
use super::plan::Reason;
use super::scales::{Scales, Subject};
use super::usage::{Disk, FILLING_PERCENT, RELIEVED_PERCENT, TARGET_PERCENT};

struct Repair<'a, 'b> {
    layout: &'a mut Layout<'b>,
    scales: Scales,
}

/// Replaces the replicas of leaving, lost and stopping brokers. Returns those that must stay.
pub(super) fn replace_departing(layout: &mut Layout<'_>) -> Vec<Staying> {
    let departs = |broker: &usize| layout.brokers[*broker].departure.is_some();
    let partitions = largest_first(layout, |placed| placed.source.iter().any(departs));
    let mut staying = Vec::new();
    if !partitions.is_empty() {
        let mut repair = Repair::new(layout);
        staying.extend(partitions.into_iter().filter_map(|it| repair.replace_departing(it)));
    }
    staying.retain(|it| it.reason != StayReason::NoLeader);
    staying.extend(layout.partitions.iter().filter_map(|it| without_leader(layout, it)));
    staying
}

/// A partition without a leader keeps its replicas, even if their move has begun.
fn without_leader(layout: &Layout<'_>, placed: &Placed<'_>) -> Option<Staying> {
    let state = Some(placed.state).filter(|it| it.leader.is_none())?;
    let goes = |id: &NodeId| layout.goal.leaving.contains(id) || layout.goal.lost.contains(id);
    let brokers: Vec<_> = state.replicas.iter().copied().filter(goes).collect();
    let topic = layout.topics[placed.topic].name.clone();
    (!brokers.is_empty()).then_some(Staying {
        id: placed.id,
        topic,
        brokers,
        missing_count: 0,
        reason: StayReason::NoLeader,
    })
}

/// BAL10: gives partitions the replicas that they lack, as far as there are brokers. Returns what is missing if some find no room.
pub(super) fn add_lacking(layout: &mut Layout<'_>) -> Option<Obstacle> {
    let partitions = largest_first(layout, |placed| {
        let stays = |broker: &usize| {
            layout.brokers[*broker].is_registered && layout.brokers[*broker].departure.is_none()
        };
        placed.state.lacking_count() > 0
            && placed.state.leader.is_some()
            && !placed.state.is_reassigning()
            && !layout.topics[placed.topic].is_trashed()
            && placed.source.iter().all(stays)
    });
    if partitions.is_empty() {
        return None;
    }
    let mut repair = Repair::new(layout);
    let without_room: Vec<_> =
        partitions.into_iter().filter(|it| !repair.add_lacking(*it)).collect();
    Obstacle::of_lacking(layout, &without_room)
}

/// Moves replicas that share a rack to racks that have none.
pub(super) fn spread_over_racks(layout: &mut Layout<'_>) {
    let is_doubled = |layout: &Layout<'_>, placed: &Placed<'_>, slot: usize| {
        placed.is_movable && layout.shares_rack(placed, slot, placed.target[slot])
    };
    let partitions =
        largest_first(layout, |it| (0..it.target.len()).any(|slot| is_doubled(layout, it, slot)));
    if partitions.is_empty() {
        return;
    }
    let mut repair = Repair::new(layout);
    for partition in partitions {
        let replicas = &repair.layout.partitions[partition].target;
        let gain = |slot: &usize| repair.scales.gain_of_removing(partition, replicas[*slot]);
        let mut slots: Vec<_> = (0..replicas.len()).collect();
        slots.sort_by(|a, b| gain(b).total_cmp(&gain(a)));
        for slot in slots {
            if is_doubled(repair.layout, &repair.layout.partitions[partition], slot)
                && let Ok(broker) = repair.successor(partition, slot, Reason::Racks)
            {
                repair.replace(partition, slot, broker, Reason::Racks);
            }
        }
    }
}

/// Moves replicas off disks that are filling. Returns what is missing if some stay too full.
pub(super) fn relieve_disks(layout: &mut Layout<'_>) -> Option<Obstacle> {
    let mut filling = BTreeMap::new();
    for broker in layout.brokers.iter().filter(|it| it.is_up) {
        let disk = layout.usage.disks.get(&broker.id).filter(|it| it.is_above(FILLING_PERCENT));
        if let Some(disk) = disk {
            filling.entry(broker.file_system).or_insert((*disk, Vec::new())).1.push(broker.id);
        }
    }
    let (mut overfull, mut missing_bytes) = (Vec::new(), 0);
    for (mut disk, brokers) in filling.into_values() {
        relieve_disk(layout, &mut disk, &brokers);
        if disk.is_above(FILLING_PERCENT) {
            overfull.extend(brokers);
            missing_bytes += disk.used_bytes - disk.bytes_at(RELIEVED_PERCENT);
        }
    }
    (!overfull.is_empty()).then(|| Obstacle::overfull(overfull, missing_bytes))
}

/// Subtracts what the plan already moves off the `disk` of these brokers, and then moves more until it is relieved.
fn relieve_disk(layout: &mut Layout<'_>, disk: &mut Disk, brokers: &[NodeId]) {
    let is_on: Vec<_> = layout.brokers.iter().map(|it| brokers.contains(&it.id)).collect();
    let leaving_bytes = layout.partitions.iter().map(|it| {
        let before = it.state.replicas.iter().filter(|id| brokers.contains(id)).count();
        let after = it.target.iter().filter(|broker| is_on[**broker]).count();
        it.usage.size_bytes * before.saturating_sub(after) as u64
    });
    disk.used_bytes = disk.used_bytes.saturating_sub(leaving_bytes.sum());
    let mut partitions = largest_first(layout, |it| {
        it.is_movable && it.usage.size_bytes > 0 && it.source.iter().any(|broker| is_on[*broker])
    });
    // A partition moves one replica at a time, so each disk is relieved sooner by partitions of its own.
    partitions.sort_by_key(|at| layout.partitions[*at].need.is_some());
    let mut repair = Repair::new(layout);
    for partition in partitions {
        let placed = &repair.layout.partitions[partition];
        if disk.is_above(RELIEVED_PERCENT)
            && let Some(slot) = placed.target.iter().position(|it| is_on[*it])
            && let Ok(successor) = repair.successor(partition, slot, Reason::DiskFilling)
        {
            disk.used_bytes = disk.used_bytes.saturating_sub(placed.usage.size_bytes);
            repair.replace(partition, slot, successor, Reason::DiskFilling);
        }
    }
}

/// Large replicas are placed first, while there is most room.
fn largest_first(layout: &Layout<'_>, is_wanted: impl Fn(&Placed<'_>) -> bool) -> Vec<usize> {
    let all = &layout.partitions;
    let mut wanted: Vec<_> = (0..all.len()).filter(|at| is_wanted(&all[*at])).collect();
    wanted.sort_by_key(|at| Reverse(all[*at].usage.size_bytes));
    wanted
}

impl<'a, 'b> Repair<'a, 'b> {
    fn new(layout: &'a mut Layout<'b>) -> Self {
        Self { scales: Scales::new(layout, Subject::Replicas), layout }
    }

    /// Finds successors for one partition. If its move could not start or end, the choices are taken back, so that they book no room.
    fn replace_departing(&mut self, partition: usize) -> Option<Staying> {
        let departing = self.departing(&self.layout.partitions[partition]);
        let (mut stay, mut missing_count, mut dropped) = (None, 0, Vec::new());
        for &(slot, reason) in &departing {
            match self.successor(partition, slot, reason) {
                Ok(broker) => self.replace(partition, slot, broker, reason),
                Err(StayReason::NoOtherBroker)
                    if reason == Reason::Decommission
                        && dropped.len() < self.surplus(partition) =>
                {
                    dropped.push(self.layout.partitions[partition].target[slot]);
                }
                Err(why) => (stay, missing_count) = (stay.or(Some(why)), missing_count + 1),
            }
        }
        if stay.is_some() {
            missing_count += std::mem::take(&mut dropped).len();
        }
        let mut planned = self.layout.partitions[partition].clone();
        planned.target.retain(|broker| !dropped.contains(broker));
        if let Some(why) = self.hindrance(&planned) {
            for &(slot, reason) in &departing {
                self.replace(
                    partition,
                    slot,
                    self.layout.partitions[partition].source[slot],
                    reason,
                );
                stay = stay.or(Some(why));
            }
            self.layout.partitions[partition].need = None;
        } else if !dropped.is_empty() {
            dropped.iter().for_each(|broker| self.scales.add(partition, *broker, -1));
            planned.need = planned.need.or(Some(Reason::Decommission));
            self.layout.partitions[partition] = planned;
        }
        let Placed { id, topic, source, target, .. } = &self.layout.partitions[partition];
        let kept = departing.iter().filter(|(slot, _)| source[*slot] == target[*slot]);
        Some(Staying {
            reason: stay?,
            missing_count,
            id: *id,
            topic: self.layout.topics[*topic].name.clone(),
            brokers: kept.map(|(slot, _)| self.layout.brokers[source[*slot]].id).collect(),
        })
    }

    /// BAL10: how many replicas the partition gives up because too few brokers remain. One that is only down still counts.
    fn surplus(&self, partition: usize) -> usize {
        let (layout, placed) = (&*self.layout, &self.layout.partitions[partition]);
        let remaining = layout.brokers.iter().enumerate().filter(|(at, broker)| {
            broker.departure != Some(Reason::Decommission)
                && (placed.source.contains(at)
                    || (broker.is_registered && !layout.image.is_cordoned(broker.id)))
        });
        placed.source.len().saturating_sub(remaining.count()).min(placed.state.gained_count())
    }

    /// Adds replicas on the best brokers: in a new rack, with room to spare, and lightly loaded, in that order. Returns false if a broker is
    /// passed over for lack of room, and no other can take its place.
    fn add_lacking(&mut self, partition: usize) -> bool {
        let reason = Reason::ReplicationFactor;
        for _ in 0..self.layout.partitions[partition].state.lacking_count() {
            let (layout, placed) = (&*self.layout, &self.layout.partitions[partition]);
            let mut others = layout.open.iter().copied().filter(|broker| {
                !placed.target.contains(broker) && !layout.is_barred(placed, *broker)
            });
            let roomy = others
                .clone()
                .filter(|it| layout.has_room_to_add(placed, *it, reason.percent_max()));
            let best = roomy.min_by_key(|&broker| {
                let is_tight = !layout.has_room_to_add(placed, broker, TARGET_PERCENT);
                let cost = self.scales.cost_of_adding(partition, broker).to_bits();
                (layout.shares_rack(placed, placed.target.len(), broker), is_tight, cost)
            });
            let Some(broker) = best else { return others.next().is_none() };
            self.layout.partitions[partition].need = Some(reason);
            self.scales.add(partition, broker, 1);
            self.layout.add(partition, broker);
        }
        true
    }

    /// The slots whose replicas must be replaced.
    fn departing(&self, placed: &Placed<'_>) -> Vec<(usize, Reason)> {
        let (mut departing, mut stopping, mut down) = (Vec::new(), Vec::new(), Vec::new());
        for (slot, broker) in placed.source.iter().enumerate() {
            let broker = &self.layout.brokers[*broker];
            match broker.departure {
                Some(Reason::Stopping) => stopping.push(slot),
                Some(reason) => departing.push((slot, reason)),
                None if !broker.is_up => down.push(slot),
                None => {}
            }
        }
        // A stopping broker may only be restarting, so no more is copied than writes need.
        if !stopping.is_empty() {
            let remaining = placed.source.len() - stopping.len() - down.len();
            let missing = (placed.state.min_isr as usize).saturating_sub(remaining);
            let slots = stopping.into_iter().chain(down).take(missing);
            departing.extend(slots.map(|slot| (slot, Reason::Stopping)));
        }
        departing
    }

    /// Why a move to the partition's target could not start, or would never end.
    fn hindrance(&self, placed: &Placed<'_>) -> Option<StayReason> {
        let mut brokers = placed.target.iter().map(|it| &self.layout.brokers[*it]);
        let staying =
            brokers.clone().filter(|it| it.is_up && it.departure != Some(Reason::Stopping));
        // A move that is stuck, even an operator's, may wait for the very broker that must be replaced.
        let is_stuck = self.layout.usage.stuck.contains_key(&placed.id) && !mutant!(Mutant::M114);
        if placed.state.leader.is_none() {
            // The operator may give the records up, and an unclean election then needs a live replica, even an empty one.
            let is_wanted =
                placed.state.replicas.iter().any(|id| self.layout.goal.leaving.contains(id));
            let starts =
                is_wanted && !placed.state.is_copying() && brokers.all(|it| it.is_registered);
            (!starts).then_some(StayReason::NoLeader)
        } else if placed.state.is_copying() && !is_stuck {
            Some(StayReason::BeingMoved)
        } else if staying.count() < (placed.state.min_isr as usize).min(placed.target.len())
            || !brokers.all(|it| it.is_registered)
        {
            Some(StayReason::OthersDown)
        } else {
            None
        }
    }

    /// The best broker for `slot`: in a new rack, with the records already, with room to spare, and lightly loaded, in that order.
    ///
    /// If the slot is a move's target, the broker that the move leaves is the last choice, because that would undo the move.
    fn successor(
        &self,
        partition: usize,
        slot: usize,
        reason: Reason,
    ) -> Result<usize, StayReason> {
        let (layout, placed) = (&*self.layout, &self.layout.partitions[partition]);
        let mut brokers = layout.open.clone();
        let mut narrow = |keeps: &dyn Fn(usize) -> bool, otherwise| {
            brokers.retain(|broker| keeps(*broker));
            if brokers.is_empty() { Err(otherwise) } else { Ok(()) }
        };
        narrow(&|it| !placed.target.contains(&it), StayReason::NoOtherBroker)?;
        match reason {
            Reason::Racks => {
                narrow(&|it| !layout.shares_rack(placed, slot, it), StayReason::Racks)?
            }
            Reason::Decommission if self.gives_up_rack(placed, slot) => {}
            _ => narrow(&|it| layout.keeps_racks(placed, slot, it), StayReason::Racks)?,
        }
        let file_system = |broker: usize| layout.brokers[broker].file_system;
        let relieves = |it| file_system(it) != file_system(placed.target[slot]);
        narrow(&|it| reason != Reason::DiskFilling || relieves(it), StayReason::NoRoom)?;
        narrow(&|it| layout.has_room(placed, slot, it, reason.percent_max()), StayReason::NoRoom)?;
        // A stopping broker cannot wait.
        let may_try = |it| reason == Reason::Stopping || !layout.is_barred(placed, it);
        narrow(&may_try, StayReason::Cancelled)?;
        let is_target = placed.state.adding.contains(&layout.brokers[placed.source[slot]].id);
        let best = brokers.into_iter().min_by_key(|&broker| {
            let is_tight = !layout.has_room(placed, slot, broker, TARGET_PERCENT);
            // Positive numbers sort like their bits.
            let cost = self.scales.cost_of_adding(partition, broker).to_bits();
            let has_records = placed.state.removing.contains(&layout.brokers[broker].id);
            (layout.shares_rack(placed, slot, broker), has_records == is_target, is_tight, cost)
        });
        best.ok_or(StayReason::NoOtherBroker)
    }

    /// BAL2's exception: the operator removes the last brokers that could keep the partition in as many racks.
    fn gives_up_rack(&self, placed: &Placed<'_>, slot: usize) -> bool {
        let layout = &*self.layout;
        !layout.brokers.iter().enumerate().any(|(at, broker)| {
            broker.is_registered
                && broker.departure != Some(Reason::Decommission)
                && !layout.shares_rack(placed, slot, at)
                && !layout.image.is_cordoned(broker.id)
        })
    }

    fn replace(&mut self, partition: usize, slot: usize, broker: usize, reason: Reason) {
        let placed = &mut self.layout.partitions[partition];
        placed.need = Some(placed.need.map_or(reason, |other| other.min(reason)));
        self.scales.shift(partition, placed.target[slot], broker);
        self.layout.replace(partition, slot, broker);
    }
}
