//! What readers get from the page cache of a real file system, and what they must not get from it.

use std::fs;
use std::os::unix::fs::FileExt as _;

use thalweg_env::fs::{OpenMode, RealFs};

use super::*;
use crate::{FileRange, ReadError};

const VALUE_BYTES: usize = 20_000;
const MIB: usize = 1 << 20;

/// As many batches as fill a response of 1 MiB.
const STEP: i64 = 52;

struct Disk {
    bench: Bench,
    dir: LogDir,
    logs: Vec<Arc<Log>>,
    _folder: tempfile::TempDir,
}

impl Disk {
    fn new(written_mib: u64, read_mib: u64) -> Self {
        // The usual temporary folder may be in memory, which cannot drop a page.
        let folder =
            tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        let mut bench = Bench::new(1);
        let options = &mut bench.options;
        (options.fs, options.path) = (Arc::new(RealFs), folder.path().into());
        (options.journal_file_bytes, options.journal_bytes_max) = (4 << 20, 32 << 20);
        options.tail_bytes_max = 16 << 20;
        (options.backlog_cache_bytes_max, options.read_cache_bytes_max) =
            (written_mib << 20, read_mib << 20);
        let dir = bench.open();
        let logs = (0..2).map(|partition| new_log(&dir, partition)).collect();
        Self { bench, dir, logs, _folder: folder }
    }

    /// Appends so many batches of two records to the first log. They are in its segment afterwards, and not in its tail.
    fn write(&self, count: i64, filler: u8) {
        for _ in 0..count {
            append(&self.logs[0], batch(&[&[filler; VALUE_BYTES], b"a"], 1, None)).unwrap();
        }
        self.settle();
    }

    fn settle(&self) {
        self.dir.step_flush().unwrap();
        self.dir.write_all_behind().unwrap();
        self.logs.iter().for_each(|log| log.evict(u64::MAX));
        self.dir.inner.shared.backlog_cache.trim();
    }

    /// From the batch of this number on.
    fn fetch(&self, number: i64) -> FileRange {
        let slice = self.logs[0].read_records(Offset(2 * number), Offset::MAX, MIB, true);
        let Chunk::File(range) = slice.unwrap().chunks.remove(0) else { panic!("in the tail") };
        // A broker waits for the index once.
        range.segment.indexed_around(range.from, crate::segment::Patience::Wait);
        range
    }

    fn path(&self, partition: usize) -> std::path::PathBuf {
        self.bench.options.path.join(format!("orders-{partition}/00000000000000000000.log"))
    }

    /// Whether the block at this position is in memory.
    fn is_cached(&self, partition: usize, position: usize) -> bool {
        let file = RealFs.open(&self.path(partition), OpenMode::Read).unwrap();
        file.cached_bytes(&(position as u64..position as u64 + 1)) == Some(1)
    }

    fn drop_pages(&self) {
        RealFs.open(&self.path(0), OpenMode::Read).unwrap().sync_and_forget().unwrap();
    }
}

#[test]
fn a_page_that_rots_after_it_was_read_is_not_served_whoever_has_loaded_it_again() {
    let disk = Disk::new(32, 8);
    disk.write(2 * STEP, 1);
    let whole = disk.fetch(0).read_cached().unwrap().expect("it is in memory");
    assert_eq!(whole.next_offset.0, 2 * STEP);
    let file = fs::File::options().write(true).open(disk.path(0)).unwrap();
    file.write_all_at(&[2], 3 * VALUE_BYTES as u64 + 10_000).unwrap();
    disk.drop_pages();
    fs::read(disk.path(0)).unwrap();
    let sound = disk.fetch(0).read_cached().unwrap().expect("it is in memory again");
    assert!(sound.next_offset.0 == 2 * 3 && whole.bytes.starts_with(&sound.bytes));
    assert!(matches!(disk.fetch(3).read_cached(), Err(ReadError::Corrupt { .. })));
    assert!(matches!(disk.fetch(3).read(), Err(ReadError::Corrupt { .. })));
}

#[test]
fn a_page_that_the_kernel_has_dropped_is_a_miss_and_is_not_read_on_an_event_loop() {
    let disk = Disk::new(32, 8);
    disk.write(2 * STEP, 1);
    let counts = || {
        let figures = disk.dir.backlog_cache();
        [figures.hit_bytes, figures.miss_bytes].map(|bytes| bytes.div_ceil(MIB as u64))
    };
    disk.fetch(0).read().unwrap();
    assert_eq!(counts(), [1, 0]);
    disk.drop_pages();
    assert!(disk.fetch(0).read_cached().unwrap().is_none() && !disk.is_cached(0, 0));
    disk.fetch(0).read().unwrap();
    assert_eq!(counts(), [1, 1]);
}

