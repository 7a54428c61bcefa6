//! A transactional producer's calls to its coordinators, always in the second protocol (KIP-890).
//!
//! There every end raises the epoch (X1), so a repeated call can never reach the next transaction, and the gateway may repeat each of them.

use std::collections::BTreeMap;

use thalweg_kafka::messages::txn_offset_commit::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use thalweg_kafka::messages::{
    EndTxnRequest, InitProducerIdRequest, Response, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use thalweg_proto::producer::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::access::Operation::{Read, Write};
use thalweg_types::{CoordinatorKey, ErrorCode, ProducerEpoch, ProducerId, TransactionResult};

use super::transaction_errors;
use crate::convert;
use crate::convert::Name;
use crate::coordinators::{ask, error_of, shown, unexpected};
use crate::groups::commit::check_commit;
use crate::groups::group_id;
use crate::groups::offsets::{GroupOffset, Member};
use crate::producer::token::Token;
use crate::shared::Shared;
use crate::transactions::transactional_id;

const INIT_VERSION: i16 = 5;
/// The first version that also adds the group to the transaction.
const OFFSET_COMMIT_VERSION: i16 = 5;
/// The first version that raises the epoch.
const END_VERSION: i16 = 5;

/// The default of Kafka's clients.
const TIMEOUT_MS_DEFAULT: i32 = 60_000;

pub(super) type Producer = (ProducerId, ProducerEpoch);

pub(crate) async fn init(
    shared: &Shared,
    request: proto::InitProducerRequest,
    context: &CallContext,
) -> Result<Producer, Error> {
    let id = transactional_id(&request.transactional_id)?;
    shared.require(context, Write.on_transactional_id(id))?;
    let (producer_id, producer_epoch) = match (request.producer_id, request.producer_epoch) {
        (None, None) => (ProducerId::NONE, ProducerEpoch::NONE),
        (Some(id), Some(epoch)) => convert::producer(id, epoch)?,
        _ => {
            let message = "set both producer_id and producer_epoch, or neither";
            return Err(Error::invalid_request(message));
        }
    };
    let timeout_ms = match request.transaction_timeout_ms {
        0 => TIMEOUT_MS_DEFAULT,
        ms => i32::try_from(ms).unwrap_or(i32::MAX),
    };
    init_as(shared, id, (producer_id, producer_epoch), timeout_ms, context).await
}

pub(super) async fn init_as(
    shared: &Shared,
    id: &str,
    (producer_id, producer_epoch): Producer,
    timeout_ms: i32,
    context: &CallContext,
) -> Result<Producer, Error> {
    let call = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: timeout_ms,
        producer_id: producer_id.0,
        producer_epoch: producer_epoch.0,
        ..Default::default()
    };
    let key = CoordinatorKey::Transaction(id);
    let answer = ask(shared, key, call, INIT_VERSION, context).await?;
    let Response::InitProducerId(response) = &answer.response else { return Err(unexpected()) };
    let why = (response.error_code == ErrorCode::InvalidTransactionTimeout.code()).then(|| {
        format!("a timeout of {timeout_ms} ms exceeds the cluster's transaction.max.timeout.ms")
    });
    match error_of(response.error_code, why.as_deref(), &shown(key)) {
        None => Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch))),
        Some(error) => Err(transaction_errors::of_identity(answer.with_outcome(error))),
    }
}

/// The transactional id and the producer, from a token or from the fields that name them.
fn identity<'a>(
    token: Option<&'a Token>,
    named: (&'a str, i64, i32),
) -> Result<(&'a str, Producer), Error> {
    let problem = match (token, named) {
        (None, (name, id, epoch)) => {
            return Ok((transactional_id(name)?, convert::producer(id, epoch)?));
        }
        (Some(token), _) if token.transactional_id.is_empty() => {
            "producer_token is from an InitProducer without transactional_id"
        }
        (Some(token), ("", 0, 0)) => {
            return Ok((transactional_id(&token.transactional_id)?, token.producer()));
        }
        (Some(_), _) => {
            "transactional_id, producer_id and producer_epoch must not be set with producer_token"
        }
    };
    Err(Error::invalid_request(problem))
}

// ------------------------------------------------------------------- Offsets

