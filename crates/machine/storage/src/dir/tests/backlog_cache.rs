//! What readers get from the backlog cache, and what they must not get from it.

use bytes::Bytes;
use thalweg_env::discardable::is_sendable;

use super::*;

const VALUE_BYTES: usize = 20_000;

fn opened(cache_mib: u64, log_count: i32) -> (Bench, LogDir, Vec<Arc<Log>>) {
    let mut bench = Bench::new(1);
    bench.options.journal_file_bytes = 4 << 20;
    bench.options.journal_bytes_max = 32 << 20;
    bench.options.tail_bytes_max = 16 << 20;
    bench.options.backlog_cache_bytes_max = cache_mib << 20;
    bench.options.read_cache_bytes_max = 2 << 20;
    let dir = bench.open();
    let logs = (0..log_count).map(|partition| new_log(&dir, partition)).collect();
    (bench, dir, logs)
}

/// Appends so many batches to each log. They are in the segments afterwards, and not in the tails.
fn write(dir: &LogDir, logs: &[Arc<Log>], count: usize, filler: u8) {
    for log in logs.iter().cycle().take(count * logs.len()) {
        append(log, batch(&[&[filler; VALUE_BYTES]], 1, None)).unwrap();
    }
    settle(dir, logs);
}

fn settle(dir: &LogDir, logs: &[Arc<Log>]) {
    dir.step_flush().unwrap();
    dir.write_all_behind().unwrap();
    logs.iter().for_each(|log| log.evict(u64::MAX));
}

/// What a consumer gets, and whether that took a read of the disk.
fn fetch(
    bench: &Bench,
    log: &Log,
    offsets: std::ops::Range<i64>,
    bytes_max: usize,
) -> (Bytes, bool) {
    let reads = bench.fs.reads();
    let slice = log.read_records(Offset(offsets.start), Offset(offsets.end), bytes_max, true);
    (slice.unwrap().load().unwrap().remove(0), bench.fs.reads() > reads)
}

#[test]
#[cfg_attr(feature = "portable-io", ignore = "only Linux caches written batches")]
fn a_backlog_comes_from_memory_and_equals_what_the_disk_has() {
    let (bench, dir, logs) = opened(32, 2);
    for filler in 0..3 {
        write(&dir, &logs, 40, filler);
    }
    let asked =
        [(0..120, 1), (5..120, 70_000), (7..9, 1 << 20), (3..40, 1 << 20), (119..120, 1 << 20)];
    let all =
        || asked.clone().map(|(offsets, bytes_max)| fetch(&bench, &logs[1], offsets, bytes_max));
    let cached = all().map(|(bytes, is_read)| {
        assert!(!is_read);
        bytes.to_vec()
    });
    assert!(is_sendable(&fetch(&bench, &logs[0], 0..120, 1 << 20).0), "a large part is not copied");

    dir.inner.shared.backlog_cache.discard();
    let read = all();
    assert!(read[0].1, "what the kernel has taken is read from the disk");
    assert!(read.map(|(bytes, _)| bytes.to_vec()) == cached);
}

#[test]
#[cfg_attr(feature = "portable-io", ignore = "only Linux caches written batches")]
fn small_parts_fill_one_response() {
    let (bench, dir, logs) = opened(32, 2);
    for filler in 0..6 {
        write(&dir, &logs, 2, filler);
    }
    let (bytes, is_read) = fetch(&bench, &logs[0], 1..12, 10 * VALUE_BYTES);
    assert_eq!((bytes.len() / VALUE_BYTES, is_read), (9, false));
}

#[test]
#[cfg_attr(feature = "portable-io", ignore = "only Linux caches written batches")]
fn the_oldest_goes_at_the_bound_and_a_reader_keeps_what_it_has() {
    let (bench, dir, logs) = opened(2, 1);
    write(&dir, &logs, 50, 1);
    let (held, _) = fetch(&bench, &logs[0], 0..50, 1 << 20);
    for filler in 2..6 {
        write(&dir, &logs, 50, filler);
    }
    assert!((2_000_000..=2 << 20).contains(&dir.backlog_cache().bytes));
    assert!(fetch(&bench, &logs[0], 0..50, 1 << 20) == (held, true));
    assert!(!fetch(&bench, &logs[0], 150..250, 1 << 20).1);
}

