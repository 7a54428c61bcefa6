//! Disks that run full, and have room again.

use thalweg_env::fs::Fault;
use thalweg_log_core::CleanupPolicy;
use thalweg_types::{AgreedTime, Durability, ErrorCode};

use super::*;

fn small_segments() -> LogConfig {
    LogConfig {
        segment_bytes: 4_000,
        index_interval_bytes: 500,
        cleanup_policy: CleanupPolicy { delete: true, compact: false },
        ..LogConfig::default()
    }
}

/// Appends until the disk refuses; returns how many batches were taken.
fn fill(dir: &LogDir, log: &Log) -> usize {
    let mut taken = 0;
    for round in 0..4_000_u32 {
        match append(log, batch(&[&[(round % 251) as u8; 400]], 1, None)) {
            Ok(_) => taken += 1,
            Err(AppendError::NoSpace { .. }) => return taken,
            // The writer behind finds no space either; it is what notices.
            Err(AppendError::Throttled) => {}
            Err(error) => panic!("{error}"),
        }
        dir.step_flush().unwrap();
        match dir.step_write_behind() {
            Ok(_) | Err(StorageError::NoSpace) => {}
            Err(error) => panic!("{error}"),
        }
    }
    panic!("the disk never ran full");
}

fn used_bytes(bench: &Bench) -> u64 {
    bench.fs.set_capacity_bytes(1 << 40);
    let space = bench.fs.space(Path::new("/")).unwrap();
    space.total_bytes - space.available_bytes
}

#[test]
fn below_the_reserve_records_are_refused_and_everything_else_goes_on() {
    let mut bench = Bench::new(1);
    bench.options.reserve = Reserve::Bytes(100 << 10);
    let dir = bench.open();
    let (log, other) = (new_log(&dir, 0), new_log(&dir, 1));
    log.configure(small_segments());
    while dir.step_write_behind().unwrap() {}
    bench.fs.set_capacity_bytes(400 << 10);

    let taken = fill(&dir, &log);
    let refused = append(&other, batch(&[b"x"], 1, None)).unwrap_err();
    assert_eq!(refused.code(), ErrorCode::KafkaStorageError);
    assert_eq!(refused.outcome(), thalweg_types::Outcome::NotApplied);
    assert!(dir.disk_space().is_low && dir.disk_space().available_bytes > 80 << 10);
    assert_eq!(*bench.heard.disk_low.lock(), [true], "told once");
    assert_eq!(read_all(&log, Offset(0)).len(), taken);
    assert_eq!(log.offsets().durable_end(), Offset(taken as i64));

    // What makes space works, and what it makes is used again.
    log.advance_high_watermark(log.offsets().log_end());
    log.delete_records(Offset(100)).unwrap();
    log.configure(LogConfig { retention_bytes: Some(20_000), ..small_segments() });
    assert!(log.apply_retention(AgreedTime::assumed(Timestamp(2))).unwrap().segments_deleted > 10);
    dir.delete(&other.id()).unwrap();
    dir.step_write_behind().unwrap();
    assert_eq!(*bench.heard.disk_low.lock(), [true, false]);
    append(&log, batch(&[b"again"], 1, None)).unwrap();
    assert!(dir.failure().is_none());
}

#[test]
fn logs_of_the_system_may_use_half_of_the_reserve() {
    let mut bench = Bench::new(2);
    bench.options.reserve = Reserve::Bytes(100 << 10);
    let dir = bench.open();
    let log = new_log(&dir, 0);
    let internal = TopicPartition {
        topic: TopicName::new("__consumer_offsets").unwrap(),
        partition: PartitionIndex(0),
    };
    let other_id = TopicId(Uuid::from_random_bits(0x77));
    let internal = dir.create(internal, other_id, LogConfig::default()).unwrap();
    while dir.step_write_behind().unwrap() {}
    let used = used_bytes(&bench);
    bench.fs.set_capacity_bytes(used + (70 << 10));
    dir.step_write_behind().unwrap();
    assert!(append(&log, batch(&[b"x"], 1, None)).is_err());
    append(&internal, batch(&[b"x"], 1, None)).unwrap();
    bench.fs.set_capacity_bytes(used + (40 << 10));
    dir.step_write_behind().unwrap();
    assert!(append(&internal, batch(&[b"x"], 1, None)).is_err());
}

