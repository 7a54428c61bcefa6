//! Producers and their transactions (KIP-664).

use std::time::Duration;

use thalweg_kafka_codec::messages::describe_producers::{ProducerState, TopicRequest};
use thalweg_kafka_codec::messages::describe_transactions::TransactionState;
use thalweg_kafka_codec::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest,
    ListTransactionsRequest,
};
use thalweg_types::{Offset, Timestamp, TopicPartition};

use super::items::{
    by_partition, by_topic, check, check_code, keys, names, partitions, present, wire_names,
};
use super::rounds::{Effect, Target};
use super::{Admin, Results};
use crate::Error;

/// What a partition knows about one producer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerDescription {
    /// Its producer id.
    pub id: i64,
    /// Its epoch.
    pub epoch: i32,
    /// The sequence number of its last record.
    pub last_sequence: Option<i32>,
    /// The time of its last batch.
    pub last_timestamp: Option<Timestamp>,
    /// Where its open transaction begins, if it has one.
    pub transaction_start: Option<Offset>,
}

/// One line of the list of transactional ids.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionListing {
    /// The transactional id.
    pub id: String,
    /// The id of its producer.
    pub producer_id: i64,
    /// Its state in Kafka's spelling, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
}

/// A transactional id as its coordinator describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDescription {
    /// Its state in Kafka's spelling, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
    /// The id of its producer.
    pub producer_id: i64,
    /// The epoch of its producer.
    pub producer_epoch: i16,
    /// The producer's `transaction.timeout.ms`.
    pub timeout: Duration,
    /// When its last transaction began.
    pub started_at: Option<Timestamp>,
    /// The partitions of its open transaction.
    pub partitions: Vec<TopicPartition>,
}

impl Admin {
    /// The idempotent and transactional producers that each partition's leader remembers.
    pub async fn describe_producers(
        &self,
        partitions: &[TopicPartition],
    ) -> Results<TopicPartition, Vec<ProducerDescription>> {
        let topic = |name, partition_indexes| TopicRequest { name, partition_indexes };
        self.each(
            Effect::Read,
            keys(partitions),
            |at| Target::Leader(at.clone()),
            |partitions, _| DescribeProducersRequest {
                topics: by_topic(partitions, |index, ()| index, topic),
            },
            |response, _| {
                let topics =
                    response.topics.into_iter().map(|topic| (topic.name, topic.partitions));
                by_partition(topics, |it| {
                    let producers = it.active_producers.iter().map(producer).collect();
                    (
                        it.partition_index,
                        check(it.error_code, &it.error_message).map(|()| producers),
                    )
                })
            },
        )
        .await
    }

    /// All transactional ids that the user may see, sorted. It fails unless every node answers.
    pub async fn list_transactions(&self) -> Result<Vec<TransactionListing>, Error> {
        let listed = self.of_all_nodes(ListTransactionsRequest::default, |response| {
            check_code(response.error_code)?;
            let listed = response.transaction_states.into_iter().map(|it| TransactionListing {
                id: it.transactional_id.to_string(),
                producer_id: it.producer_id,
                state: it.transaction_state.to_string(),
            });
            Ok(listed.collect())
        });
        let mut listed = listed.await?;
        listed.sort_by(|one, other| one.id.cmp(&other.id));
        listed.dedup_by(|one, other| one.id == other.id);
        Ok(listed)
    }

    /// Describes transactional ids. A missing one fails with the code `TransactionalIdNotFound`.
    pub async fn describe_transactions(
        &self,
        ids: &[&str],
    ) -> Results<String, TransactionDescription> {
        self.each(
            Effect::Read,
            names(ids),
            |id| Target::Transaction(id.clone()),
            |ids, _| DescribeTransactionsRequest { transactional_ids: wire_names(ids) },
            |response, _| {
                let states = response.transaction_states.into_iter();
                Ok(states.map(|it| (it.transactional_id.to_string(), transaction(it))).collect())
            },
        )
        .await
    }

    /// Aborts the open transaction of an id, and fences its producer.
    pub async fn fence_producer(&self, transactional_id: &str) -> Result<(), Error> {
        let request = |_| InitProducerIdRequest {
            transactional_id: Some(transactional_id.into()),
            transaction_timeout_ms: self.server_timeout_ms().max(1),
            ..Default::default()
        };
        let target = Target::Transaction(transactional_id.to_owned());
        self.one(Effect::Write, target, request, |response| check_code(response.error_code)).await
    }
}

fn producer(state: &ProducerState) -> ProducerDescription {
    ProducerDescription {
        id: state.producer_id,
        epoch: state.producer_epoch,
        last_sequence: present(state.last_sequence),
        last_timestamp: present(state.last_timestamp).map(Timestamp),
        transaction_start: present(state.current_txn_start_offset).map(Offset),
    }
}

fn transaction(state: TransactionState) -> Result<TransactionDescription, Error> {
    check_code(state.error_code)?;
    Ok(TransactionDescription {
        state: state.transaction_state.to_string(),
        producer_id: state.producer_id,
        producer_epoch: state.producer_epoch,
        timeout: Duration::from_millis(u64::try_from(state.transaction_timeout_ms).unwrap_or(0)),
        started_at: present(state.transaction_start_time_ms).map(Timestamp),
        partitions: partitions(state.topics.into_iter().map(|it| (it.topic, it.partitions)))?,
    })
}
