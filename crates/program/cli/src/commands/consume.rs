//! `thalweg consume`: records from the client's consumer to standard output.
//!
//! The consumer fetches ahead within a fixed memory. A slow reader of the output therefore stops the fetching.

pub(crate) mod arguments;
mod decoder;
mod format;
mod latest;
mod member;
mod newest_first;
mod pages;
mod plan;
mod printer;
mod queue;
mod reading;
pub(crate) mod render;
pub(crate) mod search;
mod subscription;

use std::fmt::Display;

use futures_util::{StreamExt as _, TryStreamExt as _};
use thalweg_client::{ConsumerBuilder, Gap};

use crate::arguments::values::{Bootstrap, StartAt};
use crate::client::link::{Link, Purpose};
use crate::client::{Failure, Server};
use arguments::{Consume, Isolation};
use printer::Printer;
use reading::{Reading, Source};

/// The client id that this command uses.
const CLIENT_ID: &str = "thalweg-consume";

/// Bytes that are fetched ahead.
const MEMORY_BYTES: u64 = 64 * 1024 * 1024;

/// Most bytes of one partition in one response; a larger batch comes alone.
const PARTITION_BYTES: u32 = 4 * 1024 * 1024;

/// Records between two flushes of the output.
const POLL_RECORDS: &str = "10000";

pub(crate) async fn run(bootstrap: &Bootstrap, arguments: Consume) -> Result<(), Failure> {
    if arguments.latest {
        return latest::run(&Server::at(bootstrap)?, &arguments).await;
    }
    if let Some(group) = &arguments.queue {
        return queue::run(&Server::at(bootstrap)?, &arguments, group).await;
    }
    if let Some(group) = &arguments.group {
        check_group_start(arguments.from)?;
        if arguments.kafka.addresses.is_none() {
            return subscription::run(&Server::at(bootstrap)?, &arguments, group).await;
        }
    }
    let purpose = Purpose {
        client_id: CLIENT_ID,
        topics: &arguments.topics,
        // A group matches the pattern itself, and keeps matching new topics.
        pattern: arguments.pattern.as_ref().filter(|_| arguments.group.is_none()),
        creates_topic: false,
        writing: None,
    };
    let link = Link::open(bootstrap, &arguments.kafka, purpose).await?;
    match &arguments.group {
        Some(group) => member::run(&link.client, &arguments, group).await,
        None => link.run(Box::pin(read(&link, bootstrap, &arguments))).await,
    }
}

async fn read(link: &Link, bootstrap: &Bootstrap, arguments: &Consume) -> Result<(), Failure> {
    let source = Source { client: &link.client, arguments };
    let (mut ranges, mut late) = plan::make(source, link).await?;
    if arguments.newest_first {
        return newest_first::run(&Server::at(bootstrap)?, link, arguments, ranges, late).await;
    }
    if search::filter(&arguments.filter).is_some() {
        return search::run(&Server::at(bootstrap)?, link, arguments, ranges, late).await;
    }
    if arguments.count == Some(0) {
        return Ok(());
    }
    while !reading::has_offsets(&ranges) {
        let Some(next) = late.try_next().await? else { return Ok(()) };
        ranges = next;
    }
    let gateway = arguments.decode.then(|| Server::at(bootstrap)).transpose()?;
    let mut printer = Printer::begin(arguments, gateway.as_ref())?;
    let mut reading = Reading::open(source, ranges).await?;
    while !printer.has_enough() {
        tokio::select! {
            biased;
            // A partition that stays without a leader fails the command only when the others are printed.
            Some(ranges) = late.next(), if arguments.follow || reading.is_done() => {
                reading.add(source, ranges?).await?;
            }
            records = reading.next(), if !reading.is_done() => {
                let records = records?.unwrap_or_default();
                if let Some(bridge) = &link.bridge {
                    bridge.check_records(&records, reading.is_done())?;
                }
                printer.print_all(&records)?;
            }
            else => break,
        }
    }
    Ok(())
}

fn check_group_start(from: StartAt) -> Result<(), Failure> {
    if matches!(from, StartAt::Earliest | StartAt::Latest) {
        return Ok(());
    }
    let message = "with --group, --from must be earliest or latest and applies only to \
                   partitions without a committed offset; to change committed offsets, use \
                   `thalweg group reset`";
    Err(Failure::Usage(message.to_owned()))
}

fn tell_gap(partition: &impl Display, gap: Gap) {
    eprintln!("thalweg: {partition}: {gap}");
}

/// The settings that are the same with and without a group.
fn configured(consumer: ConsumerBuilder, arguments: &Consume) -> Result<ConsumerBuilder, Failure> {
    let isolation = match arguments.isolation {
        Isolation::ReadUncommitted => "read_uncommitted",
        Isolation::ReadCommitted => "read_committed",
    };
    Ok(consumer
        .set("isolation.level", isolation)?
        .set("client.rack", arguments.rack.as_deref().unwrap_or_default())?
        .set("fetch.memory.bytes", &MEMORY_BYTES.to_string())?
        .set("max.partition.fetch.bytes", &PARTITION_BYTES.to_string())?
        .set("max.poll.records", POLL_RECORDS)?
        .set("allow.auto.create.topics", "false")?)
}
