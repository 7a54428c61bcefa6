//! A producer's calls as messages, and what their answers mean to it.

use thalweg_group_core::request::{
    CommitInTransaction, CommitOffsets, PartitionCommit, TopicCommits,
};
use thalweg_group_core::response::CommittedInTransaction;
use thalweg_group_core::{self as group_core};
use thalweg_metadata_core::Image;
use thalweg_txn_core::request::{AddPartitions, End, InitProducer};
use thalweg_txn_core::{Producer, Request, Response};
use thalweg_types::{
    self as types, AbortedRange, ErrorCode, LeaderEpoch, Offset, TopicIdPartition, TopicPartition,
    TransactionResult,
};

use super::Life;
use crate::coordinators::{Asking, Telling};
use crate::disk::Batch;
use crate::env::Env;
use crate::message::{Call, CallResult, Host, Message};
use crate::partition;
use crate::transactions::work::INPUT_TOPIC;
use crate::transactions::{group, offsets_partition, readers, state_partition};

pub(super) enum Op {
    Init,
    FetchOffset,
    FetchInput(Offset),
    /// Only under the first protocol.
    Add(Vec<TopicPartition>),
    /// `floor`: the last offset that was acknowledged to anybody before.
    Produce {
        partition: TopicIdPartition,
        batch: Batch,
        floor: Option<Offset>,
    },
    CommitOffset(Offset),
    End(TransactionResult),
}

pub(super) enum Outcome<'a> {
    Done,
    /// The id and epoch to go on with.
    Granted(Producer),
    Produced(Offset),
    Position(Offset),
    Fetched(&'a [Batch], &'a [AbortedRange]),
    /// Not applied, and worth another try.
    NotNow,
    Unknown,
    Refused,
}

impl Op {
    pub(super) fn is_write(&self) -> bool {
        matches!(self, Self::Produce { .. } | Self::CommitOffset(_))
    }
}

impl Life {
    /// `None` if the metadata names no receiver.
    pub(super) fn call(&mut self, image: &Image, call: u64, op: &Op) -> Option<(Host, Message)> {
        let (owner, id, protocol) = (self.owner, self.owner.id(), self.owner.protocol);
        let request = match *op {
            Op::Init => {
                let (timeout_ms, producer) = (self.timeout_ms, self.producer);
                Request::InitProducer(InitProducer { id, timeout_ms, producer })
            }
            Op::Add(ref partitions) => Request::AddPartitions(AddPartitions {
                id,
                producer: self.producer?,
                protocol,
                verify_only: false,
                partitions: partitions.clone(),
            }),
            Op::End(result) => Request::End(End { id, producer: self.producer?, protocol, result }),
            Op::FetchOffset => return readers::fetch_offset(image, call, owner.number),
            Op::FetchInput(from) => {
                return readers::fetch(image, &mut self.rng, call, (INPUT_TOPIC, from));
            }
            Op::Produce { partition, batch, .. } => {
                let message =
                    Message::Call { id: call, partition, call: Call::Write(batch, owner) };
                return Some((partition::leader_of(image, partition)?, message));
            }
            Op::CommitOffset(offset) => {
                let ask = Asking::Groups(Box::new(self.commit(offset)?));
                return Message::transact(image, call, &offsets_partition(), ask, Some(owner));
            }
        };
        let ask = Asking::Transactions(Box::new(request));
        Message::transact(image, call, &state_partition(), ask, Some(owner))
    }

    /// The metadata names the attempt, so that whoever sees the offset knows its transaction.
    fn commit(&self, offset: Offset) -> Option<group_core::Request> {
        let (topic, partition) = readers::offset_key(self.owner.number);
        let metadata = self.attempt?.to_string().into();
        let partitions =
            vec![PartitionCommit { partition, offset, leader_epoch: LeaderEpoch::NONE, metadata }];
        let commit = CommitOffsets {
            group: group(),
            member: "".into(),
            instance: None,
            generation_or_epoch: -1,
            retention_ms: None,
            knows_consumer_protocol: false,
            topics: vec![TopicCommits { topic, partitions }],
        };
        let Producer { id: producer_id, epoch: producer_epoch } = self.producer?;
        let request = CommitInTransaction { producer_id, producer_epoch, guard: None, commit };
        Some(group_core::Request::CommitInTransaction(request))
    }
}

pub(super) fn outcome<'a>(env: &mut Env, result: &'a CallResult) -> Outcome<'a> {
    match result {
        CallResult::Produced(base, _) => Outcome::Produced(*base),
        CallResult::Stable { batches, aborted } => Outcome::Fetched(batches, aborted),
        CallResult::Error { code, outcome: types::Outcome::NotApplied } => of_code(*code),
        CallResult::Transacted(Ok(Telling::Transactions(told))) => match &**told {
            Response::InitProducer(Ok(next)) | Response::End(Ok(next)) => Outcome::Granted(*next),
            Response::InitProducer(Err(refusal)) | Response::End(Err(refusal)) => {
                of_code(refusal.code())
            }
            _ => of_code(result.verdict()),
        },
        CallResult::Transacted(Ok(Telling::Groups(told))) => match &**told {
            group_core::Response::CommitInTransaction(CommittedInTransaction::Decided(topics)) => {
                let first = topics.iter().flat_map(|topic| &topic.partitions).next();
                first.map_or(Outcome::Unknown, |(_, code)| of_code(*code))
            }
            _ => readers::stable_offset(env, result).map_or(Outcome::NotNow, Outcome::Position),
        },
        _ => Outcome::Unknown,
    }
}

fn of_code(code: ErrorCode) -> Outcome<'static> {
    match code {
        ErrorCode::None => Outcome::Done,
        ErrorCode::InvalidProducerEpoch
        | ErrorCode::ProducerFenced
        | ErrorCode::InvalidProducerIdMapping
        | ErrorCode::InvalidTxnState
        | ErrorCode::TransactionAbortable => Outcome::Refused,
        _ => Outcome::NotNow,
    }
}
