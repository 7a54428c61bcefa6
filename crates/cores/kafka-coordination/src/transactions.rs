//! The calls of a transactional producer, and the verifications of brokers, translated for `txn-core`.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use thalweg_kafka_codec::ApiKey;
use thalweg_kafka_codec::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult, AddPartitionsToTxnTransaction,
};
use thalweg_kafka_codec::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse, InitProducerIdRequest,
    InitProducerIdResponse,
};
use thalweg_txn_core::request::{AddPartitions, End, InitProducer};
use thalweg_txn_core::{Producer, Refusal, Request, Response};
use thalweg_types::{
    ErrorCode, OFFSETS_TOPIC, PartitionIndex, ProducerEpoch, ProducerId, TopicName, TopicPartition,
    TransactionProtocol, TransactionResult,
};

use crate::{Cores, To, dialect, text};

/// First version of AddPartitionsToTxn that is sent by nodes. No Kafka listener offers it.
const FROM_NODES_SINCE: i16 = 4;

/// The core answered with the response of another call.
pub const ANOTHER_RESPONSE: Refusal = Refusal::NotServed(ErrorCode::UnknownServerError);

/// The id and epoch in a response that has no producer.
const NOBODY: Producer = Producer { id: ProducerId::NONE, epoch: ProducerEpoch::NONE };

