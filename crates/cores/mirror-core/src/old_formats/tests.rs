//! Conversions of what Kafka 2.8 wrote in `fixtures/Capture.java`, and of messages that no Kafka should have.

use std::io::Write as _;

use thalweg_log_core::MirroredBatch;
use thalweg_record::BatchHeader;
use thalweg_types::TimestampType;

use super::*;
use crate::follow::whole_batches;

const MIXED: &[u8] = include_bytes!("fixtures/mixed.batches");

/// The offset, the codec, the timestamp with its type, the key and the value.
type Row = (i64, u8, (i64, TimestampType), Option<Vec<u8>>, Option<Vec<u8>>);

#[derive(Default)]
struct Copied {
    headers: Vec<BatchHeader>,
    rows: Vec<Row>,
    /// The bytes from the place of a halt on.
    halt: Option<Bytes>,
}

fn copied(fetched: &[u8], from: i64) -> Copied {
    let all = converted(Bytes::copy_from_slice(fetched), Offset(from));
    let (mut copy, mut rest) = (Copied::default(), all.clone());
    for header in whole_batches(&all) {
        let Ok(header) = header else { return Copied { halt: Some(rest), ..copy } };
        assert!(!header.has_producer());
        assert!(copy.headers.last().is_none_or(|it| it.next_offset() <= header.base_offset));
        let batch = MirroredBatch::new(&header, &rest.split_to(header.size_bytes())).unwrap();
        for record in stored_records(&batch.bytes).unwrap().iter().map(Result::unwrap) {
            let time = (record.timestamp.0, header.attributes.timestamp_type());
            let [key, value] = [record.key, record.value].map(|it| it.map(Vec::from));
            copy.rows.push((record.offset.0, header.attributes.codec(), time, key, value));
        }
        copy.headers.push(header);
    }
    copy
}

fn written(offsets: std::ops::Range<i64>) -> Vec<Row> {
    let row = |offset: i64| {
        let (run, delta) = (offset / 100, offset % 100);
        let time = match run {
            0..4 => (-1, TimestampType::CreateTime),
            4..12 => (9000 - offset, TimestampType::CreateTime),
            _ => (5000 + run, TimestampType::LogAppendTime),
        };
        let key = (delta != 2).then(|| format!("k{offset}").into());
        let value = if delta == 7 { Vec::new() } else { format!("v{offset}").into() };
        (offset, run as u8 % 4, time, key, (delta != 3).then_some(value))
    };
    offsets.filter(|it| [1, 2, 3, 7, 99].contains(&(it % 100))).map(row).collect()
}

/// The bytes and the offsets of each old message in [`MIXED`].
fn old_messages() -> Vec<(std::ops::Range<usize>, std::ops::Range<i64>)> {
    let (mut found, mut position, mut offset) = (Vec::new(), 0, 0);
    while let Some(size) = size_bytes(&MIXED[position..]) {
        let (mut bytes, first) = (&MIXED[position..], offset);
        if let Ok(header) = BatchHeader::parse(bytes) {
            offset = header.next_offset().0;
        } else {
            offset = bytes.get_i64() + 1;
            found.push((position..position + size, first..offset));
        }
        position += size;
    }
    assert_eq!(found.len(), 24);
    found
}

fn message(offset: i64, attributes: u8, timestamp: i64, value: &[u8]) -> Vec<u8> {
    let length = |bytes: usize| (bytes as u32).to_be_bytes();
    let body =
        [&[1, attributes][..], &timestamp.to_be_bytes(), &[0xff; 4], &length(value.len()), value]
            .concat();
    let mut crc = flate2::Crc::new();
    crc.update(&body);
    [&offset.to_be_bytes()[..], &length(body.len() + 4), &crc.sum().to_be_bytes(), &body].concat()
}

/// A wrapper with bare snappy, as librdkafka writes it.
fn wrapper(offset: i64, inner: &[Vec<u8>]) -> Vec<u8> {
    message(offset, 2, 0, &snap::raw::Encoder::new().compress_vec(&inner.concat()).unwrap())
}

