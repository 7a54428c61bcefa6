//! The gRPC admin calls for transactions: validates requests, forwards them, and pages the results.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use futures_util::{StreamExt as _, stream};
use thalweg_access::Rights;
use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::{Describe, Read, Write};
use thalweg_types::{ProducerId, TopicName, TopicPartition};

use super::TOPICS_MAX;
use super::page::Page;
use crate::call::Call;
use crate::convert;
use crate::coordinators::Listed;
use crate::rights::keep_visible;
use crate::shared::unknown_topic;
use crate::transactions::{abort, blocking, describe, transactional_id};

/// Transactional ids in one call.
const IDS_MAX: usize = 100;
/// Coordinators asked at the same time.
const CALLS_IN_FLIGHT_MAX: usize = 8;
/// Each listed transaction may cost a call to its coordinator.
const BLOCKING_MAX: usize = 1_000;
const UNREACHED_MAX: usize = 100;

pub(super) async fn list(
    call: &Call,
    request: proto::ListTransactionsRequest,
) -> Result<proto::ListTransactionsResponse, Error> {
    let page = Page::new(request.page_size, request.page_token)?;
    let state = |value| convert::known::<proto::TransactionState>("states", value);
    let states = request.states.into_iter().map(state).collect::<Result<BTreeSet<_>, _>>()?;
    let Listed { mut items, unreached } = describe::list(call, states, Vec::new()).await?;
    let rights = call.rights()?;
    let filtered = Some(keep_visible(&mut items, |one| {
        rights.allows(Describe.on_transactional_id(&one.transactional_id))
    }));
    let (transactions, next_page_token) = page.cut(items, |one| &one.transactional_id);
    Ok(proto::ListTransactionsResponse { transactions, next_page_token, unreached, filtered })
}

pub(super) async fn describe(
    call: &Call,
    request: proto::DescribeTransactionsRequest,
) -> Result<proto::DescribeTransactionsResponse, Error> {
    convert::some_but_at_most("transactional_ids", request.transactional_ids.len(), IDS_MAX)?;
    let answers = request.transactional_ids.into_iter().map(|id| async move {
        let described = describe_one(call, &id).await;
        described.unwrap_or_else(|error| proto::TransactionDescription {
            transactional_id: id,
            error: Some(error.to_detail()),
            ..Default::default()
        })
    });
    let answers: Vec<_> = answers.collect();
    let transactions = stream::iter(answers).buffered(CALLS_IN_FLIGHT_MAX).collect().await;
    Ok(proto::DescribeTransactionsResponse { transactions })
}

async fn describe_one(call: &Call, id: &str) -> Result<proto::TransactionDescription, Error> {
    let (id, rights) = (transactional_id(id)?, call.rights()?);
    rights.check(Describe.on_transactional_id(id))?;
    Ok(visible(rights, describe::describe_with_offsets(call, id).await?))
}

/// Without the partitions that the caller may not describe.
fn visible(
    rights: Rights<'_>,
    mut transaction: proto::TransactionDescription,
) -> proto::TransactionDescription {
    let partitions = &mut transaction.partitions;
    transaction.filtered =
        Some(keep_visible(partitions, |at| rights.allows(Describe.on_topic(&at.topic))));
    transaction
}

pub(super) async fn list_blocking(
    call: &Call,
    request: proto::ListBlockingTransactionsRequest,
) -> Result<proto::ListBlockingTransactionsResponse, Error> {
    convert::at_most("the number of topics", request.topics.len(), TOPICS_MAX)?;
    let (partitions, skips_topic) = partitions_of(&call.image(), call.rights()?, &request.topics)?;
    let blocking::Open { mut transactions, unreached } = blocking::open(call, partitions).await;
    transactions.sort_by_key(|one| Reverse(one.held_records));
    let transactions_left_out = left_out(transactions.len(), BLOCKING_MAX);
    transactions.truncate(BLOCKING_MAX);
    let (mut transactions, hides_owner) = blocking::with_visible_owners(call, transactions).await;
    transactions.sort_by_cached_key(|one| (one.topic.clone(), one.partition, one.first_offset));
    let failure = |(at, error): (TopicPartition, Error)| proto::PartitionResult {
        partition: convert::listed_partition(&at),
        error: Some(error.to_detail()),
    };
    Ok(proto::ListBlockingTransactionsResponse {
        transactions,
        transactions_left_out,
        unreached_left_out: left_out(unreached.len(), UNREACHED_MAX),
        unreached: unreached.into_iter().take(UNREACHED_MAX).map(failure).collect(),
        filtered: Some(skips_topic || hides_owner),
    })
}

/// The partitions of the named topics, or of all, that can hold a transaction. Also whether the caller may not read one of those topics.
fn partitions_of(
    image: &Image,
    rights: Rights<'_>,
    named: &[String],
) -> Result<(Vec<TopicPartition>, bool), Error> {
    let known = |name: &String| {
        let name = convert::topic_name(name)?;
        rights.check(Read.on_topic(name.as_str()))?;
        image.topic(name.as_str()).ok_or_else(|| unknown_topic(&name))?;
        Ok(name)
    };
    let named = named.iter().map(known).collect::<Result<BTreeSet<TopicName>, Error>>()?;
    let topics = image.topics().filter(|topic| {
        !topic.name.is_internal() && (named.is_empty() || named.contains(&topic.name))
    });
    let mut topics = Vec::from_iter(topics);
    let filtered = keep_visible(&mut topics, |it| rights.allows(Read.on_topic(it.name.as_str())));
    let partitions = topics.into_iter().flat_map(|topic| {
        let at = |partition| TopicPartition { topic: topic.name.clone(), partition };
        topic.partitions.keys().copied().map(at)
    });
    Ok((partitions.collect(), filtered))
}

fn left_out(count: usize, max: usize) -> u32 {
    u32::try_from(count.saturating_sub(max)).unwrap_or(u32::MAX)
}

pub(super) async fn abort(
    call: &Call,
    request: proto::AbortTransactionRequest,
) -> Result<proto::AbortTransactionResponse, Error> {
    let (id, rights) = (transactional_id(&request.transactional_id)?, call.rights()?);
    rights.check(Write.on_transactional_id(id))?;
    check_consent(request.validate_only, request.accept_data_loss)?;
    let transaction = abort::find_ongoing(call, id).await.map_err(Error::not_applied)?;
    if !request.validate_only {
        abort::abort_ongoing(call, &transaction).await?;
    }
    Ok(proto::AbortTransactionResponse { transaction: Some(visible(rights, transaction)) })
}

pub(super) async fn abort_hanging(
    call: &Call,
    request: proto::AbortHangingTransactionRequest,
) -> Result<proto::AbortHangingTransactionResponse, Error> {
    let at = request.partition.ok_or_else(|| Error::invalid_request("partition is required"))?;
    let at = convert::named_partition(&at.topic, at.partition)?;
    check_consent(request.validate_only, request.accept_data_loss)?;
    let found = abort::find_hanging(call, &at, ProducerId(request.producer_id)).await;
    let transaction = found.map_err(Error::not_applied)?;
    if !request.validate_only {
        abort::abort_hanging(call, at, &transaction).await?;
    }
    Ok(proto::AbortHangingTransactionResponse { transaction: Some(transaction) })
}

fn check_consent(validate_only: bool, accept_data_loss: bool) -> Result<(), Error> {
    let message = "an abort loses the transaction's records: set accept_data_loss or validate_only";
    convert::ensure(validate_only || accept_data_loss, message)
}
