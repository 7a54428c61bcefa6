//! The gRPC admin calls for transactions: validates requests, forwards them, and pages the results.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use futures_util::{StreamExt as _, stream};
use thalweg_access::Rights;
use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::access::Operation::{Describe, Read, Write};
use thalweg_types::{ProducerId, TopicName, TopicPartition};

use super::TOPICS_MAX;
use super::page::Page;
use crate::convert;
use crate::coordinators::unreached;
use crate::rights::keep_visible;
use crate::shared::{Shared, unknown_topic};
use crate::transactions::{abort, blocking, describe, transactional_id};

/// Transactional ids in one call.
const IDS_MAX: usize = 100;
/// Coordinators asked at the same time.
const CALLS_IN_FLIGHT_MAX: usize = 8;
/// Each listed transaction may cost a call to its coordinator.
const BLOCKING_MAX: usize = 1_000;
const UNREACHED_MAX: usize = 100;

pub(super) async fn list(
    shared: &Shared,
    request: proto::ListTransactionsRequest,
    context: &CallContext,
) -> Result<proto::ListTransactionsResponse, Error> {
    let page = Page::new(request.page_size, request.page_token)?;
    let state = |value: i32| match proto::TransactionState::try_from(value) {
        Ok(proto::TransactionState::Unspecified) | Err(_) => {
            Err(Error::invalid_request(format!("invalid value {value} for states")))
        }
        Ok(state) => Ok(state),
    };
    let states = request.states.into_iter().map(state).collect::<Result<BTreeSet<_>, _>>()?;
    let mut listed = describe::list(shared, states, Vec::new(), context).await?;
    let rights = shared.rights(context)?;
    let filtered = Some(keep_visible(&mut listed.transactions, |one| {
        rights.allows(Describe.on_transactional_id(&one.transactional_id))
    }));
    let shown = listed.transactions.into_iter();
    let (transactions, next_page_token) = page.cut(shown, |one| &one.transactional_id);
    let unreached = unreached(listed.unreached);
    Ok(proto::ListTransactionsResponse { transactions, next_page_token, unreached, filtered })
}

pub(super) async fn describe(
    shared: &Shared,
    request: proto::DescribeTransactionsRequest,
    context: &CallContext,
) -> Result<proto::DescribeTransactionsResponse, Error> {
    convert::some_but_at_most("transactional_ids", request.transactional_ids.len(), IDS_MAX)?;
    let answers = request.transactional_ids.into_iter().map(|id| async move {
        let described = describe_one(shared, &id, context).await;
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

async fn describe_one(
    shared: &Shared,
    id: &str,
    context: &CallContext,
) -> Result<proto::TransactionDescription, Error> {
    let (id, rights) = (transactional_id(id)?, shared.rights(context)?);
    rights.check(Describe.on_transactional_id(id))?;
    Ok(visible(rights, describe::describe_with_offsets(shared, id, context).await?))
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
    shared: &Shared,
    request: proto::ListBlockingTransactionsRequest,
    context: &CallContext,
) -> Result<proto::ListBlockingTransactionsResponse, Error> {
    convert::at_most("the number of topics", request.topics.len(), TOPICS_MAX)?;
    let (partitions, skips_topic) =
        partitions_of(&shared.feed.image(), shared.rights(context)?, &request.topics)?;
    let blocking::Open { mut transactions, unreached } = blocking::open(shared, partitions).await;
    transactions.sort_by_key(|one| Reverse(one.held_records));
    let transactions_left_out = left_out(transactions.len(), BLOCKING_MAX);
    transactions.truncate(BLOCKING_MAX);
    let (mut transactions, hides_owner) =
        blocking::with_visible_owners(shared, transactions, context).await;
    transactions.sort_by_cached_key(|one| (one.topic.clone(), one.partition, one.first_offset));
    let failure = |(at, error): (TopicPartition, Error)| proto::PartitionResult {
        partition: Some(proto::TopicPartition {
            topic: at.topic.to_string(),
            partition: at.partition.0,
        }),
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
    // Without the feature nothing is open, and brokers of release 0.1.0 could not be asked.
    let topics = image.topics().filter(|topic| {
        image.has_transactions()
            && !topic.name.is_internal()
            && (named.is_empty() || named.contains(&topic.name))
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
    shared: &Shared,
    request: proto::AbortTransactionRequest,
    context: &CallContext,
) -> Result<proto::AbortTransactionResponse, Error> {
    let (id, rights) = (transactional_id(&request.transactional_id)?, shared.rights(context)?);
    rights.check(Write.on_transactional_id(id))?;
    check_consent(request.validate_only, request.accept_data_loss)?;
    let transaction = abort::find_ongoing(shared, id, context).await.map_err(Error::not_applied)?;
    if !request.validate_only {
        abort::abort_ongoing(shared, &transaction, context).await?;
    }
    Ok(proto::AbortTransactionResponse { transaction: Some(visible(rights, transaction)) })
}

pub(super) async fn abort_hanging(
    shared: &Shared,
    request: proto::AbortHangingTransactionRequest,
    context: &CallContext,
) -> Result<proto::AbortHangingTransactionResponse, Error> {
    let at = request.partition.ok_or_else(|| Error::invalid_request("partition is required"))?;
    let (topic, partition) = (convert::topic_name(&at.topic)?, convert::partition(at.partition)?);
    let at = TopicPartition { topic, partition };
    check_consent(request.validate_only, request.accept_data_loss)?;
    let found = abort::find_hanging(shared, &at, ProducerId(request.producer_id), context).await;
    let transaction = found.map_err(Error::not_applied)?;
    if !request.validate_only {
        abort::abort_hanging(shared, at, &transaction).await?;
    }
    Ok(proto::AbortHangingTransactionResponse { transaction: Some(transaction) })
}

fn check_consent(validate_only: bool, accept_data_loss: bool) -> Result<(), Error> {
    if validate_only || accept_data_loss {
        Ok(())
    } else {
        Err(Error::invalid_request(
            "an abort loses the transaction's records: set accept_data_loss or validate_only",
        ))
    }
}
