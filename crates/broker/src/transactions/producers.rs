//! The producers of partitions led here, for operators (KIP-664).

use std::cmp::Reverse;

use thalweg_routes::{PartitionProducers, ProducerFilter, ProducerStatus};
use thalweg_rpc::Error;
use thalweg_types::TopicPartition;

use crate::broker::{Broker, TopicRef};
use crate::error::FetchError;

/// Of one partition in an answer. Each takes about 40 bytes.
const PARTITION_PRODUCERS_MAX: usize = 100_000;

/// Once an answer holds so many, its remaining partitions are refused.
const ANSWER_PRODUCERS_MAX: usize = 500_000;

impl Broker {
    /// One result for each partition, in their order. `listener` says by which of its addresses another leader is named.
    pub fn describe_producers(
        &self,
        partitions: &[TopicPartition],
        filter: ProducerFilter,
        listener: &str,
    ) -> Vec<Result<PartitionProducers, Error>> {
        let mut count = 0;
        let describe = |at| {
            if count >= ANSWER_PRODUCERS_MAX {
                return Err(Error::invalid_request(format!(
                    "the answer is full: at most {ANSWER_PRODUCERS_MAX} producers; ask for fewer \
                     partitions"
                )));
            }
            let found = self.producers_of(at, filter);
            let mut found = found.map_err(|error| self.unreadable(&error, at, listener))?;
            keep_most_telling(&mut found.producers, PARTITION_PRODUCERS_MAX);
            count += found.producers.len();
            Ok(found)
        };
        partitions.iter().map(describe).collect()
    }

    fn producers_of(
        &self,
        at: &TopicPartition,
        filter: ProducerFilter,
    ) -> Result<PartitionProducers, FetchError> {
        let partition = self.partition(&TopicRef::Name(at.topic.as_str()), at.partition)?;
        Ok(partition.producers(filter)?)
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
