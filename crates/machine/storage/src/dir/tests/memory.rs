//! Which written batches and which indexes stay in memory.

use super::*;

const BUDGET_BYTES: u64 = 1 << 20;

fn opened() -> (Bench, LogDir, [Arc<Log>; 2]) {
    let mut bench = Bench::new(1);
    bench.options.tail_bytes_max = BUDGET_BYTES;
    let dir = bench.open();
    let logs = [0, 1].map(|partition| new_log(&dir, partition));
    (bench, dir, logs)
}

/// Writes so many batches of about 1 KB to each log's segments.
fn write(dir: &LogDir, logs: &[Arc<Log>], count: usize) {
    for log in logs.iter().cycle().take(count * logs.len()) {
        append(log, batch(&[&[7; 1_000]], 1, None)).unwrap();
        dir.step_flush().unwrap();
        dir.step_write_behind().unwrap();
    }
}

fn reads_from_memory(log: &Log, offset: i64) -> bool {
    let slice = log.read_records(Offset(offset), Offset(offset + 1), 1, true).unwrap();
    matches!(slice.chunks[0], Chunk::Tail(_))
}

#[test]
fn a_reader_that_keeps_up_needs_a_sixteenth_of_the_budget() {
    let (_bench, dir, logs) = opened();
    for offset in (0..300).step_by(10) {
        write(&dir, &logs, 10);
        assert!(reads_from_memory(&logs[0], offset));
        assert!(dir.tail_bytes() <= BUDGET_BYTES / 16);
    }
}

#[test]
fn only_readers_load_indexes_and_only_within_their_budget() {
    const INDEX_BYTES_MAX: usize = 2_000;
    let mut bench = Bench::new(1);
    bench.options.index_bytes_max = INDEX_BYTES_MAX;
    let dir = bench.open();
    let log = new_log(&dir, 0);
    let config = LogConfig::default();
    log.configure(LogConfig { segment_bytes: 50_000, index_interval_bytes: 1, ..config });
    let logs = [Arc::clone(&log)];
    write(&dir, &logs, 1_000);
    assert_eq!(dir.index_bytes(), 0);

    let read = |offset| {
        let slice = log.read(Offset(offset), Offset(offset + 1), 1, true).unwrap();
        let batches = slice.load().unwrap().concat();
        assert_eq!(Batches::new(&batches).next().unwrap().unwrap().0.base_offset, Offset(offset));
        assert!((1..=INDEX_BYTES_MAX as u64).contains(&dir.index_bytes()), "at {offset}");
    };
    (0..900).chain((0..900).rev().step_by(7)).for_each(read);
    // The writer keeps a loaded index up to date, and its file too.
    for offset in 900..1_100 {
        write(&dir, &logs, 1);
        dir.write_all_behind().unwrap();
        read(offset + 50);
    }
    let index = |it: &crate::segment::Source| {
        let bytes = thalweg_env::fs::read_whole(&bench.fs, &it.segment.path("index"), 1 << 20);
        let entry_count = bytes.unwrap().unwrap().len() as i64 / 8;
        assert_eq!(entry_count + 1, it.facts.next_offset.records_since(it.facts.base_offset));
    };
    log.sources(Offset(0)..Offset(1_100)).iter().for_each(index);
}
