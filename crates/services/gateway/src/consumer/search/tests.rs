//! Pages over logs in memory, with any batches, gaps, limits and interruptions.

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use thalweg_filter::{Decoders, Filter};
use thalweg_proto::consumer::v1 as proto;
use thalweg_record::{BatchBuilder, BatchHeader};
use thalweg_types::{
    CompressionType, Offset, PartitionIndex, Timestamp, TopicName, TopicPartition,
};

use super::page::{Order, Page, Terms};
use super::range::Range;
use crate::consumer::reader::Piece;
use crate::decode::{self, Hidden, Matching, Transcoder};

/// Partition, offset and timestamp.
type Place = (i32, i64, i64);

/// For each batch the gap before it, and for each record whether it matches and how much later it is than the one before.
type Shape = Vec<(i64, Vec<(bool, i64)>)>;

#[derive(Default)]
struct Log {
    batches: Vec<Bytes>,
    start: i64,
    end: i64,
    matches: Vec<Place>,
}

#[derive(Debug, Clone, Copy)]
struct Limits {
    order: Order,
    records_max: usize,
    bytes_max: usize,
    /// Batches of one fetch.
    batches_max: usize,
    /// Whether a call ends as soon as it has made progress.
    is_hurried: bool,
}

impl Log {
    fn of(partition: i32, shape: &Shape) -> Self {
        let (mut log, mut time_ms) = (Self { start: 3, end: 3, ..Self::default() }, 1000);
        for (gap, records) in shape {
            let mut builder = BatchBuilder::new(CompressionType::None);
            log.end += gap;
            let base = log.end;
            for (matches, later_ms) in records {
                time_ms += later_ms;
                let value: &[u8] = if *matches { b"wanted" } else { b"other" };
                builder.push(Timestamp(time_ms), None, Some(value), &[]).expect("small");
                log.matches.extend(matches.then_some((partition, log.end, time_ms)));
                log.end += 1;
            }
            let mut batch = builder.finish().expect("it has records");
            batch[..8].copy_from_slice(&base.to_be_bytes());
            log.batches.push(batch.freeze());
        }
        log
    }

    /// What a reader makes of so many batches.
    fn piece(
        &self,
        partition: i32,
        offsets: std::ops::Range<Offset>,
        count: usize,
        limits: decode::Limits,
    ) -> Piece {
        assert!((self.start..self.end).contains(&offsets.start.0));
        let is_behind =
            |it: &&Bytes| BatchHeader::parse(it).expect("valid").next_offset() <= offsets.start;
        let batches = self.batches.iter().skip_while(is_behind).take(count).cloned().collect();
        let mut transcoder =
            Transcoder::new(batches, Hidden::default(), PartitionIndex(partition), offsets.start);
        let filter = Arc::new(Filter::new(None, "wanted", "").expect("valid"));
        transcoder.matching = Some(Matching {
            filter,
            decoders: Decoders::default(),
            purpose: crate::decode::Purpose::Reading,
        });
        transcoder.end_offset = offsets.end;
        let records = transcoder.take_here(limits).encoded.into();
        let (topic, next_offset) = ("t".to_owned(), transcoder.next_offset.0);
        let answer =
            proto::FetchedPartition { topic, partition, next_offset, ..Default::default() };
        Piece { answer, records, scanned: transcoder.scanned, ..Piece::default() }
    }
}

fn call(logs: &[Log], ranges: &[proto::SearchRange], limits: Limits) -> proto::SearchResponse {
    let Limits { order, records_max, bytes_max, batches_max, is_hurried } = limits;
    let terms = Terms { order, records_max, bytes_max };
    let range = |range: &proto::SearchRange| {
        let topic = TopicName::new("t").expect("valid");
        let name = TopicPartition { topic, partition: PartitionIndex(range.partition) };
        (name, Range::new(range.start_offset, range.end_offset, &terms))
    };
    let ranges = ranges.iter().map(range).collect();
    let mut page = Page::new(terms, ranges);
    for (name, range) in &mut page.ranges {
        let log = &logs[name.partition.0 as usize];
        range.take_bounds(log.start..log.end);
    }
    while !(is_hurried && page.searched_offsets() > 0) && page.choose(40_000) {
        let limits =
            decode::Limits { bytes: 500, first_bytes: 500, count: page.piece_records_max() };
        let piece = |(name, range): (&TopicPartition, &Range)| {
            let partition = name.partition.0;
            Some(logs[partition as usize].piece(partition, range.aim()?.0, batches_max, limits))
        };
        let pieces: Vec<_> = page.ranges.iter().filter_map(piece).collect();
        pieces.into_iter().for_each(|piece| page.take(piece).expect("valid"));
    }
    page.into_response()
}

