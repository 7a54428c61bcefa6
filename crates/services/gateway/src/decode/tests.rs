//! Batches to records, and as they are.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::*;
use thalweg_record::{BatchBuilder, RecordHeader, control_batch, stamp};
use thalweg_types::{
    AbortedRange, CoordinatorEpoch, LeaderEpoch, Marker, PartitionIndex, ProducerEpoch, ProducerId,
    Sequence, Timestamp, TransactionProtocol, TransactionResult,
};

/// Values `base..base + count` as text, 100 bytes each.
fn batch(compression: CompressionType, base: i64, count: i64) -> Bytes {
    let mut builder = BatchBuilder::new(compression);
    for number in base..base + count {
        let value = format!("{number:0>100}");
        builder.push(Timestamp(number), Some(b"k"), Some(value.as_bytes()), &[]).unwrap();
    }
    let mut bytes = builder.finish().unwrap();
    stamp(&mut bytes, Offset(base), LeaderEpoch(0));
    bytes.freeze()
}

fn offsets(decoded: &Decoded) -> Vec<i64> {
    decoded.records.iter().map(|record| record.offset).collect()
}

#[tokio::test]
async fn records_begin_exactly_where_the_reader_asked() {
    for compression in [CompressionType::None, CompressionType::Lz4, CompressionType::Zstd] {
        let log = vec![batch(compression, 0, 5), batch(compression, 5, 5)];
        let decoded =
            decode(Form::Records, log, &Hidden::default(), Offset(3), usize::MAX).await.unwrap();
        assert_eq!(offsets(&decoded), (3..10).collect::<Vec<_>>());
        assert_eq!(decoded.next_offset, Some(Offset(10)));
        assert_eq!(decoded.records[0].value.as_deref(), Some(format!("{:0>100}", 3).as_bytes()));
        assert!(!decoded.is_cut);
    }
}

#[tokio::test]
async fn a_budget_cuts_between_records_but_always_lets_one_through() {
    let log = vec![batch(CompressionType::Zstd, 0, 10)];
    let decoded =
        decode(Form::Records, log.clone(), &Hidden::default(), Offset(2), 1).await.unwrap();
    assert_eq!(offsets(&decoded), [2]);
    assert_eq!((decoded.next_offset, decoded.is_cut), (Some(Offset(3)), true));
    assert_eq!(decoded.bytes, 1 + 100 + RECORD_OVERHEAD_BYTES);

    let decoded = decode(Form::Records, log, &Hidden::default(), Offset(0), 3 * 133).await.unwrap();
    assert_eq!(offsets(&decoded), [0, 1, 2]);
}

#[tokio::test]
async fn payloads_of_uncompressed_batches_are_not_copied() {
    let bytes = batch(CompressionType::None, 0, 1);
    let range = bytes.as_ptr_range();
    let decoded =
        decode(Form::Records, vec![bytes.clone()], &Hidden::default(), Offset(0), usize::MAX)
            .await
            .unwrap();
    assert!(range.contains(&decoded.records[0].value.as_ref().unwrap().as_ptr()));
}

#[tokio::test]
async fn batches_pass_as_they_are_and_tell_where_to_read_on() {
    let both = [batch(CompressionType::Lz4, 0, 5), batch(CompressionType::None, 5, 5)].concat();
    let both = Bytes::from(both);
    let decoded =
        decode(Form::Batches, vec![both.clone()], &Hidden::default(), Offset(3), 1).await.unwrap();
    assert_eq!(decoded.batches, std::slice::from_ref(&both));
    assert_eq!((decoded.bytes, decoded.next_offset), (both.len(), Some(Offset(10))));
}

#[tokio::test]
async fn a_damaged_batch_is_an_error_and_no_panic() {
    let mut bytes = batch(CompressionType::Zstd, 0, 5).to_vec();
    bytes.truncate(bytes.len() - 7);
    let error = decode(Form::Records, vec![bytes.into()], &Hidden::default(), Offset(0), 1)
        .await
        .unwrap_err();
    assert_eq!(error.code, thalweg_types::ErrorCode::CorruptMessage);
}

