//! One partition in a search: the offsets that are left, and its matches.
//!
//! A log can only be read forwards. To go backwards, a range reads a window of offsets that ends where the range does, and then takes its
//! matches from the last one on. Either way, what has been searched is one run of offsets, so a search can stop at any record.

use std::collections::VecDeque;
use std::ops;
use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{Offset, TopicPartition};

use super::page::{Order, Terms};
use crate::decode::{SLICE_TIME, Scanned};

/// An ordered search must read from every partition, so the first fetch is small.
const FETCH_BYTES_MIN: usize = 16 << 10;
const FETCH_BYTES_MAX: usize = 1 << 20;

/// Windows grow until they have so many bytes.
const WINDOW_BYTES_MAX: usize = 4 << 20;

pub(super) struct Range {
    is_backward: bool,
    /// The range of this call, and the part of it that has not been searched.
    asked: ops::Range<i64>,
    pub(super) left: ops::Range<i64>,
    /// False until the present end of the log is known, if the range ends there.
    has_end: bool,
    log_end: i64,
    error: Option<Error>,
    /// Its next match has no room on this page.
    is_parked: bool,
    /// It is read in this round.
    pub(super) is_chosen: bool,
    window: Option<Window>,
    window_offsets: i64,
    pub(super) fetch_bytes: usize,
    /// The rank of the record that was looked at last.
    pub(super) frontier: Option<i64>,
    pub(super) found: Vec<Found>,
    pub(super) found_bytes: usize,
    /// Those of a window count only once it is read to its end, because otherwise the next call reads them again.
    pub(super) undecided_count: u64,
    /// The page's turn counter when this range was last read.
    pub(super) turn: u64,
}

#[derive(Default)]
struct Window {
    /// Those that have been read.
    offsets: ops::Range<i64>,
    found: VecDeque<Found>,
    found_bytes: usize,
    /// Of its first record.
    rank: Option<i64>,
    undecided_count: u64,
    read_bytes: usize,
    time: Duration,
}

pub(super) struct Found {
    pub(super) record: proto::FoundRecord,
    pub(super) offset: i64,
    pub(super) rank: i64,
    pub(super) bytes: usize,
}

impl Range {
    pub(super) fn new(start: i64, end: Option<i64>, terms: &Terms) -> Self {
        let offsets = start..end.unwrap_or(i64::MAX).max(start);
        Self {
            is_backward: terms.order == Order::NewestFirst,
            asked: offsets.clone(),
            left: offsets,
            has_end: end.is_some(),
            log_end: 0,
            error: None,
            is_parked: false,
            is_chosen: false,
            window: None,
            window_offsets: terms.records_max.min(16) as i64,
            fetch_bytes: if terms.order == Order::AsRead {
                FETCH_BYTES_MAX
            } else {
                FETCH_BYTES_MIN
            },
            frontier: None,
            found: Vec::new(),
            found_bytes: 0,
            undecided_count: 0,
            turn: 0,
        }
    }

    /// Whether the search would go on here, if the log had the records.
    pub(super) fn is_open(&self) -> bool {
        self.error.is_none() && !self.is_parked && !self.left.is_empty()
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.left.start >= self.log_end
    }

    pub(super) fn has_failed(&self) -> bool {
        self.error.is_some()
    }

    /// The size of the matches in a window that is partly read. `None` if there is none.
    pub(super) fn window_bytes(&self) -> Option<usize> {
        self.window.as_ref().map(|window| window.found_bytes)
    }

    pub(super) fn searched_offsets(&self) -> u64 {
        (self.left.start - self.asked.start + (self.asked.end - self.left.end)).unsigned_abs()
    }

    /// What to read next, and how many bytes at a time.
    pub(super) fn aim(&self) -> Option<(ops::Range<Offset>, usize)> {
        let start = self.window.as_ref().map_or_else(|| self.next_start(), |it| it.offsets.end);
        self.is_chosen.then_some((Offset(start)..Offset(self.left.end), self.fetch_bytes))
    }

    /// The offsets that the log had when it was last seen. They are negative if it never was.
    pub(super) fn take_bounds(&mut self, log: ops::Range<i64>) {
        if log.end >= 0 && self.error.is_none() {
            let is_clamped = !std::mem::replace(&mut self.has_end, true) || self.is_backward;
            self.clamp(log.start, if is_clamped { log.end } else { i64::MAX });
            self.log_end = log.end;
        }
    }

    /// The range starts beyond the log's `end`. That is an error only if it would wait there.
    pub(super) fn end_at(&mut self, end: i64, error: Error) {
        if self.has_end && !self.is_backward {
            return self.fail(error);
        }
        self.take_bounds(0..end);
    }

