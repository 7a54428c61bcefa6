//! Finds the open transactions of partitions, and the transactional ids that own them.
//!
//! Leaders know a transaction by its producer id, and coordinators by its transactional id. One that no coordinator knows either hangs, or has
//! ended since its leader was asked. A second look at the leader tells which.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use thalweg_proto::admin::v1 as proto;
use thalweg_routes::ProducerFilter;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Describe;
use thalweg_types::{ErrorCode, IsolationLevel, Offset, TopicPartition};

use super::describe::{self, UNFINISHED};
use crate::call::Call;
use crate::convert;
use crate::short_reads;
use proto::{BlockingTransaction, TransactionOwner as Owner};

/// Coordinators or leaders asked at the same time.
const CALLS_IN_FLIGHT_MAX: usize = 16;

/// What the leaders of some partitions said.
#[derive(Default)]
pub(crate) struct Open {
    /// Without owners and ages.
    pub(crate) transactions: Vec<BlockingTransaction>,
    pub(crate) unreached: Vec<(TopicPartition, Error)>,
}

/// The named partitions that can hold transactional records, each once.
pub(crate) fn places<'a>(names: impl IntoIterator<Item = (&'a str, i32)>) -> Vec<TopicPartition> {
    let place = |(topic, partition)| convert::named_partition(topic, partition).ok();
    let places = BTreeSet::from_iter(names).into_iter().filter_map(place);
    places.filter(|at| !at.topic.is_internal()).collect()
}

pub(crate) async fn open(call: &Call, places: Vec<TopicPartition>) -> Open {
    let mut open = Open::default();
    let image = call.image();
    // Skip leaderless partitions: a call would wait for their next leaders, and operators ask this when a cluster is in trouble.
    let (offline, led): (Vec<_>, Vec<_>) = places.into_iter().partition(|at| {
        image.partition(at.topic.as_str(), at.partition).is_some_and(|it| it.leader.is_none())
    });
    for at in offline {
        let error = Error::new(ErrorCode::LeaderNotAvailable, format!("{at} has no leader"));
        open.unreached.push((at, error));
    }
    if led.is_empty() {
        return open;
    }
    let answers = call.shared.broker.describe_producers(led.clone(), ProducerFilter::Open).await;
    for (at, answer) in led.into_iter().zip(answers) {
        match answer {
            Ok(found) => open.transactions.extend(found.producers.iter().filter_map(|producer| {
                let first_offset = producer.transaction_start?.0;
                Some(BlockingTransaction {
                    topic: at.topic.to_string(),
                    partition: at.partition.0,
                    producer_id: producer.id.0,
                    producer_epoch: producer.epoch.0.into(),
                    first_offset,
                    held_records: found.high_watermark.0.saturating_sub(first_offset).max(0),
                    ..Default::default()
                })
            })),
            Err(error) => open.unreached.push((at, error)),
        }
    }
    open
}

/// Like [`with_owners`], but an owner that the caller may not describe stays unknown. Also returns whether there is such an owner.
pub(crate) async fn with_visible_owners(
    call: &Call,
    open: Vec<BlockingTransaction>,
) -> (Vec<BlockingTransaction>, bool) {
    let (mut transactions, mut is_any_hidden) = (with_owners(call, open).await, false);
    for one in transactions.iter_mut().filter(|one| !one.transactional_id.is_empty()) {
        let right = Describe.on_transactional_id(&one.transactional_id);
        if !call.shared.authorizer.allows(&call.context.caller, right) {
            one.transactional_id.clear();
            one.set_owner(Owner::Unspecified);
            is_any_hidden = true;
        }
    }
    (transactions, is_any_hidden)
}

/// Adds owners and ages, and leaves out the transactions that have ended meanwhile. The order changes.
pub(crate) async fn with_owners(
    call: &Call,
    open: Vec<BlockingTransaction>,
) -> Vec<BlockingTransaction> {
    if open.is_empty() {
        return open;
    }
    let producer_ids = open.iter().map(|one| one.producer_id).collect();
    let (unfinished, is_complete) = unfinished(call, producer_ids).await;
    let (mut owned, mut others) = (Vec::new(), Vec::new());
    for one in open {
        let covers = |it: &&proto::TransactionDescription| {
            it.partitions.iter().any(|at| at.topic == one.topic && at.partition == one.partition)
        };
        match unfinished.get(&one.producer_id).filter(covers) {
            Some(description) => owned.push(BlockingTransaction {
                owner: Owner::Coordinator.into(),
                transactional_id: description.transactional_id.clone(),
                state: description.state,
                timeout_ms: description.timeout_ms,
                open_ms: description.open_ms,
                ..one
            }),
            None => others.push(one),
        }
    }
    owned.extend(without_owner(call, others, is_complete).await);
    owned
}

/// The unfinished transactions of these producers, and whether all coordinators have answered.
async fn unfinished(
    call: &Call,
    producer_ids: BTreeSet<i64>,
) -> (BTreeMap<i64, proto::TransactionDescription>, bool) {
    let mut found = BTreeMap::new();
    let listed = describe::list(call, UNFINISHED, Vec::from_iter(producer_ids)).await;
    let Ok(listed) = listed else { return (found, false) };
    let mut is_complete = listed.unreached.is_empty();
    let ids = listed.items.iter().map(|one| &one.transactional_id);
    let calls: Vec<_> = ids.map(|id| describe::describe(call, id)).collect();
    let mut answers = stream::iter(calls).buffer_unordered(CALLS_IN_FLIGHT_MAX);
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(description) => drop(found.insert(description.producer_id, description)),
            Err(_) => is_complete = false,
        }
    }
    (found, is_complete)
}

/// Those of `unknown` that are still open. They hang if `is_certain` that no coordinator knows them.
async fn without_owner(
    call: &Call,
    unknown: Vec<BlockingTransaction>,
    is_certain: bool,
) -> Vec<BlockingTransaction> {
    let names = unknown.iter().map(|one| (one.topic.as_str(), one.partition));
    let again = open(call, places(names)).await;
    let image = call.image();
    let is_mirrored = |topic: &str| {
        let mirror = image.topic(topic).and_then(|topic| image.mirror(topic.id));
        mirror.is_some_and(|mirror| mirror.state.admits_copier())
    };
    let identity = |one: &BlockingTransaction| {
        (one.topic.clone(), one.partition, one.producer_id, one.first_offset)
    };
    let still_open: BTreeSet<_> = again.transactions.iter().map(identity).collect();
    let looks = unknown.into_iter().filter_map(|one| {
        let is_here =
            |at: &TopicPartition| at.topic.as_str() == one.topic && at.partition.0 == one.partition;
        let owner = match still_open.contains(&identity(&one)) {
            true if is_mirrored(&one.topic) => Owner::Source,
            true if is_certain => Owner::None,
            false if !again.unreached.iter().any(|(at, _)| is_here(at)) => return None,
            _ => Owner::Unspecified,
        };
        Some(with_age(call, BlockingTransaction { owner: owner.into(), ..one }))
    });
    let looks: Vec<_> = looks.collect();
    stream::iter(looks).buffered(CALLS_IN_FLIGHT_MAX).collect().await
}

async fn with_age(call: &Call, one: BlockingTransaction) -> BlockingTransaction {
    let (name, from) = ((one.topic.clone(), one.partition), Offset(one.first_offset));
    let first =
        short_reads::first_record(&call.shared, &name, from, IsolationLevel::ReadUncommitted).await;
    BlockingTransaction { open_ms: first.ok().and_then(|first| first.age_ms), ..one }
}
