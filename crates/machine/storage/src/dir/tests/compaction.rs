//! Rounds of compaction: against the full history, with a fault at every operation, and with unusual input.

use std::time::{Duration, Instant};

use thalweg_env::SystemClock;
use thalweg_env::fs::Fault;
use thalweg_invariants::{Mutant, Plant};
use thalweg_record::BatchHeader;
use thalweg_types::AgreedTime;

use super::keyed::{DELETE_RETENTION_MS, Keyed};
use super::*;
use crate::log::{Claim, Rewrite};
use crate::{Activity, ReadError, RewriteError};

/// Any mix of appends, rounds, truncations, deletions, crashes and time. Returns the final `erased_to`.
fn live(seed: u64) -> Offset {
    let (mut keyed, random) = (Keyed::new(seed), SeededRandom::new(seed));
    let below = |bound: u64| random.next_u64() % bound;
    let key_count = 2 + below(40);
    keyed.request_window_ms = (seed % 3 == 1).then_some(DELETE_RETENTION_MS);
    for step in 0..150 {
        let offsets = keyed.log.offsets();
        match below(30) {
            0..=15 => {
                let entry = |_| match below(60) {
                    0 => format!("={step}"),
                    1..=12 => below(key_count).to_string(),
                    _ => format!("{}={step}", below(key_count)),
                };
                keyed.codec =
                    CompressionType::from_code(below(16) as u8).unwrap_or(CompressionType::None);
                keyed.producer = (below(2) == 0).then(|| ProducerId(below(3) as i64));
                keyed.append(&(0..=below(4)).map(entry).collect::<Vec<_>>().join(" "));
            }
            16..=18 => keyed.log.advance_high_watermark(offsets.log_end()),
            19 => {
                let end = keyed.log.truncate(offsets.high_watermark(), false).unwrap();
                keyed.history.split_off(&end);
                keyed.log.begin_leader_epoch(LeaderEpoch(step + 1)).unwrap();
            }
            20 => _ = keyed.log.request_compaction(),
            21 | 22 => keyed.wait(DELETE_RETENTION_MS / 2),
            23 => {
                keyed.cleaner.map.bytes_max = [0, 1 << 20][below(2) as usize];
                keyed.config.segment_bytes = 400 + below(2_000);
                keyed.configure();
            }
            24 if below(3) == 0 => {
                keyed.log.delete_records(Offset(offsets.high_watermark().0 / 3)).unwrap();
                keyed.log.apply_retention(keyed.bench.clock.agreed()).unwrap();
            }
            25 => {
                keyed.bench.fs.inject(keyed.bench.fs.operations() + below(60), Fault::PowerCut);
                keyed.compact();
                keyed.reopen(SimFs::restart_after_power_cut);
                keyed.check();
                // As followers would confirm it to a restarted leader.
                keyed.log.advance_high_watermark(offsets.high_watermark());
            }
            _ if keyed.dir.step_clean() => {
                assert_eq!(keyed.log.offsets(), offsets, "K3");
                keyed.check();
            }
            _ => {}
        }
    }
    keyed.write("last=1");
    keyed.compact();
    keyed.wait(DELETE_RETENTION_MS);
    keyed.compact();
    keyed.check();
    assert_eq!(keyed.log.compaction().clean_end, keyed.log.offsets().log_end());
    assert!(
        keyed.consume(1 << 20).values().all(|entry| entry.value.is_some()),
        "a tombstone stays"
    );
    keyed.log.compaction().marks.erased_to
}

#[test]
fn every_history_keeps_the_last_record_of_each_key_and_nothing_else() {
    let count =
        std::env::var("THALWEG_COMPACTION_SEEDS").map_or(100, |count| count.parse().unwrap());
    let seeds = (0..count).inspect(|seed| println!("seed {seed}"));
    assert!(seeds.filter(|seed| live(*seed) > Offset::ZERO).count() as u64 > count / 2);
}

/// A log whose next round joins segments, splits one, and erases a tombstone.
fn before_a_round(seed: u64) -> Keyed {
    let mut keyed = Keyed::new(seed);
    keyed.write("gone=1|kept=1");
    keyed.fill(0..30, 2);
    keyed.write("gone");
    keyed.compact();
    keyed.wait(DELETE_RETENTION_MS);
    keyed.producer = Some(ProducerId(1));
    keyed.fill(30..40, 8);
    keyed.config.segment_bytes = 600;
    keyed.configure();
    keyed
}

