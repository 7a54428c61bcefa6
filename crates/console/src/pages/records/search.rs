//! Finds the records of a key. It reads only the partition that the key hashes to, from the newest record backwards.
//!
//! One request searches for about a second and shows how far it came. Its link continues from there, so the server keeps nothing. The
//! script follows that link until something is found.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use maud::{Markup, html};
use thalweg_client_core::partitioner::partition_of;
use thalweg_proto::admin::v1::TopicDescription;
use thalweg_proto::consumer::v1::Record;
use tokio::time::Instant;

use crate::html::{Page, text, widgets};
use crate::pages::topic;
use crate::problem::Problem;
use crate::reading::{self, Excerpt, LISTED_BYTES_MAX, Reader, SEARCH_FETCH_BYTES};
use crate::route::Route;
use crate::visit::Visit;

const STEP_TIME: Duration = Duration::from_secs(1);
const MATCHES_MAX: usize = 25;

/// A log can only be read forwards, so the search reads it in windows. They grow until they are larger than a fetch.
const WINDOW_OFFSETS_MIN: i64 = 4;
const WINDOW_OFFSETS_MAX: i64 = 1 << 16;

/// The time for a window of the least size, whose records can be very large.
const LEAST_WINDOW_TIME: Duration = Duration::from_secs(60);

/// The result of one request.
struct Step {
    /// Newest first.
    matches: Vec<Excerpt>,
    /// Everything from this offset on has been searched.
    reached: i64,
    /// Offsets in the next window.
    window: i64,
}

pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let topic = topic::describe(visit).await?;
    let found = match visit.text("key") {
        "" => Ok(
            html! { p.quiet { "The search reads only the partition that the key belongs to, newest records first." } },
        ),
        _ => search(visit, &topic).await,
    };
    let problem = found.as_ref().err().cloned();
    let content = html! {
        form.inline role="search" action=(Route::Search.path()) {
            (widgets::hidden("topic", &topic.name))
            (widgets::field(visit, "key", "Key", "text, or hex:00ff for bytes"))
            (widgets::field(visit, "partition", "Partition", "by the key's hash"))
            button { "Find" }
        }
        (widgets::or_problem(found))
    };
    Ok(topic::page(&topic.name, Route::Search, content).failed(problem.as_ref()))
}

async fn search(visit: &Visit, topic: &TopicDescription) -> Result<Markup, Problem> {
    let key = key_bytes(visit.text("key"))?;
    let count = topic.partitions.len() as u32;
    let chosen = super::chosen_partition(visit, topic)?;
    let partition = chosen.unwrap_or_else(|| partition_of(&key, count).0);
    let readable = Problem::first(
        reading::bounds(&visit.gateway, &topic.name, [partition].into_iter()).await?,
    )??;
    let before =
        visit.number::<i64>("before")?.unwrap_or(readable.end).clamp(readable.start, readable.end);
    let reader = Reader { visit, topic: &topic.name, partition };
    let window = visit.number("window")?.unwrap_or(0).clamp(WINDOW_OFFSETS_MIN, WINDOW_OFFSETS_MAX);
    let Step { matches, reached, window } =
        step(reader, &key, readable.start..before, window).await?;
    let (searched, all) = (readable.end - reached, readable.end - readable.start);
    let by_crc = crc_partition(&key, count);
    Ok(html! {
        p role="status" {
            progress max=(all) value=(searched) aria-label="Searched" {}
            " Searched " (text::number(searched)) " of " (text::counted(all, "offset")) " in partition " (partition) "."
        }
        @if !matches.is_empty() { (super::items(&topic.name, &matches)) }
        @if reached > readable.start {
            p.pager { a href=(visit.address.clone().with("before", reached).with("window", window)) data-follow[matches.is_empty()] { "Search older records →" } }
        } @else if matches.is_empty() {
            (widgets::empty(&format!("Partition {partition} has no more records with this key."), html! {
                @if chosen.is_none() && by_crc != partition {
                    p {
                        "By default, kcat and other librdkafka clients hash keys differently. "
                        a href=(visit.address.clone().without("before").with("partition", by_crc)) { "Search their partition, " (by_crc) } "."
                    }
                }
                p { "A key may also be elsewhere if its producer chose the partition, or if partitions were added later." }
            }))
        }
    })
}

/// Searches `offsets` from their end, until it has enough matches or its time is over.
async fn step(
    reader: Reader<'_>,
    key: &[u8],
    offsets: Range<i64>,
    mut window: i64,
) -> Result<Step, Problem> {
    let deadline = Instant::now() + STEP_TIME;
    let mut reached = offsets.end;
    let mut matches = Vec::new();
    while reached > offsets.start && matches.len() < MATCHES_MAX && Instant::now() < deadline {
        let start = (reached - window).max(offsets.start);
        let mut newest = VecDeque::new();
        let (mut is_cut, mut read_bytes) = (false, 0);
        let look = |record: &Record| {
            read_bytes +=
                record.key.iter().chain(&record.value).map(|part| part.len()).sum::<usize>();
            if record.key.as_deref() == Some(key) {
                newest.push_front(Excerpt::of(reader.partition, record, LISTED_BYTES_MAX));
                is_cut |= newest.len() > MATCHES_MAX - matches.len();
                newest.truncate(MATCHES_MAX - matches.len());
            }
            ControlFlow::Continue(())
        };
        // A window that takes too long is given up, and the next request begins with the least one.
        let patience = if window == WINDOW_OFFSETS_MIN { LEAST_WINDOW_TIME } else { 2 * STEP_TIME };
        if !reader.scan(start..reached, SEARCH_FETCH_BYTES, deadline + patience, look).await? {
            window = WINDOW_OFFSETS_MIN;
            break;
        }
        reached = newest.back().filter(|_| is_cut).map_or(start, |oldest| oldest.offset);
        matches.extend(newest);
        if read_bytes < SEARCH_FETCH_BYTES as usize {
            window = (window * 4).min(WINDOW_OFFSETS_MAX);
        }
    }
    Ok(Step { matches, reached, window })
}

fn key_bytes(text: &str) -> Result<Vec<u8>, Problem> {
    let Some(hex) = text.strip_prefix("hex:") else { return Ok(text.into()) };
    let digits: Option<Vec<_>> =
        hex.chars().filter(|it| !it.is_whitespace()).map(|it| it.to_digit(16)).collect();
    let digits = digits.filter(|digits| digits.len().is_multiple_of(2));
    let digits = digits
        .ok_or_else(|| Problem::input("hex: must be followed by pairs of hexadecimal digits"))?;
    Ok(digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8).collect())
}

/// Where librdkafka's default partitioner puts a key.
fn crc_partition(key: &[u8], partition_count: u32) -> i32 {
    let mut crc = flate2::Crc::new();
    crc.update(key);
    (crc.sum() % partition_count) as i32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_text_or_hex() {
        assert_eq!(key_bytes(" größe").unwrap(), " größe".as_bytes());
        assert_eq!(key_bytes("hex:00 Ff1a").unwrap(), [0, 0xff, 0x1a]);
        assert!(key_bytes("hex:0").is_err() && key_bytes("hex:+1").is_err());
    }
}
