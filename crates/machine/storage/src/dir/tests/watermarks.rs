//! High watermarks survive a crash, also where only the journal has the records.

use thalweg_types::Durability;

use super::*;

/// Appends one record, flushes it and commits it.
pub(super) fn commit_one(dir: &LogDir, log: &Log) {
    append(log, batch(&[b"a"], 1, None)).unwrap();
    while dir.step_flush().unwrap() {}
    log.follow_high_watermark(log.offsets().log_end());
}

/// The high watermark and the log end of partition 0 after a power cut.
fn after_power_cut(bench: &Bench, dir: LogDir) -> (i64, i64) {
    drop(dir);
    bench.fs.restart_after_power_cut();
    let offsets = bench.open().log(&id(0)).unwrap().offsets();
    assert_eq!(offsets.last_stable(), offsets.high_watermark());
    (offsets.high_watermark().0, offsets.log_end().0)
}

#[test]
fn an_idle_dir_stores_a_high_watermark_without_segments_and_then_writes_nothing() {
    let bench = Bench::new(1);
    let dir = bench.open();
    let log = new_log(&dir, 0);
    (0..3).for_each(|_| commit_one(&dir, &log));
    append(&log, batch(&[b"not committed"], 1, None)).unwrap();
    bench.idle(&dir, 1);
    assert_eq!(bench.fs.list(log.folder()).unwrap().len(), 1, "only partition.metadata");

    let operations = bench.fs.operations();
    log.follow_high_watermark(Offset(3));
    bench.idle(&dir, 100);
    assert_eq!(bench.fs.operations(), operations);
    assert_eq!(after_power_cut(&bench, dir), (3, 4));
    assert_eq!(after_power_cut(&bench, bench.open()), (3, 4));
}

#[test]
fn under_a_trickle_the_stored_high_watermark_is_at_most_a_second_old() {
    for count in 10..45 {
        let bench = Bench::new(1);
        let dir = bench.open();
        let log = new_log(&dir, 0);
        while dir.step_write_behind().unwrap() {}
        let mut checkpoint_count = 0;
        for _ in 0..count {
            commit_one(&dir, &log);
            bench.clock.advance_ms(100);
            checkpoint_count += i64::from(dir.step_write_behind().unwrap());
        }
        assert_eq!(checkpoint_count, count / 10);
        assert_eq!(after_power_cut(&bench, dir), (count / 10 * 10, count));
    }
}

#[test]
fn a_high_watermark_is_stored_only_as_far_as_its_records_are_flushed() {
    let bench = Bench::new(1);
    let dir = bench.open();
    let log = new_log(&dir, 0);
    commit_one(&dir, &log);
    append(&log, batch(&[b"lost"], 1, None)).unwrap();
    log.follow_high_watermark(Offset(2));
    bench.clock.advance_ms(1_000);
    dir.step_write_behind().unwrap();
    assert_eq!(after_power_cut(&bench, dir), (1, 1));

    // Another record takes the offset, and nobody has committed it.
    let dir = bench.open();
    append(&dir.log(&id(0)).unwrap(), batch(&[b"other"], 1, None)).unwrap();
    dir.step_flush().unwrap();
    assert_eq!(after_power_cut(&bench, dir), (1, 2));
}

#[test]
fn a_high_watermark_that_is_ahead_of_the_flush_is_stored_after_it() {
    let bench = Bench::new(1);
    let dir = bench.open();
    let log = new_log(&dir, 0);
    log.configure(LogConfig { durability: Durability::Replicated, ..LogConfig::default() });
    append(&log, batch(&[b"a"], 1, None)).unwrap();
    log.advance_high_watermark(Offset(1));
    bench.clock.advance_ms(1_000);
    dir.step_write_behind().unwrap();
    bench.idle(&dir, 1);
    assert_eq!(after_power_cut(&bench, dir), (1, 1));
}

#[test]
fn a_stored_high_watermark_does_not_commit_the_records_of_another_history() {
    for is_deleted in [false, true] {
        let bench = Bench::new(1);
        let dir = bench.open();
        let mut log = new_log(&dir, 0);
        (0..3).for_each(|_| commit_one(&dir, &log));
        bench.idle(&dir, 1);
        if is_deleted {
            dir.delete(&id(0)).unwrap();
            log = new_log(&dir, 0);
        } else {
            log.truncate(Offset(0), true).unwrap();
        }
        append(&log, batch(&[b"other"], 1, None)).unwrap();
        dir.step_flush().unwrap();
        assert_eq!(after_power_cut(&bench, dir), (0, 1));
    }
}

#[test]
fn on_a_full_disk_a_high_watermark_waits_for_space() {
    let bench = Bench::new(1);
    let dir = bench.open();
    let log = new_log(&dir, 0);
    commit_one(&dir, &log);
    bench.fs.set_capacity_bytes(0);
    bench.idle(&dir, 5);
    assert!(dir.failure().is_none());
    bench.fs.set_capacity_bytes(1 << 30);
    bench.idle(&dir, 1);
    assert_eq!(after_power_cut(&bench, dir), (1, 1));
}

#[test]
fn a_clean_stop_stores_a_high_watermark_that_moved_after_the_last_pass() {
    let bench = Bench::new(1);
    let dir = bench.open();
    let log = new_log(&dir, 0);
    append(&log, batch(&[b"a"], 1, None)).unwrap();
    dir.write_all_behind().unwrap();
    log.follow_high_watermark(Offset(1));
    dir.shutdown().unwrap();
    assert_eq!(after_power_cut(&bench, dir), (1, 1));
}
