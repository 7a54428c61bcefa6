//! Transactional ids as their coordinators know them.

use thalweg_kafka::messages::{DescribeTransactionsRequest, ListTransactionsRequest, Response};
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{CoordinatorKey, ErrorCode, TRANSACTIONS_TOPIC};

use super::blocking;
use crate::call::Call;
use crate::coordinators::{Listed, check, list_all, shown, unexpected};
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

/// The ids in one of `states` and with one of `producer_ids`. An empty filter passes all.
pub(crate) async fn list(
    call: &Call,
    states: impl IntoIterator<Item = State>,
    producer_ids: Vec<i64>,
) -> Result<Listed<proto::TransactionListing>, Error> {
    let name = |state| STATE_NAMES.iter().find(|(it, _)| *it == state).map(|(_, name)| *name);
    let request = ListTransactionsRequest {
        state_filters: states.into_iter().filter_map(name).map(Into::into).collect(),
        producer_id_filters: producer_ids,
        ..Default::default()
    };
    let listing = |answer: Result<_, _>| answer.and_then(listing).map_err(Error::not_applied);
    list_all(call, request, LIST_VERSION, listing, |one| &one.transactional_id).await
}

fn listing(response: Response) -> Result<Vec<proto::TransactionListing>, Error> {
    let Response::ListTransactions(response) = response else { return Err(unexpected()) };
    check(response.error_code, None, "cannot list the coordinator's transactions")?;
    let listings = response.transaction_states.iter().map(|one| proto::TransactionListing {
        transactional_id: one.transactional_id.to_string(),
        producer_id: one.producer_id,
        state: state(&one.transaction_state).into(),
    });
    Ok(listings.collect())
}

/// One id, without the first offsets of its partitions.
pub(crate) async fn describe(
    call: &Call,
    id: &str,
) -> Result<proto::TransactionDescription, Error> {
    let key = CoordinatorKey::Transaction(id);
    let not_found =
        || Error::new(ErrorCode::TransactionalIdNotFound, format!("there is no {}", shown(key)));
    // A call would create the topic, and a question should change nothing.
    if call.image().topic(TRANSACTIONS_TOPIC).is_none() {
        return Err(not_found());
    }
    let request = DescribeTransactionsRequest { transactional_ids: vec![id.into()] };
    let answer = call.ask(key, request, DESCRIBE_VERSION).await?.response;
    let Response::DescribeTransactions(mut answer) = answer else { return Err(unexpected()) };
    let found = answer.transaction_states.pop().ok_or_else(unexpected)?;
    if found.error_code == ErrorCode::TransactionalIdNotFound.code() {
        return Err(not_found());
    }
    check(found.error_code, None, &shown(key))?;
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
    let open_ms = call.shared.clock.now().0.saturating_sub(found.transaction_start_time_ms).max(0);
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
    call: &Call,
    id: &str,
) -> Result<proto::TransactionDescription, Error> {
    let mut description = describe(call, id).await?;
    let rows = &mut description.partitions;
    let places = blocking::places(rows.iter().map(|row| (row.topic.as_str(), row.partition)));
    let open = blocking::open(call, places).await;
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