/// One record of a transaction, or with `None` an abort marker.
fn transactional(producer: i64, offset: i64, value: Option<&str>) -> Bytes {
    let (producer_id, producer_epoch) = (ProducerId(producer), ProducerEpoch(0));
    let mut bytes = match value {
        Some(value) => {
            let builder = BatchBuilder::new(CompressionType::None);
            let mut builder =
                builder.producer(producer_id, producer_epoch, Sequence(0)).transactional();
            builder.push(Timestamp(0), None, Some(value.as_bytes()), &[]).unwrap();
            builder.finish().unwrap()
        }
        None => {
            let marker = Marker {
                producer_id,
                producer_epoch,
                coordinator_epoch: CoordinatorEpoch(0),
                result: TransactionResult::Abort,
                protocol: TransactionProtocol::V1,
            };
            control_batch(&marker, Timestamp(0))
        }
    };
    stamp(&mut bytes, Offset(offset), LeaderEpoch(0));
    bytes.freeze()
}

#[tokio::test]
async fn aborted_batches_and_markers_are_left_out_of_every_piece_in_both_forms() {
    // Producer 1 aborts, commits and aborts; producer 2 writes in between, and commits later.
    let log = [
        transactional(1, 0, Some("aborted")),
        transactional(2, 1, Some("kept")),
        transactional(1, 2, None),
        transactional(1, 3, Some("kept")),
        batch(CompressionType::Lz4, 4, 1),
        transactional(1, 5, None),
        transactional(1, 6, Some("aborted")),
        transactional(2, 7, Some("kept")),
        transactional(1, 8, Some("aborted")),
        transactional(1, 9, None),
    ];
    let range = |first, last| AbortedRange {
        producer_id: ProducerId(1),
        first_offset: Offset(first),
        last_offset: Offset(last),
    };
    let hidden = Hidden::new(vec![range(0, 2), range(6, 9)]);
    for (start, end) in (0..10).flat_map(|start| (start + 1..=10).map(move |end| (start, end))) {
        let piece = vec![Bytes::from(log[start..end].concat())];
        let kept = [1, 3, 4, 7].into_iter().filter(|offset| (start..end).contains(offset));
        let kept: Vec<usize> = kept.collect();
        let (from, next) = (Offset(start as i64), Some(Offset(end as i64)));

        let records =
            decode(Form::Records, piece.clone(), &hidden, from, usize::MAX).await.unwrap();
        assert_eq!(offsets(&records), kept.iter().map(|at| *at as i64).collect::<Vec<_>>());
        assert_eq!(records.next_offset, next);
        assert_transcoded_as_generated(&piece, &hidden, from, 50);

        let batches = decode(Form::Batches, piece, &hidden, from, usize::MAX).await.unwrap();
        let expected: Vec<u8> = kept.iter().flat_map(|at| log[*at].to_vec()).collect();
        assert_eq!((batches.batches.concat(), batches.bytes), (expected.clone(), expected.len()));
        assert!(batches.batches.iter().all(|run| !run.is_empty()));
        assert_eq!(batches.batches_end, kept.last().map(|at| Offset(*at as i64 + 1)));
        assert_eq!(batches.next_offset, next);
    }
}

