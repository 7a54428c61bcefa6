//! Sizes and rates of partitions, topics and brokers, from two samples of end offsets, replica sizes and the brokers' counters.

use std::collections::HashMap;
use std::ops::Add;

use thalweg_proto::admin::v1 as proto;
use tokio::time::Instant;

/// For each second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Rates {
    pub(crate) records: f64,
    /// Growth of the leader's log. It is too low while retention or compaction shrinks the log.
    pub(crate) bytes: f64,
}

/// Unknown values are `None`. A sum is known if any of its parts is.
#[derive(Debug)]
pub(crate) struct Traffic {
    at: Instant,
    pub(crate) topics: HashMap<String, TopicTraffic>,
    /// Of the partitions that each broker leads.
    brokers: HashMap<i32, Rates>,
    /// These two leave out the internal topics.
    pub(crate) topic_count: usize,
    pub(crate) total: Option<Rates>,
    /// Of all replicas. Unknown if a broker does not respond.
    pub(crate) stored_bytes: Option<u64>,
    /// What each broker that responded has counted.
    counters: HashMap<i32, Vec<proto::TopicTraffic>>,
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
    pub(crate) rates: Option<Rates>,
    /// What all consumers together fetch.
    pub(crate) read_rates: Option<Rates>,
    /// Offsets between the logs' starts and ends, so also the markers of transactions and what compaction has removed.
    pub(crate) record_count: Option<i64>,
    pub(crate) without_leader: usize,
    /// In the partition that has most.
    pub(crate) replicas_out_of_sync: usize,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct PartitionTraffic {
    leader: i32,
    end: Option<i64>,
    pub(crate) size_bytes: Option<u64>,
    pub(crate) rates: Option<Rates>,
}

impl Traffic {
    /// `ends` has an end offset for each partition of `topics`, in their order.
    pub(super) fn new(
        topics: &[proto::TopicDescription],
        mut ends: impl Iterator<Item = Option<i64>>,
        storage: &proto::DescribeStorageResponse,
        at: Instant,
        previous: Option<&Self>,
    ) -> Self {
        let sizes = replica_sizes(storage);
        let is_complete = storage.brokers.iter().all(|broker| broker.error.is_none());
        let stored_bytes = is_complete.then(|| sizes.values().sum());
        let seconds = previous.map_or(0.0, |previous| (at - previous.at).as_secs_f64());
        let responding = storage.brokers.iter().filter(|broker| broker.error.is_none());
        let mut traffic = Self {
            at,
            topics: HashMap::new(),
            brokers: HashMap::new(),
            topic_count: 0,
            total: previous.map(|_| Rates::default()),
            stored_bytes,
            counters: responding.map(|broker| (broker.node_id, broker.topics.clone())).collect(),
        };
        for topic in topics {
            let before = previous.and_then(|previous| previous.topics.get(&topic.name));
            let before = before.filter(|before| before.id == topic.topic_id);
            let partitions = topic.partitions.iter().enumerate().map(|(index, partition)| {
                let leader = partition.leader;
                let size_bytes =
                    sizes.get(&(topic.name.as_str(), partition.partition, leader)).copied();
                let now = PartitionTraffic {
                    leader,
                    end: ends.next().flatten(),
                    size_bytes,
                    rates: None,
                };
                let before = before.and_then(|before| before.partitions.get(index));
                PartitionTraffic {
                    rates: before.and_then(|before| now.since(before, seconds)),
                    ..now
                }
            });
            traffic.add(topic, partitions.collect());
        }
        if let Some(previous) = previous {
            traffic.add_reads(previous, seconds);
        }
        traffic
    }

