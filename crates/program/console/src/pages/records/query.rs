//! The records that a URL asks for: a filter, partitions and a range. A search in progress carries
//! its remaining ranges in the URL, so the server keeps no state.

use std::ops::Range;

use futures_util::{StreamExt as _, stream};
use maud::{Html, html};
use thalweg_client_core::partitioner::partition_of;
use thalweg_notation::{Key, StartAt, start_of_last};
use thalweg_proto::admin::v1::TopicDescription;
use thalweg_proto::common::v1::IsolationLevel::{ReadCommitted, ReadUncommitted};
use thalweg_proto::consumer::v1 as proto;
use thalweg_types::Offset;

use super::table::Table;
use crate::command::Command;
use crate::html::widgets;
use crate::problem::Problem;
use crate::reading;
use crate::route::Address;
use crate::visit::Visit;

/// `-10` finds the last ten records. Beyond these limits it counts offsets, which needs no reading.
const LAST_RECORDS_MAX: i64 = 100;
const LAST_PARTITIONS_MAX: usize = 128;

/// A longer address would be refused.
const REST_BYTES_MAX: usize = 60_000;

/// The ranges to search, and why others could not be found.
#[derive(Default)]
pub(super) struct Ranges {
    pub(super) open: Vec<proto::SearchRange>,
    pub(super) failures: Vec<Problem>,
    /// Offsets after the ranges, which open transactions hold back.
    pub(super) held_count: i64,
}

