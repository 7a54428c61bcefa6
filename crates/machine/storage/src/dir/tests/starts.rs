//! What a start reads after a crash does not grow with the segments.

use thalweg_env::fs::read_whole;
use thalweg_types::AgreedTime;

use super::*;

/// Each is a read of its own for a walk over the segment.
const BATCHES: i64 = 200;

fn extend(dir: &LogDir, log: &Log, count: i64) {
    for _ in 0..count {
        append(log, batch(&[&[7; 17_000]], 1 + log.offsets().log_end().0, None)).unwrap();
    }
    dir.step_flush().unwrap();
}

/// Reads of a start after `last_act` and a kill. Every batch must be found by its time then.
fn reads_of_start(last_act: impl Fn(&Bench, &LogDir, &Log)) -> u64 {
    let mut bench = Bench::new(1);
    bench.options.journal_file_bytes = 128 << 10;
    bench.options.journal_bytes_max = 512 << 10;
    bench.options.tail_bytes_max = 256 << 10;
    let dir = bench.open();
    let log = new_log(&dir, 0);
    for _ in 0..BATCHES / 5 {
        extend(&dir, &log, 5);
        dir.write_all_behind().unwrap();
    }
    last_act(&bench, &dir, &log);
    let end = log.offsets().log_end();
    drop((dir, log));
    bench.fs.restart_after_kill();

    let before = bench.fs.reads();
    let dir = bench.open();
    let reads = bench.fs.reads() - before;
    let log = dir.log(&id(0)).unwrap();
    for offset in 0..end.0 {
        let found = log.offset_for_timestamp(Timestamp(1 + offset)).unwrap();
        assert_eq!(found.map(|found| found.offset), Some(Offset(offset)));
    }
    let index = read_whole(&bench.fs, &path("index"), 1 << 20).unwrap().unwrap();
    assert!(index.len() as i64 >= 8 * (BATCHES - 1), "the index is whole again");
    reads
}

fn path(extension: &str) -> PathBuf {
    Path::new("/data/orders-0").join(layout::file_name(Offset(0), extension))
}

#[test]
fn a_segment_that_is_ahead_of_the_checkpoint_is_read_from_there_on() {
    let reads = reads_of_start(|_, dir, log| {
        extend(dir, log, 3);
        log.write_behind().unwrap();
    });
    assert!(reads < BATCHES as u64 / 2, "{reads}");
}

#[test]
fn an_index_with_a_lost_or_torn_end_is_completed() {
    for (extension, zeros) in [("index", 0), ("index", 64), ("timeindex", 0), ("timeindex", 64)] {
        let reads = reads_of_start(|bench, _, _| {
            let tear = |bytes: &mut Vec<u8>| {
                bytes.truncate(bytes.len() - 52);
                bytes.resize(bytes.len() + zeros, 0);
            };
            bench.fs.tamper(&path(extension), tear).unwrap();
        });
        assert!(reads < BATCHES as u64 / 2, "{extension}, {zeros}: {reads}");
    }
}

#[test]
fn a_segment_that_ended_by_its_age_is_not_read() {
    let reads = reads_of_start(|bench, dir, log| {
        // Too small for an index entry each.
        for time in 1..=2 {
            append(log, batch(&[b"small"], BATCHES + time, None)).unwrap();
        }
        log.configure(LogConfig { segment_ms: 1, ..LogConfig::default() });
        log.apply_retention(AgreedTime::assumed(Timestamp(bench.clock.now().0 + 2))).unwrap();
        dir.write_all_behind().unwrap();
    });
    assert!(reads < BATCHES as u64 / 2, "{reads}");
}
