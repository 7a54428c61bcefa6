//! The plan and the marks. `storage` compares whole rounds with a model.

use thalweg_types::{AgreedTime, LeaderEpoch};

use super::*;
use crate::test_batch::{Vary, batch};
use crate::{
    CleanupPolicy, CompactionConfig, EpochEnd, LogConfig, PartitionLog, SegmentFacts, TruncateError,
};

const NOW: Occasion = Occasion {
    now: AgreedTime::assumed(Timestamp(1_000)),
    requested_to: Offset::ZERO,
    erase_below: Some(Offset(i64::MAX)),
};

/// Five committed segments of ten records, written at the times 100 to 500. The last is active.
fn log(clean_end: i64, change: impl FnOnce(&mut CompactionConfig)) -> PartitionLog {
    let cleanup_policy = CleanupPolicy { delete: false, compact: true };
    let mut config = LogConfig { cleanup_policy, ..LogConfig::default() };
    change(&mut config.compaction);
    let mut log = PartitionLog::new(config, 0, Timestamp(0));
    (0..5).for_each(|_| add_segment(&mut log));
    log.follow_high_watermark(Offset(50));
    log.set_compaction(state(clean_end, 0));
    log
}

fn add_segment(log: &mut PartitionLog) {
    let end = log.offsets().log_end().0;
    log.roll_active(NOW.now.latest());
    let time = 100 + end * 10;
    log.apply_append(&batch(10).at(end).epoch(1).time(time), None, Timestamp(time));
}

fn state(clean_end: i64, erased_to: i64) -> State {
    let cleaned = EpochEnd { epoch: LeaderEpoch(1), end_offset: Offset(clean_end) };
    let marks = Marks { cleaned, erased_to: Offset(erased_to), ..Marks::NONE };
    State { marks, clean_end: Offset(clean_end), tombstone: None }
}

fn due(start: i64, end: i64, urgency: Urgency) -> Result<Plan, Wait> {
    Ok(Plan { dirty: Offset(start)..Offset(end), urgency })
}

#[test]
fn a_round_is_due_above_the_dirty_ratio_or_the_maximum_lag_or_on_request() {
    assert_eq!(plan(&log(10, |_| {}), &NOW), due(10, 40, Urgency::Dirty { ppm: 750_000 }));
    assert_eq!(plan(&log(20, |_| {}), &NOW), Err(Wait::DirtyRatio));
    assert_eq!(plan(&log(20, |it| it.lag_ms_max = 700), &NOW), Err(Wait::DirtyRatio));
    assert_eq!(plan(&log(20, |it| it.lag_ms_max = 699), &NOW), due(20, 40, Urgency::Overdue));
    let requested = Occasion { requested_to: Offset(21), ..NOW };
    assert_eq!(plan(&log(20, |_| {}), &requested), due(20, 40, Urgency::Requested));
}

#[test]
fn a_round_ends_before_young_uncommitted_and_active_records() {
    let young = |config: &mut CompactionConfig| config.lag_ms_min = 800;
    assert_eq!(plan(&log(0, young), &NOW), due(0, 20, Urgency::Dirty { ppm: 1_000_000 }));
    assert_eq!(plan(&log(20, young), &NOW), Err(Wait::MinLag));
    assert_eq!(plan(&log(40, |_| {}), &NOW), Err(Wait::ActiveSegment));
    let mut log = log(50, |_| {});
    assert_eq!(plan(&log, &NOW), Err(Wait::Clean));
    (0..2).for_each(|_| add_segment(&mut log));
    assert_eq!(plan(&log, &NOW), Err(Wait::Uncommitted));
}

#[test]
fn an_expired_tombstone_makes_a_round_due_once_it_may_be_erased() {
    let planned = |offset, horizon, erase_below: Option<i64>| {
        let mut log = log(0, |it| it.delete_retention_ms = 100);
        let tombstone = Some(Tombstone { offset: Offset(offset), horizon: Timestamp(horizon) });
        log.set_compaction(State { tombstone, ..state(50, 0) });
        plan(&log, &Occasion { erase_below: erase_below.map(Offset), ..NOW })
    };
    assert_eq!(planned(7, 1_000, Some(8)), due(50, 50, Urgency::Tombstones));
    assert_eq!(planned(7, 1_001, Some(8)), Err(Wait::Clean));
    assert_eq!(planned(7, 1_000, Some(7)), Err(Wait::Replica));
    assert_eq!(planned(7, 1_000, None), Err(Wait::Clean));
    assert_eq!(planned(49, 1_000, Some(50)), Err(Wait::Clean), "the last record stays");
    assert_eq!(planned(7, 1_101, Some(8)), due(50, 50, Urgency::Tombstones), "a lowered retention");
}

