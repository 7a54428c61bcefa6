//! Transactional ids as their coordinators know them.

use thalweg_kafka::messages::{DescribeTransactionsRequest, ListTransactionsRequest, Response};
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{CoordinatorKey, ErrorCode, NodeId, TRANSACTIONS_TOPIC};

use super::blocking;
use crate::coordinators::{ask, ask_each, error_of, shown, unexpected};
use crate::shared::Shared;
use proto::TransactionState as State;

const LIST_VERSION: i16 = 0;
const DESCRIBE_VERSION: i16 = 0;

/// As Kafka spells them.
const STATE_NAMES: [(State, &str); 6] = [
    (State::Empty, "Empty"),
    (State::Ongoing, "Ongoing"),
    (State::PrepareCommit, "PrepareCommit"),
    (State::PrepareAbort, "PrepareAbort"),
    (State::CompleteCommit, "CompleteCommit"),
    (State::CompleteAbort, "CompleteAbort"),
];

/// The states in which a transaction may be open in its partitions.
pub(super) const UNFINISHED: [State; 3] =
    [State::Ongoing, State::PrepareCommit, State::PrepareAbort];

/// The transactional ids of all coordinators, and the coordinators that could not be reached.
#[derive(Default)]
pub(crate) struct Listed {
    /// Sorted by id.
    pub(crate) transactions: Vec<proto::TransactionListing>,
    /// [`NodeId::NONE`] if no coordinator is live.
    pub(crate) unreached: Vec<(NodeId, Error)>,
}

/// The ids in one of `states` and with one of `producer_ids`. An empty filter passes all.
pub(crate) async fn list(
    shared: &Shared,
    states: impl IntoIterator<Item = State>,
    producer_ids: Vec<i64>,
    context: &CallContext,
) -> Result<Listed, Error> {
    let mut listed = Listed::default();
    // Coordinators of release 0.1.0 could not be asked.
    if !shared.feed.image().has_transactions() {
        return Ok(listed);
    }
    let name = |state| STATE_NAMES.iter().find(|(it, _)| *it == state).map(|(_, name)| *name);
    let request = ListTransactionsRequest {
        state_filters: states.into_iter().filter_map(name).map(Into::into).collect(),
        producer_id_filters: producer_ids,
        ..Default::default()
    };
    let answers = ask_each(shared, request, LIST_VERSION, context).await?;
    for (node_id, answer) in answers {
        match answer.and_then(listing) {
            Ok(transactions) => listed.transactions.extend(transactions),
            Err(error) => listed.unreached.push((node_id, error.not_applied())),
        }
    }
    // While an id moves, two coordinators may list it.
    listed.transactions.sort_by(|one, other| one.transactional_id.cmp(&other.transactional_id));
    listed.transactions.dedup_by(|one, other| one.transactional_id == other.transactional_id);
    Ok(listed)
}

fn listing(response: Response) -> Result<Vec<proto::TransactionListing>, Error> {
    let Response::ListTransactions(response) = response else { return Err(unexpected()) };
    let what = "cannot list the coordinator's transactions";
    if let Some(error) = error_of(response.error_code, None, what) {
        return Err(error);
    }
    let listings = response.transaction_states.iter().map(|one| proto::TransactionListing {
        transactional_id: one.transactional_id.to_string(),
        producer_id: one.producer_id,
        state: state(&one.transaction_state).into(),
    });
    Ok(listings.collect())
}

/// One id, without the first offsets of its partitions.
pub(super) async fn describe(
    shared: &Shared,
    id: &str,
    context: &CallContext,
) -> Result<proto::TransactionDescription, Error> {
    let key = CoordinatorKey::Transaction(id);
    let not_found =
        || Error::new(ErrorCode::TransactionalIdNotFound, format!("there is no {}", shown(key)));
    // A call would create the topic, and a question should change nothing.
    if shared.feed.image().topic(TRANSACTIONS_TOPIC).is_none() {
        return Err(not_found());
    }
    let request = DescribeTransactionsRequest { transactional_ids: vec![id.into()] };
    let answer = ask(shared, key, request, DESCRIBE_VERSION, context).await?.response;
    let Response::DescribeTransactions(mut answer) = answer else { return Err(unexpected()) };
    let found = answer.transaction_states.pop().ok_or_else(unexpected)?;
    match error_of(found.error_code, None, &shown(key)) {
        Some(error) if error.code == ErrorCode::TransactionalIdNotFound => return Err(not_found()),
        Some(error) => return Err(error),
        None => {}
    }
    let partitions = found.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| proto::TransactionPartition {
            topic: topic.topic.to_string(),
            partition: *partition,
            ..Default::default()
        })
    });
    let mut partitions: Vec<_> = partitions.collect();
    partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let state = state(&found.transaction_state);
    let is_open = UNFINISHED.contains(&state) && found.transaction_start_time_ms >= 0;
    let open_ms = shared.clock.now().0.saturating_sub(found.transaction_start_time_ms).max(0);
    Ok(proto::TransactionDescription {
        filtered: None,
        transactional_id: id.to_owned(),
        error: None,
        state: state.into(),
        producer_id: found.producer_id,
        producer_epoch: found.producer_epoch.into(),
        timeout_ms: found.transaction_timeout_ms.into(),
        open_ms: is_open.then_some(open_ms),
        partitions,
    })
}

/// One id, and where its transaction begins in each partition.
pub(crate) async fn describe_with_offsets(
    shared: &Shared,
    id: &str,
    context: &CallContext,
) -> Result<proto::TransactionDescription, Error> {
    let mut description = describe(shared, id, context).await?;
    let rows = &mut description.partitions;
    let places = blocking::places(rows.iter().map(|row| (row.topic.as_str(), row.partition)));
    let open = blocking::open(shared, places).await;
    let find = |rows: &[proto::TransactionPartition], topic: &str, partition: i32| {
        rows.binary_search_by_key(&(topic, partition), |row| (&row.topic, row.partition)).ok()
    };
    for one in open.transactions.iter().filter(|one| one.producer_id == description.producer_id) {
        if let Some(at) = find(rows, &one.topic, one.partition) {
            rows[at].first_offset = Some(one.first_offset);
        }
    }
    for (place, error) in open.unreached {
        if let Some(at) = find(rows, place.topic.as_str(), place.partition.0) {
            rows[at].error = Some(error.to_detail());
        }
    }
    Ok(description)
}

fn state(name: &str) -> State {
    STATE_NAMES.iter().find(|(_, it)| *it == name).map_or(State::Unspecified, |(state, _)| *state)
}
