//! Sizes and rates of partitions, topics and brokers, from two samples of the brokers' counters, end offsets and replica sizes.

use std::collections::HashMap;
use std::iter::Sum;
use std::ops::Add;

use thalweg_doctor::Facts;
use thalweg_proto::admin::v1 as proto;
use tokio::time::Instant;

use super::counters::{Counters, Flow};

/// For each second. The default is unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Rates {
    pub(crate) records: Option<f64>,
    pub(crate) bytes: Option<f64>,
}

/// Unknown values are `None`. A sum is known only if all its parts are.
#[derive(Debug)]
pub(crate) struct Traffic {
    at: Instant,
    pub(crate) topics: HashMap<String, TopicTraffic>,
    /// What each broker has appended as a leader.
    brokers: HashMap<i32, Rates>,
    /// These two leave out the internal topics.
    pub(crate) topic_count: usize,
    pub(crate) total: Rates,
    /// Of all replicas on live brokers. Unknown if one does not respond.
    pub(crate) stored_bytes: Option<u64>,
    counters: Counters,
}

#[derive(Debug)]
pub(crate) struct TopicTraffic {
    pub(super) id: String,
    pub(crate) is_internal: bool,
    pub(crate) partitions: Vec<PartitionTraffic>,
    pub(crate) replica_count: usize,
    /// Of the leaders' replicas.
    pub(crate) size_bytes: Option<u64>,
    /// In the bucket. `None` unless the topic is tiered.
    pub(crate) archived_bytes: Option<u64>,
    pub(crate) rates: Rates,
    /// What all consumers together fetch.
    pub(crate) read_rates: Rates,
    /// Offsets between the logs' starts and ends, so also the markers of transactions and what compaction has removed.
    pub(crate) record_count: Option<i64>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct PartitionTraffic {
    end: Option<i64>,
    pub(crate) size_bytes: Option<u64>,
    pub(crate) record_rate: Option<f64>,
}

impl Traffic {
    /// `ends` has an end offset for each partition of the facts' topics, in their order, as of `at`.
    pub(super) fn new(
        facts: &Facts,
        mut ends: impl Iterator<Item = Option<i64>>,
        at: Instant,
        previous: Option<&Self>,
    ) -> Self {
        let sizes = replica_sizes(&facts.storage);
        let is_complete = facts.storage.brokers.iter().all(|broker| broker.error.is_none());
        let seconds = previous.map_or(0.0, |previous| (at - previous.at).as_secs_f64());
        let counters = Counters::new(facts);
        let nothing = if previous.is_some() { Rates::ZERO } else { Rates::default() };
        let mut traffic = Self {
            at,
            topics: HashMap::new(),
            brokers: counters.responding().map(|id| (id, nothing)).collect(),
            topic_count: 0,
            total: nothing,
            stored_bytes: is_complete.then(|| sizes.values().sum()),
            counters,
        };
        for topic in &facts.topics {
            let before = previous.and_then(|previous| previous.topics.get(&topic.name));
            let is_recreated = before.is_some_and(|before| before.id != topic.topic_id);
            let before = before.filter(|_| !is_recreated);
            let partitions = topic.partitions.iter().enumerate().map(|(index, partition)| {
                let replica = (topic.name.as_str(), partition.partition, partition.leader);
                let end = ends.next().flatten();
                let end_before = before.and_then(|before| before.partitions.get(index)?.end);
                let records = end.zip(end_before).map(|(end, before)| (end - before).max(0));
                let record_rate = records.map(|records| records as f64 / seconds);
                PartitionTraffic { end, size_bytes: sizes.get(&replica).copied(), record_rate }
            });
            let earlier = previous.map(|previous| &previous.counters);
            let mut flows = earlier.map(|it| traffic.counters.since(it, &topic.name));
            if is_recreated {
                // The brokers count by name, so they may or may not have begun again.
                flows.iter_mut().flatten().for_each(|(_, flow)| *flow = None);
            }
            traffic.add(topic, partitions.collect(), flows.as_deref());
        }
        traffic
    }

