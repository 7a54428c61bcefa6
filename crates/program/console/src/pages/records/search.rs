//! Finds the records of a key. It reads one partition after the other, each from the newest record backwards.
//!
//! It begins with the partitions that the key hashes to in Java and in librdkafka, and reads the others only on request.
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

/// The partitions in the order of the search.
struct Order {
    partitions: Vec<i32>,
    /// How many of them are searched without a further request.
    likely_count: usize,
}

/// How far the search of one partition has come.
struct Progress {
    readable: Range<i64>,
    /// Everything from this offset on has been searched.
    reached: i64,
    /// Offsets in the next window.
    window: i64,
}

pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let topic = topic::describe(visit).await?;
    let found = match visit.text("key") {
        "" => Ok(
            html! { p.quiet { "The search begins with the partitions that the key hashes to, and reads the newest records of each first." } },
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
    let order = match super::chosen_partition(visit, topic)? {
        Some(chosen) => Order { partitions: vec![chosen], likely_count: 1 },
        None => Order::of(&key, topic.partitions.len() as u32),
    };
    let mut index = visit.number::<usize>("skip")?.unwrap_or(0).min(order.partitions.len() - 1);
    let mut resumed = (visit.number("before")?, visit.number("window")?);
    let (mut matches, deadline) = (Vec::new(), Instant::now() + STEP_TIME);
    let progress = loop {
        let reader = Reader { visit, topic: &topic.name, partition: order.partitions[index] };
        let (before, window) = std::mem::take(&mut resumed);
        let progress = step(reader, &key, before, window, &mut matches, deadline).await;
        let is_done = progress.as_ref().is_ok_and(Progress::is_done);
        let has_room = matches.len() < MATCHES_MAX && Instant::now() < deadline;
        if !is_done || !has_room || order.stops_after(index) {
            break progress;
        }
        index += 1;
    };
    if let Err(problem) = &progress {
        problem.clone().pass_if_transient()?;
    }
    Ok(result(visit, &topic.name, &order, index, &progress, &matches))
}

/// What one request has found, how far it came in the partition at `index`, and what is left.
fn result(
    visit: &Visit,
    topic: &str,
    order: &Order,
    index: usize,
    progress: &Result<Progress, Problem>,
    matches: &[Excerpt],
) -> Markup {
    let (earlier, later) = (&order.partitions[..index], &order.partitions[index + 1..]);
    let at = |index: usize| {
        visit.address.clone().without("before").without("window").with("skip", index)
    };
    let unfinished = progress.as_ref().ok().filter(|progress| !progress.is_done());
    let goes_on = progress.is_ok() && matches.is_empty();
    html! {
        @match progress {
            Ok(Progress { readable, reached, .. }) => {
                @let (searched, all) = (readable.end - reached, readable.end - readable.start);
                p role="status" {
                    progress max=(all) value=(searched) aria-label="Searched" {}
                    " Searched " (text::number(searched)) " of " (text::counted(all, "offset")) " in partition " (order.partitions[index])
                    @if !earlier.is_empty() { ", after " (named(earlier)) }
                    "."
                    @if !later.is_empty() { " Not searched yet: " (named(later)) "." }
                }
            }
            Err(problem) => { (widgets::problem(problem)) }
        }
        @if !matches.is_empty() { (super::items(topic, matches)) }
        @if let Some(Progress { reached, window, .. }) = unfinished {
            p.pager { a href=(at(index).with("before", reached).with("window", window)) data-follow[goes_on] { "Search older records →" } }
        } @else if !order.stops_after(index) {
            p.pager { a href=(at(index + 1)) data-follow[goes_on] { "Search the next partition →" } }
        } @else {
            @if goes_on {
                (widgets::empty("The searched partitions have no more records with this key.", html! {}))
            }
            @if !later.is_empty() {
                p { "A key can be in another partition if its producer hashes differently or chose the partition, or if partitions were added later." }
                p.pager { a href=(at(index + 1)) { "Search the other partitions →" } }
            }
        }
    }
}

fn named(partitions: &[i32]) -> Markup {
    match partitions {
        [only] => html! { "partition " (only) },
        _ => html! { (text::counted(partitions.len(), "other partition")) },
    }
}

/// Searches one partition from the offset `before` backwards, until there are enough matches or the time is over. Reads at least one window.
async fn step(
    reader: Reader<'_>,
    key: &[u8],
    before: Option<i64>,
    window: Option<i64>,
    matches: &mut Vec<Excerpt>,
    deadline: Instant,
) -> Result<Progress, Problem> {
    let bounds =
        reading::bounds(&reader.visit.gateway, reader.topic, [reader.partition].into_iter());
    let readable = Problem::first(bounds.await?)??;
    let mut reached = before.unwrap_or(readable.end).clamp(readable.start, readable.end);
    let mut window = window.unwrap_or(0).clamp(WINDOW_OFFSETS_MIN, WINDOW_OFFSETS_MAX);
    while reached > readable.start {
        let start = (reached - window).max(readable.start);
        let (mut newest, room) = (VecDeque::new(), MATCHES_MAX - matches.len());
        let (mut is_cut, mut read_bytes) = (false, 0);
        let look = |record: &Record| {
            read_bytes +=
                record.key.iter().chain(&record.value).map(|part| part.len()).sum::<usize>();
            if record.key.as_deref() == Some(key) {
                newest.push_front(Excerpt::of(reader.partition, record, LISTED_BYTES_MAX));
                is_cut |= newest.len() > room;
                newest.truncate(room);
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
        if matches.len() == MATCHES_MAX || Instant::now() >= deadline {
            break;
        }
    }
    Ok(Progress { readable, reached, window })
}

impl Order {
    fn of(key: &[u8], partition_count: u32) -> Self {
        let mut partitions =
            vec![partition_of(key, partition_count).0, crc_partition(key, partition_count)];
        partitions.dedup();
        let likely = partitions.clone();
        partitions.extend((0..partition_count as i32).filter(|other| !likely.contains(other)));
        Self { partitions, likely_count: likely.len() }
    }

    /// Whether the search waits for a request, or ends, after the partition at `index`.
    fn stops_after(&self, index: usize) -> bool {
        [self.likely_count, self.partitions.len()].contains(&(index + 1))
    }
}

impl Progress {
    fn is_done(&self) -> bool {
        self.reached == self.readable.start
    }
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
