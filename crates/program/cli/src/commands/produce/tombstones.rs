//! Warns of tombstones that delete nothing. Compaction removes only records with the same bytes as their key, in the same partition.

use std::time::Duration;

use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1::{ListOffsetsRequest, OffsetQuery, OffsetSpec, SearchRange};
use tokio::time::timeout;

use super::arguments::Produce;
use crate::client::link::Link;
use crate::client::{Failure, Server};
use crate::commands::config;
use crate::commands::erase::tombstones::Tombstones;

/// Scripts delete keys of large topics one by one, and must not wait for a whole read each time.
const READ_TIME_MAX: Duration = Duration::from_secs(5);

/// Where the command's tombstones will be: from the present end of each partition on. `None` if the topic cannot be searched.
pub(super) async fn ranges(link: &Link, arguments: &Produce) -> Option<Vec<SearchRange>> {
    let mut client = link.bridge.as_ref().filter(|_| arguments.tombstone)?.server.consumer();
    let queries = (0..).take(link.partition_count()).map(|partition| OffsetQuery {
        topic: arguments.topic.to_string(),
        partition,
        spec: OffsetSpec::Latest.into(),
        ..Default::default()
    });
    let isolation_level = IsolationLevel::ReadUncommitted.into();
    let request = ListOffsetsRequest { queries: queries.collect(), isolation_level };
    let ends = timeout(READ_TIME_MAX, client.list_offsets(request)).await.ok()?.ok()?;
    let ranges = ends.into_inner().offsets.into_iter().map(|end| {
        let (topic, partition, start_offset) = (end.topic, end.partition, end.offset?);
        Some(SearchRange { topic, partition, start_offset, ..Default::default() })
    });
    ranges.collect()
}

pub(super) async fn warn_of_misses(
    link: &Link,
    arguments: &Produce,
    ranges: Option<Vec<SearchRange>>,
) {
    let why = match link.bridge.as_ref().zip(ranges) {
        Some((bridge, ranges)) => {
            match timeout(READ_TIME_MAX, look(&bridge.server, arguments, ranges)).await {
                Ok(Ok(())) => return,
                Ok(Err(failure)) => failure.to_string(),
                Err(_) => format!("reading the topic takes over {} s", READ_TIME_MAX.as_secs()),
            }
        }
        None if link.bridge.is_none() => "--kafka cannot search".to_owned(),
        None => "a partition's end is unknown".to_owned(),
    };
    eprintln!(
        "thalweg: a tombstone misses a key that was written with another --partitioner or \
         schema, and that was not checked: {why}"
    );
}

async fn look(
    server: &Server,
    arguments: &Produce,
    ranges: Vec<SearchRange>,
) -> Result<(), Failure> {
    let topic = &arguments.topic;
    if config::of_topic(server, topic).await.is_ok_and(|it| !config::is_compacted(&it)) {
        eprintln!("thalweg: topic {topic} is not compacted, so a tombstone removes no record");
    } else if let Some(missed) =
        Tombstones::read(server, topic, ranges).await?.missed(server, false).await?
    {
        eprintln!("thalweg: {missed}");
    }
    Ok(())
}
