//! Which logs bypass the journal, and what recovery makes of their segments. `crashes.rs` cuts the power under them.

use thalweg_env::fs::{Fault, OpenMode};
use thalweg_types::Durability;

use super::*;

const SEGMENT: &str = "/data/orders-0/00000000000000000000.log";

fn opened(log_count: i32) -> (Bench, LogDir, Vec<Arc<Log>>) {
    let mut bench = Bench::new(1);
    bench.options.journal_file_bytes = 256 << 10;
    bench.options.journal_bytes_max = 2 << 20;
    bench.options.tail_bytes_max = 2 << 20;
    bench.options.bypass_bytes_min = Some(4_000);
    let dir = bench.open();
    let logs = (0..log_count).map(|partition| new_log(&dir, partition)).collect();
    (bench, dir, logs)
}

/// Appends a batch to each log and flushes, `rounds` times. Returns the share of those bytes that the journal took, in percent.
fn produce(dir: &LogDir, logs: &[Arc<Log>], value_bytes: usize, rounds: usize) -> u64 {
    // The tail of an ended file counts as taken, so this is never too low.
    let position = || dir.inner.shared.journal().position();
    let before = position();
    for _ in 0..rounds {
        for log in logs {
            append(log, batch(&[&vec![7; value_bytes]], 1, None)).unwrap();
        }
        dir.step_flush().unwrap();
        for log in logs {
            assert_eq!(log.offsets().recovery_point(), log.offsets().log_end());
        }
        dir.step_write_behind().unwrap();
    }
    (position() - before) * 100 / (value_bytes * rounds * logs.len()) as u64
}

fn bypassing() -> (Bench, LogDir, Arc<Log>) {
    let (bench, dir, mut logs) = opened(1);
    produce(&dir, &logs, 5_000, 60);
    assert!(produce(&dir, &logs, 5_000, 10) < 5);
    (bench, dir, logs.remove(0))
}

fn after_power_cut(bench: &Bench, dir: LogDir) -> LogDir {
    drop(dir);
    bench.fs.restart_after_power_cut();
    bench.open()
}

#[test]
fn a_few_busy_logs_are_written_once_and_leave_memory_as_others_do() {
    let (bench, dir, logs) = opened(12);
    produce(&dir, &logs, 5_000, 12);
    assert!(produce(&dir, &logs, 5_000, 60) < 5);
    assert!(dir.tail_bytes() < 512 << 10, "{}", dir.tail_bytes());
    let written = read_all(&logs[3], Offset(0));
    let dir = after_power_cut(&bench, dir);
    assert_eq!(read_all(&dir.log(&id(3)).unwrap(), Offset(0)), written);
}

#[test]
fn the_journal_serves_small_flushes_many_logs_and_replicated_topics() {
    for (log_count, value_bytes, durability) in [
        (1, 3_000, Durability::Fsync),
        (24, 5_000, Durability::Fsync),
        (1, 5_000, Durability::Replicated),
    ] {
        let (_bench, dir, logs) = opened(log_count);
        logs[0].configure(LogConfig { durability, ..LogConfig::default() });
        let rounds = 240 / log_count as usize;
        assert!(produce(&dir, &logs, value_bytes, rounds) >= 100, "{log_count} {durability:?}");
    }
}

#[test]
fn a_log_returns_to_the_journal_when_its_flushes_become_small() {
    let (_bench, dir, log) = bypassing();
    let logs = [log];
    assert!(produce(&dir, &logs, 2_500, 200) < 20, "half is enough to stay");
    produce(&dir, &logs, 1_000, 500);
    assert!(produce(&dir, &logs, 1_000, 50) >= 100);
}

/// D1.
#[test]
fn a_flush_of_several_segments_acknowledges_nothing_if_any_of_its_syncs_fails() {
    const LOG_COUNT: u64 = 4;
    // Each segment is written, and then each is synced.
    for failing in LOG_COUNT..2 * LOG_COUNT {
        let (bench, dir, logs) = opened(LOG_COUNT as i32);
        produce(&dir, &logs, 5_000, 30);
        let flushed = || Vec::from_iter(logs.iter().map(|it| it.offsets().recovery_point()));
        let before = flushed();
        for log in &logs {
            append(log, batch(&[&[7; 5_000]], 1, None)).unwrap();
        }
        bench.fs.inject(bench.fs.operations() + failing, Fault::Io);
        let error = dir.inner.step_flush(true).unwrap_err().to_string();
        assert!(error.contains("flush a segment") && flushed() == before, "{failing}: {error}");
    }
}