impl<C: Cores> To<'_, C> {
    pub(crate) async fn init_producer(
        self,
        request: InitProducerIdRequest,
    ) -> InitProducerIdResponse {
        let given = async {
            let request = Request::InitProducer(init_request(request)?);
            match self.cores.ask_transaction(request).await {
                Response::InitProducer(given) => given.map_err(|refusal| refusal.code()),
                _ => Err(ANOTHER_RESPONSE.code()),
            }
        };
        let (error_code, producer) = self.producer_or_code(ApiKey::InitProducerId, given.await);
        InitProducerIdResponse {
            error_code,
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            ..Default::default()
        }
    }

    pub(crate) async fn end(self, request: EndTxnRequest) -> EndTxnResponse {
        let end = End {
            id: text(&request.transactional_id).into(),
            producer: producer(request.producer_id, request.producer_epoch),
            protocol: dialect::protocol(self.version),
            result: if request.committed {
                TransactionResult::Commit
            } else {
                TransactionResult::Abort
            },
        };
        let next = match self.cores.ask_transaction(Request::End(end)).await {
            Response::End(next) => next.map_err(|refusal| refusal.code()),
            _ => Err(ANOTHER_RESPONSE.code()),
        };
        let (error_code, next) = self.producer_or_code(ApiKey::EndTxn, next);
        EndTxnResponse {
            error_code,
            producer_id: next.id.0,
            producer_epoch: next.epoch.0,
            ..Default::default()
        }
    }

    pub(crate) async fn add_offsets(
        self,
        request: AddOffsetsToTxnRequest,
    ) -> AddOffsetsToTxnResponse {
        // Producers look for the group's coordinator only after this call.
        let partitions = self.cores.make_offsets_topic().await;
        let add = AddPartitions::of_group(
            text(&request.transactional_id).into(),
            producer(request.producer_id, request.producer_epoch),
            &text(&request.group_id).into(),
            partitions,
        );
        let code = match add {
            Some(add) => {
                let response = self.cores.ask_transaction(Request::AddPartitions(add)).await;
                added_one(response).err().unwrap_or(ErrorCode::None)
            }
            None => ErrorCode::CoordinatorLoadInProgress,
        };
        let error_code = dialect::code(ApiKey::AddOffsetsToTxn, self.version, code);
        AddOffsetsToTxnResponse { error_code, ..Default::default() }
    }

    pub(crate) async fn add_partitions(
        self,
        request: AddPartitionsToTxnRequest,
    ) -> AddPartitionsToTxnResponse {
        if self.version >= FROM_NODES_SINCE {
            let each = request.transactions.into_iter().map(|transaction| async move {
                let transactional_id = transaction.transactional_id.clone();
                let topic_results = self.add_to(transaction).await;
                AddPartitionsToTxnResult { transactional_id, topic_results }
            });
            let results_by_transaction = join_all(each).await;
            return AddPartitionsToTxnResponse { results_by_transaction, ..Default::default() };
        }
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        let results_by_topic_v3_and_below = self.add_to(transaction).await;
        AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() }
    }

    /// Adds all partitions or none. The results are in the order of the request.
    async fn add_to(
        self,
        transaction: AddPartitionsToTxnTransaction,
    ) -> Vec<AddPartitionsToTxnTopicResult> {
        let AddPartitionsToTxnTransaction { topics, verify_only, .. } = &transaction;
        let names: Vec<_> = topics.iter().map(|topic| self.writable(topic)).collect();
        let mut refusals = BTreeMap::new();
        if let Ok(names) = names.iter().cloned().collect::<Result<Vec<_>, _>>() {
            let partitions = names.into_iter().zip(topics).flat_map(|(name, topic)| {
                topic.partitions.iter().map(move |index| at(&name, *index))
            });
            let is_second = self.version >= FROM_NODES_SINCE && !verify_only;
            let add = AddPartitions {
                id: text(&transaction.transactional_id).into(),
                producer: producer(transaction.producer_id, transaction.producer_epoch),
                protocol: if is_second { TransactionProtocol::V2 } else { TransactionProtocol::V1 },
                verify_only: *verify_only,
                partitions: partitions.collect(),
            };
            let response = self.cores.ask_transaction(Request::AddPartitions(add)).await;
            if let Response::AddPartitions(each) = response {
                refusals.extend(each.into_iter().map(|(at, result)| (at, result.err())));
            }
        }
        let code = |name: &Result<TopicName, ErrorCode>, index| match name {
            Ok(name) => match refusals.get(&at(name, index)) {
                Some(refusal) => refusal.as_ref().map_or(ErrorCode::None, |it| it.code()),
                None => ErrorCode::OperationNotAttempted,
            },
            Err(code) => *code,
        };
        let results = names.iter().zip(topics).map(|(name, topic)| {
            let result = |index: &i32| AddPartitionsToTxnPartitionResult {
                partition_index: *index,
                partition_error_code: dialect::code(
                    ApiKey::AddPartitionsToTxn,
                    self.version,
                    code(name, *index),
                ),
            };
            AddPartitionsToTxnTopicResult {
                name: topic.name.clone(),
                results_by_partition: topic.partitions.iter().map(result).collect(),
            }
        });
        results.collect()
    }

    /// A transaction may hold users' topics, and the offsets topic if a group's coordinator asks.
    fn writable(self, topic: &AddPartitionsToTxnTopic) -> Result<TopicName, ErrorCode> {
        let name = TopicName::new(&topic.name).map_err(|_| ErrorCode::UnknownTopicOrPartition)?;
        let is_of_group = self.version >= FROM_NODES_SINCE && name.as_str() == OFFSETS_TOPIC;
        if self.cores.is_internal_topic(&name) && !is_of_group {
            return Err(ErrorCode::InvalidTopicException);
        }
        Ok(name)
    }

    fn producer_or_code(self, api: ApiKey, result: Result<Producer, ErrorCode>) -> (i16, Producer) {
        match result {
            Ok(producer) => (ErrorCode::None.code(), producer),
            Err(code) => (dialect::code(api, self.version, code), NOBODY),
        }
    }
}

/// The result of a request that adds or verifies one partition.
pub fn added_one(response: Response) -> Result<(), ErrorCode> {
    let result = match response {
        Response::AddPartitions(mut each) => each.pop().map(|(_, result)| result),
        _ => None,
    };
    result.unwrap_or(Err(ANOTHER_RESPONSE)).map_err(|refusal| refusal.code())
}

fn init_request(request: InitProducerIdRequest) -> Result<InitProducer, ErrorCode> {
    // The codes of a Kafka broker that has two-phase commit (KIP-939) switched off.
    if request.enable_2_pc {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if request.keep_prepared_txn {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let producer = match producer(request.producer_id, request.producer_epoch) {
        NOBODY => None,
        given if given.id.0 < 0 || given.epoch.0 < 0 => return Err(ErrorCode::InvalidRequest),
        given => Some(given),
    };
    Ok(InitProducer {
        id: text(&request.transactional_id.unwrap_or_default()).into(),
        timeout_ms: request.transaction_timeout_ms,
        producer,
    })
}

pub(crate) fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

fn at(topic: &TopicName, index: i32) -> TopicPartition {
    TopicPartition { topic: topic.clone(), partition: PartitionIndex(index) }
}