    fn add_reads(&mut self, previous: &Self, seconds: f64) {
        self.topics.values_mut().for_each(|topic| topic.read_rates = Some(Rates::default()));
        for (broker, topics) in &self.counters {
            let Some(earlier) = previous.counters.get(broker) else { continue };
            for now in topics {
                let before = earlier
                    .binary_search_by(|it| it.topic.cmp(&now.topic))
                    .ok()
                    .map(|at| &earlier[at]);
                // A broker's counters start from zero when it restarts.
                let since = |count: fn(&proto::TopicTraffic) -> u64| {
                    count(now).saturating_sub(before.map_or(0, count)) as f64 / seconds
                };
                let rates =
                    Rates { records: since(|it| it.records_out), bytes: since(|it| it.bytes_out) };
                if let Some(sum) =
                    self.topics.get_mut(&now.topic).and_then(|it| it.read_rates.as_mut())
                {
                    *sum = *sum + rates;
                }
            }
        }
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

    /// Of the partitions that it leads. Unknown in the first round.
    pub(crate) fn of_broker(&self, id: i32) -> Option<Rates> {
        self.total.map(|_| self.brokers.get(&id).copied().unwrap_or_default())
    }

    pub(crate) fn partition(&self, topic: &str, partition: i32) -> Option<&PartitionTraffic> {
        self.topics.get(topic)?.partitions.get(usize::try_from(partition).ok()?)
    }

    fn add(&mut self, topic: &proto::TopicDescription, partitions: Vec<PartitionTraffic>) {
        for partition in &partitions {
            if let Some(rates) = partition.rates {
                let of_broker = self.brokers.entry(partition.leader).or_default();
                *of_broker = *of_broker + rates;
            }
        }
        let rates = partitions.iter().filter_map(|partition| partition.rates).reduce(Add::add);
        if !topic.internal {
            self.topic_count += 1;
            self.total = self.total.map(|total| total + rates.unwrap_or_default());
        }
        let described = || topic.partitions.iter();
        let summed = TopicTraffic {
            id: topic.topic_id.clone(),
            is_internal: topic.internal,
            size_bytes: partitions
                .iter()
                .filter_map(|partition| partition.size_bytes)
                .reduce(Add::add),
            archived_bytes: described()
                .filter_map(|it| Some(it.archive?.size_bytes))
                .reduce(Add::add),
            replica_count: described().next().map_or(0, |partition| partition.replication_factor()),
            rates,
            record_count: None,
            read_rates: None,
            partitions,
            without_leader: described().filter(|partition| partition.leader < 0).count(),
            replicas_out_of_sync: described().map(|it| it.missing_count()).max().unwrap_or(0),
        };
        self.topics.insert(topic.name.clone(), summed);
    }
}

impl PartitionTraffic {
    fn since(&self, before: &Self, seconds: f64) -> Option<Rates> {
        let records = (self.end? - before.end?).max(0);
        // Another leader's replica can have another size.
        let sizes = self.size_bytes.zip(before.size_bytes).filter(|_| self.leader == before.leader);
        let bytes = sizes.map_or(0, |(now, before)| now.saturating_sub(before));
        Some(Rates { records: records as f64 / seconds, bytes: bytes as f64 / seconds })
    }
}

impl Add for Rates {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { records: self.records + other.records, bytes: self.bytes + other.bytes }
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
mod tests {
    use std::time::Duration;

    use super::*;

    /// One partition on broker 1, two seconds after `previous`.
    fn look(id: &str, end: Option<i64>, size_bytes: u64, previous: Option<&Traffic>) -> Traffic {
        let partitions = vec![proto::PartitionDescription { leader: 1, ..Default::default() }];
        let topic = proto::TopicDescription {
            name: "t".into(),
            topic_id: id.into(),
            partitions,
            ..Default::default()
        };
        let partition = Some(proto::TopicPartition { topic: "t".into(), partition: 0 });
        let replicas = vec![proto::ReplicaSize { partition, size_bytes }];
        let topics = vec![proto::TopicTraffic {
            topic: "t".into(),
            bytes_out: 3 * size_bytes,
            ..Default::default()
        }];
        let brokers =
            vec![proto::BrokerStorage { node_id: 1, replicas, topics, ..Default::default() }];
        let storage = proto::DescribeStorageResponse { brokers, ..Default::default() };
        let at =
            previous.map_or_else(Instant::now, |previous| previous.at + Duration::from_secs(2));
        Traffic::new(&[topic], [end].into_iter(), &storage, at, previous)
    }

    #[test]
    fn a_rate_needs_two_looks_at_the_same_topic() {
        let first = look("a", Some(10), 1000, None);
        assert_eq!(
            (first.total, first.topics["t"].rates, first.stored_bytes),
            (None, None, Some(1000))
        );
        let second = look("a", Some(30), 5000, Some(&first));
        let rates = Rates { records: 10.0, bytes: 2000.0 };
        assert_eq!((second.total, second.brokers[&1]), (Some(rates), rates));
        assert_eq!(second.topics["t"].read_rates, Some(Rates { records: 0.0, bytes: 6000.0 }));
        assert_eq!(look("recreated", Some(90), 9000, Some(&second)).topics["t"].rates, None);
        assert_eq!(look("a", None, 9000, Some(&second)).topics["t"].rates, None);
    }

    #[test]
    fn a_log_that_shrinks_has_no_negative_rate() {
        let first = look("a", Some(10), 1000, None);
        assert_eq!(look("a", Some(4), 10, Some(&first)).total, Some(Rates::default()));
    }
}
