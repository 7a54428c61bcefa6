//! Readers of a backlog: what they share, what is read ahead for them, and the memory that takes.

use std::time::Instant;

use super::*;
use crate::{FileRange, FileSlice};

const FETCH_BYTES: usize = 1 << 20;

/// Each record is a batch of about 100 kB, and twenty of them are a run.
const END: Offset = Offset(400);
const RUNS: u64 = 20;

fn backlog(adapt: impl FnOnce(&mut LogDirOptions)) -> (Bench, LogDir, Arc<Log>) {
    let mut bench = Bench::new(1);
    bench.options.journal_file_bytes = 64 << 20;
    bench.options.journal_bytes_max = 256 << 20;
    bench.options.tail_bytes_max = 64 << 20;
    let dir = bench.open();
    let log = new_log(&dir, 0);
    for number in 0..END.0 {
        append(&log, batch(&[&vec![number as u8; 100_000]], 1, None)).unwrap();
    }
    dir.shutdown().unwrap();
    drop((dir, log));
    bench.fs.restart_after_kill();
    bench.options.journal_bytes_max = 0;
    adapt(&mut bench.options);
    let dir = bench.open();
    let log = dir.log(&id(0)).unwrap();
    // Loads the index.
    range(&log, END.0 - 1).first_batch_bytes();
    (bench, dir, log)
}

fn range(log: &Log, from: i64) -> FileRange {
    match log.read(Offset(from), END, FETCH_BYTES, true).unwrap().chunks.remove(0) {
        Chunk::File(range) => range,
        Chunk::Tail(_) => panic!("{from} is in the tail"),
    }
}

/// Checks the batches of one fetch, and returns the offset after them.
fn checked(from: i64, slice: &FileSlice) -> i64 {
    assert!(!slice.bytes.is_empty() && slice.bytes.len() <= FETCH_BYTES);
    for (offset, batch) in (from..).zip(Batches::new(&slice.bytes)) {
        let (header, batch) = batch.unwrap();
        assert_eq!((header.base_offset.0, batch[50_000]), (offset, offset as u8));
    }
    slice.next_offset.0
}

/// Lets readers fetch by turns from these offsets to the end. Returns the reads of the disk, and the most memory that was in use.
fn read_by_turns(bench: &Bench, dir: &LogDir, log: &Log, readers: &mut [i64]) -> (u64, u64) {
    let (before, mut memory_bytes) = (bench.fs.reads(), 0);
    while readers.iter().any(|from| *from < END.0) {
        for from in readers.iter_mut().filter(|from| **from < END.0) {
            *from = checked(*from, &range(log, *from).read().unwrap());
            memory_bytes = memory_bytes.max(dir.backlog_cache().bytes);
        }
    }
    (bench.fs.reads() - before, memory_bytes)
}

#[test]
fn four_readers_take_from_the_disk_what_one_does() {
    let reads = |readers: &mut [i64]| {
        let (bench, dir, log) = backlog(|_| {});
        read_by_turns(&bench, &dir, &log, readers).0
    };
    let alone = reads(&mut [0]);
    assert!(alone <= RUNS + 4, "{alone}");
    assert!(reads(&mut [0, 0, 3, 77]) <= alone + 2);
}

#[test]
fn a_cache_that_is_only_for_reads_keeps_its_bound_and_gives_all_back() {
    let (bench, dir, log) = backlog(|options| options.read_cache_bytes_max = 24 << 20);
    let (_, memory_bytes) = read_by_turns(&bench, &dir, &log, &mut [0]);
    assert!((20 << 20..=24 << 20).contains(&memory_bytes), "{memory_bytes}");
    bench.idle(&dir, 31);
    assert_eq!(dir.backlog_cache().bytes, 0);
}

