//! Merges the matches of all partitions into one page of search results, and decides which partitions to read next.
//!
//! Each partition is read by a [`Lane`]. A record's rank is its sort key, derived from its timestamp. The merge repeatedly takes the lane
//! whose next match has the lowest rank, so each lane keeps its order. Once the page is full, lanes are read only up to its highest rank.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Instant;

use thalweg_filter::{Decoders, Filter};
use thalweg_proto::consumer::v1 as proto;
use thalweg_routes::Fetched;
use thalweg_rpc::Error;
use thalweg_types::IsolationLevel;

use super::lane::{Lane, Scan};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    AsRead,
    OldestFirst,
    NewestFirst,
}

/// The filter, order and size limits of a search.
pub(super) struct Terms {
    pub(super) filter: Filter,
    pub(super) decoders: Decoders,
    /// Whether the response includes the decoded form of each match.
    pub(super) decodes: bool,
    pub(super) order: Order,
    pub(super) records_max: usize,
    pub(super) bytes_max: usize,
}

/// Counts the records for which the filter could not be evaluated.
#[derive(Default)]
pub(super) struct Undecided {
    count: u64,
    first_reason: String,
}

pub(super) struct Page {
    terms: Terms,
    pub(super) lanes: Vec<Lane>,
    /// The highest rank on the page. `None` until the page is full.
    rank_max: Option<i64>,
    undecided: Undecided,
    turns: u64,
}

impl Order {
    /// Lower ranks come first.
    pub(super) fn rank(self, timestamp_ms: i64) -> i64 {
        match self {
            Self::AsRead => 0,
            Self::OldestFirst => timestamp_ms,
            Self::NewestFirst => !timestamp_ms,
        }
    }
}

impl Undecided {
    pub(super) fn count(&mut self, reason: &thalweg_filter::Undecided) {
        if self.count == 0 {
            self.first_reason = reason.to_string();
        }
        self.count += 1;
    }
}

impl Page {
    pub(super) fn new(terms: Terms, lanes: Vec<Lane>) -> Self {
        Self { terms, lanes, rank_max: None, undecided: Undecided::default(), turns: 0 }
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.is_done() && self.lanes.iter().any(Lane::is_ready)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.lanes.iter().any(Lane::has_failed)
    }

    pub(super) fn searched_offsets(&self) -> u64 {
        self.lanes.iter().map(Lane::searched_offsets).sum()
    }

    pub(super) fn at_end(&self) -> Vec<usize> {
        (0..self.lanes.len()).filter(|index| self.lanes[*index].is_at_end()).collect()
    }

    /// Chooses the lanes for the next fetch: first those with a partly fetched window, then those whose last scanned rank is lowest.
    pub(super) fn due(&self, round_bytes: usize) -> Vec<usize> {
        let is_due = |lane: &Lane| {
            lane.needs_fetch() && self.rank_max.is_none_or(|max| lane.frontier < Some(max))
        };
        let mut due: Vec<_> = self.lanes.iter().enumerate().filter(|(_, it)| is_due(it)).collect();
        due.retain(|_| !self.is_done());
        due.sort_by_key(|(_, lane)| (!lane.is_gathering(), lane.frontier, lane.turn));
        let mut bytes = 0;
        // An unordered search asks for all lanes, and the brokers fill the fetch from those that have records.
        let fitting = due.into_iter().take_while(|(_, lane)| {
            let has_room = bytes < round_bytes;
            bytes += lane.fetch_bytes;
            has_room || self.terms.order == Order::AsRead
        });
        fitting.map(|(index, _)| index).collect()
    }

    pub(super) fn take(
        &mut self,
        index: usize,
        fetched: Result<Fetched, Error>,
        isolation: IsolationLevel,
    ) {
        let lane = &mut self.lanes[index];
        lane.take(fetched, isolation);
        if lane.is_ready() {
            self.turns += 1;
            lane.turn = self.turns;
        }
    }

    /// Scans the fetched batches of each lane, and stops when the time `until` is reached.
    pub(super) fn scan(&mut self, until: Instant) {
        for index in 0..self.lanes.len() {
            let lane = &mut self.lanes[index];
            if !lane.is_ready() {
                continue;
            }
            let (rank_max, count_before) = (self.rank_max.unwrap_or(i64::MAX), lane.found.len());
            let undecided = &mut self.undecided;
            lane.scan(&mut Scan { terms: &self.terms, until, rank_max, undecided });
            if lane.found.len() > count_before {
                self.trim();
            }
            if self.is_done() || Instant::now() >= until {
                return;
            }
        }
    }

    pub(super) fn into_response(mut self) -> proto::SearchResponse {
        let (order, searched_offsets) = (self.merge(), self.searched_offsets());
        let mut found: Vec<_> =
            self.lanes.iter_mut().map(|lane| std::mem::take(&mut lane.found).into_iter()).collect();
        let records = order.into_iter().filter_map(|index| Some(found[index].next()?.record));
        // The next call begins with the lanes that have waited longest.
        self.lanes.sort_by_key(|lane| lane.turn);
        proto::SearchResponse {
            records: records.collect(),
            remaining: self.lanes.iter().filter_map(Lane::remaining).collect(),
            searched_offsets,
            undecided_records: self.undecided.count,
            undecided_reason: self.undecided.first_reason,
            ..Default::default()
        }
    }

    /// Lowers the page's limit on bytes to what `lower` makes of it.
    pub(super) fn limit(&mut self, lower: impl FnOnce(usize) -> usize) {
        self.terms.bytes_max = lower(self.terms.bytes_max);
    }

    pub(super) fn found_bytes(&self) -> usize {
        self.lanes.iter().map(|lane| lane.found_bytes).sum()
    }

    /// An unordered search is done once its page is full, because no later match could displace one on the page.
    fn is_done(&self) -> bool {
        self.terms.order == Order::AsRead && self.rank_max.is_some()
    }

    /// If the page is full, drops the matches that do not fit. Their offsets count as unsearched again, so the next call finds them.
    fn trim(&mut self) {
        let count: usize = self.lanes.iter().map(|lane| lane.found.len()).sum();
        if count < self.terms.records_max && self.found_bytes() < self.terms.bytes_max {
            return;
        }
        let mut kept = vec![0; self.lanes.len()];
        self.merge().into_iter().for_each(|index| kept[index] += 1);
        self.lanes.iter_mut().zip(kept).for_each(|(lane, count)| lane.keep(count));
        self.rank_max = self.lanes.iter().flat_map(|lane| &lane.found).map(|it| it.rank).max();
    }

    /// Returns the lane index of each match that fits on the page, in page order.
    fn merge(&self) -> Vec<usize> {
        let head = |index: usize, place: usize| {
            let lane = &self.lanes[index];
            lane.found.get(place).map(|found| Reverse((found.rank, index, place)))
        };
        let mut heads: BinaryHeap<_> = (0..self.lanes.len()).filter_map(|it| head(it, 0)).collect();
        let (mut order, mut bytes) = (Vec::new(), 0);
        while let Some(Reverse((_, index, place))) = heads.pop() {
            bytes += self.lanes[index].found[place].bytes;
            let is_too_large = bytes > self.terms.bytes_max && !order.is_empty();
            if is_too_large || order.len() == self.terms.records_max {
                break;
            }
            order.push(index);
            heads.extend(head(index, place + 1));
        }
        order
    }
}
