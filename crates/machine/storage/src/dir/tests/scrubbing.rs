//! Finding damage, reading around it, and repairing it. Batches have 100 bytes here, and segments ten batches.

use thalweg_env::fs::Fault;
use thalweg_record::BatchHeader;

use super::keyed::{DELETE_RETENTION_MS, Keyed};
use super::*;
use crate::{RewriteError, ScrubConfig};

fn replica(seed: u64) -> Keyed {
    let mut keyed = Keyed::new(seed);
    keyed.fill(0..25, 12);
    keyed
}

/// The start and end offset of each damaged range.
fn damaged(keyed: &Keyed) -> Vec<(i64, i64)> {
    while keyed.dir.step_scrub() {}
    keyed.log.damaged_ranges().iter().map(|it| (it.offsets.start.0, it.offsets.end.0)).collect()
}

fn scrub(keyed: &Keyed) -> Vec<(i64, i64)> {
    keyed.log.request_scrub();
    damaged(keyed)
}

fn unreadable(keyed: &Keyed) -> Vec<i64> {
    let fails = |offset: &i64| {
        [100, 1 << 20].iter().any(|size| keyed.fetch(Offset(*offset), *size).is_err())
    };
    (0..25).filter(fails).collect()
}

/// Without a source, the records are given up.
pub(super) fn repair(
    keyed: &Keyed,
    segment: i64,
    source: Option<&Keyed>,
) -> Result<(), RewriteError> {
    let mut repair = keyed.dir.begin_repair(&keyed.log, Offset(segment))?;
    while let Some(missing) = repair.next_missing()? {
        match source {
            Some(Keyed { log, .. }) => {
                let batches =
                    log.read(missing.start, log.offsets().log_end(), 250, true)?.load()?;
                repair.supply(&batches.concat(), &log.compaction())?;
            }
            None => repair.give_up(missing.end)?,
        }
    }
    repair.finish()
}

#[test]
fn any_flipped_byte_costs_exactly_its_batch_until_it_is_repaired() {
    let (keyed, source) = (replica(1), replica(2));
    for position in 0..1_000 {
        keyed.tamper(10, |bytes| bytes[position] ^= 1 << (position % 7));
        let offset = 10 + position as i64 / 100;
        assert_eq!(scrub(&keyed), [(offset, offset + 1)], "byte {position}");
        assert_eq!(unreadable(&keyed), [offset], "byte {position}");
        repair(&keyed, 10, Some(&source)).unwrap();
        assert_eq!(keyed.dir.damages(), []);
        assert_eq!(read_all(&keyed.log, Offset(0)), read_all(&source.log, Offset(0)));
    }
    keyed.check();
}

#[test]
fn a_scrub_leaves_no_file_open_and_the_log_goes_on() {
    let mut keyed = replica(1);
    assert_eq!(scrub(&keyed), []);
    assert_eq!(keyed.dir.open_segment_files(), 0);
    keyed.fill(25..30, 12);
    assert_eq!(unreadable(&keyed), []);
    keyed.check();
}

#[test]
fn several_ranges_a_lost_end_and_the_active_segment_are_repaired() {
    let (mut keyed, source) = (replica(1), replica(2));
    keyed.tamper(0, |bytes| {
        bytes[150..520].fill(0);
        bytes[850..].fill(0);
    });
    keyed.tamper(20, |bytes| bytes[490] ^= 1);
    assert_eq!(scrub(&keyed), [(1, 6), (8, 10), (24, 25)]);
    repair(&keyed, 0, Some(&source)).unwrap();
    repair(&keyed, 20, Some(&source)).unwrap();
    keyed.write("after=1");
    keyed.reopen(SimFs::restart_after_power_cut);
    keyed.check();
}

#[test]
fn a_file_that_was_shortened_or_removed_is_damage_too() {
    let (mut keyed, source) = (replica(1), replica(2));
    keyed.dir.write_all_behind().unwrap();
    keyed.reopen(SimFs::restart_after_kill);
    keyed.tamper(0, |bytes| bytes.truncate(850));
    keyed
        .bench
        .fs
        .remove_file(&keyed.log.folder().join(layout::file_name(Offset(10), "log")))
        .unwrap();
    assert_eq!(unreadable(&keyed).len(), 20);
    assert_eq!(damaged(&keyed), [(8, 10), (10, 20)]);
    assert!(unreadable(&keyed).into_iter().eq(8..20));
    repair(&keyed, 0, Some(&source)).unwrap();
    repair(&keyed, 10, Some(&source)).unwrap();
    keyed.check();
}

#[test]
fn a_batch_inside_a_value_is_not_taken_for_a_batch_of_the_log() {
    let keyed = Keyed::new(1);
    let mut inner = batch(&[b"forged"], 1, None);
    thalweg_record::stamp(&mut inner, Offset(1), LeaderEpoch(0));
    append(&keyed.log, batch(&[&inner, b"second"], 1, None)).unwrap();
    append(&keyed.log, batch(&[b"third"], 1, None)).unwrap();
    keyed.tamper(0, |bytes| bytes[..20].fill(0));
    assert_eq!(scrub(&keyed), [(0, 2)]);
}