#[test]
fn every_format_and_codec_keeps_its_records_from_any_offset() {
    for (bytes, offsets) in old_messages() {
        for from in [offsets.start, offsets.start + 3, offsets.end - 1] {
            let copy = copied(&MIXED[bytes.start..], from);
            assert_eq!((copy.rows, copy.halt), (written(from..1600), None));
            assert!(copy.headers[0].base_offset.0 >= from);
        }
    }
}

#[test]
fn format_2_is_not_copied() {
    let new = converted(Bytes::from_static(MIXED), Offset::ZERO);
    for bytes in [new.clone(), new.slice(..new.len() - 1)] {
        assert_eq!(converted(bytes.clone(), Offset(3)).as_ptr_range(), bytes.as_ptr_range());
    }
}

#[test]
fn a_message_that_is_cut_short_is_dropped() {
    for (bytes, offsets) in old_messages() {
        for kept in [1, MAGIC_POSITION, MAGIC_POSITION + 1, bytes.len() - 1] {
            let copy = copied(&MIXED[..bytes.start + kept], 0);
            assert_eq!((copy.rows, copy.halt), (written(0..offsets.start), None));
        }
    }
}

#[test]
fn a_wrong_crc_halts_after_the_records_before_it() {
    for (bytes, offsets) in old_messages() {
        let mut damaged = MIXED.to_vec();
        damaged[bytes.start + LENGTH_PREFIX_BYTES] ^= 1;
        let copy = copied(&damaged, 0);
        assert_eq!(copy.rows, written(0..offsets.start));
        assert_eq!(copy.halt.unwrap(), damaged[bytes]);
    }
}

#[test]
fn a_malformed_or_huge_message_halts_with_none_of_its_records() {
    let plain = |offset| message(offset, 0, 0, b"v");
    let with = |position: usize, byte| {
        let mut bytes = plain(9);
        bytes[position] = byte;
        bytes
    };
    let megabytes = 0..(decompress::OUTPUT_BYTES_MAX >> 20) as i64;
    let huge: Vec<_> = megabytes.map(|offset| message(offset, 0, 0, &vec![0; 1 << 20])).collect();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&huge.concat()).unwrap();
    for bad in [
        plain(5),
        plain(i64::MAX),
        with(8, 0x7f),
        with(8, 0xff),
        with(11, 0),
        message(9, 1, 0, b"no gzip"),
        wrapper(9, &[]),
        wrapper(6, &[plain(0), plain(1)]),
        wrapper(9, &[plain(1), plain(1)]),
        wrapper(99, &[plain(0), with(34, b'w')]),
        wrapper(9, &[plain(0), wrapper(1, &[plain(0)])]),
        wrapper(999, &huge),
        message(999, 1, 0, &gzip.finish().unwrap()),
    ] {
        let copy = copied(&[&plain(5)[..], &bad].concat(), 0);
        assert_eq!((copy.rows.len(), copy.halt), (1, Some(bad.into())));
    }
}

#[test]
fn neighbours_are_joined_up_to_a_megabyte() {
    let inner: Vec<_> = (0..25).map(|n| message(2 * n, 0, n, &vec![7; 99_000])).collect();
    for fetched in [inner.concat(), wrapper(48, &inner)] {
        let counts: Vec<_> = copied(&fetched, 0).headers.iter().map(|it| it.record_count).collect();
        assert_eq!(counts, [10, 10, 5]);
    }
}

#[test]
fn times_that_cannot_share_a_batch_are_kept() {
    let times = [(0, -1), (0, i64::MAX), (APPEND_TIME_BIT, 1), (APPEND_TIME_BIT, 2), (0, 2)];
    let fetched: Vec<_> =
        (0..).zip(times).flat_map(|(n, (bit, time))| message(2 * n, bit, time, b"")).collect();
    let found: Vec<_> = copied(&fetched, 0).rows.iter().map(|row| row.2.0).collect();
    assert_eq!(found, times.map(|(_, time)| time));
}
