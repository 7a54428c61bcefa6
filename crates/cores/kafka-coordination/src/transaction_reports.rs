//! DescribeTransactions and ListTransactions (KIP-664).

use std::sync::Arc;

use thalweg_kafka_codec::KafkaString;
use thalweg_kafka_codec::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
    ListTransactionsResponse, describe_transactions, list_transactions,
};
use thalweg_txn_core::request::List;
use thalweg_txn_core::response::{Described, ListedTransaction};
use thalweg_types::{ProducerId, TopicPartition};

use crate::{Cores, To, text};

impl<C: Cores> To<'_, C> {
    pub(crate) async fn describe_transactions(
        self,
        request: DescribeTransactionsRequest,
    ) -> DescribeTransactionsResponse {
        let ids = request.transactional_ids.iter().map(|id| text(id).into()).collect();
        let found = self.cores.describe_transactions(ids).await;
        let states = found.into_iter().map(|(id, found)| describe_transactions::TransactionState {
            transactional_id: id.shared().into(),
            ..match found {
                Ok(found) => described(&found),
                Err(refusal) => describe_transactions::TransactionState {
                    error_code: refusal.code().code(),
                    ..Default::default()
                },
            }
        });
        DescribeTransactionsResponse { transaction_states: states.collect(), ..Default::default() }
    }

    pub(crate) async fn list_transactions(
        self,
        request: ListTransactionsRequest,
    ) -> ListTransactionsResponse {
        let filter = List {
            states: request.state_filters.iter().map(text).collect(),
            producer_ids: Arc::new(
                request.producer_id_filters.into_iter().map(ProducerId).collect(),
            ),
            duration_ms: u64::try_from(request.duration_filter).ok(),
            pattern: request.transactional_id_pattern.filter(|it| !it.is_empty()).map(Into::into),
        };
        let listed = match self.cores.list_transactions(filter).await {
            Ok(listed) => listed,
            Err(code) => {
                return ListTransactionsResponse { error_code: code.code(), ..Default::default() };
            }
        };
        let state = |one: ListedTransaction| list_transactions::TransactionState {
            transactional_id: one.id.shared().into(),
            producer_id: one.producer_id.0,
            transaction_state: one.state.name().into(),
        };
        let unknown = listed.unknown_states.into_iter().map(KafkaString::from);
        ListTransactionsResponse {
            unknown_state_filters: unknown.collect(),
            transaction_states: listed.transactions.into_iter().map(state).collect(),
            ..Default::default()
        }
    }
}

fn described(found: &Described) -> describe_transactions::TransactionState {
    let topic = |of_topic: &[TopicPartition]| describe_transactions::TopicData {
        topic: (&of_topic[0].topic).into(),
        partitions: of_topic.iter().map(|at| at.partition.0).collect(),
    };
    let by_topic = found.partitions.chunk_by(|one, other| one.topic == other.topic);
    describe_transactions::TransactionState {
        transaction_state: found.state.name().into(),
        transaction_timeout_ms: found.timeout_ms,
        transaction_start_time_ms: found.started_at.0,
        producer_id: found.producer.id.0,
        producer_epoch: found.producer.epoch.0,
        topics: by_topic.map(topic).collect(),
        ..Default::default()
    }
}
