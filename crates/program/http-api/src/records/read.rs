//! GET: a page of records, and the position of the next.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use axum::response::Response;
use http::{HeaderName, HeaderValue};
use thalweg_notation::units::{MS_UNITS, scaled};
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1::{FetchPartition, FetchedPartition};
use thalweg_proto::registry::v1::DecodedRecord;
use tokio::time::Instant;

use super::reading::{Reading, Start};
use crate::media;
use crate::problem::Problem;
use crate::query::Query;
use crate::server::Call;

const NEXT_HEADER: HeaderName = HeaderName::from_static("thalweg-next");
const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 100_000;
const WAIT_MS_MAX: u64 = 60_000;

/// A page ends with the record that takes it beyond this.
const PAGE_BYTES_MAX: usize = 2 << 20;
const FETCH_BYTES: u32 = 1 << 20;
const PARTITION_BYTES_MIN: u32 = 16 << 10;

/// Fetches for one page. Most need one, but a log may have long stretches without a record to show.
const FETCHES_MAX: usize = 8;

struct Page {
    reading: Reading,
    /// Records, each followed by `separator`.
    out: Vec<u8>,
    separator: &'static [u8],
    /// Records that may still be added.
    room: usize,
    is_at_end: bool,
}

pub(crate) async fn page(call: Call<'_>, topic: &str) -> Result<Response, Problem> {
    let mut query = call.heed.query()?;
    let (from, wait) = (Start::of(&mut query)?, wait(&mut query)?);
    let limit = query.parsed("limit")?.unwrap_or(LIMIT_DEFAULT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(Problem::input(format!("limit must be from 1 to {LIMIT_MAX}: {limit}")));
    }
    let is_lines =
        media::JSON_LINES_NAMES.iter().any(|it| media::is_accepted(&call.head.headers, it));
    let mut page = Page {
        reading: Reading::begin(call.gateway, topic, from, query).await?,
        out: if is_lines { Vec::new() } else { b"{\"records\":[\n".to_vec() },
        separator: if is_lines { b"\n" } else { b",\n" },
        room: limit,
        is_at_end: false,
    };
    let until = Instant::now() + wait;
    for _ in 0..FETCHES_MAX {
        let is_empty = page.room == limit;
        let wait = until.saturating_duration_since(Instant::now());
        page.fill(if is_empty { wait } else { Duration::ZERO }).await?;
        let is_waiting = page.room == limit && Instant::now() < until;
        call.place.outlet.hold(page.out.len());
        // A page must not wait for memory while it holds some.
        let is_cut = page.room < limit && !call.place.outlet.is_plentiful();
        if page.is_full() || is_cut || (page.is_at_end && !is_waiting) {
            break;
        }
    }
    if let Some(reason) = &page.reading.undecided {
        call.heed.warn(format!("records for which `where` has no result are left out: {reason}"));
    }
    let (mut out, next) = (page.out, page.reading.cursor.to_string());
    if !is_lines {
        if out.ends_with(b",\n") {
            out.remove(out.len() - 2);
        }
        out.extend(format!("],\"next\":\"{next}\",\"at_end\":{}}}\n", page.is_at_end).bytes());
    }
    let mut response =
        call.place.respond(if is_lines { media::JSON_LINES } else { media::JSON }, out);
    response.headers_mut().extend(HeaderValue::try_from(next).ok().map(|next| (NEXT_HEADER, next)));
    Ok(response)
}

fn wait(query: &mut Query) -> Result<Duration, Problem> {
    let Some(text) = query.text("wait")?.filter(|text| text != "0") else {
        return Ok(Duration::ZERO);
    };
    let ms = scaled(text.trim(), MS_UNITS).filter(|ms| *ms <= WAIT_MS_MAX);
    let problem = || Problem::input("wait must be a time of at most 1m, such as 500ms or 30s");
    ms.map(Duration::from_millis).ok_or_else(problem)
}

impl Page {
    fn is_full(&self) -> bool {
        self.room == 0 || self.out.len() >= PAGE_BYTES_MAX
    }

    /// Adds what one fetch brings.
    async fn fill(&mut self, wait: Duration) -> Result<(), Problem> {
        let fetched = match self.reading.filter {
            Some(_) => self.reading.search(self.room, wait, |_| false).await?,
            None => self.reading.fetch(self.next_fetch(), FETCH_BYTES, wait).await?,
        };
        let records: Vec<_> = fetched.iter().flat_map(|one| &one.records).collect();
        let mut decoded = self.reading.decode(&records).await?.into_iter();
        let decoded: Vec<Vec<_>> =
            fetched.iter().map(|one| decoded.by_ref().take(one.records.len()).collect()).collect();
        self.take(&fetched, &decoded);
        let end = |one: &FetchedPartition| match self.reading.isolation {
            IsolationLevel::ReadCommitted => one.last_stable_offset,
            _ => one.high_watermark,
        };
        let cursor = &self.reading.cursor.offsets;
        self.is_at_end = fetched.iter().all(|one| cursor.get(&one.partition) >= Some(&end(one)));
        Ok(())
    }

    fn next_fetch(&self) -> Vec<FetchPartition> {
        let cursor = &self.reading.cursor.offsets;
        let share = (FETCH_BYTES / u32::try_from(cursor.len()).unwrap_or(u32::MAX).max(1))
            .max(PARTITION_BYTES_MIN);
        let mut asked = self.reading.positions(share);
        // The first partitions can fill a fetch, so the order rotates as the reader advances.
        let progress = cursor.values().fold(0_usize, |sum, it| sum.wrapping_add(*it as usize));
        let first = (progress.wrapping_mul(0x9e37_79b9) >> 16) % asked.len().max(1);
        asked.rotate_left(first);
        asked
    }

    /// Takes the oldest next record of any partition, until the page is full.
    fn take(&mut self, fetched: &[FetchedPartition], decoded: &[Vec<DecodedRecord>]) {
        let mut heads = BinaryHeap::new();
        for index in 0..fetched.len() {
            heads.extend(self.advance(fetched, index, 0));
        }
        while !self.is_full()
            && let Some(Reverse((_, _, index, place))) = heads.pop()
        {
            self.reading.write(
                &mut self.out,
                &fetched[index].records[place],
                decoded[index].get(place),
            );
            self.out.extend(self.separator);
            self.room -= 1;
            heads.extend(self.advance(fetched, index, place + 1));
        }
    }

    /// Moves a partition's cursor to its record at `place`, and returns that record's rank if there is one.
    fn advance(
        &mut self,
        fetched: &[FetchedPartition],
        index: usize,
        place: usize,
    ) -> Option<Reverse<(i64, i32, usize, usize)>> {
        let FetchedPartition { partition, records, next_offset, .. } = &fetched[index];
        let next = records.get(place);
        self.reading
            .cursor
            .offsets
            .insert(*partition, next.map_or(*next_offset, |record| record.offset));
        next.map(|record| Reverse((record.timestamp_ms, *partition, index, place)))
    }
}
