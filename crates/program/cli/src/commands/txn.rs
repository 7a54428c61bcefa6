//! `thalweg txn`: list, describe, abort.

mod abort;
pub(crate) mod arguments;
pub(crate) mod blocking;

use serde_json::{Value, json};
use thalweg_doctor::View;
use thalweg_notation::names::transaction_state as state_name;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::output;
use arguments::{State, Txn};

/// The server's limits.
const PAGE: u32 = 10_000;
const IDS_PER_CALL: usize = 100;

pub(crate) async fn run(bootstrap: &Bootstrap, command: Txn) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Txn::List { blocking: true, topics, output, .. } => {
            blocking::run(&server, &topics, output.format).await
        }
        Txn::List { states, output, .. } => list(&server, &states, output.format).await,
        Txn::Describe { ids, output } => describe(&server, &ids, output.format).await,
        Txn::Abort(arguments) => abort::run(&server, arguments).await,
    }
}

// ------------------------------------------------------------------- List

async fn list(server: &Server, states: &[State], format: OutputFormat) -> Result<(), Failure> {
    let listed = listed(server, states).await?;
    server.tell_gap(View::of(listed.filtered), "transactional ids");
    let facts = listed.transactions.iter().map(|one| {
        json!({
            "transactional_id": one.transactional_id,
            "state": state_name(one.state()),
            "producer_id": one.producer_id,
        })
    });
    let rows = listed.transactions.iter().map(|one| {
        let state = state_name(one.state()).to_owned();
        vec![one.transactional_id.clone(), state, one.producer_id.to_string()]
    });
    let facts: Vec<_> = facts.collect();
    output::write(format, &facts, &["transaction", "state", "producer"], rows.collect())?;
    crate::client::all_coordinators_listed("transactions", &listed.unreached)
}

/// All pages as one.
async fn listed(
    server: &Server,
    states: &[State],
) -> Result<proto::ListTransactionsResponse, Failure> {
    let request = proto::ListTransactionsRequest {
        states: states.iter().map(|state| wire_state(*state).into()).collect(),
        page_size: PAGE,
        page_token: String::new(),
    };
    server.answer(server.all_transactions(request).await)
}

// ------------------------------------------------------------------- Describe

async fn describe(server: &Server, ids: &[String], format: OutputFormat) -> Result<(), Failure> {
    let mut known = Vec::new();
    for some in ids.chunks(IDS_PER_CALL) {
        let request = proto::DescribeTransactionsRequest { transactional_ids: some.to_vec() };
        let response = server.admin().describe_transactions(request).await;
        for one in response.map_err(|status| server.failed(status))?.into_inner().transactions {
            match one.error {
                Some(error) => eprintln!("thalweg: {}", Error::from_detail(error)),
                None => known.push(one),
            }
        }
    }
    if !known.is_empty() {
        let facts: Vec<_> = known.iter().map(facts).collect();
        output::write(format, &facts, &HEADING, known.iter().flat_map(rows).collect())?;
    }
    let view = known.iter().map(|it| View::of(it.filtered)).max().unwrap_or_default();
    server.tell_gap(view, "partitions of the transactions");
    let mut is_whole = true;
    for one in known.iter().flat_map(|transaction| &transaction.partitions) {
        if let Some(error) = one.error.clone() {
            is_whole = false;
            eprintln!("thalweg: {}-{}: {}", one.topic, one.partition, Error::from_detail(error));
        }
    }
    match ids.len().saturating_sub(known.len()) {
        0 if is_whole => Ok(()),
        0 => Err(Failure::Incomplete("some partitions could not be described".to_owned())),
        failed => Err(Failure::Partly { failed, asked: ids.len() }),
    }
}

const HEADING: [&str; 9] = [
    "transaction",
    "state",
    "producer",
    "epoch",
    "open",
    "timeout",
    "topic",
    "partition",
    "offset",
];

/// One row for each partition; a transaction without partitions has one as well.
fn rows(transaction: &proto::TransactionDescription) -> Vec<Vec<String>> {
    let row = |place: [String; 3]| {
        let about = [
            transaction.transactional_id.clone(),
            state_name(transaction.state()).to_owned(),
            transaction.producer_id.to_string(),
            transaction.producer_epoch.to_string(),
            output::age(transaction.open_ms),
            output::age(Some(transaction.timeout_ms)),
        ];
        about.into_iter().chain(place).collect()
    };
    if transaction.partitions.is_empty() {
        return vec![row(["-"; 3].map(str::to_owned))];
    }
    let place = |one: &proto::TransactionPartition| {
        [one.topic.clone(), one.partition.to_string(), output::known(one.first_offset)]
    };
    transaction.partitions.iter().map(place).map(row).collect()
}

fn facts(transaction: &proto::TransactionDescription) -> Value {
    let partition = |one: &proto::TransactionPartition| {
        json!({
            "topic": one.topic,
            "partition": one.partition,
            "first_offset": one.first_offset,
            "error": one.error.clone().map(|error| Error::from_detail(error).to_string()),
        })
    };
    json!({
        "transactional_id": transaction.transactional_id,
        "state": state_name(transaction.state()),
        "producer_id": transaction.producer_id,
        "producer_epoch": transaction.producer_epoch,
        "open_ms": transaction.open_ms,
        "timeout_ms": transaction.timeout_ms,
        "partitions": transaction.partitions.iter().map(partition).collect::<Vec<_>>(),
    })
}

// ------------------------------------------------------------------- States

fn wire_state(state: State) -> proto::TransactionState {
    match state {
        State::Empty => proto::TransactionState::Empty,
        State::Ongoing => proto::TransactionState::Ongoing,
        State::PrepareCommit => proto::TransactionState::PrepareCommit,
        State::PrepareAbort => proto::TransactionState::PrepareAbort,
        State::CompleteCommit => proto::TransactionState::CompleteCommit,
        State::CompleteAbort => proto::TransactionState::CompleteAbort,
    }
}
