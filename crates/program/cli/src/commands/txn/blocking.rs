//! `thalweg txn list --blocking`, and the words for an open transaction that other commands share.

use serde_json::{Value, json};
use thalweg_doctor::View;
use thalweg_doctor::blocking::{HIDDEN, gaps, is_owned, state_name};
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::TopicName;

use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

pub(crate) use thalweg_doctor::blocking::name;

pub(super) const HEADING: [&str; 9] =
    ["topic", "partition", "offset", "held", "open", "timeout", "state", "producer", "transaction"];

pub(super) async fn run(
    server: &Server,
    topics: &[TopicName],
    format: OutputFormat,
) -> Result<(), Failure> {
    let topics = topics.iter().map(ToString::to_string).collect();
    let request = proto::ListBlockingTransactionsRequest { topics };
    let listed = server.admin().list_blocking_transactions(request).await;
    let listed = listed.map_err(|status| server.failed(status))?.into_inner();
    server.tell_gap(View::of(listed.filtered), HIDDEN);
    let all = &listed.transactions;
    let facts: Vec<_> = all.iter().map(facts).collect();
    output::write(format, &facts, &HEADING, all.iter().map(row).collect())?;
    for one in &listed.unreached {
        let proto::TopicPartition { topic, partition } = one.partition.clone().unwrap_or_default();
        let error = Error::from_detail(one.error.clone().unwrap_or_default());
        eprintln!("thalweg: {topic}-{partition}: {error}");
    }
    match gaps(&listed) {
        None => Ok(()),
        Some(gaps) => Err(Failure::Incomplete(gaps)),
    }
}

pub(super) fn row(one: &proto::BlockingTransaction) -> Vec<String> {
    vec![
        one.topic.clone(),
        one.partition.to_string(),
        one.first_offset.to_string(),
        one.held_records.to_string(),
        output::age(one.open_ms),
        output::age(is_owned(one).then_some(one.timeout_ms)),
        state_name(one).to_owned(),
        one.producer_id.to_string(),
        output::known(is_owned(one).then_some(&one.transactional_id)),
    ]
}

pub(crate) fn facts(one: &proto::BlockingTransaction) -> Value {
    json!({
        "topic": one.topic,
        "partition": one.partition,
        "first_offset": one.first_offset,
        "held_records": one.held_records,
        "open_ms": one.open_ms,
        "timeout_ms": is_owned(one).then_some(one.timeout_ms),
        "state": state_name(one),
        "producer_id": one.producer_id,
        "producer_epoch": one.producer_epoch,
        "transactional_id": is_owned(one).then_some(&one.transactional_id),
    })
}