/// All pages of a search of `offsets` in every log.
fn pages(
    logs: &[Log],
    (start_offset, end_offset): (i64, Option<i64>),
    limits: Limits,
) -> Vec<Place> {
    let range = |(partition, log): (i32, &Log)| {
        // Forwards, a range beyond the log would remain for ever.
        let limit = if limits.order == Order::NewestFirst { i64::MAX } else { log.end };
        let end_offset = end_offset.map(|end| end.min(limit));
        proto::SearchRange { partition, start_offset, end_offset, ..Default::default() }
    };
    let (mut ranges, mut found): (Vec<_>, _) = ((0..).zip(logs).map(range).collect(), Vec::new());
    while !ranges.is_empty() {
        let page = call(logs, &ranges, limits);
        assert!(page.records.len() <= limits.records_max);
        assert!(page.remaining.is_empty() || page.searched_offsets > 0, "{page:?}");
        assert!(page.remaining.iter().all(|range| range.error.is_none()), "{page:?}");
        found.extend(page.records.into_iter().map(|found| {
            let record = found.record.expect("it has one");
            (found.partition, record.offset, record.timestamp_ms)
        }));
        ranges = page.remaining;
    }
    found
}

fn shapes(later_ms: std::ops::Range<i64>) -> impl Strategy<Value = Vec<Shape>> {
    let records = prop::collection::vec((any::<bool>(), later_ms), 1..30);
    let gap = prop_oneof![4 => Just(0), 1 => 0..100_i64];
    prop::collection::vec(prop::collection::vec((gap, records), 0..8), 1..5)
}

fn limits() -> impl Strategy<Value = Limits> {
    let order = prop::sample::select(&[Order::AsRead, Order::OldestFirst, Order::NewestFirst][..]);
    (order, 1..40_usize, 1..2000_usize, 1..4_usize, any::<bool>()).prop_map(
        |(order, records_max, bytes_max, batches_max, is_hurried)| Limits {
            order,
            records_max,
            bytes_max,
            batches_max,
            is_hurried,
        },
    )
}

#[test]
fn an_undecided_record_counts_once_although_its_window_is_read_again() {
    let terms = Terms { order: Order::NewestFirst, records_max: 10, bytes_max: 1000 };
    let mut range = Range::new(0, Some(10), &terms);
    range.take_bounds(0..10);
    let scanned = |undecided_count| decode::Scanned { undecided_count, ..Default::default() };
    range.take(Vec::new(), 4, &scanned(4), &terms, i64::MAX);
    assert_eq!((range.searched_offsets(), range.undecided_count), (0, 0));
    range.take(Vec::new(), 10, &scanned(6), &terms, i64::MAX);
    assert_eq!((range.searched_offsets(), range.undecided_count), (10, 10));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 4))]

    #[test]
    fn every_match_comes_once_and_in_its_partitions_order(
        shapes in shapes(-4..5), limits in limits(), start in 0..60_i64, end in prop::option::of(0..300_i64),
    ) {
        let logs: Vec<_> = (0..).zip(&shapes).map(|(index, shape)| Log::of(index, shape)).collect();
        let found = pages(&logs, (start, end), limits);
        for (partition, log) in (0..).zip(&logs) {
            let mut wanted = log.matches.clone();
            wanted.retain(|place| (start..end.unwrap_or(i64::MAX)).contains(&place.1));
            if limits.order == Order::NewestFirst {
                wanted.reverse();
            }
            let own: Vec<_> = found.iter().copied().filter(|place| place.0 == partition).collect();
            prop_assert_eq!(own, wanted);
        }
    }

    #[test]
    fn with_time_enough_all_pages_are_in_the_order_of_their_timestamps(shapes in shapes(0..5), limits in limits()) {
        let logs: Vec<_> = (0..).zip(&shapes).map(|(index, shape)| Log::of(index, shape)).collect();
        let found = pages(&logs, (0, None), Limits { is_hurried: false, ..limits });
        prop_assert!(found.is_sorted_by_key(|place| limits.order.rank(place.2)), "{found:?}");
    }
}
