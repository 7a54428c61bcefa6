//! Fetch requests within the memory budget, and their responses.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_kafka_codec::messages::fetch::{FetchPartition, PartitionData};
use thalweg_kafka_codec::messages::{FetchRequest, FetchResponse};
use thalweg_types::{
    ErrorCode, IsolationLevel, Moment, NodeId, Offset, PartitionIndex, TopicId, TopicName,
    TopicPartition,
};

use super::session::Wanted;
use super::{Failure, Fetches, Flight, Request};
use crate::wire::{Token, clamped, error_code};

/// How many fetches of a partition are buffered at most, if its share of memory allows that many.
const FETCHES_AHEAD_MAX: usize = 4;

/// The longest wait of a fetch that leaves out a partition which may need records at any moment.
const SHORT_WAIT_MS: u64 = 50;

/// What could be fetched from one node.
#[derive(Default)]
struct Plan {
    partitions: Vec<TopicPartition>,
    /// A partition is full and will be drained soon. A long poll without it would stall it.
    must_wait: bool,
    omits_some: bool,
}

impl Fetches {
    pub(super) fn reads(&mut self, now: Moment) -> Vec<(Token, Request)> {
        let share_bytes = self.share_bytes();
        let useful_bytes = share_bytes.min(self.config.partition_bytes_max);
        let mut plans: Vec<_> = self.plans(now).into_iter().collect();
        // If memory is short, the node that has waited longest gets it.
        plans.sort_by_key(|(node, _)| self.sessions.get(node).map(|session| session.asked));
        let wanted_count: usize = plans.iter().map(|(_, plan)| plan.partitions.len()).sum();
        if self.free_bytes() < useful_bytes.saturating_mul(wanted_count) {
            self.evict(share_bytes);
        }
        let mut requests = Vec::new();
        let mut free_bytes = self.free_bytes();
        for (node, plan) in plans {
            self.is_starved |= plan.must_wait || plan.omits_some || free_bytes < useful_bytes;
            if plan.must_wait || plan.partitions.is_empty() || free_bytes < useful_bytes {
                continue;
            }
            let bytes = useful_bytes.saturating_mul(plan.partitions.len());
            let bytes = bytes.min(free_bytes).min(self.config.fetch_bytes_max);
            free_bytes -= bytes;
            requests.push(self.read(node, plan, bytes));
        }
        requests
    }

    fn plans(&self, now: Moment) -> BTreeMap<NodeId, Plan> {
        let busy: BTreeSet<NodeId> =
            self.flights.values().filter_map(|flight| Some(flight.fetch?.0)).collect();
        let (share_bytes, depth_bytes) = (self.share_bytes(), self.depth_bytes());
        let mut plans = BTreeMap::<NodeId, Plan>::new();
        for (partition, slot) in &self.slots {
            let Some(node) = slot.source(now).filter(|node| !busy.contains(node)) else { continue };
            if self.paused.contains(partition) {
                continue;
            }
            let plan = plans.entry(node).or_default();
            if !slot.may_ask(now) || slot.place.buffer().is_none() || slot.needs_validation() {
                // It is about to become readable, and should not have to sit out a long poll.
                plan.omits_some = true;
                continue;
            }
            let buffered = slot.buffered_bytes();
            let is_full = buffered >= depth_bytes;
            if slot.is_held && (is_full || buffered + self.config.partition_bytes_max > share_bytes)
            {
                plan.omits_some = true;
            } else if is_full {
                plan.must_wait = true;
            } else {
                plan.partitions.push(partition.clone());
            }
        }
        plans
    }

    fn read(&mut self, node: NodeId, mut plan: Plan, bytes: usize) -> (Token, Request) {
        plan.partitions
            .sort_by_cached_key(|partition| self.slots.get(partition).map(|slot| slot.served));
        let token = self.fly(&plan.partitions, Some((node, bytes)));
        let want = |partition: TopicPartition| {
            let slot = self.slots.get(&partition)?;
            let fetch = FetchPartition {
                partition: partition.partition.0,
                current_leader_epoch: slot.leader.epoch.0,
                fetch_offset: slot.place.buffer()?.fetched.offset.0,
                partition_max_bytes: clamped(self.config.partition_bytes_max),
                ..Default::default()
            };
            Some((partition, Wanted { topic_id: slot.leader.topic_id, fetch }))
        };
        let wanted: Vec<_> = plan.partitions.into_iter().filter_map(want).collect();
        let by_name = wanted.iter().any(|(_, wanted)| wanted.topic_id.is_zero());
        let wait_ms_max = if plan.omits_some { SHORT_WAIT_MS } else { u64::MAX };
        let session = self.sessions.entry(node).or_default();
        session.asked = token;
        let request = FetchRequest {
            max_wait_ms: clamped(self.config.wait_ms_max.min(wait_ms_max)),
            min_bytes: clamped(self.config.fetch_bytes_min.min(bytes)),
            max_bytes: clamped(bytes),
            isolation_level: i8::from(self.config.isolation == IsolationLevel::ReadCommitted),
            rack_id: self.config.rack.as_str().into(),
            ..session.request(wanted)
        };
        (token, Request::Fetch { node, request, by_name })
    }