    /// `starts` has a start offset for each partition of `topics`, in their order.
    pub(super) fn count_records(
        &mut self,
        topics: &[proto::TopicDescription],
        mut starts: impl Iterator<Item = Option<i64>>,
    ) {
        for topic in topics {
            let Some(traffic) = self.topics.get_mut(&topic.name) else { return };
            let counts = traffic.partitions.iter().map(|partition| {
                let start = starts.next()??;
                Some((partition.end? - start).max(0))
            });
            // Collect first, so that every partition consumes its start offset even after an unknown one.
            traffic.record_count = counts.collect::<Vec<_>>().into_iter().sum();
        }
    }

    pub(crate) fn of_broker(&self, id: i32) -> Rates {
        self.brokers.get(&id).copied().unwrap_or_default()
    }

    pub(crate) fn partition(&self, topic: &str, partition: i32) -> Option<&PartitionTraffic> {
        self.topics.get(topic)?.partitions.get(usize::try_from(partition).ok()?)
    }

    /// `flows` is `None` in the first round.
    fn add(
        &mut self,
        topic: &proto::TopicDescription,
        partitions: Vec<PartitionTraffic>,
        flows: Option<&[(i32, Option<Flow>)]>,
    ) {
        let by_offsets: Option<f64> = partitions.iter().map(|it| it.record_rate).sum();
        // If no end offset has moved, a counter that is missing has counted nothing.
        let written = |flow: Option<Flow>| match flow {
            None if by_offsets == Some(0.0) => Rates::ZERO,
            _ => Rates::written(flow),
        };
        for (id, flow) in flows.into_iter().flatten() {
            self.brokers.entry(*id).and_modify(|sum| *sum = *sum + written(*flow));
        }
        let sum = |part: &dyn Fn(Option<Flow>) -> Rates| -> Rates {
            flows.map(|all| all.iter().map(|(_, flow)| part(*flow)).sum()).unwrap_or_default()
        };
        // The end offsets outlast a leader, but say nothing about bytes.
        let counted = sum(&written);
        let rates = Rates { records: counted.records.or(by_offsets), ..counted };
        if !topic.internal {
            self.topic_count += 1;
            self.total = self.total + rates;
        }
        let described = || topic.partitions.iter();
        let summed = TopicTraffic {
            id: topic.topic_id.clone(),
            is_internal: topic.internal,
            size_bytes: partitions.iter().map(|partition| partition.size_bytes).sum(),
            archived_bytes: described()
                .filter_map(|it| Some(it.archive?.size_bytes))
                .reduce(Add::add),
            replica_count: described().next().map_or(0, |it| it.replication_factor()),
            rates,
            read_rates: sum(&Rates::read),
            record_count: None,
            partitions,
        };
        self.topics.insert(topic.name.clone(), summed);
    }
}

impl Rates {
    const ZERO: Self = Self { records: Some(0.0), bytes: Some(0.0) };

    fn written(flow: Option<Flow>) -> Self {
        Self { records: flow.map(|it| it[0]), bytes: flow.map(|it| it[1]) }
    }

    fn read(flow: Option<Flow>) -> Self {
        Self { records: flow.map(|it| it[2]), bytes: flow.map(|it| it[3]) }
    }
}

impl Add for Rates {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let add = |one: Option<f64>, other: Option<f64>| Some(one? + other?);
        Self { records: add(self.records, other.records), bytes: add(self.bytes, other.bytes) }
    }
}

impl Sum for Rates {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::ZERO, Add::add)
    }
}

/// By topic, partition and broker.
fn replica_sizes(storage: &proto::DescribeStorageResponse) -> HashMap<(&str, i32, i32), u64> {
    let replicas = storage.brokers.iter().flat_map(|broker| {
        broker.replicas.iter().filter_map(|replica| {
            let partition = replica.partition.as_ref()?;
            Some((
                (partition.topic.as_str(), partition.partition, broker.node_id),
                replica.size_bytes,
            ))
        })
    });
    replicas.collect()
}

#[cfg(test)]
mod tests;