fn interrupt_every_operation(fault: Fault, crash: fn(&SimFs)) {
    let whole = before_a_round(0);
    let before = whole.bench.fs.operations();
    whole.compact();
    for operation in 0..whole.bench.fs.operations() - before {
        println!("{fault:?} at operation {operation}");
        let mut keyed = before_a_round(operation);
        keyed.bench.fs.inject(keyed.bench.fs.operations() + operation, fault);
        keyed.compact();
        keyed.reopen(crash);
        keyed.check();
        assert!(!keyed.file_names().iter().any(|name| name.ends_with(".cleaned")));
        keyed.reopen(SimFs::restart_after_power_cut);
        keyed.log.advance_high_watermark(keyed.log.offsets().log_end());
        keyed.compact();
        assert_eq!(keyed.offsets(), whole.offsets());
    }
}

#[test]
fn a_power_cut_at_any_operation_leaves_the_old_segments_or_the_new_ones() {
    interrupt_every_operation(Fault::PowerCut, SimFs::restart_after_power_cut);
}

#[test]
fn so_does_a_kill_after_any_failed_operation() {
    interrupt_every_operation(Fault::Io, SimFs::restart_after_kill);
    interrupt_every_operation(Fault::NoSpace, SimFs::restart_after_kill);
}

#[test]
fn planted_bugs_are_found() {
    let is_found = |bug, run: fn()| {
        let _plant = Plant::new(bug);
        std::panic::catch_unwind(run).is_err()
    };
    for bug in [Mutant::M40, Mutant::M42, Mutant::M43] {
        assert!(is_found(bug, || (0..100).for_each(|seed| _ = live(seed))), "{bug:?}");
    }
    assert!(is_found(
        Mutant::M44,
        a_power_cut_at_any_operation_leaves_the_old_segments_or_the_new_ones
    ));
}

#[test]
fn a_tombstone_stays_for_the_retention_after_its_first_round_and_while_it_is_the_last_record() {
    let mut keyed = Keyed::new(1);
    keyed.write("a=1 b=1 c=1|a|b");
    keyed.wait(10 * DELETE_RETENTION_MS);
    keyed.compact();
    keyed.wait(DELETE_RETENTION_MS - 1);
    assert!(!keyed.dir.step_clean());
    assert_eq!(keyed.offsets(), [2, 3, 4]);
    keyed.wait(1);
    keyed.reopen(SimFs::restart_after_power_cut);
    assert!(keyed.dir.step_clean() && !keyed.dir.step_clean());
    assert_eq!(keyed.offsets(), [2, 4]);
    keyed.write("d=1");
    keyed.dir.step_clean();
    assert_eq!(keyed.offsets(), [2, 5]);
}

fn with_large_batches() -> Keyed {
    let mut bench = Bench::new(1);
    bench.options.journal_file_bytes = 4 << 20;
    (bench.options.journal_bytes_max, bench.options.tail_bytes_max) = (16 << 20, 8 << 20);
    let mut keyed = Keyed::on(bench);
    (keyed.config.segment_bytes, keyed.config.max_message_bytes) = (3 << 20, 3 << 20);
    (keyed.cleaner.map.bytes_max, keyed.cleaner.piece_bytes) = (100_000, 100_000);
    keyed.configure();
    keyed
}

#[test]
fn huge_keys_colliding_keys_and_missing_keys_are_told_apart() {
    let mut keyed = with_large_batches();
    let huge = "k".repeat((1 << 20) - 100);
    // "Aa" and "BB" have the same hash in Java.
    keyed.write(&format!("{huge}a=1|{huge}b=1|{huge}a=2|Aa=1 BB=1 =1 =2"));
    keyed.compact();
    assert_eq!(keyed.offsets(), [1, 2, 3, 4, 5, 6]);
    assert_eq!(keyed.log.compaction_status().unwrap().last_round.unwrap().keyless_count, 2);
}

#[test]
fn a_batch_with_more_keys_than_the_map_takes_several_rounds() {
    let mut keyed = with_large_batches();
    let batch = (0..10_000).map(|key| format!("{key}=1")).collect::<Vec<_>>().join(" ");
    keyed.write(&format!("{batch}|{batch}"));
    assert!(keyed.compact() > 5);
    assert!(keyed.offsets().into_iter().eq(10_000..20_000));
}

#[test]
fn offsets_far_beyond_32_bits_stay_indexed() {
    let mut keyed = Keyed::new(1);
    for _ in 0..5 {
        keyed.write("a=1|b=1");
        let start = keyed.log.offsets().log_end();
        let hole = BatchHeader::hole(start..Offset(start.0 + (1 << 31)), LeaderEpoch(0)).unwrap();
        keyed.log.append_as_follower(&hole.to_bytes()).unwrap();
    }
    keyed.write("a=2");
    keyed.compact();
    keyed.reopen(SimFs::restart_after_power_cut);
    keyed.check();
    assert_eq!(keyed.offsets(), [(4 << 31) + 9, (5 << 31) + 10]);
}

