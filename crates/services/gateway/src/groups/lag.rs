//! How far a group is behind, in records and in time.
//!
//! ```text
//!  log start     committed    first unread record    last stable    log end
//!      │──── read ────│── markers, aborted ──│──── lag ────│─── held ───│
//!                                            ▲ its timestamp against now is the lag in time
//! ```
//!
//! Lag is a difference of offsets, so it includes records removed by compaction. Records removed by retention are not counted. In an
//! added partition without a committed offset, it begins at the log start. A share group's lag is its unfinished records that are due,
//! which its partitions' leaders count.
//!
//! A coordinator does not know its members' isolation level. A group is taken to read committed records, and so is not blamed for what an open
//! transaction holds back, unless it has committed an offset beyond the last stable one.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use thalweg_proto::admin::v1 as proto;
use thalweg_routes::{FetchPartition, Fetched, OffsetQuery};
use thalweg_rpc::Error;
use thalweg_share_core::ShareConfig;
use thalweg_types::access::Operation::Describe;
use thalweg_types::{ErrorCode, IsolationLevel, Offset};

use super::offsets::Kept;
use super::{describe, offsets, share};
use crate::call::Call;
use crate::convert::Name;
use crate::short_reads;
use crate::transactions::blocking;

/// Partitions whose positions are asked for in one call.
const POSITIONS_PER_CALL: usize = 1_000;
/// Partitions looked at one by one at the same time.
const LOOKS_IN_FLIGHT_MAX: usize = 16;

/// Open transactions that are looked up for one group.
const HOLDERS_MAX: usize = 1_000;

/// Where a partition's log begins and ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ends {
    pub(crate) start: Offset,
    stable: Offset,
    pub(crate) end: Offset,
}

/// Like [`visible_lag`], with the transactions that hold back its partitions.
pub(crate) async fn lag_with_holders(
    call: &Call,
    group: &str,
    with_time: bool,
) -> Result<proto::GroupLag, Error> {
    let mut lag = visible_lag(call, group, with_time).await?;
    let held = lag.partitions.iter().filter(|row| row.held_records > 0).take(HOLDERS_MAX);
    let places = blocking::places(held.map(|row| (row.topic.as_str(), row.partition)));
    let mut oldest = blocking::open(call, places).await.transactions;
    oldest.sort_by_cached_key(|one| (one.topic.clone(), one.partition, one.first_offset));
    oldest.dedup_by(|one, other| (&one.topic, one.partition) == (&other.topic, other.partition));
    let (holders, _) = blocking::with_visible_owners(call, oldest).await;
    let mut holders: BTreeMap<Name, _> =
        holders.into_iter().map(|one| ((one.topic.clone(), one.partition), one)).collect();
    for row in lag.partitions.iter_mut().filter(|row| row.held_records > 0) {
        row.held_by = holders.remove(&(row.topic.clone(), row.partition));
    }
    Ok(lag)
}

/// The lag of one group in the topics that the caller may describe.
pub(crate) async fn visible_lag(
    call: &Call,
    group: &str,
    with_time: bool,
) -> Result<proto::GroupLag, Error> {
    let rights = call.rights()?;
    lag(call, group, with_time, |topic| rights.allows(Describe.on_topic(topic))).await
}