#[test]
fn the_active_segment_is_rolled_only_for_a_reason() {
    assert!(!needs_roll(&log(40, |_| {}), &NOW));
    assert!(needs_roll(&log(40, |_| {}), &Occasion { requested_to: Offset(41), ..NOW }));
    assert!(needs_roll(&log(40, |it| it.lag_ms_max = 499), &NOW));
    let early = |clean_end, bytes, dirty_ppm_min| {
        let change = |it: &mut CompactionConfig| {
            *it = CompactionConfig { early_roll_bytes: Some(bytes), dirty_ppm_min, ..*it }
        };
        needs_roll(&log(clean_end, change), &NOW)
    };
    assert!(early(40, 1_000, 100_000));
    assert!(!early(40, 2_000, 100_000) && !early(40, 1_000, 500_000) && !early(0, 1_000, 100_000));
}

#[test]
fn a_group_fits_one_segment_in_bytes_offsets_and_time() {
    let log = log(0, |_| {});
    let (segments, config) =
        (log.segments(), LogConfig { segment_ms: 250, ..log.config().clone() });
    assert_eq!(next_group(segments, &config, u64::MAX), 5);
    assert_eq!(next_group(segments, &config, 3_500), 3);
    assert_eq!(next_group(segments, &config, 0), 1);
    let wide = [segments[0], SegmentFacts { next_offset: Offset(1 << 31), ..segments[1] }];
    assert_eq!(next_group(&wide, &config, u64::MAX), 1);
    let cleanup_policy = CleanupPolicy { delete: true, compact: true };
    let config = LogConfig { cleanup_policy, ..config };
    let count = |change: fn(&mut SegmentFacts)| {
        let mut segments = segments.to_vec();
        segments.iter_mut().for_each(change);
        next_group(&segments, &config, u64::MAX)
    };
    assert_eq!(count(|it| it.appended_at = Timestamp(0)), 3, "by timestamps");
    let backfilled = |it: &mut SegmentFacts| {
        (it.first_timestamp, it.max_timestamp) = (None, Some((Timestamp(0), it.base_offset)));
    };
    assert_eq!(count(backfilled), 2, "by appends");
}

#[test]
fn the_minimum_lag_counts_from_the_append_too() {
    let mut log = log(50, |it| it.lag_ms_min = 100);
    log.apply_append(&batch(10).at(50).epoch(1).time(1), None, NOW.now.latest());
    log.roll_active(NOW.now.latest());
    log.follow_high_watermark(Offset(60));
    let after = |ms: i64| {
        let now = AgreedTime::assumed(Timestamp(1_000 + ms));
        plan(&log, &Occasion { now, requested_to: Offset(60), ..NOW })
    };
    assert_eq!([after(99), after(100)], [Err(Wait::MinLag), due(50, 60, Urgency::Requested)]);
}

#[test]
fn not_even_an_unclean_election_truncates_what_is_cleaned() {
    let log = log(30, |_| {});
    let refusal = TruncateError::Compacted { at: Offset(20), cleaned_to: Offset(30) };
    assert_eq!(log.plan_truncation(Offset(20), &[], true), Err(refusal));
    assert!(log.plan_truncation(Offset(30), &[], true).is_ok());
}

#[test]
fn a_repair_needs_each_replica_to_have_applied_what_the_other_erased() {
    let repaired = |own: State, source| own.repaired(&(Offset(10)..Offset(20)), &source);
    let reclean = |state| Some(State { clean_end: Offset(10), ..state });
    assert_eq!(repaired(state(30, 0), state(0, 0)), reclean(state(30, 0)));
    assert_eq!(repaired(state(30, 0), state(40, 35)), reclean(state(40, 20)));
    assert_eq!(repaired(state(30, 25), state(25, 0)), reclean(state(30, 25)));
    assert_eq!(repaired(state(30, 25), state(20, 0)), None, "it may bring deleted values");
    assert_eq!(repaired(state(10, 0), state(40, 15)), None, "it may lack tombstones");
}