/// Takes the log piece by piece, and compares each piece with what the generated encoder makes of the decoded records.
fn assert_transcoded_as_generated(log: &[Bytes], hidden: &Hidden, from: Offset, budget: usize) {
    // An index of 0 is not encoded, and others take one or two bytes.
    let partition = [0, 1, 9_999][budget % 3];
    let mut transcoder =
        Transcoder::new(log.to_vec(), hidden.clone(), PartitionIndex(partition), from);
    while !transcoder.is_empty() {
        let from = transcoder.next_offset;
        let decoded = as_records(log, hidden, from, budget).unwrap();
        let taken = transcoder.take_here(Limits {
            bytes: budget,
            first_bytes: usize::MAX,
            count: usize::MAX,
        });
        assert!(taken.error.is_none(), "{taken:?}");
        assert_eq!((taken.offsets, taken.bytes), (offsets(&decoded), decoded.bytes));
        assert_eq!(transcoder.next_offset, decoded.next_offset.unwrap_or(from));
        assert_eq!(transcoder.is_empty(), !decoded.is_cut);
        let records = decoded.records.into_iter().map(|it| proto::Record { partition, ..it });
        let message = proto::FetchedPartition { records: records.collect(), ..Default::default() };
        assert_eq!(taken.encoded, prost::Message::encode_to_vec(&message));
    }
}

/// Null, empty, or with a length of one to three bytes.
fn any_field() -> impl Strategy<Value = Option<Vec<u8>>> {
    let length = prop_oneof![4 => 0..3_usize, 4 => 90..140_usize, 1 => 16_300..16_400_usize];
    option::of((any::<u8>(), length).prop_map(|(byte, length)| vec![byte; length]))
}

/// Its header keys need not be UTF-8.
fn any_batch() -> impl Strategy<Value = BytesMut> {
    let headers = vec((vec(any::<u8>(), 0..4), any_field()), 0..3);
    let time = prop_oneof![-1..2_i64, 0..1_i64 << 50];
    let compression = prop_oneof![Just(CompressionType::None), Just(CompressionType::Lz4)];
    let records = vec((time, any_field(), any_field(), headers), 1..6);
    (compression, records).prop_map(|(compression, records)| {
        let mut builder = BatchBuilder::new(compression);
        for (time, key, value, headers) in records {
            let headers =
                headers.iter().map(|(key, it)| RecordHeader { key, value: it.as_deref() });
            let headers: Vec<_> = headers.collect();
            builder.push(Timestamp(time), key.as_deref(), value.as_deref(), &headers).unwrap();
        }
        builder.finish().unwrap()
    })
}

proptest! {
    #[test]
    fn the_transcoder_writes_the_bytes_of_the_generated_encoder(
        mut batches in vec(any_batch(), 1..5),
        base in prop_oneof![Just(0), 0..1_i64 << 60],
        epoch in -1..3_i32,
        skipped in 0..8_i64,
        budget in prop_oneof![0..2_000_usize, Just(usize::MAX)],
    ) {
        for (batch, number) in batches.iter_mut().zip(0..) {
            stamp(batch, Offset(base + 5 * number), LeaderEpoch(epoch));
        }
        let log: Vec<Bytes> = batches.chunks(2).map(|run| run.concat().into()).collect();
        assert_transcoded_as_generated(&log, &Hidden::default(), Offset(base + skipped), budget);
    }
}

#[tokio::test]
async fn the_transcoder_gives_the_records_before_a_damaged_batch_and_then_ends() {
    let damaged = batch(CompressionType::Zstd, 1_000, 5);
    let damaged = damaged.slice(..damaged.len() - 7);
    let log = vec![batch(CompressionType::None, 0, 1_000), damaged];
    assert!(is_heavy(&log));
    let mut transcoder = Transcoder::new(log, Hidden::default(), PartitionIndex(0), Offset(995));
    let all = Limits { bytes: usize::MAX, first_bytes: usize::MAX, count: usize::MAX };
    assert_eq!(transcoder.take(Limits { count: 2, ..all }).await.offsets, [995, 996]);
    let rest = transcoder.take(all).await;
    assert_eq!(rest.offsets, [997, 998, 999]);
    assert_eq!(rest.error.unwrap().code, thalweg_types::ErrorCode::CorruptMessage);
    assert!(transcoder.is_empty());
}