#[test]
fn what_the_flushing_thread_has_synced_in_several_segments_survives_a_power_cut() {
    let (mut bench, dir, logs) = opened(4);
    drop((dir, logs));
    bench.options.threads = true;
    let dir = bench.open();
    let mut bypassed_rounds = 0;
    while bypassed_rounds < 20 {
        let before = dir.inner.shared.journal().position();
        for log in dir.logs() {
            append(&log, batch(&[&[7; 5_000]], 1, None)).unwrap();
        }
        while dir.logs().iter().any(|it| it.offsets().recovery_point() < it.offsets().log_end()) {
            assert!(dir.failure().is_none());
            std::thread::yield_now();
        }
        bypassed_rounds += u32::from(dir.inner.shared.journal().position() - before < 5_000);
        while !dir.room() {
            std::thread::yield_now();
        }
    }
    let ends = |dir: &LogDir| Vec::from_iter(dir.logs().iter().map(|it| it.offsets().log_end()));
    let acknowledged = ends(&dir);
    assert_eq!(ends(&after_power_cut(&bench, dir)), acknowledged);
}

#[test]
fn a_new_segment_interrupts_it_only_for_a_moment() {
    let (_bench, dir, log) = bypassing();
    log.configure(LogConfig { segment_bytes: 200_000, ..LogConfig::default() });
    assert!(produce(&dir, &[log], 5_000, 200) < 10);
}

/// A start cuts the segments again until the checkpoint is newer than the truncation.
#[test]
fn what_follows_a_truncation_survives_a_power_cut() {
    let (bench, dir, log) = bypassing();
    log.truncate(Offset(50), true).unwrap();
    log.begin_leader_epoch(LeaderEpoch(1)).unwrap();
    for _ in 0..3 {
        for _ in 0..2 {
            append(&log, batch(&[&[8; 20_000]], 1, None)).unwrap();
        }
        dir.step_flush().unwrap();
        // Without a checkpoint.
        log.write_behind().unwrap();
    }
    let dir = after_power_cut(&bench, dir);
    assert_eq!(dir.log(&id(0)).unwrap().offsets().log_end(), Offset(56));
}

/// D3.
#[test]
fn damage_to_flushed_batches_beyond_the_checkpoint_is_not_taken_for_a_torn_end() {
    for from_end in [100, 6_000] {
        let (bench, dir, log) = bypassing();
        dir.write_all_behind().unwrap();
        produce(&dir, &[log], 5_000, 3);
        dir.step_flush().unwrap();
        drop(dir);
        bench.fs.restart_after_power_cut();
        let length = || bench.fs.open(Path::new(SEGMENT), OpenMode::Read).unwrap().len().unwrap();
        let before = length();
        let flip = |bytes: &mut Vec<u8>| bytes[before as usize - from_end] ^= 1;
        bench.fs.tamper(Path::new(SEGMENT), flip).unwrap();

        let dir = bench.open();
        assert!(dir.log(&id(0)).is_none());
        assert!(dir.suspects()[0].reason.contains("was durable up to"), "{:?}", dir.suspects());
        assert_eq!(length(), before, "nothing is cut");
    }
}

/// As `docs/guides/recovery.md` says. The journal has batches from before, between and after those that bypassed it.
#[test]
fn a_suspect_log_is_whole_again_after_its_repair() {
    let (bench, dir, log) = bypassing();
    dir.write_all_behind().unwrap();
    for epoch in 1..=3 {
        produce(&dir, &[Arc::clone(&log)], 5_000, 2);
        append(&log, batch(&[b"journaled"], 1, None)).unwrap();
        log.begin_leader_epoch(LeaderEpoch(epoch)).unwrap();
        dir.step_flush().unwrap();
    }
    let written = read_all(&log, Offset(0));
    let (fs, folder) = (&bench.fs, Path::new(SEGMENT).parent().unwrap());
    let damaged = folder.join("compaction");
    thalweg_env::fs::replace_whole(fs, &damaged, b"damaged").unwrap();
    let dir = after_power_cut(&bench, dir);
    assert_eq!(dir.suspects().len(), 1);
    dir.shutdown().unwrap();

    for rescued in fs.list(&folder.join("from-journal")).unwrap() {
        fs.rename(&folder.join("from-journal").join(&rescued.name), &folder.join(&rescued.name))
            .unwrap();
    }
    fs.remove_file(&damaged).unwrap();
    fs.remove_file(&folder.join("suspect")).unwrap();
    fs.sync_dir(folder).unwrap();
    let dir = after_power_cut(&bench, dir);
    assert_eq!(dir.suspects(), []);
    assert_eq!(read_all(&dir.log(&id(0)).unwrap(), Offset(0)), written);
}

/// D5: the journal's blocks are allocated.
#[test]
fn a_batch_that_finds_no_space_in_its_segment_is_flushed_in_the_journal() {
    let (bench, dir, log) = bypassing();
    append(&log, batch(&[&[9; 5_000]], 1, None)).unwrap();
    bench.fs.set_capacity_bytes(0);
    dir.step_flush().unwrap();
    assert_eq!(log.offsets().recovery_point(), Offset(71));
    bench.fs.set_capacity_bytes(u64::MAX);
    let dir = after_power_cut(&bench, dir);
    assert_eq!(read_all(&dir.log(&id(0)).unwrap(), Offset(0)).len(), 71);
}
