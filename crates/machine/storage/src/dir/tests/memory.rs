//! Which written batches stay in memory.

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