#[test]
fn a_disk_that_is_full_to_the_last_byte_fails_nothing_and_gives_everything_back() {
    // Without a reserve, so that every write in turn is the one that finds no space.
    for spare in (0..48_000_u64).step_by(331) {
        let bench = Bench::new(spare);
        let dir = bench.open();
        let (log, other) = (new_log(&dir, 0), new_log(&dir, 1));
        log.configure(small_segments());
        for number in 0..40 {
            append(&log, batch(&[&[number; 400]], 1, None)).unwrap();
            dir.step_flush().unwrap();
        }
        // Deleting it makes room for one pass, which has 9,400 bytes of batches, and for replacing the checkpoint.
        append(&other, batch(&[&[7; 9_600]], 1, None)).unwrap();
        dir.step_flush().unwrap();
        dir.write_all_behind().unwrap();
        while dir.step_write_behind().unwrap() {}
        bench.fs.set_capacity_bytes(used_bytes(&bench) + spare);

        let taken = fill(&dir, &log) + 40;
        assert!(dir.failure().is_none(), "spare {spare}");
        assert_eq!(read_all(&log, Offset(0)).len(), taken, "spare {spare}");
        let refused = dir.create(name(2), topic_id(), LogConfig::default());
        assert!(refused.is_ok() || matches!(refused, Err(StorageError::NoSpace)), "{refused:?}");

        if spare % 2 == 0 {
            // Retention alone makes room, though neither segments nor a checkpoint can be written.
            log.advance_high_watermark(log.offsets().log_end());
            log.configure(LogConfig { retention_bytes: Some(1), ..small_segments() });
            let retained = log.apply_retention(AgreedTime::assumed(Timestamp(2))).unwrap();
            assert!(retained.segments_deleted > 0, "spare {spare}");
        } else {
            dir.delete(&other.id()).unwrap();
        }
        for _ in 0..4 {
            let _ = dir.step_write_behind();
        }
        let start = log.offsets().log_start();
        append(&log, batch(&[&[9; 400]], 1, None)).unwrap();
        dir.step_flush().unwrap();
        let before = read_all(&log, start);
        assert_eq!(before.len() as i64, taken as i64 + 1 - start.0, "spare {spare}");
        assert!(dir.failure().is_none());

        drop((dir, log, other));
        if spare % 3 == 0 {
            bench.fs.restart_after_power_cut();
        } else {
            bench.fs.restart_after_kill();
        }
        let dir = bench.open();
        assert_eq!(dir.suspects(), [], "spare {spare}");
        let log = dir.log(&id(0)).unwrap();
        assert_eq!(log.offsets().log_start(), start, "spare {spare}");
        assert_eq!(read_all(&log, start), before, "spare {spare}");
    }
}

#[test]
fn a_crash_on_a_full_disk_starts_again_and_goes_on_when_there_is_space() {
    for seed in 0..40 {
        let bench = Bench::new(seed);
        let dir = bench.open();
        let log = new_log(&dir, 0);
        log.configure(small_segments());
        while dir.step_write_behind().unwrap() {}
        bench.fs.set_capacity_bytes(100_000 + 997 * seed);
        let taken = fill(&dir, &log);
        let before = read_all(&log, Offset(0));
        assert_eq!(before.len(), taken);
        drop((dir, log));
        bench.fs.restart_after_kill();
        let dir = bench.open();
        let log = dir.log(&id(0)).unwrap();
        assert_eq!(read_all(&log, Offset(0)), before, "seed {seed}");
        bench.fs.set_capacity_bytes(u64::MAX);
        dir.step_write_behind().unwrap();
        append(&log, batch(&[b"again"], 1, None)).unwrap();
    }
}

#[test]
fn a_full_copy_on_write_disk_holds_flushes_back_and_loses_nothing() {
    // The disk runs full after each batch in turn: in the middle of journal files, at their ends, while they are staged and not.
    for full_at in 0..90 {
        let bench = Bench::new(full_at);
        bench.fs.copy_on_write();
        let dir = bench.open();
        let logs = [new_log(&dir, 0), new_log(&dir, 1)];
        logs[1].configure(LogConfig { durability: Durability::Replicated, ..LogConfig::default() });
        for step in 0..full_at + 12 {
            let is_full = (full_at..full_at + 6).contains(&step);
            bench.fs.set_capacity_bytes(if is_full { 0 } else { u64::MAX });
            let (flushed, log_end) = (logs[0].offsets().durable_end(), logs[0].offsets().log_end());
            let both = full_at % 2 == 0 && step >= full_at.min(40);
            for log in &logs[..=usize::from(both)] {
                let appended = append(log, batch(&[&[step as u8; 900]], 1, None));
                assert!(
                    appended.is_ok() || (full_at..=full_at + 6).contains(&step),
                    "{appended:?}"
                );
            }
            let _ = (dir.step_flush(), dir.step_write_behind());
            assert!(dir.failure().is_none(), "full at {full_at}: {:?}", dir.failure());
            if is_full {
                assert_eq!(logs[0].offsets().durable_end(), flushed);
                assert!(step == full_at || logs[0].offsets().log_end() == log_end, "refused");
            } else {
                assert_eq!(logs[0].offsets().durable_end(), logs[0].offsets().log_end());
            }
        }
        let before = logs.map(|log| read_all(&log, Offset(0)));
        drop(dir);
        bench.fs.restart_after_power_cut();
        let found: Vec<_> =
            bench.open().logs().iter().map(|log| read_all(log, Offset(0))).collect();
        assert_eq!(found, before, "full at {full_at}");
    }
}