#[test]
#[cfg_attr(feature = "portable-io", ignore = "only Linux takes memory back")]
fn a_second_reading_comes_from_memory_also_after_the_kernel_took_the_first() {
    let (bench, dir, log) = backlog(|options| {
        (options.read_cache_bytes_max, options.backlog_cache_bytes_max) = (8 << 20, 64 << 20);
    });
    for readings in [1, 2] {
        assert!(read_by_turns(&bench, &dir, &log, &mut [0]).0 >= RUNS);
        bench.idle(&dir, 60);
        assert_eq!(read_by_turns(&bench, &dir, &log, &mut [0]).0, 0);
        let (figures, bytes) = (dir.backlog_cache(), log.inspect(|core| core.size_bytes()));
        assert_eq!((figures.hit_bytes, figures.miss_bytes), (readings * bytes, readings * bytes));
        dir.inner.shared.backlog_cache.discard();
    }
}

#[test]
fn what_was_read_for_one_reader_is_not_evicted_for_another() {
    let (bench, dir, log) = backlog(|options| options.read_cache_bytes_max = 4 << 20);
    let slower = [0, 100].map(|from| checked(from, &range(&log, from).read().unwrap()));
    read_by_turns(&bench, &dir, &log, &mut [200]);
    assert!(slower.iter().all(|from| range(&log, *from).read_cached().unwrap().is_some()));
    bench.idle(&dir, 5);
    read_by_turns(&bench, &dir, &log, &mut [200]);
    assert!(range(&log, END.0 - 1).read_cached().unwrap().is_some(), "they have left");
}

#[test]
fn unsent_responses_hold_no_more_than_the_bound_and_further_readers_get_copies() {
    let (bench, dir, log) = backlog(|options| options.read_cache_bytes_max = 4 << 20);
    let unsent: Vec<_> =
        (0..END.0).step_by(20).map(|from| (from, range(&log, from).read().unwrap())).collect();
    let held_bytes = dir.backlog_cache().held_bytes;
    assert!((2 << 20..=4 << 20).contains(&held_bytes), "{held_bytes}");
    dir.inner.shared.backlog_cache.discard();
    assert!(unsent.iter().all(|(from, slice)| checked(*from, slice) == from + 10));
    drop(unsent);
    bench.idle(&dir, 5);
    assert_eq!(dir.backlog_cache().held_bytes, 0);
}

#[test]
fn the_disk_works_ahead_of_a_reader_and_for_one_that_is_announced() {
    let (_bench, _dir, log) = backlog(|options| options.threads = true);
    range(&log, 0).prefetch();
    let (mut from, begun) = (0, Instant::now());
    while from < END.0 {
        match range(&log, from).read_cached().unwrap() {
            Some(slice) => from = checked(from, &slice),
            None => std::thread::sleep(Duration::from_millis(1)),
        }
        assert!(begun.elapsed().as_secs() < 60, "nothing has read {from}");
    }
}

#[test]
fn batches_of_half_a_run_are_cached_too() {
    let (bench, dir, log) = backlog(|options| options.journal_bytes_max = 256 << 20);
    for _ in 0..4 {
        append(&log, batch(&[&vec![1; 524_000], &vec![2; 524_490]], 1, None)).unwrap();
    }
    dir.shutdown().unwrap();
    drop((dir, log));
    bench.fs.restart_after_kill();
    let dir = bench.open();
    let from = Offset(END.0 + 4);
    let slice = dir.log(&id(0)).unwrap().read(from, Offset(END.0 + 8), FETCH_BYTES, true).unwrap();
    let [Chunk::File(range)] = &slice.chunks[..] else { panic!("{slice:?}") };
    let read = range.read().unwrap();
    assert_eq!(read.next_offset, Offset(from.0 + 2));
    assert_eq!(range.read_cached().unwrap().unwrap().bytes, read.bytes);
}

#[test]
fn what_was_truncated_is_not_served_from_the_cache() {
    let (_bench, dir, log) = backlog(|options| options.journal_bytes_max = 256 << 20);
    let held = range(&log, 5);
    range(&log, 0).read().unwrap();
    log.truncate(Offset(5), true).unwrap();
    log.begin_leader_epoch(LeaderEpoch(1)).unwrap();
    append(&log, batch(&[b"other"], 1, None)).unwrap();
    dir.write_all_behind().unwrap();
    assert!(held.read().unwrap().bytes.is_empty());
    let anew = range(&log, 0).read().unwrap();
    assert_eq!(anew.next_offset, Offset(6));
    assert!(anew.bytes.ends_with(b"other\0"));
}
