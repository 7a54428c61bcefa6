//! Merges the matches of all partitions into one page of search results, and decides which partitions to read next.
//!
//! A record's rank is its sort key, derived from its timestamp. The merge repeatedly takes the [`Range`] whose next match has the lowest
//! rank, so each partition keeps its order. Once the page is full, ranges are read only up to its highest rank.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use indexmap::IndexMap;
use prost::Message as _;
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, TopicPartition};

use super::range::{Found, Range};
use crate::consumer::reader::Piece;
use crate::{convert, decode, registry};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    AsRead,
    OldestFirst,
    NewestFirst,
}

/// The order and size limits of a search.
pub(super) struct Terms {
    pub(super) order: Order,
    pub(super) records_max: usize,
    pub(super) bytes_max: usize,
}

pub(super) struct Page {
    terms: Terms,
    pub(super) ranges: IndexMap<TopicPartition, Range>,
    /// The highest rank on the page. `None` until the page is full.
    rank_max: Option<i64>,
    turns: u64,
    /// Its counts so far.
    response: proto::SearchResponse,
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

impl Page {
    pub(super) fn new(terms: Terms, ranges: IndexMap<TopicPartition, Range>) -> Self {
        Self { terms, ranges, rank_max: None, turns: 0, response: proto::SearchResponse::default() }
    }

    pub(super) fn has_found(&self) -> bool {
        self.found_bytes() > 0
    }

    pub(super) fn has_failed(&self) -> bool {
        self.ranges.values().any(Range::has_failed)
    }

    pub(super) fn searched_offsets(&self) -> u64 {
        self.ranges.values().map(Range::searched_offsets).sum()
    }

    /// A window has to be read to its end, because its last matches come first.
    pub(super) fn piece_records_max(&self) -> usize {
        if self.terms.order == Order::NewestFirst { usize::MAX } else { self.terms.records_max }
    }

    /// Chooses the ranges for the next round: first those with a partly read window, then those whose last rank is lowest. Returns whether
    /// there is any.
    pub(super) fn choose(&mut self, round_bytes: usize) -> bool {
        let (is_done, rank_max) = (self.is_done(), self.rank_max);
        // While the windows hold a page's worth, only one goes on.
        let is_crowded = self.held_bytes() - self.found_bytes() > self.terms.bytes_max;
        self.ranges.values_mut().for_each(|range| range.is_chosen = false);
        let is_due = |it: &&mut Range| {
            !is_done
                && it.is_open()
                && !it.is_at_end()
                && rank_max.is_none_or(|max| it.frontier < Some(max))
        };
        let mut due: Vec<_> = self.ranges.values_mut().filter(is_due).collect();
        due.sort_by_key(|it| (it.window_bytes().is_none(), it.frontier, it.turn));
        let mut bytes = 0;
        for range in due {
            // An unordered search asks for all ranges, and the brokers fill the fetch from those that have records.
            range.is_chosen = bytes == 0
                || (bytes < round_bytes && !is_crowded)
                || self.terms.order == Order::AsRead;
            bytes += range.fetch_bytes;
        }
        bytes > 0
    }

    /// Chooses the ranges that wait for new records. Returns whether there is any.
    pub(super) fn choose_ends(&mut self) -> bool {
        self.ranges
            .values_mut()
            .for_each(|range| range.is_chosen = range.is_open() && range.is_at_end());
        self.ranges.values().any(|range| range.is_chosen)
    }