/// With the topic and the chosen columns, which the form keeps.
pub(super) fn filter_fields(visit: &Visit) -> Html {
    let kept = visit.address.route().of_topic(visit.text("topic"));
    let columns = Table::of(&visit.address).map(|table| table.chosen().to_vec());
    html! {
        (widgets::hidden_all(&kept.with_all("column", columns.unwrap_or_default())))
        (widgets::field(visit, "contains", "Contains", "text in key, value or header"))
        (widgets::field(visit, "where", "Where (CEL)", r#"value.total > 100 && key != "test""#))
        (widgets::field(visit, "key", "Key", "or hex:00ff"))
        (widgets::field(visit, "partition", "Partition", "all"))
    }
}

/// `None` if every record is wanted.
pub(super) fn filter(visit: &Visit) -> Result<Option<proto::RecordFilter>, Problem> {
    let key = Some(visit.text("key")).filter(|key| !key.is_empty()).map(str::parse).transpose();
    let key: Option<Key> = key.map_err(Problem::input)?;
    let filter = proto::RecordFilter {
        expression: visit.text("where").trim().to_owned(),
        contains: visit.text("contains").to_owned(),
        or_decoded_key: key.as_ref().is_some_and(|key| key.is_text),
        key: key.map(|key| key.bytes.into()),
    };
    Ok(Some(filter).filter(|filter| *filter != proto::RecordFilter::default()))
}

pub(super) fn order(visit: &Visit) -> proto::SearchOrder {
    let is_onwards =
        !matches!(visit.position("from"), Ok(None | Some(StartAt::BeforeEnd(_) | StartAt::Latest)));
    match visit.text("order") {
        "oldest" => proto::SearchOrder::OldestFirst,
        "" if is_onwards => proto::SearchOrder::OldestFirst,
        _ => proto::SearchOrder::NewestFirst,
    }
}

pub(super) fn command(visit: &Visit) -> Command {
    let options = [
        ("contains", "--contains"),
        ("where", "--where"),
        ("key", "--with-key"),
        ("partition", "--partition"),
        ("from", "--from"),
        ("until", "--until"),
    ];
    options.into_iter().fold(
        Command::new("consume").operand(visit.text("topic")),
        |command, (name, option)| {
            command.options(option, Some(visit.text(name)).filter(|text| !text.is_empty()))
        },
    )
}

/// Where Java's and librdkafka's partitioners put the key, if the search is for one and is to look only there.
pub(super) fn likely_partitions(visit: &Visit, topic: &TopicDescription) -> Option<Vec<i32>> {
    let Key { bytes, is_text } =
        Some(visit.text("key")).filter(|it| !it.is_empty())?.parse().ok()?;
    let text = if is_text { visit.text("key") } else { "" };
    // A key that is shown as JSON may be stored in any format.
    if text.starts_with(['{', '[', '"']) {
        return None;
    }
    let as_int = text.parse::<i32>().ok().map(|it| it.to_be_bytes().to_vec());
    let as_long = text.parse::<i64>().ok().map(|it| it.to_be_bytes().to_vec());
    let count = topic.partitions.len() as u32;
    let partitions = |key: Vec<u8>| {
        let mut crc = flate2::Crc::new();
        crc.update(&key);
        [partition_of(&key, count).0, (crc.sum() % count) as i32]
    };
    let forms = [Some(bytes), as_int, as_long].into_iter().flatten();
    let mut likely: Vec<_> = forms.flat_map(partitions).collect();
    likely.sort_unstable();
    likely.dedup();
    let is_free = visit.text("partition").trim().is_empty() && visit.text("everywhere").is_empty();
    // Older records were placed by another number of partitions.
    let has_grown = visit.shared.parts.feed.with_image(|image| {
        let topic = image.topic(&topic.name);
        topic.is_some_and(|topic| topic.partitions.values().any(|it| it.added_at.is_some()))
    });
    (is_free && !has_grown && likely.len() < count as usize).then_some(likely)
}

/// The ranges of a search at its beginning.
pub(super) async fn ranges(visit: &Visit, topic: &TopicDescription) -> Result<Ranges, Problem> {
    let from = visit.position("from")?.filter(|from| *from != StartAt::Latest);
    let until = visit.position("until")?;
    let all = super::partitions(visit, topic)?;
    let partitions = likely_partitions(visit, topic).unwrap_or_else(|| all.collect());
    // These come first, so that records which arrive in between do not look held back.
    let all = partitions.iter().map(|partition| (topic.name.as_str(), *partition)).collect();
    let written =
        reading::list_offsets(&visit.gateway, all, proto::OffsetSpec::Latest, 0, ReadUncommitted)
            .await?;
    let logs =
        reading::bounds(&visit.gateway, &topic.name, partitions.iter().copied(), ReadCommitted)
            .await?;
    let held = written.iter().zip(&logs).filter(|_| until.is_none());
    let held_count =
        held.filter_map(|(end, log)| Some((end.offset? - log.as_ref().ok()?.end).max(0))).sum();
    let logs: Vec<_> = partitions.into_iter().zip(logs).collect();
    let starts = offsets(visit, &topic.name, &logs, from.unwrap_or(StartAt::Earliest)).await?;
    let ends = offsets(visit, &topic.name, &logs, until.unwrap_or(StartAt::Latest)).await?;
    let mut ranges = Ranges { held_count, ..Ranges::default() };
    for ((partition, _), bounds) in logs.iter().zip(starts.into_iter().zip(ends)) {
        match bounds {
            (Ok(start), Ok(end)) if start >= end => {}
            (Ok(start), Ok(end)) => {
                ranges.open.push(reading::range(&topic.name, *partition, start..end))
            }
            (Err(problem), _) | (_, Err(problem)) => ranges.failures.push(problem),
        }
    }
    Ok(ranges)
}

/// The ranges that an earlier page has left, if this one continues it.
pub(super) fn rest(visit: &Visit) -> Result<Option<Ranges>, Problem> {
    let range = |text: &str| {
        let numbers: Result<Vec<_>, _> =
            text.split('.').map(|hex| i64::from_str_radix(hex, 16)).collect();
        let &[partition, start, count @ 1..=i64::MAX] = numbers.ok()?.as_slice() else {
            return None;
        };
        Some(reading::range(
            visit.text("topic"),
            partition.try_into().ok()?,
            start..start.checked_add(count)?,
        ))
    };
    let Some(rest) = Some(visit.text("rest")).filter(|rest| !rest.is_empty()) else {
        return Ok(None);
    };
    let open = rest.split('_').map(range).collect::<Option<_>>();
    let open = open.ok_or_else(|| Problem::input("the address of this page is incomplete"))?;
    Ok(Some(Ranges { open, ..Ranges::default() }))
}

/// `None` if there are too many ranges for an address.
pub(super) fn with_rest(address: Address, ranges: &[proto::SearchRange]) -> Option<Address> {
    let text = |it: &proto::SearchRange| {
        format!("{:x}.{:x}.{:x}", it.partition, it.start_offset, it.end_offset() - it.start_offset)
    };
    let rest = ranges.iter().map(text).collect::<Vec<_>>().join("_");
    (rest.len() <= REST_BYTES_MAX).then(|| address.with("rest", rest))
}

/// The offset of `position` within each log.
async fn offsets(
    visit: &Visit,
    topic: &str,
    logs: &[(i32, Result<Range<i64>, Problem>)],
    position: StartAt,
) -> Result<Vec<Result<i64, Problem>>, Problem> {
    let mut by_time = match position {
        StartAt::Timestamp(time) => {
            let all = logs.iter().map(|(partition, _)| (topic, *partition)).collect();
            reading::list_offsets(
                &visit.gateway,
                all,
                proto::OffsetSpec::Timestamp,
                time.0,
                ReadCommitted,
            )
            .await?
        }
        _ => Vec::new(),
    }
    .into_iter();
    let finding = logs.iter().map(|(partition, log)| {
        let listed = by_time.next().unwrap_or_default();
        async move {
            let log = log.clone()?;
            Problem::check(listed.error)?;
            let offset = match position {
                StartAt::Earliest => log.start,
                StartAt::Latest => log.end,
                StartAt::Offset(offset) => offset.0,
                StartAt::Timestamp(_) => listed.offset.unwrap_or(log.end),
                StartAt::BeforeEnd(count)
                    if count > LAST_RECORDS_MAX || logs.len() > LAST_PARTITIONS_MAX =>
                {
                    log.end.saturating_sub(count)
                }
                StartAt::BeforeEnd(count) => {
                    let read =
                        |window| record_offsets(visit, reading::range(topic, *partition, window));
                    start_of_last(Offset(log.start)..Offset(log.end), count, read).await?.0
                }
            };
            Ok(offset.clamp(log.start, log.end))
        }
    });
    let finding: Vec<_> = finding.collect();
    Ok(stream::iter(finding).buffered(crate::READS_MAX).collect().await)
}

async fn record_offsets(visit: &Visit, range: proto::SearchRange) -> Result<Vec<i64>, Problem> {
    let (mut offsets, mut ranges) = (Vec::new(), vec![range]);
    while !ranges.is_empty() {
        let order = proto::SearchOrder::NewestFirst.into();
        let request =
            proto::SearchRequest { ranges, order, max_records: 10_000, ..Default::default() };
        let found = reading::search(visit, request).await?;
        offsets.extend(found.records.iter().filter_map(|it| Some(it.record.as_ref()?.offset)));
        ranges = found.remaining;
        Problem::check(ranges.first().and_then(|range| range.error.clone()))?;
    }
    offsets.reverse();
    Ok(offsets)
}
