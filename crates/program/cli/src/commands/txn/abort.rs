//! `thalweg txn abort`: shows what would be lost, or aborts.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_doctor::View;
use thalweg_proto::admin::v1 as proto;
use thalweg_types::access::Operation::Read;
use tokio::time::{Instant, sleep};

use super::arguments::Abort;
use super::blocking;
use crate::client::{Failure, LEADER_WAIT, Server};
use crate::output;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn run(server: &Server, arguments: Abort) -> Result<(), Failure> {
    let Abort { id, topic, partition, producer, accept_data_loss, output } = arguments;
    let validate_only = !accept_data_loss;
    let facts =
        |transaction: Value| json!({ "aborted": accept_data_loss, "transaction": transaction });
    let (name, loss) = match (id, topic, partition, producer) {
        (Some(transactional_id), ..) => {
            let request = proto::AbortTransactionRequest {
                transactional_id,
                validate_only,
                accept_data_loss,
            };
            let response = server.admin().abort_transaction(request).await;
            let response = response.map_err(|status| server.failed(status))?.into_inner();
            let one = response.transaction.unwrap_or_default();
            server.tell_gap(View::of(one.filtered), "partitions of the transaction");
            if accept_data_loss {
                wait_until_ended(server, &one).await?;
            }
            let facts = facts(super::facts(&one));
            output::write(output.format, &facts, &super::HEADING, super::rows(&one))?;
            let name = format!("transaction {:?}", one.transactional_id);
            let mut partitions = output::counted(one.partitions.len(), "partition");
            if one.filtered() {
                partitions += " and to those that you may not describe";
            }
            (name, format!("its producer is fenced, and all that it wrote to {partitions} is lost"))
        }
        (None, Some(topic), Some(partition), Some(producer_id)) => {
            let request = proto::AbortHangingTransactionRequest {
                partition: Some(proto::TopicPartition { topic: topic.to_string(), partition }),
                producer_id,
                validate_only,
                accept_data_loss,
            };
            let response = server.admin().abort_hanging_transaction(request).await;
            let response = response.map_err(|status| server.failed(status))?.into_inner();
            let one = response.transaction.unwrap_or_default();
            let facts = facts(blocking::facts(&one));
            output::write(output.format, &facts, &blocking::HEADING, vec![blocking::row(&one)])?;
            let loss = format!(
                "its records in {topic}-{partition} from offset {} on are lost, even if it has \
                 committed in other partitions",
                one.first_offset
            );
            (format!("the transaction of producer {producer_id}"), loss)
        }
        _ => {
            let message = "specify a transactional id, or --topic, --partition and --producer";
            return Err(Failure::Usage(message.to_owned()));
        }
    };
    if !accept_data_loss {
        let message =
            format!("nothing was changed: add --accept-data-loss to abort {name}; then {loss}");
        return Err(Failure::Usage(message));
    }
    eprintln!("aborted {name}: {loss}");
    Ok(())
}

/// Consumers go on only once each partition has the marker.
async fn wait_until_ended(
    server: &Server,
    aborted: &proto::TransactionDescription,
) -> Result<(), Failure> {
    if !server.is_unlimited().await {
        for topic in BTreeSet::from_iter(aborted.partitions.iter().map(|it| &it.topic)) {
            if server.refusal(Read.on_topic(topic)).await?.is_some() {
                eprintln!(
                    "thalweg: you may not read topic {topic}, so the abort is not checked there"
                );
            }
        }
    }
    let deadline = Instant::now() + LEADER_WAIT;
    loop {
        let request = proto::ListBlockingTransactionsRequest::default();
        let listed = server.answer(server.admin().list_blocking_transactions(request).await)?;
        let open = listed.transactions.into_iter().filter(|it| {
            it.producer_id == aborted.producer_id && it.producer_epoch <= aborted.producer_epoch
        });
        let unreached = listed.unreached.into_iter().filter_map(|it| it.partition);
        let mut left = open
            .map(|it| (it.topic, it.partition))
            .chain(unreached.map(|it| (it.topic, it.partition)));
        let is_its = |(topic, index): &(String, i32)| {
            aborted.partitions.iter().any(|it| it.topic == *topic && it.partition == *index)
        };
        let Some((topic, index)) = left.find(is_its) else { return Ok(()) };
        if Instant::now() >= deadline {
            return Err(Failure::Incomplete(format!(
                "the abort is decided, but has not reached {topic}-{index} yet; see `thalweg txn list --blocking`"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}
