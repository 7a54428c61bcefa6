//! The requests of a transactional producer, for tests that send them one by one.

use thalweg_kafka::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use thalweg_kafka::messages::offset_fetch::OffsetFetchRequestTopic;
use thalweg_kafka::messages::txn_offset_commit::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use thalweg_kafka::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, OffsetFetchRequest,
    ProduceRequest, TxnOffsetCommitRequest,
};
use thalweg_record::BatchBuilder;
use thalweg_types::{CompressionType, ErrorCode, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::hostile::words::{fetch_request, produce_request};

/// The versions that tell a server which protocol a producer speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Versions {
    pub(crate) produce: i16,
    pub(crate) offsets: i16,
    pub(crate) end: i16,
}

pub(crate) const V1: Versions = Versions { produce: 11, offsets: 4, end: 4 };
pub(crate) const V2: Versions = Versions { produce: 12, offsets: 5, end: 5 };

/// What a producer says of itself. It need not be true.
#[derive(Debug, Clone)]
pub(crate) struct Identity {
    pub(crate) name: String,
    pub(crate) id: i64,
    pub(crate) epoch: i16,
}

impl Identity {
    /// Before its first InitProducerId.
    pub(crate) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), id: -1, epoch: -1 }
    }

    pub(crate) fn with_epoch(&self, epoch: i16) -> Self {
        Self { epoch, ..self.clone() }
    }

    pub(crate) fn with_id(&self, id: i64) -> Self {
        Self { id, ..self.clone() }
    }

    pub(crate) fn with_name(&self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self.clone() }
    }

    pub(crate) fn find(&self) -> FindCoordinatorRequest {
        let coordinator_keys = vec![self.name.as_str().into()];
        FindCoordinatorRequest { key_type: 1, coordinator_keys, ..Default::default() }
    }

    pub(crate) fn init(&self, transaction_timeout_ms: i32) -> InitProducerIdRequest {
        InitProducerIdRequest {
            transactional_id: Some(self.name.as_str().into()),
            transaction_timeout_ms,
            producer_id: self.id,
            producer_epoch: self.epoch,
            ..Default::default()
        }
    }

    pub(crate) fn add_partitions(
        &self,
        topic: &str,
        partitions: &[i32],
    ) -> AddPartitionsToTxnRequest {
        let topic = AddPartitionsToTxnTopic { name: topic.into(), partitions: partitions.to_vec() };
        AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.as_str().into(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        }
    }

    pub(crate) fn add_group(&self, group: &str) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest {
            transactional_id: self.name.as_str().into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            group_id: group.into(),
        }
    }

    /// One transactional record for partition 0.
    pub(crate) fn produce(&self, topic: &str, sequence: i32, value: &str) -> ProduceRequest {
        let request = self.produce_as(topic, sequence, value, BatchBuilder::transactional);
        ProduceRequest { transactional_id: Some(self.name.as_str().into()), ..request }
    }

    /// The same record from a producer that is only idempotent.
    pub(crate) fn produce_outside(
        &self,
        topic: &str,
        sequence: i32,
        value: &str,
    ) -> ProduceRequest {
        self.produce_as(topic, sequence, value, |batch| batch)
    }

    fn produce_as(
        &self,
        topic: &str,
        sequence: i32,
        value: &str,
        kind: fn(BatchBuilder) -> BatchBuilder,
    ) -> ProduceRequest {
        let (id, epoch) = (ProducerId(self.id), ProducerEpoch(self.epoch));
        let batch = BatchBuilder::new(CompressionType::None);
        let mut batch = kind(batch.producer(id, epoch, Sequence(sequence)));
        let now = std::time::UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis();
        batch.push(Timestamp(now as i64), None, Some(value.as_bytes()), &[]).expect("fits");
        produce_request(topic, &[&batch.finish().expect("not empty")])
    }

    /// For partition 0, from outside the group.
    pub(crate) fn commit_offset(
        &self,
        group: &str,
        topic: &str,
        offset: i64,
    ) -> TxnOffsetCommitRequest {
        let partition =
            TxnOffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
        TxnOffsetCommitRequest {
            transactional_id: self.name.as_str().into(),
            group_id: group.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: topic.into(),
                partitions: vec![partition],
            }],
            ..Default::default()
        }
    }

    pub(crate) fn end(&self, committed: bool) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: self.name.as_str().into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        }
    }

    pub(crate) fn describe(&self) -> DescribeTransactionsRequest {
        DescribeTransactionsRequest { transactional_ids: vec![self.name.as_str().into()] }
    }
}

/// Partition 0 from its beginning, with `read_committed`.
pub(crate) fn fetch_committed(topic: &str) -> FetchRequest {
    FetchRequest { isolation_level: 1, ..fetch_request(topic, 0) }
}

/// For partition 0, in version 7.
pub(crate) fn fetch_offset(group: &str, topic: &str, require_stable: bool) -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopic { name: topic.into(), partition_indexes: vec![0] };
    OffsetFetchRequest {
        group_id: group.into(),
        topics: Some(vec![topic]),
        require_stable,
        ..Default::default()
    }
}

/// Whether a code only means that the coordinator is not ready yet.
pub(crate) fn is_early(code: i16) -> bool {
    use ErrorCode::{
        ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator,
    };
    [ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator]
        .iter()
        .any(|early| early.code() == code)
}
