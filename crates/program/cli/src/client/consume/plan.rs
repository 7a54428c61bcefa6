//! Which partitions are read, from where, and up to where.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_client::admin::OffsetSpec;
use thalweg_notation::start_of_last;
use thalweg_types::{IsolationLevel, Offset};

use super::reading::{Ranges, Reading, Source};
use crate::arguments::Isolation;
use crate::arguments::values::StartAt;
use crate::client::Failure;

/// Partitions whose last records are looked for at the same time.
const SEARCHES_IN_FLIGHT_MAX: usize = 16;

/// An offset for each partition.
type Offsets = BTreeMap<i32, Offset>;

pub(super) async fn make(source: Source<'_>, partition_count: usize) -> Result<Ranges, Failure> {
    let arguments = source.arguments;
    let known: Vec<i32> = (0..).take(partition_count).collect();
    if let Some(absent) = arguments.partitions.iter().find(|partition| !known.contains(partition)) {
        return Err(Failure::Usage(format!("topic {} has no partition {absent}", arguments.topic)));
    }
    let wanted = if arguments.partitions.is_empty() { &known } else { &arguments.partitions };
    let starts = starts(source, wanted).await?;
    let ends = match arguments.follow {
        true => Offsets::new(),
        false => list_all(source, wanted, OffsetSpec::Latest).await?,
    };
    let range = |(partition, start)| {
        (partition, start..ends.get(&partition).copied().unwrap_or(Offset::MAX))
    };
    Ok(starts.into_iter().map(range).collect())
}

async fn starts(source: Source<'_>, partitions: &[i32]) -> Result<Offsets, Failure> {
    match source.arguments.from {
        StartAt::Offset(offset) => {
            Ok(partitions.iter().map(|partition| (*partition, offset)).collect())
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
            let from = |((partition, start), end): ((i32, Offset), Offset)| async move {
                let read = |window| record_offsets(source, partition, window);
                Ok((partition, start_of_last(start..end, count, read).await?))
            };
            let searches = stream::iter(starts.into_iter().zip(ends.into_values())).map(from);
            searches.buffered(SEARCHES_IN_FLIGHT_MAX).try_collect().await
        }
    }
}

/// The offsets in `window` at which a reader gets a record.
async fn record_offsets(
    source: Source<'_>,
    partition: i32,
    window: Range<i64>,
) -> Result<Vec<i64>, Failure> {
    let range = Offset(window.start)..Offset(window.end);
    let mut reading = Reading::open(source, Ranges::from([(partition, range)])).await?;
    let mut offsets = Vec::new();
    while let Some(records) = reading.next().await? {
        offsets.extend(records.iter().map(|record| record.offset.0));
    }
    Ok(offsets)
}

/// For an offset that every partition has.
async fn list_all(
    source: Source<'_>,
    partitions: &[i32],
    spec: OffsetSpec,
) -> Result<Offsets, Failure> {
    let found = list(source, partitions, spec).await?;
    match partitions.iter().find(|partition| !found.contains_key(partition)) {
        Some(absent) => {
            Err(Failure::Protocol(format!("no offset for {}", source.partition(*absent))))
        }
        None => Ok(found),
    }
}

async fn list(
    source: Source<'_>,
    partitions: &[i32],
    spec: OffsetSpec,
) -> Result<Offsets, Failure> {
    let isolation = match source.arguments.isolation {
        Isolation::ReadUncommitted => IsolationLevel::ReadUncommitted,
        Isolation::ReadCommitted => IsolationLevel::ReadCommitted,
    };
    let wanted: Vec<_> = partitions.iter().map(|index| (source.partition(*index), spec)).collect();
    let listed = source.client.admin().list_offsets(&wanted, isolation).await.all()?;
    Ok(listed.into_iter().filter_map(|(at, found)| Some((at.partition.0, found?.offset))).collect())
}