pub(crate) async fn add_offsets(
    shared: &Shared,
    request: proto::AddOffsetsRequest,
    context: &CallContext,
) -> Result<(), Error> {
    let token = Token::parse(&request.producer_token)?;
    let named = (&*request.transactional_id, request.producer_id, request.producer_epoch);
    let (id, producer) = identity(token.as_ref(), named)?;
    let group = group_id(&request.group_id)?;
    let (member, positions) = check_commit(request.member, request.offsets)?;
    shared.require(context, Write.on_transactional_id(id))?;
    add_offsets_as(shared, (id, producer), (group, member), positions, context).await
}

pub(super) async fn add_offsets_as(
    shared: &Shared,
    (id, (producer_id, producer_epoch)): (&str, Producer),
    (group, member): (&str, Member),
    positions: BTreeMap<Name, GroupOffset>,
    context: &CallContext,
) -> Result<(), Error> {
    let rights = shared.rights(context)?;
    rights.check(Read.on_group(group))?;
    positions.keys().try_for_each(|(topic, _)| rights.check(Read.on_topic(topic)))?;
    let count = positions.len();
    let call = TxnOffsetCommitRequest {
        transactional_id: id.into(),
        group_id: group.into(),
        producer_id: producer_id.0,
        producer_epoch: producer_epoch.0,
        generation_id: member.epoch,
        member_id: member.member_id.into(),
        group_instance_id: member.instance_id.map(Into::into),
        topics: by_topic(positions),
    };
    let key = CoordinatorKey::Group(group);
    let answer = ask(shared, key, call, OFFSET_COMMIT_VERSION, context).await?;
    let Response::TxnOffsetCommit(response) = &answer.response else { return Err(unexpected()) };
    let Err(error) = check_added(response, count, key) else { return Ok(()) };
    let is_fenced = is_fenced(shared, id, (producer_id, producer_epoch), context);
    Err(transaction_errors::of_write(answer.with_outcome(error), Box::pin(is_fenced)).await)
}

fn by_topic(positions: BTreeMap<Name, GroupOffset>) -> Vec<TxnOffsetCommitRequestTopic> {
    let mut topics = BTreeMap::<String, Vec<_>>::new();
    for ((topic, partition), position) in positions {
        topics.entry(topic).or_default().push(TxnOffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: position.offset,
            committed_leader_epoch: position.leader_epoch,
            committed_metadata: Some(position.metadata.into()),
        });
    }
    let topic = |(name, partitions): (String, _)| TxnOffsetCommitRequestTopic {
        name: name.into(),
        partitions,
    };
    topics.into_iter().map(topic).collect()
}

/// One error for all offsets, so that a client cannot overlook a missing one and commit. It is retriable only if all are.
fn check_added(
    response: &TxnOffsetCommitResponse,
    count: usize,
    group: CoordinatorKey<'_>,
) -> Result<(), Error> {
    let (mut added, mut refusals) = (0, Vec::new());
    for topic in &response.topics {
        for partition in &topic.partitions {
            match partition.error_code {
                0 => added += 1,
                code => refusals.push((&topic.name, partition.partition_index, code)),
            }
        }
    }
    let errors = refusals.into_iter().filter_map(|(topic, partition, code)| {
        let what = format!("the offset of {topic}-{partition} was not added for {}", shown(group));
        error_of(code, ErrorCode::from_code(code).and_then(why_refused), &what)
    });
    match errors.min_by_key(|error| error.retriable) {
        None if added == count => Ok(()),
        None => Err(unexpected()),
        Some(error) if added > 0 => Err(error.outcome_unknown()),
        Some(error) => Err(error),
    }
}

/// The response has only codes.
fn why_refused(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownMemberId => "the member is not in the group",
        ErrorCode::IllegalGeneration | ErrorCode::StaleMemberEpoch => {
            "the group has rebalanced since the member's epoch"
        }
        ErrorCode::FencedInstanceId => "another member has taken the instance id",
        ErrorCode::UnknownTopicOrPartition => "there is no such partition",
        ErrorCode::OffsetMetadataTooLarge => "its metadata exceeds offset.metadata.max.bytes",
        _ => return None,
    })
}