#[test]
fn a_block_that_the_disk_cannot_read_twice_is_damage() {
    let keyed = replica(1);
    assert_eq!(scrub(&keyed), []);
    for (failures, expected) in [(1, vec![]), (2, vec![(0, 10)])] {
        let next = keyed.bench.fs.reads();
        (next..next + failures).for_each(|read| keyed.bench.fs.inject_read_error(read));
        assert_eq!(scrub(&keyed), expected);
    }
}

#[test]
fn damage_that_a_reader_met_is_measured_and_known_again_after_a_restart() {
    let mut keyed = replica(1);
    keyed.tamper(10, |bytes| bytes[190] ^= 1);
    assert_eq!(damaged(&keyed), []);
    keyed.fetch(Offset(11), 100).unwrap_err();
    assert_eq!(damaged(&keyed), [(11, 12)]);
    keyed.reopen(SimFs::restart_after_power_cut);
    assert_eq!(damaged(&keyed), [(11, 12)]);
}

#[test]
fn the_routine_pass_continues_after_a_restart_and_repeats_at_its_interval() {
    let mut keyed = replica(1);
    keyed.dir.write_all_behind().unwrap();
    let start = |keyed: &Keyed| {
        keyed.dir.configure_scrubber(ScrubConfig { interval_ms: 1_000_000, bytes_per_second: 1 });
        assert!(!keyed.dir.step_scrub());
        keyed.wait(600_000);
    };
    start(&keyed);
    assert!(keyed.dir.step_scrub());
    keyed.reopen(SimFs::restart_after_power_cut);
    keyed.tamper(0, |bytes| bytes[190] ^= 1);
    start(&keyed);
    assert_eq!(damaged(&keyed), []);
    let status = keyed.dir.scrub_status();
    assert_eq!((status.read_bytes, status.completed_at), (1_500, Some(keyed.bench.clock.now())));
    assert_eq!(damaged(&keyed), []);
    keyed.wait(400_000);
    assert_eq!(damaged(&keyed), [(1, 2)]);
}

#[test]
fn replicas_that_are_compacted_differently_repair_each_other() {
    let (dirty, clean) = (replica(1), replica(2));
    clean.compact();
    dirty.tamper(0, |bytes| bytes[390] ^= 1);
    repair(&dirty, 0, Some(&clean)).unwrap();
    assert_eq!(dirty.offsets()[..4], [0, 1, 2, 4]);
    dirty.check();
    clean.tamper(10, |bytes| bytes[30] ^= 1);
    repair(&clean, 10, Some(&dirty)).unwrap();
    assert_eq!(clean.offsets()[0], 10);
    clean.check();
    for keyed in [dirty, clean] {
        keyed.compact();
        assert!(keyed.offsets().into_iter().eq(13..25));
    }
}

#[test]
fn batches_that_lack_a_tombstone_or_have_another_history_are_refused() {
    let (mut keyed, mut erased, mut diverged) = (replica(1), replica(2), replica(3));
    diverged.log.begin_leader_epoch(LeaderEpoch(1)).unwrap();
    for replica in [&mut keyed, &mut erased, &mut diverged] {
        replica.write("003|last=1");
    }
    erased.compact();
    erased.wait(DELETE_RETENTION_MS);
    erased.compact();
    keyed.tamper(20, |bytes| bytes[530] ^= 1);
    for source in [erased, diverged] {
        let refusal = repair(&keyed, 20, Some(&source));
        assert!(
            matches!(refusal, Err(RewriteError::Unusable { offset: Offset(25), .. })),
            "{refusal:?}"
        );
    }
    assert_eq!(scrub(&keyed), [(25, 26)]);
}

#[test]
fn damage_below_the_log_start_needs_no_other_replica() {
    let keyed = replica(1);
    keyed.log.delete_records(Offset(5)).unwrap();
    keyed.tamper(0, |bytes| bytes[150..450].fill(0));
    repair(&keyed, 0, Some(&Keyed::new(2))).unwrap();
    keyed.check();
}

#[test]
fn consumers_get_past_records_that_were_given_up_even_at_the_end() {
    let keyed = replica(1);
    keyed.tamper(0, |bytes| bytes[190] ^= 1);
    repair(&keyed, 0, None).unwrap();
    assert!(keyed.offsets().into_iter().eq((0..25).filter(|offset| *offset != 1)));
    keyed.tamper(20, |bytes| bytes[490] ^= 1);
    repair(&keyed, 20, None).unwrap();
    let last = BatchHeader::parse(&keyed.fetch(Offset(24), 100).unwrap()).unwrap();
    assert!(last.is_hole() && last.next_offset() == Offset(25));
}

#[test]
fn a_power_cut_during_a_repair_makes_nothing_worse() {
    let source = replica(0);
    for operation in 0.. {
        let mut keyed = replica(operation);
        keyed.tamper(20, |bytes| bytes[190] ^= 1);
        keyed.bench.fs.inject(keyed.bench.fs.operations() + operation, Fault::PowerCut);
        let is_repaired = repair(&keyed, 20, Some(&source)).is_ok();
        keyed.reopen(SimFs::restart_after_power_cut);
        if is_repaired {
            return keyed.check();
        }
        assert!(matches!(unreadable(&keyed)[..], [] | [21]), "operation {operation}");
    }
}