    /// Drops the batches of partitions that are not being read and hold more than their share, or they could starve all others.
    fn evict(&mut self, share_bytes: usize) {
        for slot in self.slots.values_mut().filter(|slot| !slot.has_turn) {
            if slot.buffered_bytes() > share_bytes
                && let Some(buffer) = slot.place.buffer_mut()
            {
                buffer.rewind();
                slot.flight = None;
            }
        }
    }

    fn free_bytes(&self) -> usize {
        let reserved: usize =
            self.flights.values().filter_map(|flight| Some(flight.fetch?.1)).sum();
        self.config.memory_bytes.saturating_sub(reserved + self.buffered_bytes())
    }

    fn share_bytes(&self) -> usize {
        (self.config.memory_bytes / self.slots.len().max(1)).max(1)
    }

    /// A partition with this much buffered is not fetched.
    pub(super) fn depth_bytes(&self) -> usize {
        self.share_bytes().min(self.config.partition_bytes_max.saturating_mul(FETCHES_AHEAD_MAX))
    }

    pub(super) fn on_fetch(
        &mut self,
        token: Token,
        flight: &Flight,
        response: FetchResponse,
        now: Moment,
    ) {
        let Some((node, _)) = flight.fetch else { return };
        if response.error_code != ErrorCode::None.code() {
            return self.on_lost(token, flight, now);
        }
        self.sessions.entry(node).or_default().on_response(&response);
        let names: BTreeMap<TopicId, &TopicName> =
            flight.partitions.iter().map(|(partition, id)| (*id, &partition.topic)).collect();
        for topic in response.responses {
            let name = if topic.topic_id.is_zero() {
                TopicName::new(&topic.topic).ok()
            } else {
                names.get(&TopicId(topic.topic_id)).map(|name| (*name).clone())
            };
            let Some(name) = name else { continue };
            for fetched in topic.partitions {
                let index = PartitionIndex(fetched.partition_index);
                let partition = TopicPartition { topic: name.clone(), partition: index };
                self.on_partition(&partition, (token, node), &fetched, now);
            }
        }
    }

    fn on_partition(
        &mut self,
        partition: &TopicPartition,
        (token, node): (Token, NodeId),
        fetched: &PartitionData,
        now: Moment,
    ) {
        let reads_committed = self.config.isolation == IsolationLevel::ReadCommitted;
        let preferred_until = now.saturating_add_ms(self.config.preferred_replica_ms);
        let Some(slot) = self.answered(partition, token) else { return };
        let Some(buffer) = slot.place.buffer_mut() else { return };
        match error_code(fetched.error_code) {
            ErrorCode::None => {}
            // A follower may be behind, and buffered records are still good.
            ErrorCode::OffsetOutOfRange
                if slot.leader.node != Some(node) || buffer.size_bytes() > 0 =>
            {
                return self.refused(partition, ErrorCode::OffsetNotAvailable, now);
            }
            // The position is from a later leader than this one, which may not know yet that it was replaced.
            ErrorCode::OffsetOutOfRange
                if (0..buffer.fetched.epoch.0).contains(&slot.leader.epoch.0) =>
            {
                self.is_metadata_stale = true;
                return self.fail(partition, Failure::Refused(ErrorCode::UnknownLeaderEpoch), now);
            }
            ErrorCode::OffsetOutOfRange => {
                let position = buffer.fetched.offset;
                return self.go_astray(partition, position, now);
            }
            code => return self.refused(partition, code, now),
        }
        let end = if reads_committed { fetched.last_stable_offset } else { fetched.high_watermark };
        slot.end = (end >= 0).then_some(Offset(end)).or(slot.end);
        if fetched.preferred_read_replica >= 0 {
            slot.preferred = Some((NodeId(fetched.preferred_read_replica), preferred_until));
        }
        let aborted = fetched.aborted_transactions.as_deref().filter(|_| reads_committed);
        let before = buffer.fetched;
        let filled = buffer.fill(&fetched.records, aborted.unwrap_or_default());
        if buffer.fetched != before {
            (slot.served, buffer.validated_in) = (token, slot.leader.epoch);
        }
        match filled {
            Ok(()) => self.settle(partition),
            Err(failure) => self.fail(partition, failure, now),
        }
    }
}
