//! The producers of partitions hosted here, for operators (KIP-664).

use std::cmp::Reverse;

use thalweg_routes::{PartitionProducers, ProducerFilter, ProducerStatus};
use thalweg_rpc::Error;
use thalweg_types::{LeaderEpoch, TopicPartition};

use crate::broker::{Broker, TopicRef};
use crate::error::FetchError;
use crate::partition::Partition;

/// Most producers of one partition in a response. Each takes about 40 bytes.
const PARTITION_PRODUCERS_MAX: usize = 100_000;

/// Once a response holds this many producers, its remaining partitions are refused.
const ANSWER_PRODUCERS_MAX: usize = 500_000;

impl Broker {
    /// One result for each partition, in request order. A leader hint gives the leader's address on `listener`.
    pub fn describe_producers(
        &self,
        partitions: &[TopicPartition],
        filter: ProducerFilter,
        listener: &str,
    ) -> Vec<Result<PartitionProducers, Error>> {
        self.describe_each(partitions, listener, |partition| {
            partition.view(LeaderEpoch::NONE)?;
            Ok(partition.producers(filter))
        })
    }

    /// Like [`Broker::describe_producers`], but followers respond too, as in Kafka: `kafka-transactions find-hanging --broker-id` asks for
    /// every replica of a broker.
    pub(crate) fn describe_producers_of_replicas(
        &self,
        partitions: &[TopicPartition],
        listener: &str,
    ) -> Vec<Result<PartitionProducers, Error>> {
        self.describe_each(partitions, listener, |replica| {
            Ok(replica.producers(ProducerFilter::All))
        })
    }

    fn describe_each(
        &self,
        partitions: &[TopicPartition],
        listener: &str,
        producers_of: impl Fn(&Partition) -> Result<PartitionProducers, FetchError>,
    ) -> Vec<Result<PartitionProducers, Error>> {
        let find = |at: &TopicPartition| {
            let partition = self.partition(&TopicRef::Name(at.topic.as_str()), at.partition)?;
            producers_of(&partition)
        };
        let mut count = 0;
        let describe = |at| {
            if count >= ANSWER_PRODUCERS_MAX {
                return Err(Error::invalid_request(format!(
                    "the answer is full: at most {ANSWER_PRODUCERS_MAX} producers; ask for fewer \
                     partitions"
                )));
            }
            let mut found = find(at).map_err(|error| self.unreadable(&error, at, listener))?;
            keep_most_telling(&mut found.producers, PARTITION_PRODUCERS_MAX);
            count += found.producers.len();
            Ok(found)
        };
        partitions.iter().map(describe).collect()
    }
}

/// Keeps those with an open transaction, then those that wrote last, and sorts them by id.
fn keep_most_telling(producers: &mut Vec<ProducerStatus>, count_max: usize) {
    if producers.len() > count_max {
        let rank =
            |it: &ProducerStatus| Reverse((it.transaction_start.is_some(), it.last_timestamp));
        producers.select_nth_unstable_by_key(count_max, rank);
        producers.truncate(count_max);
    }
    producers.sort_unstable_by_key(|it| it.id);
}

#[cfg(test)]
mod tests {
    use thalweg_types::{CoordinatorEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

    use super::*;

    #[test]
    fn a_long_list_keeps_open_transactions_and_recent_producers() {
        let status = |id| ProducerStatus {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            last_sequence: Sequence(0),
            last_timestamp: Timestamp(id),
            coordinator_epoch: CoordinatorEpoch::NONE,
            transaction_start: (id == 1).then_some(Offset(0)),
        };
        let mut producers = (0..10).rev().map(status).collect();
        keep_most_telling(&mut producers, 3);
        assert_eq!(producers, [1, 8, 9].map(status));
    }
}