    /// Takes the matches from where [`Self::aim`] has pointed up to `next`. Those of a higher rank than `rank_max` have no room on the page.
    pub(super) fn take(
        &mut self,
        found: Vec<Found>,
        next: i64,
        scanned: &Scanned,
        terms: &Terms,
        rank_max: i64,
    ) {
        self.fetch_bytes = (4 * self.fetch_bytes).min(FETCH_BYTES_MAX);
        let ranks = scanned.timestamps.map(|times| times.map(|it| terms.order.rank(it)));
        let ranks = ranks.or_else(|| Some([found.first()?.rank, found.last()?.rank]));
        if !self.is_backward {
            self.frontier = ranks.map(|[_, last]| last).or(self.frontier);
            self.left.start = next.clamp(self.left.start, self.left.end);
            self.undecided_count += scanned.undecided_count;
            return self.add(found.into_iter(), rank_max);
        }
        let start = self.next_start();
        let window = self
            .window
            .get_or_insert_with(|| Window { offsets: start..start, ..Window::default() });
        window.offsets.end = next;
        window.rank = window.rank.or_else(|| ranks.map(|[first, _]| first));
        window.undecided_count += scanned.undecided_count;
        window.read_bytes += scanned.bytes;
        window.time += scanned.time;
        window.found_bytes += found.iter().map(|it| it.bytes).sum::<usize>();
        window.found.extend(found);
        // The window loses its beginning if that can have no place on the page.
        while let Some(first) = window.found.front()
            && (window.found.len() > terms.records_max
                || window.found_bytes - first.bytes >= terms.bytes_max)
        {
            (window.offsets.start, window.rank) = (first.offset + 1, None);
            window.found_bytes -= first.bytes;
            window.found.pop_front();
        }
        let Some(window) = self.window.take_if(|window| window.offsets.end >= self.left.end) else {
            return;
        };
        if window.read_bytes < WINDOW_BYTES_MAX && window.time < SLICE_TIME {
            self.window_offsets = self.window_offsets.saturating_mul(4);
        }
        self.frontier =
            window.rank.or_else(|| window.found.front().map(|it| it.rank)).or(self.frontier);
        self.left.end = window.offsets.start.clamp(self.left.start, self.left.end);
        self.undecided_count += window.undecided_count;
        self.add(window.found.into_iter().rev(), rank_max);
    }

    /// Gives up a window that is partly read, and makes the next so small that it never is.
    pub(super) fn narrow(&mut self) {
        if self.window.take().is_some() {
            self.window_offsets = 1;
        }
    }

    /// Keeps the first `count` matches. The offsets of the others count as unsearched again.
    pub(super) fn keep(&mut self, count: usize) {
        let Some(&Found { offset, .. }) = self.found.get(count) else { return };
        if self.is_backward {
            self.left.end = offset + 1;
        } else {
            self.left.start = offset;
        }
        self.found_bytes -= self.found.drain(count..).map(|found| found.bytes).sum::<usize>();
        (self.is_parked, self.window) = (true, None);
    }

    pub(super) fn fail(&mut self, error: Error) {
        (self.error, self.window) = (Some(error), None);
    }

    pub(super) fn remaining(&self, name: &TopicPartition) -> Option<proto::SearchRange> {
        (!self.left.is_empty()).then(|| proto::SearchRange {
            topic: name.topic.to_string(),
            partition: name.partition.0,
            start_offset: self.left.start,
            end_offset: self.has_end.then_some(self.left.end),
            error: self.error.as_ref().map(Error::to_detail),
        })
    }

    fn add(&mut self, found: impl Iterator<Item = Found>, rank_max: i64) {
        let count = self.found.len();
        self.found.extend(found.inspect(|it| self.found_bytes += it.bytes));
        if let Some(place) = self.found[count..].iter().position(|it| it.rank > rank_max) {
            self.keep(count + place);
        }
    }

    fn next_start(&self) -> i64 {
        let reach = if self.is_backward { self.window_offsets } else { i64::MAX };
        self.left.end.saturating_sub(reach).max(self.left.start)
    }

    /// Offsets outside `start..end` do not exist, so they do not count as searched either.
    pub(super) fn clamp(&mut self, start: i64, end: i64) {
        let start = start.clamp(self.left.start, self.left.end);
        let end = end.clamp(start, self.left.end);
        self.asked.start += start - self.left.start;
        self.asked.end -= self.left.end - end;
        self.left = start..end;
        self.window.take_if(|window| window.offsets.start < start || window.offsets.end >= end);
    }
}