#[test]
#[cfg_attr(feature = "portable-io", ignore = "only Linux caches written batches")]
fn a_truncated_log_gives_only_its_new_batches_and_frees_the_memory_of_the_old() {
    let (bench, dir, logs) = opened(32, 1);
    write(&dir, &logs, 20, 1);
    logs[0].truncate(Offset(10), true).unwrap();
    dir.step_write_behind().unwrap();
    assert_eq!(dir.backlog_cache().bytes, 0);
    write(&dir, &logs, 10, 2);
    let filler = |offset| fetch(&bench, &logs[0], offset..20, 1).0[VALUE_BYTES / 2];
    assert_eq!([9, 10, 19].map(filler), [1, 2, 2]);
}

#[test]
#[cfg_attr(feature = "portable-io", ignore = "only Linux caches written batches")]
fn a_follower_fills_it_only_while_consumers_read_there() {
    let (bench, dir, logs) = opened(32, 2);
    write(&dir, &logs[..1], 20, 1);
    let copy = |offsets| {
        logs[1].append_as_follower(&fetch(&bench, &logs[0], offsets, 1 << 20).0).unwrap();
        settle(&dir, &logs);
    };
    copy(0..10);
    assert!(fetch(&bench, &logs[1], 0..10, 1 << 20).1);
    copy(10..20);
    assert!(!fetch(&bench, &logs[1], 10..20, 1 << 20).1);
}

#[test]
#[cfg_attr(feature = "portable-io", ignore = "only Linux caches written batches")]
fn what_a_live_reader_has_got_takes_no_memory_until_another_reader_comes_for_it() {
    let (bench, dir, logs) = opened(32, 1);
    let write_and_read = |from| {
        for _ in 0..20 {
            append(&logs[0], batch(&[&[1; VALUE_BYTES]], 1, None)).unwrap();
        }
        for from in [from, from + 20] {
            logs[0].read_records(Offset(from), Offset::MAX, 1 << 20, true).unwrap();
        }
        settle(&dir, &logs);
    };
    write_and_read(0);
    assert_eq!(dir.backlog_cache().bytes, 0);
    assert!(fetch(&bench, &logs[0], 0..20, 1 << 20).1);
    write_and_read(20);
    assert!(!fetch(&bench, &logs[0], 20..40, 1 << 20).1);
}

#[test]
#[cfg_attr(feature = "portable-io", ignore = "only Linux caches written batches")]
fn a_log_that_nobody_has_read_for_an_hour_takes_no_more_memory() {
    let (bench, dir, logs) = opened(32, 1);
    let is_kept = |minutes_later: u32| {
        let before = dir.backlog_cache().bytes;
        bench.clock.advance_ms(minutes_later * 60_000);
        write(&dir, &logs, 5, 1);
        dir.backlog_cache().bytes > before
    };
    assert_eq!([0, 59, 1, 600].map(is_kept), [true, true, false, false]);
    fetch(&bench, &logs[0], 0..5, 1 << 20);
    assert_eq!([0, 59, 1].map(is_kept), [true, true, false]);
}

#[test]
#[cfg_attr(feature = "portable-io", ignore = "only Linux caches written batches")]
fn written_and_read_batches_each_keep_half_of_a_full_cache() {
    let (bench, dir, logs) = opened(6, 1);
    let disk_reads = |offsets: std::ops::Range<i64>| {
        let is_read = |from: &i64| fetch(&bench, &logs[0], *from..offsets.end, 210_000).1;
        offsets.clone().step_by(10).filter(is_read).count()
    };
    (0..30).for_each(|_| write(&dir, &logs, 50, 1));
    assert!(disk_reads(0..1_000) > 0);
    assert_eq!(disk_reads(1_350..1_500), 0, "a long reading has displaced the newest");
    (0..20).for_each(|_| write(&dir, &logs, 50, 2));
    assert_eq!(disk_reads(900..1_000), 0, "the producer has displaced what was read");
    assert!(dir.backlog_cache().bytes <= 8 << 20);
}

#[test]
#[cfg(feature = "portable-io")]
fn without_discardable_memory_a_backlog_comes_from_the_disk() {
    let (bench, dir, logs) = opened(32, 1);
    write(&dir, &logs, 40, 1);
    let (bytes, is_read) = fetch(&bench, &logs[0], 0..40, 1 << 20);
    assert!(is_read && bytes.len() > 40 * VALUE_BYTES);
    bench.idle(&dir, 31);
    assert_eq!(dir.backlog_cache().bytes, 0);
}