#[test]
fn the_ballast_lets_a_dir_open_on_a_disk_that_others_keep_full() {
    let mut bench = Bench::new(1);
    bench.options.ballast_bytes = 1 << 20;
    bench.fs.copy_on_write();
    let dir = bench.open();
    append(&new_log(&dir, 0), batch(&[b"kept"], 1, None)).unwrap();
    dir.step_flush().unwrap();
    dir.step_write_behind().unwrap();
    drop(dir);
    for _ in 0..4 {
        bench.fs.restart_after_kill();
        bench.fs.set_capacity_bytes(used_bytes(&bench));
        assert_eq!(read_all(&bench.open().log(&id(0)).unwrap(), Offset(0)).len(), 1);
    }
}

/// A dir with a log of several segments beside a small one, all written out.
fn with_a_log_to_delete(bench: &Bench) -> LogDir {
    let dir = bench.open();
    let (large, kept) = (new_log(&dir, 0), new_log(&dir, 1));
    large.configure(small_segments());
    for _ in 0..30 {
        append(&large, batch(&[&[7; 400]], 1, None)).unwrap();
        dir.step_flush().unwrap();
        dir.step_write_behind().unwrap();
    }
    append(&kept, batch(&[b"kept"], 1, None)).unwrap();
    dir.step_flush().unwrap();
    dir.inner.write_all_behind().unwrap();
    dir
}

#[test]
fn a_deletion_frees_its_space_whichever_of_its_steps_finds_none() {
    for step in 0.. {
        let bench = Bench::new(step);
        let dir = with_a_log_to_delete(&bench);
        let (before, began) = (used_bytes(&bench), bench.fs.operations());
        bench.fs.inject(began + step, Fault::NoSpace);
        let deleted = dir.delete(&id(0));
        dir.inner.empty_trash();
        if bench.fs.operations() <= began + step {
            assert!(step > 10, "only {step} steps");
            break;
        }
        dir.inner.empty_trash();
        assert!(used_bytes(&bench) < before - 30 * 400, "step {step}: {deleted:?}");
        new_log(&dir, 0);
    }
}

#[test]
fn a_deletion_without_a_rename_that_is_cut_short_leaves_no_partial_log_in_service() {
    for (step, seed) in (1..24).flat_map(|step| (0..8).map(move |seed| (step, seed))) {
        let bench = Bench::new(seed);
        let dir = with_a_log_to_delete(&bench);
        let whole = read_all(&dir.log(&id(0)).unwrap(), Offset(0));
        let began = bench.fs.operations();
        bench.fs.inject(began, Fault::NoSpace);
        bench.fs.inject(began + step, Fault::PowerCut);
        let _ = dir.delete(&id(0));
        drop(dir);
        bench.fs.restart_after_power_cut();
        let dir = bench.open();
        assert_eq!(read_all(&dir.log(&id(1)).unwrap(), Offset(0)).len(), 1);
        if let Some(log) = dir.log(&id(0)) {
            assert_eq!(read_all(&log, Offset(0)), whole, "step {step}, seed {seed}");
        }
    }
}

#[test]
fn retention_frees_the_closed_segments_when_it_has_no_room_to_end_the_active_one() {
    let bench = Bench::new(1);
    let dir = with_a_log_to_delete(&bench);
    let log = dir.log(&id(0)).unwrap();
    append(&log, batch(&[b"with a producer"], 1, Some((7, 0, 0)))).unwrap();
    dir.step_flush().unwrap();
    log.advance_high_watermark(log.offsets().log_end());
    log.delete_records(Offset::NONE).unwrap();
    dir.inner.write_all_behind().unwrap();
    let closed_count = log.inspect(|core| core.segments().len()) - 1;
    bench.fs.set_capacity_bytes(used_bytes(&bench));
    assert_eq!(
        log.apply_retention(AgreedTime::assumed(Timestamp(1))).unwrap().segments_deleted,
        closed_count
    );
    bench.idle(&dir, 2);
    assert_eq!(log.apply_retention(AgreedTime::assumed(Timestamp(1))).unwrap().segments_deleted, 1);
}
