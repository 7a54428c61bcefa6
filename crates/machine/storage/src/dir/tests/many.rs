//! Very many partitions, whose folders several threads open and write.

use thalweg_types::Durability;

use super::*;

const PARTITIONS: i32 = 150;

fn roomy(seed: u64) -> Bench {
    let mut bench = Bench::new(seed);
    bench.options.journal_file_bytes = 256 << 10;
    bench.options.journal_bytes_max = 2 << 20;
    bench.options.tail_bytes_max = 1 << 20;
    bench
}

#[test]
fn many_partitions_are_found_again_each_with_its_own() {
    let mut bench = roomy(1);
    bench.options.threads = true;
    let dir = bench.open();
    let mut expected = Vec::new();
    for partition in 0..PARTITIONS {
        let log = new_log(&dir, partition);
        for number in 0..=partition % 3 {
            let value = format!("{partition} {number}").into_bytes();
            append(&log, batch(&[&value], 1, Some((9, 0, number)))).unwrap();
        }
        expected.push((log.id(), read_all(&log, Offset(0))));
    }
    while dir.step_flush().unwrap() {}
    dir.write_all_behind().unwrap();
    drop(dir);
    bench.fs.restart_after_power_cut();
    // One folder is damaged: the others are none of its business.
    let path = Path::new("/data/orders-77/partition.metadata");
    bench.fs.tamper(path, |bytes| bytes[3] ^= 1).unwrap();
    expected.remove(77);

    let dir = bench.open();
    let found: Vec<_> = dir.logs().iter().map(|log| (log.id(), read_all(log, Offset(0)))).collect();
    assert_eq!(found, expected);
    assert_eq!(dir.suspects().len(), 1);
    assert_eq!(dir.suspects()[0].name, name(77));
    dir.shutdown().unwrap();
    drop(dir);
    bench.fs.restart_after_kill();
    let dir = bench.open();
    assert!(dir.was_clean());
    assert_eq!(dir.logs().len(), expected.len());
}

#[test]
fn a_disk_that_fails_one_of_many_writes_fails_the_dir() {
    let mut bench = roomy(2);
    bench.options.threads = true;
    let dir = bench.open();
    // The fault is to meet what this test does.
    dir.stop_threads();
    for partition in 0..PARTITIONS {
        append(&new_log(&dir, partition), batch(&[b"value"], 1, None)).unwrap();
    }
    while dir.step_flush().unwrap() {}
    bench.fs.inject(bench.fs.operations() + 300, thalweg_env::fs::Fault::Io);
    let failed = dir.write_all_behind().unwrap_err();
    assert!(matches!(failed, StorageError::Failed(_)), "{failed}");
    assert!(dir.failure().is_some());
}

/// A batch for every log, on top of what its segment has, so that all are synced together.
fn second_round(bench: &Bench) -> (LogDir, Vec<Arc<Log>>) {
    let dir = bench.open();
    let logs: Vec<_> = (0..PARTITIONS).map(|partition| new_log(&dir, partition)).collect();
    for value in [b"one", b"two"] {
        if value == b"two" {
            dir.write_all_behind().unwrap();
        }
        for log in &logs {
            append(log, batch(&[value], 1, Some((9, 0, log.offsets().log_end().0 as i32))))
                .unwrap();
        }
        while dir.step_flush().unwrap() {}
    }
    (dir, logs)
}

#[test]
fn a_power_cut_anywhere_while_many_logs_are_synced_together_loses_nothing() {
    let bench = roomy(5);
    let (dir, _) = second_round(&bench);
    let begun = bench.fs.operations();
    dir.write_all_behind().unwrap();
    let operations = bench.fs.operations() - begun;
    assert!(operations < 3 * PARTITIONS as u64, "{operations}: not each is synced by itself");

    for cut_in in (0..operations).step_by(7).chain(operations - 6..operations) {
        let bench = roomy(cut_in);
        let (dir, logs) = second_round(&bench);
        bench.fs.inject(bench.fs.operations() + cut_in, thalweg_env::fs::Fault::PowerCut);
        dir.write_all_behind().unwrap_err();
        drop((dir, logs));
        bench.fs.restart_after_power_cut();
        let dir = bench.open();
        assert_eq!(dir.suspects(), []);
        for log in dir.logs() {
            assert_eq!(read_all(&log, Offset(0)).len(), 2, "{cut_in}: {}", log.topic_partition());
            let states = log.inspect(|core| core.producers().len());
            assert_eq!(states, 1);
        }
    }
}