// ------------------------------------------------------------------- End

pub(crate) async fn end(
    shared: &Shared,
    request: proto::EndTransactionRequest,
    context: &CallContext,
) -> Result<proto::EndTransactionResponse, Error> {
    let token = Token::parse(&request.producer_token)?;
    let named = (&*request.transactional_id, request.producer_id, request.producer_epoch);
    let (id, producer) = identity(token.as_ref(), named)?;
    shared.require(context, Write.on_transactional_id(id))?;
    let result = match proto::TransactionResult::try_from(request.result) {
        Ok(proto::TransactionResult::Commit) => TransactionResult::Commit,
        Ok(proto::TransactionResult::Abort) => TransactionResult::Abort,
        Ok(proto::TransactionResult::Unspecified) => {
            return Err(Error::invalid_request("result is required"));
        }
        Err(_) => {
            let message = format!("invalid value {} for result", request.result);
            return Err(Error::invalid_request(message));
        }
    };
    let next = decide(shared, id, producer, result, context).await?;
    let token = token.map(|token| token.renewed(next, &shared.feed.image()).to_bytes());
    Ok(proto::EndTransactionResponse {
        producer_id: next.0.0,
        producer_epoch: next.1.0.into(),
        producer_token: token,
    })
}

/// Ends a transaction, and tells a commit that came too late from one of a fenced producer.
pub(super) async fn decide(
    shared: &Shared,
    id: &str,
    producer: Producer,
    result: TransactionResult,
    context: &CallContext,
) -> Result<Producer, Error> {
    match end_as(shared, id, producer, result, context).await {
        Err(error)
            if error.code == ErrorCode::ProducerFenced && result == TransactionResult::Commit =>
        {
            // The epoch is over, so this abort decides nothing: it is confirmed only if the
            // coordinator has aborted already.
            match end_as(shared, id, producer, TransactionResult::Abort, context).await {
                Ok(_) => Err(aborted(id)),
                Err(second) if second.retriable => Err(Error { outcome: error.outcome, ..second }),
                Err(_) => Err(transaction_errors::of_identity(error)),
            }
        }
        ended => ended.map_err(transaction_errors::of_identity),
    }
}

/// Finds out by an abort whether the producer is fenced. Call it only for an epoch that has ended, where the abort changes nothing.
pub(crate) async fn is_fenced(
    shared: &Shared,
    id: &str,
    producer: Producer,
    context: &CallContext,
) -> bool {
    let aborted = end_as(shared, id, producer, TransactionResult::Abort, context).await;
    aborted.is_err_and(|error| error.code == ErrorCode::ProducerFenced)
}

async fn end_as(
    shared: &Shared,
    id: &str,
    (producer_id, producer_epoch): Producer,
    result: TransactionResult,
    context: &CallContext,
) -> Result<Producer, Error> {
    let call = EndTxnRequest {
        transactional_id: id.into(),
        producer_id: producer_id.0,
        producer_epoch: producer_epoch.0,
        committed: result == TransactionResult::Commit,
    };
    let key = CoordinatorKey::Transaction(id);
    let answer = ask(shared, key, call, END_VERSION, context).await?;
    let Response::EndTxn(response) = &answer.response else { return Err(unexpected()) };
    let what = || format!("cannot {result} the transaction of {}", shown(key));
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) => {
            Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)))
        }
        // The coordinator knows the transaction's state, so this also speaks for earlier attempts (X3).
        Some(code @ ErrorCode::InvalidTxnState) => {
            let why = match result {
                TransactionResult::Commit => "it has no records or offsets, or it was aborted",
                TransactionResult::Abort => "it was committed",
            };
            Err(Error::new(code, format!("{}: {why}", what())).not_applied())
        }
        code => {
            let code = code.unwrap_or(ErrorCode::UnknownServerError);
            Err(answer.with_outcome(Error::new(code, what())))
        }
    }
}

fn aborted(id: &str) -> Error {
    let message = format!(
        "the transaction of {} was aborted, usually by its timeout; abort with EndTransaction to \
         get the next epoch",
        shown(CoordinatorKey::Transaction(id))
    );
    Error::new(ErrorCode::TransactionAbortable, message).not_applied()
}
