//! The state of one partition in a search: its unsearched range, its fetched batches, and its matches.
//!
//! A log can only be read forwards. To go backwards, a lane gathers a window of batches that ends where its range does, and scans that from
//! its end. Either way, what has been searched is one run of offsets, so a search can stop at any record.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Instant;

use bytes::Bytes;
use thalweg_filter::Decoders;
use thalweg_proto::consumer::v1 as proto;
use thalweg_record::{BatchError, BatchHeader, Batches, DecompressLimits, Record, records};
use thalweg_routes::{FetchPartition, Fetched, Wanted};
use thalweg_rpc::Error;
use thalweg_schema::framing::Part;
use thalweg_types::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, TopicPartition};

use super::page::{Order, Terms, Undecided};
use crate::decode::{self, Hidden};
use crate::registry;

/// An ordered search must read from every partition, so the first fetch is small.
const FETCH_BYTES_MIN: usize = 16 << 10;
const FETCH_BYTES_MAX: usize = 1 << 20;

/// A window grows up to half of this. One that turns out larger loses its beginning.
const WINDOW_BYTES_MAX: usize = 8 << 20;

pub(super) struct Lane {
    pub(super) name: TopicPartition,
    decoders: Decoders,
    is_backward: bool,
    /// The range of this call, and the part of it that has not been searched.
    asked: Range<i64>,
    left: Range<i64>,
    /// False until the present end of the log is known, if the range ends there.
    has_end: bool,
    state: State,
    /// The offsets that `held` covers. Empty unless something was fetched.
    window: Range<i64>,
    held: VecDeque<(BatchHeader, Bytes)>,
    held_bytes: usize,
    window_offsets: i64,
    pub(super) fetch_bytes: usize,
    /// The rank of the record that was looked at last.
    pub(super) frontier: Option<i64>,
    pub(super) found: Vec<Found>,
    pub(super) found_bytes: usize,
    /// The page's turn counter when this lane last received batches.
    pub(super) turn: u64,
}

enum State {
    /// The fetch offset was out of range.
    Outside(Error),
    Reading,
    /// It has read all that is written so far.
    AtEnd,
    /// Its next match has no room on this page.
    Parked,
    Failed(Error),
}

pub(super) struct Found {
    pub(super) record: proto::FoundRecord,
    offset: i64,
    pub(super) rank: i64,
    pub(super) bytes: usize,
}

/// What one slice of scanning may do.
pub(super) struct Scan<'a> {
    pub(super) terms: &'a Terms,
    pub(super) until: Instant,
    /// Records of a higher rank have no room on the page.
    pub(super) rank_max: i64,
    pub(super) undecided: &'a mut Undecided,
}

impl Lane {
    pub(super) fn new(name: TopicPartition, start: i64, end: Option<i64>, terms: &Terms) -> Self {
        let range = start..end.unwrap_or(i64::MAX).max(start);
        Self {
            decoders: terms.decoders.of_topic(name.topic.as_str()),
            name,
            is_backward: terms.order == Order::NewestFirst,
            asked: range.clone(),
            left: range,
            has_end: end.is_some(),
            state: State::Reading,
            window: 0..0,
            held: VecDeque::new(),
            held_bytes: 0,
            window_offsets: terms.records_max.min(16) as i64,
            fetch_bytes: if terms.order == Order::AsRead {
                FETCH_BYTES_MAX
            } else {
                FETCH_BYTES_MIN
            },
            frontier: None,
            found: Vec::new(),
            found_bytes: 0,
            turn: 0,
        }
    }

    pub(super) fn needs_bounds(&self) -> bool {
        matches!((&self.state, self.has_end), (State::Outside(_), _) | (State::Reading, false))
    }

    pub(super) fn needs_fetch(&self) -> bool {
        matches!(self.state, State::Reading) && !self.left.is_empty() && !self.is_ready()
    }

    /// Whether it has begun to gather a window.
    pub(super) fn is_gathering(&self) -> bool {
        !self.window.is_empty()
    }

    pub(super) fn is_ready(&self) -> bool {
        self.is_gathering() && (!self.is_backward || self.window.end >= self.left.end)
    }

    pub(super) fn is_at_end(&self) -> bool {
        matches!(self.state, State::AtEnd) && !self.left.is_empty()
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(self.state, State::Failed(_))
    }