    pub(super) fn take(&mut self, mut piece: Piece) -> Result<(), Error> {
        let proto::FetchedPartition { ref topic, partition, next_offset, .. } = piece.answer;
        let name = TopicPartition {
            topic: convert::topic_name(topic)?,
            partition: convert::partition(partition)?,
        };
        self.response.read_bytes += piece.scanned.bytes as u64;
        if self.is_done() {
            return Ok(());
        }
        if self.response.undecided_reason.is_empty() {
            self.response.undecided_reason =
                piece.scanned.undecided_reason.take().unwrap_or_default();
        }
        // The records are copied, so that one small match does not keep a whole piece in memory.
        let records = proto::FetchedPartition::decode(&piece.records[..])
            .map_err(|_| ErrorCode::UnknownServerError)?
            .records;
        let mut decoded = std::mem::take(&mut piece.scanned.decoded).into_iter();
        let found = |record: proto::Record| {
            let [decoded_key, decoded_value] =
                decoded.next().unwrap_or_default().map(|it| it.map(registry::on_the_wire));
            let json_bytes =
                decoded_key.iter().chain(&decoded_value).map(|it| it.json.len() + it.problem.len());
            let bytes = decode::charged_bytes(&record) + json_bytes.sum::<usize>() + topic.len();
            let (offset, rank) = (record.offset, self.terms.order.rank(record.timestamp_ms));
            let record = proto::FoundRecord {
                topic: topic.clone(),
                partition,
                record: Some(record),
                decoded_key,
                decoded_value,
            };
            Found { record, offset, rank, bytes }
        };
        let (found, range) = (records.into_iter().map(found).collect(), &mut self.ranges[&name]);
        // The page has filled up since the piece was asked for.
        if !range.is_open() {
            return Ok(());
        }
        let count_before = range.found.len();
        self.turns += 1;
        range.turn = self.turns;
        range.take(
            found,
            next_offset,
            &piece.scanned,
            &self.terms,
            self.rank_max.unwrap_or(i64::MAX),
        );
        if range.found.len() > count_before {
            self.trim();
        }
        Ok(())
    }

    pub(super) fn into_response(mut self) -> proto::SearchResponse {
        let (order, searched_offsets) = (self.merge(), self.searched_offsets());
        let mut found: Vec<_> =
            self.ranges.values_mut().map(|it| std::mem::take(&mut it.found).into_iter()).collect();
        let records = order.into_iter().filter_map(|index| Some(found[index].next()?.record));
        // The next call begins with the ranges that have waited longest.
        self.ranges.sort_by(|_, one, _, other| one.turn.cmp(&other.turn));
        let remaining =
            self.ranges.iter().filter_map(|(name, range)| range.remaining(name)).collect();
        proto::SearchResponse {
            records: records.collect(),
            remaining,
            searched_offsets,
            undecided_records: self.ranges.values().map(|it| it.undecided_count).sum(),
            ..self.response
        }
    }

    /// Lowers the page's limit on bytes to what `lower` makes of it.
    pub(super) fn limit(&mut self, lower: impl FnOnce(usize) -> usize) {
        self.terms.bytes_max = lower(self.terms.bytes_max);
        self.trim();
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.found_bytes() + self.ranges.values().filter_map(Range::window_bytes).sum::<usize>()
    }

    fn found_bytes(&self) -> usize {
        self.ranges.values().map(|range| range.found_bytes).sum()
    }

    /// An unordered search is done once its page is full, because no later match could displace one on the page.
    fn is_done(&self) -> bool {
        self.terms.order == Order::AsRead && self.rank_max.is_some()
    }

    /// If the page is full, drops the matches that do not fit. Their offsets count as unsearched again, so the next call finds them.
    fn trim(&mut self) {
        let count: usize = self.ranges.values().map(|range| range.found.len()).sum();
        if count < self.terms.records_max && self.found_bytes() < self.terms.bytes_max {
            return;
        }
        let mut kept = vec![0; self.ranges.len()];
        self.merge().into_iter().for_each(|index| kept[index] += 1);
        self.ranges.values_mut().zip(kept).for_each(|(range, count)| range.keep(count));
        self.rank_max = self.ranges.values().flat_map(|range| &range.found).map(|it| it.rank).max();
    }

    /// Returns the range's index of each match that fits on the page, in page order.
    fn merge(&self) -> Vec<usize> {
        let head = |index: usize, place: usize| {
            let range = &self.ranges[index];
            range.found.get(place).map(|found| Reverse((found.rank, index, place)))
        };
        let mut heads: BinaryHeap<_> =
            (0..self.ranges.len()).filter_map(|it| head(it, 0)).collect();
        let (mut order, mut bytes) = (Vec::new(), 0);
        while let Some(Reverse((_, index, place))) = heads.pop() {
            bytes += self.ranges[index].found[place].bytes;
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
