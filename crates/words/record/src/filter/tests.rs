//! Holes and filtered batches keep their offsets, and the remaining records are unchanged.

use proptest::prelude::*;
use thalweg_types::CompressionType;

use super::*;
use crate::{
    BatchBuilder, DecompressLimits, RecordHeader, records, stamp, stamp_log_append_time, verify_crc,
};

fn batch(codec: CompressionType, timestamps: &[i64]) -> BytesMut {
    let mut builder =
        BatchBuilder::new(codec).producer(ProducerId(7), ProducerEpoch(1), Sequence(40));
    for timestamp in timestamps {
        let text = timestamp.to_string();
        let value = (timestamp % 2 == 0).then_some(text.as_bytes());
        let header = RecordHeader { key: b"header", value };
        builder.push(Timestamp(*timestamp), Some(text.as_bytes()), value, &[header]).unwrap();
    }
    let mut batch = builder.finish().unwrap();
    stamp(&mut batch, Offset(100), LeaderEpoch(3));
    batch
}

fn hole(offsets: Range<i64>, epoch: i32) -> BatchHeader {
    BatchHeader::hole(Offset(offsets.start)..Offset(offsets.end), LeaderEpoch(epoch)).unwrap()
}

proptest! {
    #[test]
    fn filtering_changes_neither_the_kept_records_nor_the_batch_identity(
        entries in prop::collection::vec((-1_i64..1 << 42, any::<bool>()), 1..20),
        codec in 0_u8..5,
        horizon in prop::option::of(0_i64..1 << 52),
        has_append_time: bool,
    ) {
        let timestamps: Vec<_> = entries.iter().map(|(timestamp, _)| *timestamp).collect();
        let mut batch = batch(CompressionType::from_code(codec).unwrap(), &timestamps);
        if has_append_time {
            stamp_log_append_time(&mut batch, Timestamp(5));
        }
        let before = records(&batch, &DecompressLimits::default()).unwrap();
        let kept = before.iter().zip(&entries).filter(|(_, (_, is_kept))| *is_kept);
        let kept: Vec<_> = kept.map(|(record, _)| record.unwrap()).collect();
        let offsets: Vec<_> = kept.iter().map(|record| record.offset).collect();

        let filtered = before.filtered(&offsets, horizon.map(Timestamp));

        if kept.is_empty() {
            prop_assert_eq!(filtered, Err(BatchError::Empty));
            return Ok(());
        }
        let filtered = filtered.unwrap();
        let after = records(&filtered, &DecompressLimits::default()).unwrap();
        let header = after.header();
        verify_crc(&filtered, header).unwrap();
        prop_assert_eq!(header.emptied(), before.header().emptied());
        prop_assert_eq!(header.attributes.codec(), codec);
        prop_assert_eq!(header.delete_horizon(), horizon.map(Timestamp));
        prop_assert_eq!(Some(header.max_timestamp), kept.iter().map(|it| it.timestamp).max());
        prop_assert_eq!(after.iter().map(Result::unwrap).collect::<Vec<_>>(), kept);
    }
}

#[test]
fn an_emptied_batch_keeps_its_sequences_and_is_no_hole() {
    let header = BatchHeader::parse(&batch(CompressionType::Zstd, &[1, 2, 3])).unwrap();
    let emptied = header.emptied();
    assert_eq!((emptied.last_sequence(), emptied.is_hole()), (Sequence(42), false));
    assert_eq!(header.to_hole(), hole(100..103, 3));
    assert_eq!(hole(0..100, 3).joined(&emptied), None);
    for empty in [emptied, header.to_hole()] {
        verify_crc(&empty.to_bytes(), &empty).unwrap();
    }
}

#[test]
fn only_adjacent_holes_of_one_epoch_are_joined() {
    assert_eq!(hole(0..5, 1).joined(&hole(5..9, 1)), Some(hole(0..9, 1)));
    assert_eq!(hole(0..5, 1).joined(&hole(5..9, 2)), None);
    assert_eq!(hole(0..5, 1).joined(&hole(6..9, 1)), None);
    assert_eq!(hole(0..5, 1).joined(&hole(5..(1 << 31) + 1, 1)), None);
}

#[test]
fn holes_are_shortened_for_replicas_and_removed_for_consumers() {
    let real = batch(CompressionType::None, &[1, 2]).freeze();
    let log = |start| Bytes::from([&hole(start..100, 3).to_bytes()[..], &real].concat());
    let mut batches = log(0);
    start_hole_at(&mut batches, Offset(60));
    assert_eq!(batches, log(60));
    let mut batches = without_empty_batches(batches);
    start_hole_at(&mut batches, Offset(101));
    assert_eq!(batches, real);
}