    pub(super) fn searched_offsets(&self) -> u64 {
        (self.left.start - self.asked.start + (self.asked.end - self.left.end)).unsigned_abs()
    }

    pub(super) fn take_bounds(&mut self, bounds: Result<[i64; 2], Error>) {
        let [start, end] = match bounds {
            Ok(bounds) => bounds,
            Err(error) => return self.fail(error),
        };
        let (before, state) =
            (self.left.clone(), std::mem::replace(&mut self.state, State::Reading));
        let is_clamped = !std::mem::replace(&mut self.has_end, true) || self.is_backward;
        self.clamp(start, if is_clamped { end } else { i64::MAX });
        if let (State::Outside(error), true) = (state, self.left == before) {
            self.fail(error);
        }
    }

    pub(super) fn next_fetch(&self) -> FetchPartition {
        let wanted = Wanted {
            offset: Offset(self.next_offset()),
            max_bytes: self.fetch_bytes,
            reader_epoch: LeaderEpoch::NONE,
        };
        FetchPartition { topic: self.name.topic.clone(), partition: self.name.partition, wanted }
    }

    /// Takes the answer to [`Self::next_fetch`].
    pub(super) fn take(&mut self, fetched: Result<Fetched, Error>, isolation: IsolationLevel) {
        let fetched = match fetched {
            Ok(fetched) => fetched,
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                self.release();
                return self.state = State::Outside(error);
            }
            Err(error) => return self.fail(error),
        };
        let Offset(log_end) = match isolation {
            IsolationLevel::ReadUncommitted => fetched.high_watermark,
            IsolationLevel::ReadCommitted => fetched.last_stable_offset,
        };
        if !self.is_gathering() {
            self.window = self.next_offset()..self.next_offset();
        }
        if let Err(error) = self.hold(fetched) {
            return self.fail_to_decode(&error);
        }
        self.fetch_bytes = (4 * self.fetch_bytes).min(FETCH_BYTES_MAX);
        if !self.is_backward {
            self.state = if self.window.end >= log_end { State::AtEnd } else { State::Reading };
            return;
        }
        self.clamp(0, log_end);
        if self.is_ready() && self.held_bytes < WINDOW_BYTES_MAX / 2 {
            let growth = if self.held_bytes < WINDOW_BYTES_MAX / 16 { 4 } else { 2 };
            self.window_offsets = self.window_offsets.saturating_mul(growth);
        }
    }

    /// Runs the filter over the fetched records. It always scans at least one.
    pub(super) fn scan(&mut self, scan: &mut Scan<'_>) {
        while let Some((_, batch)) =
            if self.is_backward { self.held.back() } else { self.held.front() }
        {
            match self.scan_batch(&batch.clone(), scan) {
                Ok(true) if self.is_backward => drop(self.held.pop_back()),
                Ok(true) => drop(self.held.pop_front()),
                Ok(false) => return,
                Err(error) => return self.fail_to_decode(&error),
            }
        }
        if self.is_backward {
            self.left.end = self.window.start.clamp(self.left.start, self.left.end)
        } else {
            self.left.start = self.window.end.clamp(self.left.start, self.left.end)
        }
        self.release();
    }

    /// Keeps the first `count` matches. The offsets of the others count as unsearched again.
    pub(super) fn keep(&mut self, count: usize) {
        let Some(&Found { offset, .. }) = self.found.get(count) else { return };
        if self.is_backward {
            self.left.end = offset + 1
        } else {
            self.left.start = offset
        }
        self.found_bytes -= self.found.drain(count..).map(|found| found.bytes).sum::<usize>();
        self.park();
    }

    pub(super) fn remaining(&self) -> Option<proto::SearchRange> {
        let error = match &self.state {
            State::Failed(error) => Some(error.to_detail()),
            _ => None,
        };
        (!self.left.is_empty()).then(|| proto::SearchRange {
            topic: self.name.topic.to_string(),
            partition: self.name.partition.0,
            start_offset: self.left.start,
            end_offset: self.has_end.then_some(self.left.end),
            error,
        })
    }

    fn next_offset(&self) -> i64 {
        match (self.is_gathering(), self.is_backward) {
            (true, _) => self.window.end,
            (false, true) => self.left.end.saturating_sub(self.window_offsets).max(self.left.start),
            (false, false) => self.left.start,
        }
    }

    /// Offsets outside `start..end` do not exist, so they do not count as searched either.
    fn clamp(&mut self, start: i64, end: i64) {
        let start = start.clamp(self.left.start, self.left.end);
        let end = end.clamp(start, self.left.end);
        self.asked.start += start - self.left.start;
        self.asked.end -= self.left.end - end;
        self.left = start..end;
        if self.window.start >= end {
            self.release();
        }
    }

    fn hold(&mut self, fetched: Fetched) -> Result<(), BatchError> {
        let hidden = Hidden::new(fetched.aborted);
        for bytes in &fetched.batches {
            for batch in Batches::new(bytes) {
                let (header, batch) = batch?;
                let offsets = header.base_offset.0..header.next_offset().0;
                if offsets.end <= self.window.end || self.window.end >= self.left.end {
                    continue;
                }
                // A batch is read whole, so the window may as well begin where that does.
                let start = if self.is_gathering() { i64::MAX } else { offsets.start };
                self.window = self.window.start.min(start)..offsets.end;
                if !hidden.covers(&header) {
                    self.held_bytes += batch.len();
                    self.held.push_back((header, bytes.slice_ref(batch)));
                }
            }
        }
        while self.is_backward && self.held_bytes > WINDOW_BYTES_MAX && self.held.len() > 1 {
            let Some((header, batch)) = self.held.pop_front() else { break };
            self.held_bytes -= batch.len();
            self.window.start = header.next_offset().0.min(self.left.end - 1);
            self.window_offsets = (self.window.end - self.window.start).max(1);
        }
        Ok(())
    }

    /// False if it stopped before the batch's end.
    fn scan_batch(&mut self, batch: &[u8], scan: &mut Scan<'_>) -> Result<bool, BatchError> {
        let decoded = records(batch, &DecompressLimits::default())?;
        let mut records = decoded.iter().collect::<Result<Vec<_>, _>>()?;
        records.retain(|record| self.left.contains(&record.offset.0));
        if self.is_backward {
            records.reverse();
        }
        for record in &records {
            let rank = scan.terms.order.rank(record.timestamp.0);
            self.frontier = Some(rank);
            if rank > scan.rank_max {
                self.park();
                return Ok(false);
            }
            if self.is_backward {
                self.left.end = record.offset.0
            } else {
                self.left.start = record.offset.0 + 1
            }
            match scan.terms.filter.matches(self.name.partition, record, &self.decoders) {
                Ok(true) => self.add(decoded.header(), record, rank, scan.terms),
                Ok(false) => {}
                Err(reason) => scan.undecided.count(&reason),
            }
            if self.found.len() >= scan.terms.records_max
                || self.found_bytes >= scan.terms.bytes_max
            {
                self.park();
                return Ok(false);
            }
            if Instant::now() >= scan.until {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn add(&mut self, header: &BatchHeader, record: &Record<'_>, rank: i64, terms: &Terms) {
        let decoded = |part| terms.decodes.then(|| self.decoders.decode(part, record)).flatten();
        let [decoded_key, decoded_value] =
            [Part::Key, Part::Value].map(|part| decoded(part).map(registry::on_the_wire));
        // A copy, so that one small match does not keep a whole fetch in memory.
        let copy = decode::copied(self.name.partition, header, record);
        let json_bytes =
            decoded_key.iter().chain(&decoded_value).map(|it| it.json.len() + it.problem.len());
        let topic = self.name.topic.to_string();
        let bytes = decode::charged_bytes(&copy) + json_bytes.sum::<usize>() + topic.len();
        let (partition, offset) = (self.name.partition.0, record.offset.0);
        let record =
            proto::FoundRecord { topic, partition, record: Some(copy), decoded_key, decoded_value };
        self.found_bytes += bytes;
        self.found.push(Found { record, offset, rank, bytes });
    }

    fn park(&mut self) {
        self.release();
        if !self.has_failed() {
            self.state = State::Parked;
        }
    }

    fn release(&mut self) {
        (self.window, self.held, self.held_bytes) = (0..0, VecDeque::new(), 0);
    }

    fn fail(&mut self, error: Error) {
        self.release();
        self.state = State::Failed(error);
    }

    fn fail_to_decode(&mut self, error: &BatchError) {
        let message = format!("cannot decode a stored batch of {}: {error}", self.name);
        self.fail(Error::new(error.code(), message));
    }
}
