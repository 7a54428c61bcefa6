//! Which partitions are read, from where, and up to where.
//!
//! A partition without a leader must not hold up the others, so it is planned when it has one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::stream::LocalBoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_client::Gap;
use thalweg_client::admin::OffsetSpec;
use thalweg_notation::start_of_last;
use thalweg_types::{IsolationLevel, Offset, PartitionIndex, TopicPartition};
use tokio::time::{Instant, sleep};

use super::arguments::{Consume, Isolation};
use super::reading::{Ranges, Reading, Source};
use crate::arguments::values::StartAt;
use crate::client::link::{Link, PartitionCounts, Partitions};
use crate::client::{Failure, LEADER_WAIT};
use crate::output;

/// Partitions whose last records are looked for at the same time.
const SEARCHES_IN_FLIGHT_MAX: usize = 16;

const LEADER_POLL: Duration = Duration::from_millis(250);

/// How often `--follow` looks for added partitions, and how much longer it waits for each topic.
const GROWTH_POLL: Duration = Duration::from_secs(2);
const TOPIC_PAUSE: Duration = Duration::from_millis(10);

/// A new topic has no leaders for a moment, so a wait this short is not reported.
const UNTOLD_WAIT: Duration = Duration::from_secs(1);

type Offsets = BTreeMap<TopicPartition, Offset>;

/// The ranges of the partitions that had no leader, as they get one, and of those that are added. Without `--follow`, it fails if some stay without.
pub(super) type Late<'a> = LocalBoxStream<'a, Result<Ranges, Failure>>;

pub(super) async fn make<'a>(
    source: Source<'a>,
    link: &'a Link,
) -> Result<(Ranges, Late<'a>), Failure> {
    let since = Instant::now();
    let (waiting, led): (Partitions, Partitions) =
        wanted(source, &link.topics)?.into_iter().partition(|at| link.leaderless.contains(at));
    let late = stream::try_unfold(waiting, move |waiting| async move {
        if waiting.is_empty() {
            return Ok(None);
        }
        let rest = wait_for_a_leader(link, &waiting, since, source.arguments.follow).await?;
        Ok(Some((ranges(source, &waiting - &rest).await?, rest)))
    });
    let Consume { follow, partitions, until, .. } = source.arguments;
    let grows = *follow && partitions.is_empty() && until.is_none();
    let added = stream::unfold(link.topics.clone(), move |mut known| async move {
        if grows { Some((Ok(wait_for_added(link, &mut known).await), known)) } else { None }
    });
    Ok((ranges(source, led).await?, stream::select(late, added).fuse().boxed_local()))
}

/// An added partition is read from its first record.
async fn wait_for_added(link: &Link, known: &mut PartitionCounts) -> Ranges {
    let mut added = Ranges::new();
    while added.is_empty() {
        sleep(GROWTH_POLL).await;
        for (topic, count) in &mut *known {
            // The reader itself reports an error that lasts.
            let now = link.leaders(topic).await.map_or(0, |leaders| leaders.len()).max(*count);
            for index in (0..).take(now).skip(std::mem::replace(count, now)) {
                let at = TopicPartition { topic: topic.clone(), partition: PartitionIndex(index) };
                added.insert(at, Offset::ZERO..Offset::MAX);
            }
            sleep(TOPIC_PAUSE).await;
        }
    }
    added
}

/// Returns the partitions that still have none.
async fn wait_for_a_leader(
    link: &Link,
    waiting: &Partitions,
    since: Instant,
    is_patient: bool,
) -> Result<Partitions, Failure> {
    let names = waiting.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let mut is_told = false;
    loop {
        let rest = link.still_leaderless(waiting).await?;
        if rest.len() < waiting.len() {
            return Ok(rest);
        }
        if !is_patient && since.elapsed() > LEADER_WAIT {
            return Err(Failure::Incomplete(format!(
                "no leader, so nothing was read from {names}"
            )));
        }
        if since.elapsed() > UNTOLD_WAIT && !std::mem::replace(&mut is_told, true) {
            eprintln!("thalweg: waiting for a leader of {names}");
        }
        sleep(LEADER_POLL).await;
    }
}

fn wanted(source: Source<'_>, topics: &PartitionCounts) -> Result<Partitions, Failure> {
    let arguments = source.arguments;
    let mut wanted = Partitions::new();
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
    Ok(wanted)
}

async fn ranges(source: Source<'_>, partitions: Partitions) -> Result<Ranges, Failure> {
    let (arguments, wanted) = (source.arguments, Vec::from_iter(partitions));
    if wanted.is_empty() {
        return Ok(Ranges::new());
    }
    let starts = find(source, &wanted, arguments.from).await?;
    // These come before the ends, so that records which arrive in between do not look held back.
    let may_be_held = arguments.isolation == Isolation::ReadCommitted
        && !arguments.follow
        && arguments.until.is_none();
    let written = if may_be_held {
        list_at(source, &wanted, OffsetSpec::Latest, Isolation::ReadUncommitted).await?
    } else {
        Offsets::new()
    };
    let mut ends = Vec::new();
    for end in (!arguments.follow).then_some(StartAt::Latest).into_iter().chain(arguments.until) {
        ends.push(find(source, &wanted, end).await?);
    }
    let range = |(partition, start)| {
        let end = ends.iter().filter_map(|ends| ends.get(&partition)).min();
        (partition, start..end.copied().unwrap_or(Offset::MAX))
    };
    let mut ranges: Ranges = starts.into_iter().map(range).collect();
    if matches!(arguments.from, StartAt::Offset(_)) {
        skip_deleted(&mut ranges, &list_all(source, &wanted, OffsetSpec::Earliest).await?);
    }
    tell_held(&ranges, &written);
    Ok(ranges)
}

fn skip_deleted(ranges: &mut Ranges, log_starts: &Offsets) {
    for (partition, range) in ranges {
        let start = log_starts.get(partition).map(|start| range.end.min(*start));
        if let Some(start) = start.filter(|start| range.start < *start) {
            super::tell_gap(partition, Gap::Deleted { position: range.start, start });
            range.start = start;
        }
    }
}

/// Without this, a topic would seem to end at its first open transaction.
fn tell_held(ranges: &Ranges, written: &Offsets) {
    let held = |(partition, range): (_, &Range<Offset>)| {
        Some(written.get(partition)?.records_since(range.end.max(range.start)).max(0))
    };
    let count: i64 = ranges.iter().filter_map(held).sum();
    if count > 0 {
        eprintln!(
            "thalweg: an open transaction holds back up to {}; --isolation read-uncommitted does \
             not wait for it",
            output::counted(count, "record")
        );
    }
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
            // A partition without a record at or after that time starts at its end.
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
    list_at(source, partitions, spec, source.arguments.isolation).await
}

async fn list_at(
    source: Source<'_>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<Offsets, Failure> {
    let isolation = match isolation {
        Isolation::ReadUncommitted => IsolationLevel::ReadUncommitted,
        Isolation::ReadCommitted => IsolationLevel::ReadCommitted,
    };
    let wanted: Vec<_> = partitions.iter().map(|at| (at.clone(), spec)).collect();
    let listed = source.client.admin().list_offsets(&wanted, isolation).await.all()?;
    Ok(listed.into_iter().filter_map(|(at, found)| Some((at, found?.offset))).collect())
}