#[test]
fn when_the_volume_cannot_be_synced_whoever_wrote_there_is_told() {
    let bench = roomy(6);
    let (dir, logs) = second_round(&bench);
    let written: Vec<_> = logs.iter().map(|log| log.write_unsynced().unwrap()).collect();
    let volume = bench.fs.volume(Path::new("/data")).unwrap().unwrap();
    bench.fs.inject(bench.fs.operations(), thalweg_env::fs::Fault::Io);
    volume.sync_files().unwrap_err();
    for (log, written) in logs.iter().zip(written) {
        assert!(log.conclude_unsynced(written.unwrap(), false).is_err());
    }
    drop(dir);
}

#[test]
fn what_was_written_and_taken_back_before_the_sync_is_forgotten() {
    let bench = roomy(7);
    let (dir, logs) = second_round(&bench);
    let log = &logs[0];
    let written = log.write_unsynced().unwrap().unwrap();
    log.truncate(Offset(1), false).unwrap();
    log.conclude_unsynced(written, true).unwrap();
    assert_eq!(read_all(log, Offset(0)).len(), 1);
    append(log, batch(&[b"another"], 1, None)).unwrap();
    while dir.step_flush().unwrap() {}
    dir.write_all_behind().unwrap();
    let before = read_all(log, Offset(0));
    assert_eq!(before.len(), 2);
    drop((dir, logs));
    bench.fs.restart_after_power_cut();
    assert_eq!(read_all(&bench.open().log(&id(0)).unwrap(), Offset(0)), before);
}

#[test]
fn a_pass_over_many_logs_with_little_in_each_waits_for_more_but_not_for_long() {
    let mut bench = roomy(3);
    bench.options.journal_file_bytes = 64 << 10;
    let dir = bench.open();
    for partition in 0..PARTITIONS {
        append(&new_log(&dir, partition), batch(&[&[7; 1_000]], 1, None)).unwrap();
    }
    while dir.step_flush().unwrap() {}
    let unwritten = || dir.inner.shared.tail_budget.unwritten_bytes();
    let all = unwritten();
    assert!(all > 64 << 10, "a journal file has ended: {all}");

    for _ in 0..3 {
        dir.step_write_behind().unwrap();
        assert_eq!(unwritten(), all);
        bench.clock.advance_ms(300);
    }
    bench.clock.advance_ms(100);
    dir.step_write_behind().unwrap();
    let left = unwritten();
    assert!(left < all / 2, "{left} of {all} bytes left");

    // Memory running short does not wait.
    let log = dir.logs().into_iter().next().unwrap();
    while unwritten() <= 512 << 10 {
        append(&log, batch(&[&[7; 8_000]], 1, None)).unwrap();
        while dir.step_flush().unwrap() {}
    }
    dir.step_write_behind().unwrap();
    assert_eq!(unwritten(), 0);
}

#[test]
fn a_pass_does_not_wait_while_the_journal_is_written_through_the_page_cache() {
    let mut bench = roomy(4);
    bench.options.journal_file_bytes = 64 << 10;
    let dir = bench.open();
    for partition in 0..PARTITIONS {
        let log = new_log(&dir, partition);
        log.configure(LogConfig { durability: Durability::Replicated, ..LogConfig::default() });
        append(&log, batch(&[&[7; 1_000]], 1, None)).unwrap();
    }
    let unwritten = || dir.inner.shared.tail_budget.unwritten_bytes();
    let all = unwritten();
    assert!(all > 64 << 10, "a journal file has ended: {all}");
    dir.step_write_behind().unwrap();
    assert!(unwritten() < all / 2, "{} of {all} bytes left", unwritten());
}

#[test]
fn logs_created_together_are_whole_or_absent_wherever_the_disk_fails() {
    use thalweg_env::fs::Fault;
    const COUNT: u64 = 64;
    // A folder, a file, its bytes and a name for each; two syncs for all.
    const OPERATIONS: u64 = 4 * COUNT + 2;
    let new = |partition| NewLog {
        name: name(partition),
        topic_id: topic_id(),
        config: LogConfig::default(),
    };
    let logs: Vec<_> = (0..COUNT as i32).map(new).collect();
    for fault in [Fault::PowerCut, Fault::Io] {
        for failing in (0..4).chain(3 * COUNT - 2..=OPERATIONS) {
            let bench = roomy(failing);
            let dir = bench.open();
            bench.fs.inject(bench.fs.operations() + failing, fault);
            let created: Vec<_> =
                dir.create_all(&logs).iter().flatten().map(|log| log.id()).collect();
            assert!(
                failing < OPERATIONS || created.len() == logs.len(),
                "no more operations than these"
            );
            drop(dir);
            bench.fs.restart_after_power_cut();

            let dir = bench.open();
            assert_eq!(dir.suspects(), [], "{fault:?} at {failing}");
            assert!(created.iter().all(|id| dir.log(id).is_some()), "{fault:?} at {failing}");
            dir.create_all(&logs);
            assert_eq!(dir.logs().len(), logs.len(), "{fault:?} at {failing}");
        }
    }
}
