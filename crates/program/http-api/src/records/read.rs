//! GET: a page of records, which is a `Consumer/Read` that stops, and the cursor of the next page.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use axum::response::Response;
use http::{HeaderName, HeaderValue};
use thalweg_notation::units::{MS_UNITS, scaled};
use thalweg_proto::consumer::v1::{ReadResponse, Record};
use thalweg_routes::Cursor;
use thalweg_rpc::Error;
use thalweg_rpc::unsent::Outlet;
use tokio::time::{Instant, timeout_at};

use super::reading::{self, Reading, Start, UNDECIDED};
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
const RESPONSE_BYTES: usize = 1 << 20;
const PARTITION_BYTES_MIN: usize = 16 << 10;

/// A log may have long stretches without a record to show. After this time a page ends with the next response, even if it is empty.
const READ_TIME_MAX: Duration = Duration::from_secs(8);

/// A page that has records holds memory, so it waits only so long for more. An empty one may have to wait in line for its memory.
const MORE_WAIT_MAX: Duration = Duration::from_secs(1);
const FIRST_WAIT_MAX: Duration = Duration::from_secs(60);

struct Page {
    /// Its cursor is that after the records so far.
    reading: Reading,
    /// Records, each followed by `separator`.
    out: Vec<u8>,
    separator: &'static [u8],
    count: usize,
    limit: usize,
    is_at_end: bool,
    /// The first reason why the filter had no result for a record.
    undecided: String,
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
    let mut reading = Reading::new(call.gateway, topic, from, query).await?;
    if reading.request.filter.is_none() {
        // Only the records of one response can be put in order, so each partition gets its share.
        let bytes = match reading.request.latest_per_key {
            // Every record of a response is looked up, also those that the page has no room for.
            true => RESPONSE_BYTES.min(limit << 10),
            false => RESPONSE_BYTES,
        };
        let share = (bytes / reading.partition_count.max(1)).max(PARTITION_BYTES_MIN);
        reading.request.partition_max_bytes = u32::try_from(share).unwrap_or_default();
    }
    let (out, separator): (_, &[u8]) =
        if is_lines { (Vec::new(), b"\n") } else { (b"{\"records\":[\n".to_vec(), b",\n") };
    let mut page = Page {
        reading,
        out,
        separator,
        count: 0,
        limit,
        is_at_end: false,
        undecided: String::new(),
    };
    let until = Instant::now() + wait;
    page.fill(&call.place.outlet, Instant::now() + FIRST_WAIT_MAX).await?;
    if page.count == 0 && Instant::now() < until {
        page.reading.request.follow = true;
        page.fill(&call.place.outlet, until).await?;
        // A stream that follows has caught up for good, so only another look tells whether more records have come with these.
        if page.count > 0 && page.is_at_end {
            page.reading.request.follow = false;
            page.fill(&call.place.outlet, until).await?;
        }
    }
    if !page.undecided.is_empty() {
        call.heed.warn(format!("{UNDECIDED}: {}", page.undecided));
    }
    let (mut out, next) = (page.out, page.reading.request.cursor);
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
        self.count == self.limit || self.out.len() >= PAGE_BYTES_MAX
    }

    /// Adds the records of one Read. The first must come before `until`.
    async fn fill(&mut self, outlet: &Outlet, until: Instant) -> Result<(), Error> {
        let (began, follows) = (Instant::now(), self.reading.request.follow);
        let (mut responses, mut response) = self.reading.open(true).await?;
        loop {
            self.take(response).await?;
            let is_over = if self.count == 0 {
                !follows && (self.is_at_end || began.elapsed() >= READ_TIME_MAX)
            } else {
                outlet.hold(self.out.len());
                // A page must not wait for memory while it holds some.
                self.is_at_end
                    || self.is_full()
                    || !outlet.is_plentiful()
                    || began.elapsed() >= READ_TIME_MAX
            };
            let until = if self.count == 0 { until } else { Instant::now() + MORE_WAIT_MAX };
            if is_over {
                return Ok(());
            }
            let Ok(next) = timeout_at(until, responses.next()).await else { return Ok(()) };
            let Some(next) = next? else { return Ok(()) };
            response = next;
        }
    }

    /// Takes the oldest next record of any partition, until the page is full.
    async fn take(&mut self, response: ReadResponse) -> Result<(), Error> {
        let ReadResponse { records, cursor, caught_up, undecided_reason } = response;
        if self.undecided.is_empty() {
            self.undecided = undecided_reason;
        }
        let partitions: Vec<_> =
            records.chunk_by(|one, next| one.partition == next.partition).collect();
        let head = |index: usize, place: usize| {
            partitions[index]
                .get(place)
                .map(|it: &Record| Reverse((it.timestamp_ms, it.partition, index, place)))
        };
        let mut heads: BinaryHeap<_> = (0..partitions.len()).filter_map(|it| head(it, 0)).collect();
        let merged = std::iter::from_fn(|| {
            let Reverse((_, _, index, place)) = heads.pop()?;
            heads.extend(head(index, place + 1));
            Some(&partitions[index][place])
        });
        let mut taken: Vec<_> = merged.take(self.limit - self.count).collect();
        let (decoded, before) = (self.reading.decode(&taken).await?, self.count);
        for (place, record) in taken.iter().enumerate() {
            if !self.is_full() {
                self.reading.write(&mut self.out, record, decoded.get(place));
                self.out.extend(self.separator);
                self.count += 1;
            }
        }
        taken.truncate(self.count - before);
        let is_whole = taken.len() == records.len();
        self.is_at_end = caught_up && is_whole;
        self.reading.request.cursor = if is_whole {
            cursor
        } else {
            let mut cursor = Cursor::of_response(&self.reading.request.cursor)?;
            taken.iter().for_each(|record| reading::pass(&mut cursor, record));
            cursor.to_string()
        };
        Ok(())
    }
}
