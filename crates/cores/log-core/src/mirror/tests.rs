//! Batches of a source, and the log that takes them.

use thalweg_record::BatchBuilder;
use thalweg_types::{CompressionType, Sequence};

use super::*;
use crate::test_batch::abort;
use crate::{LogConfig, ProducerStates};

/// Three records of a transaction of producer 7.
fn data(base: i64, codec: CompressionType) -> BytesMut {
    let mut builder = BatchBuilder::new(codec)
        .producer(ProducerId(7), ProducerEpoch(0), Sequence(0))
        .transactional();
    for time in [5, 9, 6] {
        builder.push(Timestamp(time), Some(b"key"), Some(b"value"), &[]).unwrap();
    }
    let mut batch = builder.finish().unwrap();
    stamp(&mut batch, Offset(base), LeaderEpoch(40));
    batch
}

fn mirrored(batch: &[u8]) -> Result<MirroredBatch, BatchError> {
    MirroredBatch::new(&BatchHeader::parse(batch)?, batch)
}

fn with_open_transaction() -> PartitionLog {
    let mut log = PartitionLog::new(LogConfig::default(), 0, Timestamp(0));
    log.apply_append(
        &mirrored(&data(0, CompressionType::None)).unwrap().header,
        None,
        Timestamp(0),
    );
    log
}

#[test]
fn a_batch_keeps_its_records_whether_whole_or_compacted_and_gets_a_marked_id() {
    for codec in (0..5).filter_map(CompressionType::from_code) {
        let whole = data(10, codec);
        let all = stored_records(&whole).unwrap();
        let sparse = all.filtered(&[Offset(10), Offset(12)], Some(Timestamp(99))).unwrap();
        for (batch, newest) in [(&whole, 9), (&sparse, 6)] {
            let MirroredBatch { bytes, header } = mirrored(batch).unwrap();
            assert_eq!(verify_crc(&bytes, &header), Ok(()));
            assert_eq!(
                bytes[thalweg_record::HEADER_BYTES..],
                batch[thalweg_record::HEADER_BYTES..]
            );
            assert_eq!((header.base_offset, header.max_timestamp), (Offset(10), Timestamp(newest)));
            assert!(is_mirrored(header.producer_id));
            assert_eq!(unmarked(header.producer_id), ProducerId(7));
        }
    }
}

#[test]
fn damage_is_refused_also_under_a_valid_checksum() {
    let mut batch = data(0, CompressionType::None);
    batch[thalweg_record::HEADER_BYTES] = 0x7f;
    assert!(matches!(mirrored(&batch), Err(BatchError::Checksum { .. })));
    stamp_producer(&mut batch, ProducerId(7), ProducerEpoch(0), Sequence(0));
    assert!(matches!(mirrored(&batch), Err(BatchError::Record { .. })));
}

#[test]
fn a_snapshot_restores_every_producer_that_a_mirror_takes() {
    for (epoch, sequence) in
        [-1, 0, i16::MAX].into_iter().flat_map(|it| [-2, -1, 0, i32::MAX].map(|next| (it, next)))
    {
        let mut whole = data(0, CompressionType::None);
        stamp_producer(&mut whole, ProducerId(7), ProducerEpoch(epoch), Sequence(sequence));
        let emptied = BatchHeader::parse(&whole).unwrap().emptied().to_bytes();
        for batch in [&whole[..], &emptied[..]] {
            let taken = mirrored(batch);
            assert_eq!(taken.is_ok(), epoch >= 0 && sequence >= -1, "{epoch}, {sequence}");
            let Ok(MirroredBatch { header, .. }) = taken else { continue };
            let (mut states, end) = (ProducerStates::default(), header.next_offset());
            states.apply(&header, Timestamp(0));
            assert!(states.get(header.producer_id).unwrap().next_sequence().0 >= 0);
            assert_eq!(ProducerStates::restore(&states.snapshot(end)), Ok((states, end)));
        }
    }
}

#[test]
fn holes_cover_a_gap_of_any_width_exactly() {
    let log = PartitionLog::new(LogConfig::default(), 0, Timestamp(0));
    for base in [0, 1, HOLE_OFFSETS_MAX, HOLE_OFFSETS_MAX + 1, 1 << 40] {
        let header = mirrored(&data(base, CompressionType::None)).unwrap().header;
        let holes = log.decide_mirrored(&header, Offset::ZERO, Offset(base), Timestamp(0)).unwrap();
        let end = holes.iter().fold(Offset::ZERO, |at, hole| {
            assert_eq!((hole.header.base_offset, hole.header.is_hole()), (at, true));
            hole.header.next_offset()
        });
        assert_eq!(end, Offset(base));
    }
    let far = mirrored(&data(1 << 60, CompressionType::None)).unwrap().header;
    let refused = log.decide_mirrored(&far, Offset::ZERO, Offset::ZERO, Timestamp(0));
    assert!(matches!(refused, Err(MirrorError::Gap { .. })));
}

#[test]
fn only_a_batch_that_continues_the_expected_end_is_taken() {
    let (log, at) = (with_open_transaction(), |base| data(base, CompressionType::None));
    let decide = |base, expected| {
        let header = mirrored(&at(base)).unwrap().header;
        log.decide_mirrored(&header, Offset(expected), Offset::ZERO, Timestamp(0))
            .map(|holes| holes.len())
    };
    assert_eq!(decide(3, 3), Ok(0));
    assert_eq!(decide(3, 0), Err(MirrorError::End { expected: Offset(0), end: Offset(3) }));
    assert_eq!(decide(2, 3), Err(MirrorError::Overlap { base: Offset(2), end: Offset(3) }));
}

#[test]
fn an_open_transaction_ends_by_its_marker_or_below_the_sources_log_start() {
    let log = with_open_transaction();
    let mut marker = control_batch(&abort(7, 0, TransactionProtocol::V1), Timestamp(1));
    stamp(&mut marker, Offset(5), LeaderEpoch(40));
    let emptied = BatchHeader::parse(&marker).unwrap().emptied().to_bytes();
    let no_room = BatchHeader::hole(Offset(3)..Offset(4), LeaderEpoch::NONE).unwrap().to_bytes();
    // Whether each of the batches that lead up to it is a marker.
    let decide = |batch: &[u8], start| {
        let header = mirrored(batch).unwrap().header;
        let leading = log.decide_mirrored(&header, Offset(3), Offset(start), Timestamp(0))?;
        Ok(Vec::from_iter(leading.iter().map(|it| it.header.attributes.is_control())))
    };
    let lost = Err(MirrorError::MarkerLost { first: Offset::ZERO });
    assert!(log.has_mirrored_transaction());
    assert_eq!(decide(&marker, 3), Ok(vec![false]));
    assert_eq!(decide(&marker, 5), Ok(vec![true, false]));
    assert_eq!(decide(&data(3, CompressionType::None), 4), Ok(vec![]));
    assert_eq!(decide(&emptied, 0), lost);
    assert_eq!(decide(&no_room, 4), lost);
}