#[test]
fn a_segment_in_which_nothing_changes_is_not_written() {
    let mut keyed = Keyed::new(1);
    keyed.fill(0..30, 30);
    keyed.dir.write_all_behind().unwrap();
    let before = keyed.log.sources(Offset(0)..Offset(30));
    assert_eq!((keyed.compact(), before.len()), (1, 3));
    let after = keyed.log.sources(Offset(0)..Offset(30));
    assert!(before.iter().zip(after).all(|(old, new)| Arc::ptr_eq(&old.segment, &new.segment)));
}

#[test]
fn a_reader_keeps_the_segment_that_it_found_and_harms_no_new_one() {
    let mut keyed = Keyed::new(1);
    keyed.fill(0..30, 25);
    keyed.dir.write_all_behind().unwrap();
    let expected = keyed.log.read(Offset(4), Offset(10), 1_000, true).unwrap().load().unwrap();
    keyed.reopen(SimFs::restart_after_kill);
    let held = keyed.log.read(Offset(4), Offset(10), 1_000, true).unwrap();
    let old = keyed.log.sources(Offset(0)..Offset(1)).remove(0);
    keyed.compact();
    assert_eq!(held.load().unwrap().concat(), expected.concat());
    old.segment.rebuild_indexes().unwrap();
    keyed.check();
}

#[test]
fn a_rewrite_is_dropped_if_its_log_was_truncated_deleted_or_has_lost_the_source() {
    let changes: [fn(&Keyed); 3] = [
        |keyed| _ = keyed.log.truncate(Offset(15), true).unwrap(),
        |keyed| keyed.dir.delete(&id(0)).unwrap(),
        |keyed| {
            keyed.log.delete_records(Offset(15)).unwrap();
            keyed.log.apply_retention(AgreedTime::assumed(Timestamp(0))).unwrap();
        },
    ];
    for change in changes {
        let mut keyed = Keyed::new(1);
        keyed.fill(0..30, 2);
        keyed.dir.write_all_behind().unwrap();
        let (offsets, claim) = (Offset(0)..Offset(10), Claim::new(&keyed.log).unwrap());
        let mut throttle = Throttle::unlimited(&keyed.log.shared);
        let mut rewrite = Rewrite::new(&claim, &keyed.log.sources(offsets.clone()));
        rewrite.push_holes(offsets, &mut throttle).unwrap();
        rewrite.end_hole(&mut throttle).unwrap();
        assert_eq!(keyed.compact(), 0, "the log is claimed");
        change(&keyed);
        assert!(matches!(
            rewrite.swap(|state| state, &mut throttle),
            Err(RewriteError::Interrupted)
        ));
        assert!(
            keyed.log.is_deleted() || !keyed.file_names().iter().any(|it| it.ends_with(".cleaned"))
        );
    }
}

#[test]
fn damage_ends_the_round_and_no_later_tombstone_is_erased() {
    let mut keyed = Keyed::new(1);
    keyed.fill(0..20, 2);
    keyed.write("000|other=1");
    keyed.tamper(10, |bytes| bytes[590] ^= 1);
    for _ in 0..2 {
        assert_eq!(keyed.compact(), 0);
        keyed.wait(DELETE_RETENTION_MS);
    }
    assert!(matches!(
        keyed.activity(),
        Activity::Failed(RewriteError::Read(ReadError::Corrupt { position: 500, .. }))
    ));
    let state = keyed.log.compaction();
    assert_eq!((state.clean_end, state.marks.erased_to), (Offset(10), Offset(0)));
    assert_eq!(keyed.dir.damages().len(), 1);

    keyed.tamper(10, |bytes| bytes[590] ^= 1);
    assert!(!keyed.dir.step_clean());
    keyed.wait(3_600_000);
    assert!(keyed.dir.step_clean());
    assert_eq!(keyed.offsets(), [19, 20, 21]);
}

