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
    assert!(operations < 3 * PARTITIONS as u64, "{operations}: more than a write and a sync each");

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
fn a_failed_sync_in_a_group_fails_the_dir_and_releases_no_batch_of_that_group() {
    let bench = roomy(6);
    let (dir, _logs) = second_round(&bench);
    let unwritten = || dir.inner.shared.tail_budget.unwritten_bytes();
    let each = unwritten() / PARTITIONS as u64;
    // The writes and syncs of the first group, and the writes of the second.
    bench.fs.inject(bench.fs.operations() + 3 * 64 + 5, thalweg_env::fs::Fault::Io);
    assert!(matches!(dir.write_all_behind(), Err(StorageError::Failed(_))));
    assert_eq!(unwritten(), each * (PARTITIONS as u64 - 64));
}

#[test]
fn what_was_written_and_taken_back_before_the_sync_is_forgotten() {
    let bench = roomy(7);
    let (dir, logs) = second_round(&bench);
    let log = &logs[0];
    let written = log.write_unsynced(&Default::default()).unwrap().unwrap();
    log.truncate(Offset(1), false).unwrap();
    written.sync().unwrap();
    log.conclude_synced(written).unwrap();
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

/// More than a journal file, in small shares.
fn gathering(seed: u64) -> (Bench, LogDir, u64) {
    let mut bench = roomy(seed);
    bench.options.journal_file_bytes = 64 << 10;
    let dir = bench.open();
    // The sweep with which a dir begins.
    bench.idle(&dir, 20);
    for partition in 0..PARTITIONS {
        append(&new_log(&dir, partition), batch(&[&[7; 1_000]], 1, None)).unwrap();
    }
    let all = dir.inner.shared.tail_budget.unwritten_bytes();
    bench.idle(&dir, 60);
    assert!(all > 64 << 10 && dir.inner.shared.tail_budget.unwritten_bytes() == all, "{all}");
    (bench, dir, all)
}

#[test]
fn a_pass_over_many_logs_waits_until_three_eighths_of_the_tail_have_gathered() {
    let (_bench, dir, _) = gathering(3);
    let unwritten = || dir.inner.shared.tail_budget.unwritten_bytes();
    let mut most = 0;
    for log in dir.logs().iter().cycle().take(3 * PARTITIONS as usize) {
        append(log, batch(&[&[7; 1_000]], 1, None)).unwrap();
        while dir.step_flush().unwrap() {}
        most = most.max(unwritten());
        dir.step_write_behind().unwrap();
    }
    assert!((300 << 10..420 << 10).contains(&most), "{most}");
}

#[test]
fn an_erasure_does_not_wait_for_more_to_gather() {
    let (bench, dir, _) = gathering(8);
    let erasure = dir.begin_erasure();
    bench.idle(&dir, 5);
    assert!(dir.has_erased(erasure).unwrap());
}

#[test]
fn indexes_that_a_power_cut_left_short_still_serve_truncations_and_look_ups_by_time() {
    for seed in 0..4 {
        let bench = roomy(seed);
        let dir = bench.open();
        let logs: Vec<_> = (0..64).map(|partition| new_log(&dir, partition)).collect();
        for round in 0..6 {
            for log in &logs {
                append(log, batch(&[&[7; 5_000]], 100 * round, None)).unwrap();
            }
            while dir.step_flush().unwrap() {}
            dir.write_all_behind().unwrap();
        }
        drop((dir, logs));
        bench.fs.restart_after_power_cut();
        for log in bench.open().logs() {
            let offset_at =
                |time| log.offset_for_timestamp(Timestamp(time)).unwrap().map(|it| it.offset.0);
            assert_eq!([0, 250, 500, 501].map(offset_at), [Some(0), Some(3), Some(5), None]);
            log.truncate(Offset(4), true).unwrap();
            assert_eq!([300, 301].map(offset_at), [Some(3), None]);
            assert_eq!(read_all(&log, Offset(2)).len(), 2);
        }
    }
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
