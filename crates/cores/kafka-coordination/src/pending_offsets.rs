//! TxnOffsetCommit: the group stores offsets only after the transaction's coordinator has confirmed that they belong to it (X2).
//!
//! ```text
//!   commit ─► group: unverified, with a guard ─► transaction's coordinator: yes ─► commit with the guard ─► group: pending
//! ```
//!
//! A marker that arrives in between removes the guard, and the call starts again.

use thalweg_group_core::request::{
    CommitInTransaction, CommitOffsets, PartitionCommit, TopicCommits, TopicRef,
};
use thalweg_group_core::response::{CommittedInTransaction, TopicErrors};
use thalweg_group_core::{Request, Response};
use thalweg_kafka_codec::ApiKey;
use thalweg_kafka_codec::messages::txn_offset_commit::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use thalweg_kafka_codec::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TransactionalId};

use crate::offsets::named;
use crate::transactions::producer;
use crate::{Cores, To, dialect, text};

/// A repeated marker or a reload can remove a guard. A third loss is left to the producer's retry.
const VERIFICATIONS_MAX: usize = 3;

/// Nothing is stored, and producers repeat the call at the same node.
const TRY_AGAIN: ErrorCode = ErrorCode::CoordinatorLoadInProgress;

impl<C: Cores> To<'_, C> {
    pub(crate) async fn commit_in_transaction(
        self,
        request: TxnOffsetCommitRequest,
    ) -> TxnOffsetCommitResponse {
        let id = text(&request.transactional_id).into();
        let partition = |(index, code): (PartitionIndex, ErrorCode)| {
            let error_code = dialect::code(ApiKey::TxnOffsetCommit, self.version, code);
            TxnOffsetCommitResponsePartition { partition_index: index.0, error_code }
        };
        let topic = |topic: TopicErrors| TxnOffsetCommitResponseTopic {
            name: named(topic.topic).0,
            partitions: topic.partitions.into_iter().map(partition).collect(),
        };
        let topics = self.commit_verified(id, commit_request(request)).await;
        TxnOffsetCommitResponse {
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        }
    }

    async fn commit_verified(
        self,
        id: TransactionalId,
        mut pending: CommitInTransaction,
    ) -> Vec<TopicErrors> {
        let group = pending.commit.group.clone();
        let producer = producer(pending.producer_id.0, pending.producer_epoch.0);
        let mut verifications = 0;
        let code = loop {
            let request = Request::CommitInTransaction(pending.clone());
            pending.guard = match self.ask(group.as_str(), request).await {
                Response::CommitInTransaction(CommittedInTransaction::Decided(topics)) => {
                    return topics;
                }
                Response::CommitInTransaction(CommittedInTransaction::Unverified(guard)) => {
                    Some(guard)
                }
                _ => break ErrorCode::UnknownServerError,
            };
            let at = self.cores.offsets_partition(group.as_str());
            let Some(at) = at.filter(|_| verifications < VERIFICATIONS_MAX) else {
                break TRY_AGAIN;
            };
            verifications += 1;
            let protocol = dialect::protocol(self.version);
            match self.cores.verify(id.clone(), producer, at, protocol).await {
                Ok(()) => {}
                // NOT_COORDINATOR, for one, would send the producer to look for the group's coordinator.
                Err(code) if code.is_retriable() => break TRY_AGAIN,
                Err(code) => break code,
            }
        };
        match Response::refused(&Request::CommitInTransaction(pending), code) {
            Response::CommitInTransaction(CommittedInTransaction::Decided(topics)) => topics,
            _ => Vec::new(),
        }
    }
}

fn commit_request(request: TxnOffsetCommitRequest) -> CommitInTransaction {
    let partition = |partition: TxnOffsetCommitRequestPartition| PartitionCommit {
        partition: PartitionIndex(partition.partition_index),
        offset: Offset(partition.committed_offset),
        leader_epoch: LeaderEpoch(partition.committed_leader_epoch),
        metadata: partition.committed_metadata.as_ref().map(text).unwrap_or_default(),
    };
    let topics = request.topics.into_iter().map(|topic| TopicCommits {
        topic: TopicRef::Name(text(&topic.name)),
        partitions: topic.partitions.into_iter().map(partition).collect(),
    });
    let commit = CommitOffsets {
        group: text(&request.group_id).into(),
        member: text(&request.member_id).into(),
        instance: request.group_instance_id.map(|id| text(&id).into()),
        generation_or_epoch: request.generation_id,
        retention_ms: None,
        knows_consumer_protocol: false,
        topics: topics.collect(),
    };
    let producer = producer(request.producer_id, request.producer_epoch);
    CommitInTransaction {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        guard: None,
        commit,
    }
}
