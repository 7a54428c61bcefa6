//! Which partitions are read, from where, and up to where.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_client::admin::OffsetSpec;
use thalweg_notation::start_of_last;
use thalweg_types::{IsolationLevel, Offset, PartitionIndex, TopicPartition};

use super::reading::{Ranges, Reading, Source};
use crate::arguments::Isolation;
use crate::arguments::values::StartAt;
use crate::client::Failure;
use crate::client::link::PartitionCounts;

/// Partitions whose last records are looked for at the same time.
const SEARCHES_IN_FLIGHT_MAX: usize = 16;

type Offsets = BTreeMap<TopicPartition, Offset>;

pub(super) async fn make(source: Source<'_>, topics: &PartitionCounts) -> Result<Ranges, Failure> {
    let arguments = source.arguments;
    let mut wanted = Vec::new();
    for (topic, count) in topics {
        let known: Vec<i32> = (0..).take(*count).collect();
        if let Some(absent) = arguments.partitions.iter().find(|index| !known.contains(index)) {
            return Err(Failure::Usage(format!("topic {topic} has no partition {absent}")));
        }
        let indexes = if arguments.partitions.is_empty() { &known } else { &arguments.partitions };
        let at = |index: &i32| TopicPartition {
            topic: topic.clone(),
            partition: PartitionIndex(*index),
        };
        wanted.extend(indexes.iter().map(at));
    }
    let starts = find(source, &wanted, arguments.from).await?;
    let mut ends = Vec::new();
    for end in (!arguments.follow).then_some(StartAt::Latest).into_iter().chain(arguments.until) {
        ends.push(find(source, &wanted, end).await?);
    }
    let range = |(partition, start)| {
        let end = ends.iter().filter_map(|ends| ends.get(&partition)).min();
        (partition, start..end.copied().unwrap_or(Offset::MAX))
    };
    Ok(starts.into_iter().map(range).collect())
}

async fn find(
    source: Source<'_>,
    partitions: &[TopicPartition],
    position: StartAt,
) -> Result<Offsets, Failure> {
    match position {
        StartAt::Offset(offset) => {
            Ok(partitions.iter().map(|partition| (partition.clone(), offset)).collect())
        }
        StartAt::Earliest => list_all(source, partitions, OffsetSpec::Earliest).await,
        StartAt::Latest => list_all(source, partitions, OffsetSpec::Latest).await,
        StartAt::Timestamp(time) => {
            // Where no record is that young yet, whatever comes next is.
            let mut starts = list_all(source, partitions, OffsetSpec::Latest).await?;
            starts.extend(list(source, partitions, OffsetSpec::Time(time)).await?);
            Ok(starts)
        }
        StartAt::BeforeEnd(count) => {
            let starts = list_all(source, partitions, OffsetSpec::Earliest).await?;
            let ends = list_all(source, partitions, OffsetSpec::Latest).await?;
            let from = |((partition, start), end): ((TopicPartition, Offset), Offset)| async move {
                let read = |window| record_offsets(source, &partition, window);
                let start = start_of_last(start..end, count, read).await?;
                Ok((partition, start))
            };
            let searches = stream::iter(starts.into_iter().zip(ends.into_values())).map(from);
            searches.buffered(SEARCHES_IN_FLIGHT_MAX).try_collect().await
        }
    }
}

/// The offsets in `window` at which a reader gets a record.
async fn record_offsets(
    source: Source<'_>,
    partition: &TopicPartition,
    window: Range<i64>,
) -> Result<Vec<i64>, Failure> {
    let range = Offset(window.start)..Offset(window.end);
    let mut reading = Reading::open(source, Ranges::from([(partition.clone(), range)])).await?;
    let mut offsets = Vec::new();
    while let Some(records) = reading.next().await? {
        offsets.extend(records.iter().map(|record| record.offset.0));
    }
    Ok(offsets)
}

/// For an offset that every partition has.
async fn list_all(
    source: Source<'_>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Offsets, Failure> {
    let found = list(source, partitions, spec).await?;
    match partitions.iter().find(|partition| !found.contains_key(partition)) {
        Some(absent) => Err(Failure::Protocol(format!("no offset for {absent}"))),
        None => Ok(found),
    }
}

async fn list(
    source: Source<'_>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Offsets, Failure> {
    let isolation = match source.arguments.isolation {
        Isolation::ReadUncommitted => IsolationLevel::ReadUncommitted,
        Isolation::ReadCommitted => IsolationLevel::ReadCommitted,
    };
    let wanted: Vec<_> = partitions.iter().map(|at| (at.clone(), spec)).collect();
    let listed = source.client.admin().list_offsets(&wanted, isolation).await.all()?;
    Ok(listed.into_iter().filter_map(|(at, found)| Some((at, found?.offset))).collect())
}