#[test]
fn a_round_never_takes_the_disk_below_its_reserve_and_frees_one_that_is() {
    const RESERVE: u64 = 100_000;
    let mut bench = Bench::new(1);
    bench.options.reserve = Reserve::Bytes(RESERVE);
    bench.fs.set_capacity_bytes(10 << 20);
    let mut keyed = Keyed::on(bench);
    keyed.config.segment_bytes = 20_000;
    keyed.configure();
    keyed.fill(0..200, 150);
    keyed.dir.write_all_behind().unwrap();
    let leave = |bytes: u64| {
        let space = keyed.bench.fs.space(keyed.dir.path()).unwrap();
        keyed.bench.fs.set_capacity_bytes(space.total_bytes - space.available_bytes + bytes);
    };
    leave(RESERVE + 10_000);
    assert_eq!(keyed.compact(), 0);
    assert!(matches!(keyed.activity(), Activity::Failed(RewriteError::NoSpace)));
    assert_eq!(*keyed.bench.heard.disk_low.lock(), [false; 0]);
    assert!(!keyed.file_names().iter().any(|name| name.ends_with(".cleaned")));

    leave(RESERVE - 10_000);
    assert_eq!(keyed.compact(), 1);
    assert_eq!(keyed.offsets().len(), 150);
}

#[test]
fn retention_is_not_held_up_by_holes_or_rewritten_files() {
    let mut keyed = Keyed::new(1);
    (keyed.config.cleanup_policy.delete, keyed.config.retention_ms) = (true, Some(10_000));
    keyed.configure();
    keyed.fill(0..20, 1);
    keyed.write("a=1 b=1 a=2");
    keyed.wait(9_000);
    keyed.compact();
    keyed.write("young=1");
    keyed.log.apply_retention(keyed.bench.clock.agreed()).unwrap();
    assert_eq!(keyed.offsets(), [19, 21, 22, 23]);
    keyed.wait(2_000);
    keyed.log.apply_retention(keyed.bench.clock.agreed()).unwrap();
    assert_eq!(keyed.offsets(), [23]);
}

#[test]
fn a_compacted_log_opens_without_the_checkpoint_but_not_with_damaged_marks() {
    let mut keyed = before_a_round(1);
    keyed.compact();
    keyed.bench.fs.remove_file(&keyed.dir.path().join(layout::CHECKPOINT)).unwrap();
    keyed.reopen(SimFs::restart_after_kill);
    keyed.check();
    let path = keyed.log.folder().join(layout::COMPACTION);
    keyed.bench.fs.tamper(&path, |bytes| bytes[20] ^= 1).unwrap();
    keyed.bench.fs.restart_after_kill();
    assert_eq!(keyed.bench.open().suspects()[0].reason, "the compaction file is damaged");
}

#[test]
fn the_cleaner_keeps_its_rate_and_a_stop_does_not_wait_for_it() {
    let mut keyed = Keyed::new(1);
    keyed.fill(0..30, 2);
    keyed.dir.write_all_behind().unwrap();
    keyed.bench.options.threads = true;
    keyed.bench.options.clock = Arc::new(SystemClock::new());
    // The first block takes 400 s.
    keyed.cleaner.bytes_per_second = 10;
    keyed.reopen(SimFs::restart_after_kill);
    let began = Instant::now();
    while !matches!(keyed.activity(), Activity::Running { .. }) {
        assert!(began.elapsed() < Duration::from_secs(60), "{:?}", keyed.activity());
        std::thread::sleep(Duration::from_millis(5));
    }
    std::thread::sleep(Duration::from_millis(200));
    keyed.dir.shutdown().unwrap();
    assert!(began.elapsed() < Duration::from_secs(200));
    assert_eq!(keyed.offsets().len(), 30);
}

/// Lets retention delete the second segment while a round rewrites the first.
#[derive(Debug)]
struct RetentionMeanwhile;

impl LogObserver for RetentionMeanwhile {
    fn flushed(&self, _log: &Arc<Log>, _durable_end: Offset) {}
    fn failed(&self, _error: &DirFailed) {}

    fn erase_limit(&self, log: &Log) -> Offset {
        let is_in_round = log.checkpointed().end == Offset(30);
        if is_in_round {
            log.delete_records(Offset(20)).unwrap();
            log.apply_retention(AgreedTime::assumed(Timestamp(0))).unwrap();
        }
        Offset(i64::MAX)
    }
}

#[test]
fn a_round_does_not_pass_over_segments_whose_deletion_is_not_durable() {
    let mut bench = Bench::new(1);
    bench.options.observer = Arc::new(RetentionMeanwhile);
    let mut keyed = Keyed::on(bench);
    keyed.fill(10..20, 100);
    keyed.fill(20..40, 2);
    assert_eq!((keyed.compact(), keyed.log.compaction().clean_end), (0, Offset(0)));
    assert_eq!(keyed.compact(), 1);
    assert_eq!(keyed.offsets(), [28, 29]);
}