#[test]
fn a_restart_keeps_the_pages_and_only_their_first_reader_counts_as_a_miss() {
    let mut disk = Disk::new(32, 8);
    disk.write(3 * STEP, 1);
    disk.dir.shutdown().unwrap();
    let Disk { bench, dir, logs, _folder } = disk;
    drop((dir, logs));
    let dir = bench.open();
    disk = Disk { logs: vec![dir.log(&id(0)).unwrap()], bench, dir, _folder };
    assert!(disk.is_cached(0, MIB));
    let bytes = disk.fetch(0).read().unwrap().bytes.len() as u64;
    assert!(disk.fetch(0).read_cached().unwrap().is_some());
    let figures = disk.dir.backlog_cache();
    assert_eq!((figures.hit_bytes, figures.miss_bytes), (bytes, bytes));
}

#[test]
fn a_follower_keeps_pages_only_while_consumers_read_there() {
    let disk = Disk::new(32, 8);
    disk.write(3 * STEP, 1);
    let copy = |step: i64| {
        disk.logs[1].append_as_follower(&disk.fetch(step * STEP).read().unwrap().bytes).unwrap();
        disk.settle();
        disk.is_cached(1, step as usize * MIB + MIB / 2)
    };
    assert!(!copy(0));
    disk.logs[1].read_records(Offset(0), Offset::MAX, MIB, true).unwrap();
    assert!(copy(1));
    disk.logs[1].begin_leader_epoch(LeaderEpoch(1)).unwrap();
    let mut next = disk.fetch(2 * STEP).read().unwrap().bytes.to_vec();
    let batch_bytes = next.len() / STEP as usize;
    next.chunks_mut(batch_bytes).for_each(|batch| batch[15] = 2);
    disk.logs[1].append_as_follower(&next).unwrap();
    disk.settle();
    assert!(!disk.is_cached(1, 2 * MIB + MIB / 2), "they go to the new leader");
}

#[test]
fn without_a_cache_for_them_written_batches_go_past_the_page_cache() {
    let disk = Disk::new(0, 8);
    disk.write(2 * STEP, 1);
    assert!(!disk.is_cached(0, MIB));
}

#[test]
fn written_and_read_pages_each_keep_half_of_a_full_cache() {
    let disk = Disk::new(6, 2);
    (0..20).for_each(|_| disk.write(STEP, 1));
    assert_eq!([13, 15, 19].map(|mib| disk.is_cached(0, mib * MIB)), [false, true, true]);
    (0..8).for_each(|step| drop(disk.fetch(step * STEP).read().unwrap()));
    disk.settle();
    assert_eq!(disk.dir.backlog_cache().bytes.div_ceil(MIB as u64), 8);
    let cached = [3, 5, 7, 15, 17, 19].map(|mib| disk.is_cached(0, mib * MIB));
    assert_eq!(cached, [false, true, true, false, true, true]);
}

#[test]
fn small_segments_count_with_their_size_once_and_are_dropped_too() {
    let mut disk = Disk::new(4, 2);
    let config = LogConfig { segment_bytes: 1 << 20, ..LogConfig::default() };
    disk.logs[0] = disk.dir.create(name(2), topic_id(), config).unwrap();
    disk.logs[0].begin_leader_epoch(LeaderEpoch(0)).unwrap();
    disk.write(STEP, 1);
    let size = fs::metadata(disk.path(2)).unwrap().len();
    for _ in 0..3 {
        assert_eq!(disk.dir.backlog_cache().bytes, size);
        RealFs.open(&disk.path(2), OpenMode::Read).unwrap().sync_and_forget().unwrap();
        disk.fetch(0).read().unwrap();
    }
    assert!(disk.is_cached(2, MIB / 2));
    (0..5).for_each(|_| disk.write(STEP, 1));
    assert_eq!(disk.dir.backlog_cache().bytes, 4 * size);
    assert!(!disk.is_cached(2, MIB / 2));
}

#[test]
fn beside_producers_the_disk_reads_no_further_than_it_is_asked() {
    let disk = Disk::new(32, 8);
    disk.write(8 * STEP, 1);
    disk.drop_pages();
    for step in 0..3 {
        disk.dir.inner.shared.backlog_cache.turns.begin_flush().bytes = Some(1_000);
        assert_eq!(disk.fetch(step * STEP).read().unwrap().next_offset.0, 2 * (step + 1) * STEP);
    }
    assert!(disk.is_cached(0, 3 * MIB - 100_000) && !disk.is_cached(0, 3 * MIB + 100_000));
}
