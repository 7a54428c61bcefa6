//! Batches whose headers are wrong about their records' times: from producers, and as release 0.1.0 stored them.

use thalweg_env::fs::RealFs;
use thalweg_record::{BatchHeader, stamp, stamp_create_time, stamp_log_append_time};
use thalweg_types::{AgreedTime, ErrorCode, TimestampType};

use super::keyed::Keyed;
use super::*;

const NOW: i64 = 1_000_000;

/// Records of these times under a header that gives `claimed` as the largest.
fn claiming(codec: CompressionType, times: &[i64], claimed: i64) -> BytesMut {
    let mut builder = BatchBuilder::new(codec);
    for time in times {
        builder.push(Timestamp(*time), None, Some(b"value"), &[]).unwrap();
    }
    let mut batch = builder.finish().unwrap();
    stamp_create_time(&mut batch, Timestamp(claimed));
    batch
}

fn offset_at(log: &Log, time: i64) -> Option<i64> {
    log.offset_for_timestamp(Timestamp(time)).unwrap().map(|found| found.offset.0)
}

fn stored_header(log: &Log) -> BatchHeader {
    BatchHeader::parse(&read_all(log, Offset(0))[0].1).unwrap()
}

#[test]
fn the_largest_timestamp_is_stamped_from_the_records() {
    for codec in [CompressionType::None, CompressionType::Gzip] {
        for claimed in [-1, 0, NOW - 30, NOW - 20, i64::MAX] {
            let dir = Bench::new(1).open();
            let log = new_log(&dir, 0);
            append(&log, claiming(codec, &[NOW - 30, NOW - 10, NOW - 20], claimed)).unwrap();
            assert_eq!(stored_header(&log).max_timestamp, Timestamp(NOW - 10));
            assert_eq!((offset_at(&log, NOW - 15), offset_at(&log, NOW)), (Some(1), None));
        }
    }
}

#[test]
fn every_record_must_be_near_the_clock_not_only_those_that_the_header_names() {
    let dir = Bench::new(1).open();
    let log = new_log(&dir, 0);
    log.configure(LogConfig {
        timestamp_before_max_ms: 100,
        timestamp_after_max_ms: 100,
        ..LogConfig::default()
    });
    for middle in [NOW - 101, NOW + 101] {
        let refused = append(&log, claiming(CompressionType::Lz4, &[NOW, middle, NOW], NOW));
        assert_eq!(refused.unwrap_err().code(), ErrorCode::InvalidTimestamp);
    }
}

#[test]
fn a_producers_append_time_bit_is_cleared_or_refused() {
    let dir = Bench::new(1).open();
    let log = new_log(&dir, 0);
    let mut sent = batch(&[b"a", b"b"], NOW, None);
    stamp_log_append_time(&mut sent, Timestamp(7));
    append(&log, sent.clone()).unwrap();
    assert_eq!(stored_header(&log).attributes.timestamp_type(), TimestampType::CreateTime);
    assert_eq!(offset_at(&log, NOW + 1), Some(1));

    log.configure(LogConfig {
        timestamp_type: TimestampType::LogAppendTime,
        ..LogConfig::default()
    });
    assert_eq!(append(&log, sent).unwrap_err().code(), ErrorCode::InvalidTimestamp);
}

#[test]
fn stored_headers_that_are_too_old_neither_expire_nor_hide_fresh_records() {
    for (claimed, restarts) in [(-1, false), (0, false), (-1, true), (0, true)] {
        let bench = Bench::new(1);
        let mut dir = bench.open();
        let mut log = new_log(&dir, 0);
        let old = claiming(CompressionType::None, &[5], 5);
        let fresh = claiming(CompressionType::Zstd, &[NOW - 600, NOW - 500], claimed);
        for mut batch in [old, fresh] {
            // A follower stores headers as they come.
            stamp(&mut batch, log.offsets().log_end(), LeaderEpoch(0));
            log.append_as_follower(&batch).unwrap();
        }
        dir.step_flush().unwrap();
        if restarts {
            dir.shutdown().unwrap();
            drop((dir, log));
            dir = bench.open();
            log = dir.log(&id(0)).unwrap();
        }
        log.follow_high_watermark(Offset(3));
        log.configure(LogConfig { retention_ms: Some(1_000), ..LogConfig::default() });
        let deleted_at = |now| {
            log.apply_retention(AgreedTime::assumed(Timestamp(now))).unwrap().segments_deleted
        };

        assert_eq!(offset_at(&log, NOW - 550), Some(2));
        assert_eq!(deleted_at(NOW), 0);
        assert_eq!(deleted_at(NOW + 1_000), 0);
        assert_eq!(deleted_at(NOW + 1_001), 1, "it goes when its append is due");
    }
}

#[test]
fn ended_and_compacted_segments_keep_their_append_time_through_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let mut bench = Bench::new(1);
    (bench.options.fs, bench.options.path) = (Arc::new(RealFs), folder.path().into());
    let mut keyed = Keyed::on(bench);
    keyed.write("a=1|a=2");
    keyed.wait(100);
    assert_eq!(keyed.compact(), 1);
    keyed.write("b=1");
    keyed.wait(100);
    keyed.log.roll().unwrap();
    keyed.dir.shutdown().unwrap();
    let Keyed { bench, dir, log, .. } = keyed;
    drop((dir, log));

    let dir = bench.open();
    let log = dir.log(&id(0)).unwrap();
    let times = log.inspect(|core| [0, 1].map(|at| core.segments()[at].appended_at.0 - NOW));
    assert_eq!(times, [1, 102]);
}