/// The lag of one group in the topics that count.
pub(crate) async fn lag(
    call: &Call,
    group: &str,
    with_time: bool,
    counts: impl Fn(&str) -> bool,
) -> Result<proto::GroupLag, Error> {
    let description = describe::describe(call, group).await?;
    let queue = (description.r#type() == proto::GroupType::Share)
        .then(|| share::config(&call.shared, group));
    let mut readers = readers(&description);
    let mut added = BTreeSet::new();
    let share::Progress { starts: committed, unfinished } = match &queue {
        Some(config) => {
            // All members read all partitions.
            readers.values_mut().for_each(String::clear);
            let mut progress = share::progress(call, group).await?;
            share::add_unread(call, config.start, &mut progress.starts).await;
            progress
        }
        None => {
            let mut starts = offsets::all_starts(call, group).await?;
            added = starts.added;
            starts.kept.extend(added.iter().map(|name| (name.clone(), Ok(None))));
            share::Progress { starts: starts.kept, ..Default::default() }
        }
    };
    let mut rows = rows(committed, &readers);
    let count = rows.len();
    rows.retain(|(topic, _), _| counts(topic));
    let filtered = Some(rows.len() < count);
    let near = |(name, row): (&Name, &proto::PartitionLag)| {
        (name.clone(), row.committed_offset.unwrap_or(0))
    };
    let mut ends = ends(call, rows.iter().map(near).collect()).await;
    if queue.as_ref().is_some_and(|config| config.isolation == IsolationLevel::ReadUncommitted) {
        ends.values_mut().flatten().for_each(|ends| ends.stable = ends.end);
    }
    for (name, row) in &mut rows {
        if let Some(ends) = ends.get(name) {
            with_ends(row, ends, added.contains(name));
        }
    }
    if queue.is_some() {
        share::add_share_partitions(call, group, &unfinished, &mut rows).await;
    }
    if with_time {
        add_times(call, &mut rows, &ends, queue.as_ref()).await;
    }
    let dead_letter_topic =
        queue.and_then(|config| Some(config.dead_letters?.topic.to_string())).unwrap_or_default();
    let (not_ready_reason, task_count) = super::streams::in_lag(&description, &counts);
    Ok(proto::GroupLag {
        not_ready_reason,
        task_count,
        dead_letter_topic,
        filtered,
        ..summed_up(description, rows.into_values().collect())
    })
}

/// The id of the member that each partition is assigned to.
fn readers(description: &proto::GroupDescription) -> BTreeMap<Name, String> {
    let mut readers = BTreeMap::new();
    for member in &description.members {
        for list in &member.assignment {
            for partition in &list.partitions {
                readers.insert((list.topic.clone(), *partition), member.member_id.clone());
            }
        }
    }
    readers
}

fn rows(
    committed: BTreeMap<Name, Kept>,
    readers: &BTreeMap<Name, String>,
) -> BTreeMap<Name, proto::PartitionLag> {
    let row = |name: &Name| proto::PartitionLag {
        topic: name.0.clone(),
        partition: name.1,
        member_id: readers.get(name).cloned().unwrap_or_default(),
        ..Default::default()
    };
    let mut rows = BTreeMap::from_iter(readers.keys().map(|name| (name.clone(), row(name))));
    for (name, kept) in committed {
        let row = rows.entry(name.clone()).or_insert_with(|| row(&name));
        match kept {
            Ok(position) => row.committed_offset = position.map(|position| position.offset),
            Err(error) => row.error = Some(error.to_detail()),
        }
    }
    rows
}

fn with_ends(row: &mut proto::PartitionLag, ends: &Result<Ends, Error>, is_added: bool) {
    match ends {
        Err(error) => row.error = Some(error.to_detail()),
        Ok(ends) => {
            row.log_start_offset = Some(ends.start.0);
            row.log_end_offset = Some(ends.end.0);
            let (_, end) = view(row.committed_offset.unwrap_or(0), *ends);
            let unread = |committed: i64| end.0.saturating_sub(committed.max(ends.start.0)).max(0);
            row.lag_records = row.committed_offset.or_else(|| is_added.then_some(0)).map(unread);
            row.held_records = ends.end.0.saturating_sub(end.0).max(0);
        }
    }
}

/// The isolation level that the group is assumed to use, and the offset up to which it can read.
fn view(committed: i64, ends: Ends) -> (IsolationLevel, Offset) {
    if committed > ends.stable.0 {
        (IsolationLevel::ReadUncommitted, ends.end)
    } else {
        (IsolationLevel::ReadCommitted, ends.stable)
    }
}

// ------------------------------------------------------------------- Positions

/// Where logs begin and end. They are looked up by a read near an offset that is probably there.
pub(crate) async fn ends(
    call: &Call,
    names: Vec<(Name, i64)>,
) -> BTreeMap<Name, Result<Ends, Error>> {
    let mut found = BTreeMap::new();
    let mut wanted = Vec::new();
    for (name, near) in names {
        match short_reads::at(&name, Offset(near), 1) {
            Ok(position) => wanted.push((name, position)),
            Err(error) => drop(found.insert(name, Err(error))),
        }
    }
    for chunk in wanted.chunks(POSITIONS_PER_CALL) {
        let positions = chunk.iter().map(|(_, position)| position.clone());
        let fetch = short_reads::call(positions.collect(), 0, IsolationLevel::ReadUncommitted);
        let names = chunk.iter().map(|(name, _)| name.clone());
        match call.shared.broker.fetch(fetch).await {
            Ok(answers) => {
                found.extend(names.zip(answers.into_iter().map(|it| it.result.map(ends_of))))
            }
            Err(error) => found.extend(names.map(|name| (name, Err(error.clone())))),
        }
    }
    let is_gone = |error: &Error| error.code == ErrorCode::OffsetOutOfRange;
    wanted.retain(|(name, _)| found.get(name).is_some_and(|it| it.as_ref().is_err_and(is_gone)));
    let look = |(name, near)| async move { (name, listed_ends(call, near).await) };
    let looks: Vec<_> = wanted.into_iter().map(look).collect();
    found.extend(stream::iter(looks).buffered(LOOKS_IN_FLIGHT_MAX).collect::<Vec<_>>().await);
    found
}

async fn listed_ends(call: &Call, near: FetchPartition) -> Result<Ends, Error> {
    let FetchPartition { topic, partition, .. } = near;
    let ask =
        |at, isolation| call.shared.broker.list_offset(topic.clone(), partition, at, isolation);
    let start = ask(OffsetQuery::Earliest, IsolationLevel::ReadUncommitted).await?;
    // The end first: records that arrive between the two calls must not look held back.
    let end = ask(OffsetQuery::Latest, IsolationLevel::ReadUncommitted).await?;
    let stable = ask(OffsetQuery::Latest, IsolationLevel::ReadCommitted).await?;
    match (start, stable, end) {
        (Some(start), Some(stable), Some(end)) => {
            Ok(Ends { start: start.offset, stable: stable.offset.min(end.offset), end: end.offset })
        }
        _ => Err(Error::new(
            ErrorCode::OffsetNotAvailable,
            "the partition's start and end offsets are not available",
        )),
    }
}

fn ends_of(fetched: Fetched) -> Ends {
    Ends {
        start: fetched.log_start_offset,
        stable: fetched.last_stable_offset,
        end: fetched.high_watermark,
    }
}

// ------------------------------------------------------------------- First unread records

/// Lets the lag begin at the first unread record, and adds that record's age. A scheduled record ages from its delivery time.
async fn add_times(
    call: &Call,
    rows: &mut BTreeMap<Name, proto::PartitionLag>,
    ends: &BTreeMap<Name, Result<Ends, Error>>,
    queue: Option<&ShareConfig>,
) {
    let is_scheduled = queue.is_some_and(|config| config.is_scheduled);
    let looks = rows.iter_mut().filter_map(|(name, row)| {
        // A row with a lag and no committed offset is that of an added partition.
        let committed = row.lag_records.map(|_| row.committed_offset.unwrap_or(0))?;
        let ends = *ends.get(name)?.as_ref().ok()?;
        Some(async move {
            let (assumed, end) = view(committed, ends);
            // Aborted records are jobs of a queue that delivers them.
            let isolation = match queue.map(|config| config.isolation) {
                Some(IsolationLevel::ReadUncommitted) => IsolationLevel::ReadUncommitted,
                _ => assumed,
            };
            let first_due = row.queue.as_ref().and_then(|window| window.first_due_offset);
            let from = Offset(committed.max(first_due.unwrap_or(0))).max(ends.start);
            let first = if from < end {
                short_reads::first_record(&call.shared, name, from, isolation).await
            } else {
                Ok(short_reads::First::none_before(from))
            };
            match first {
                Ok(first) if first.offset >= end => {
                    (row.lag_records, row.lag_ms) = (Some(0), Some(0))
                }
                Ok(first) => {
                    row.lag_records = Some(row.lag_records().min(end.0 - first.offset.0));
                    let due_for_ms = first.due_for_ms.filter(|_| is_scheduled);
                    row.lag_ms = first.age_ms.into_iter().chain(due_for_ms).min();
                }
                Err(error) => row.error = Some(error.to_detail()),
            }
        })
    });
    let looks: Vec<_> = looks.collect();
    stream::iter(looks).buffer_unordered(LOOKS_IN_FLIGHT_MAX).collect::<()>().await;
}

// ------------------------------------------------------------------- Sums

fn summed_up(
    description: proto::GroupDescription,
    partitions: Vec<proto::PartitionLag>,
) -> proto::GroupLag {
    let is_shared = description.r#type() == proto::GroupType::Share;
    let members = description.members.iter().map(|member| {
        let mine = || partitions.iter().filter(|row| row.member_id == member.member_id);
        let assigned = || member.assignment.iter().map(|list| list.partitions.len()).sum();
        proto::MemberLag {
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            partition_count: u32::try_from(if is_shared { assigned() } else { mine().count() })
                .unwrap_or(u32::MAX),
            lag_records: mine().filter_map(|row| row.lag_records).sum(),
            lag_ms: mine().filter_map(|row| row.lag_ms).max(),
        }
    });
    proto::GroupLag {
        group_id: description.group_id.clone(),
        state: description.state,
        r#type: description.r#type,
        members: members.collect(),
        lag_records: partitions.iter().filter_map(|row| row.lag_records).sum(),
        lag_ms: partitions.iter().filter_map(|row| row.lag_ms).max(),
        partitions,
        ..Default::default()
    }
}
