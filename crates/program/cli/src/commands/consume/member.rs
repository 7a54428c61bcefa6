//! Reads in a group with `--kafka`, where the client is the member. Only records that were written out are committed.

use std::time::Duration;

use thalweg_client::{Client, Consumer, Position};

use super::arguments::{Consume, GroupProtocol};
use super::printer::Printer;
use crate::arguments::values::StartAt;
use crate::client::Failure;

/// For the last commit, and for leaving the group.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) async fn run(client: &Client, arguments: &Consume, group: &str) -> Result<(), Failure> {
    let mut consumer = join(client, arguments, group).await?;
    let mut printer = Printer::begin(arguments, None)?;
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    while !printer.has_enough() {
        let records = tokio::select! {
            biased;
            interrupted = &mut interrupt => { interrupted?; break }
            records = consumer.poll() => records?,
        };
        // Backwards, so that each partition ends up at its first record that was not written.
        for record in printer.print_all(&records)?.iter().rev() {
            consumer.control().seek(&record.partition, Position::Offset(record.offset))?;
        }
    }
    Ok(consumer.close(CLOSE_TIME_MAX).await?)
}

async fn join(client: &Client, arguments: &Consume, group: &str) -> Result<Consumer, Failure> {
    let assignor = arguments.assignor.as_deref().unwrap_or_default();
    let (protocol, remote_assignor, classic_assignors) = match (arguments.protocol, assignor) {
        // Both protocols have the assignor `range`. Any other name chooses its protocol.
        (None, "" | "range") => ("auto", assignor, assignor),
        (None, "roundrobin" | "sticky" | "cooperative-sticky") => ("classic", "", assignor),
        (None, _) if assignor.contains(',') => ("classic", "", assignor),
        (Some(GroupProtocol::Classic), _) => ("classic", "", assignor),
        // A coordinator may have assignors of its own.
        (Some(GroupProtocol::Consumer) | None, _) => ("consumer", assignor, ""),
    };
    let consumer = super::configured(client.consumer(group), arguments)?
        .set(
            "auto.offset.reset",
            if arguments.from == StartAt::Latest { "latest" } else { "earliest" },
        )?
        .set("group.protocol", protocol)?
        .set("group.remote.assignor", remote_assignor)?
        .set("partition.assignment.strategy", classic_assignors)?
        .on_gap(super::tell_gap);
    let consumer = match &arguments.pattern {
        Some(pattern) => consumer.matching(&pattern.text),
        None => consumer.topics(&arguments.topics.iter().map(|it| it.as_str()).collect::<Vec<_>>()),
    };
    Ok(consumer.build().await?)
}
