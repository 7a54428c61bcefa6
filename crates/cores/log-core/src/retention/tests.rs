//! Retention by example, and against brute force over prefixes of the log.

use proptest::prelude::*;
use thalweg_types::Durability;

use super::*;
use crate::config::CleanupPolicy;
use crate::test_batch::{Vary, batch};

const NOW: Timestamp = Timestamp(10_000);

/// Segments of ten records and 100 bytes each, with these newest timestamps, and appended at 9,000 at the latest. The last is active.
fn segments(timestamps: &[i64]) -> Vec<SegmentFacts> {
    let segment = |(position, timestamp): (i64, &i64)| SegmentFacts {
        next_offset: Offset(position * 10 + 10),
        size_bytes: 100,
        appended_at: Timestamp(if (0..9_000).contains(timestamp) { *timestamp } else { 9_000 }),
        max_timestamp: (*timestamp >= 0).then_some((Timestamp(*timestamp), Offset(position * 10))),
        ..SegmentFacts::empty_at(Offset(position * 10), Timestamp(9_000))
    };
    (0..).zip(timestamps).map(segment).collect()
}

fn offsets(log_start: i64, committed: i64, log_end: i64) -> LogOffsets {
    let durability = Durability::Fsync;
    LogOffsets::recovered(Offset(log_start), Offset(committed), Offset(log_end), durability)
}

fn keep(retention_ms: Option<i64>, retention_bytes: Option<u64>) -> LogConfig {
    LogConfig { retention_ms, retention_bytes, ..LogConfig::default() }
}

fn plan(
    segments: &[SegmentFacts],
    offsets: &LogOffsets,
    config: &LogConfig,
    now: Timestamp,
) -> Plan {
    super::plan(segments, offsets, config, AgreedTime::assumed(now), Offset::MAX)
}

fn deleted(plan: &Plan) -> Vec<(i64, Reason)> {
    plan.delete.iter().map(|expired| (expired.base_offset.0, expired.reason)).collect()
}

#[test]
fn kept_records_are_deleted_by_size_and_by_the_log_start_but_not_by_age() {
    let reasons = |kept_from, log_start, bytes| {
        let (offsets, config) = (offsets(log_start, 30, 30), keep(Some(1_000), bytes));
        let now = AgreedTime::assumed(NOW);
        deleted(&super::plan(&segments(&[0, 0, 0]), &offsets, &config, now, Offset(kept_from)))
    };
    assert_eq!(reasons(19, 0, None), [(0, Reason::Age)]);
    assert_eq!(reasons(20, 0, None), [(0, Reason::Age), (10, Reason::Age)]);
    assert_eq!(reasons(0, 10, Some(100)), [(0, Reason::BelowLogStart), (10, Reason::Size)]);
}

#[test]
fn a_segment_stays_for_the_retention_after_its_append_whatever_its_timestamps() {
    let mut segments = segments(&[0, 0, 9_500]);
    (segments[0].appended_at, segments[1].appended_at) = (Timestamp(8_000), Timestamp(9_000));
    for compact in [false, true] {
        let cleanup_policy = CleanupPolicy { delete: true, compact };
        let count = |ms, bytes| {
            let config = LogConfig { cleanup_policy, ..keep(Some(ms), bytes) };
            plan(&segments, &offsets(0, 30, 30), &config, NOW).delete.len()
        };
        assert_eq!([2_000, 1_999, 1_000, 999, 499].map(|ms| count(ms, None)), [0, 1, 1, 2, 3]);
        assert_eq!(count(2_000, Some(100)), 2, "size needs no age");
    }
}

#[test]
fn a_copy_is_as_old_as_its_source_but_no_older_than_what_its_segment_has() {
    let mut log = crate::PartitionLog::new(LogConfig::default(), 0, NOW);
    let mut copy = |at, appended_at| {
        let before = *log.active_segment();
        log.apply_append(&batch(10).at(at).epoch(1).time(5), None, NOW);
        log.date_copy(&before, Timestamp(appended_at));
        log.active_segment().appended_at.0
    };
    let dates = [copy(0, 2_000), copy(10, 1_000), copy(20, 3_000), copy(30, i64::MAX)];
    assert_eq!(dates, [2_000, 2_000, 3_000, NOW.0]);
}

#[test]
fn a_new_limit_reaches_records_before_their_segment_can_go() {
    let mut segments = segments(&[1_000, 1_000]);
    segments[1].appended_at = NOW;
    let end = |ms| end_of_older(&segments, &LogConfig::default(), ms, AgreedTime::assumed(NOW)).0;
    assert_eq!([9_000, 1_000, 999].map(end), [0, 10, 20]);
    let parts = [(Offset(0)..Offset(10), 100), (Offset(10)..Offset(30), 100)];
    assert_eq!(
        [200, 199, 100, 50, 0].map(|bytes| end_of_excess(&parts, bytes).0),
        [0, 1, 10, 20, 30]
    );
}

#[test]
fn old_segments_go_from_the_front_up_to_the_first_young_one() {
    let segments = segments(&[1_000, 9_500, 1_000, 9_500]);
    let plan = plan(&segments, &offsets(0, 40, 40), &keep(Some(1_000), None), NOW);
    assert_eq!(deleted(&plan), [(0, Reason::Age)]);
    assert!(!plan.roll_active);
}

#[test]
fn the_active_segment_ends_so_that_it_can_go_too() {
    let segments = segments(&[1_000, 2_000]);
    let plan = plan(&segments, &offsets(0, 20, 20), &keep(Some(1_000), None), NOW);
    assert_eq!(deleted(&plan), [(0, Reason::Age), (10, Reason::Age)]);
    assert!(plan.roll_active);
}

#[test]
fn nothing_above_the_last_stable_offset_goes() {
    let segments = segments(&[1_000, 1_000, 1_000]);
    let plan = plan(&segments, &offsets(0, 19, 30), &keep(Some(1_000), None), NOW);
    assert_eq!(deleted(&plan), [(0, Reason::Age)]);
}

#[test]
fn a_segment_without_timestamps_is_as_old_as_its_last_append() {
    let segments = segments(&[-1, -1]);
    assert!(plan(&segments, &offsets(0, 20, 20), &keep(Some(1_000), None), NOW).is_empty());
    let plan = plan(&segments, &offsets(0, 20, 20), &keep(Some(999), None), NOW);
    assert_eq!(plan.delete.len(), 2);
}

#[test]
fn a_segment_that_a_wrong_clock_has_dated_counts_from_when_it_was_written() {
    const FUTURE: i64 = 1 << 40;
    let mut segments = segments(&[FUTURE, 1_000, 9_500]);
    let count = |segments: &[SegmentFacts], retention_ms, timestamp_after_max_ms| {
        let config = LogConfig { timestamp_after_max_ms, ..keep(Some(retention_ms), None) };
        plan(segments, &offsets(0, 30, 30), &config, NOW).delete.len()
    };
    assert_eq!([count(&segments, 1_000, 0), count(&segments, 999, 0)], [0, 2]);
    assert_eq!(count(&segments, 999, i64::MAX), 0, "the topic lets producers choose such times");
    (segments[0].appended_at, segments[1].appended_at) = (Timestamp(FUTURE), Timestamp(9_000));
    assert_eq!([count(&segments, 1_000, i64::MAX), count(&segments, 999, i64::MAX)], [0, 2]);
}

#[test]
fn an_idle_log_from_the_future_is_rolled_and_then_expires_on_its_leader_only() {
    let (future, at) = (Timestamp(1 << 40), |ms| AgreedTime::assumed(Timestamp(ms)));
    let mut log = crate::PartitionLog::new(keep(Some(1_000), None), 0, future);
    log.apply_append(&batch(10).at(0).epoch(1).time(future.0), None, future);
    log.flushed(Offset(10));
    log.advance_high_watermark(Offset(10));
    let plan = log.plan_retention(at(5_000));
    assert_eq!((plan.delete.len(), plan.roll_active), (0, true));
    log.apply_retention(&plan, Timestamp(5_000));
    assert!(log.plan_retention(at(6_000)).is_empty());
    assert_eq!(deleted(&log.plan_retention(at(6_001))), [(0, Reason::Age)]);
    assert!(log.plan_follower_retention(at(i64::MAX)).is_empty());
    log.move_log_start(Offset(10));
    assert_eq!(log.plan_follower_retention(AgreedTime::UNKNOWN).delete.len(), 1);
}

#[test]
fn size_retention_leaves_at_least_the_configured_bytes() {
    let segments = segments(&[9_900; 4]);
    let sized =
        |bytes| deleted(&plan(&segments, &offsets(0, 40, 40), &keep(None, Some(bytes)), NOW)).len();
    assert_eq!([sized(250), sized(300), sized(301), sized(400), sized(0)], [1, 1, 0, 0, 4]);
}

#[test]
fn segments_below_the_log_start_go_whatever_the_policy() {
    let config = LogConfig {
        cleanup_policy: CleanupPolicy { delete: false, compact: true },
        ..keep(Some(1), Some(0))
    };
    let segments = segments(&[1_000; 3]);
    let plan = |start| deleted(&plan(&segments, &offsets(start, 30, 30), &config, NOW));
    assert_eq!(plan(25), [(0, Reason::BelowLogStart), (10, Reason::BelowLogStart)]);
    assert_eq!(plan(9), []);
}

#[test]
fn an_empty_active_segment_is_left_alone() {
    let mut segments = segments(&[1_000]);
    segments.push(SegmentFacts::empty_at(Offset(10), Timestamp(0)));
    let plan = plan(&segments, &offsets(0, 10, 10), &keep(Some(1_000), Some(0)), NOW);
    assert_eq!(deleted(&plan), [(0, Reason::Age)]);
    assert!(!plan.roll_active);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// The model tries every prefix: the plan deletes the longest one in which every segment may go for a reason of its own.
    #[test]
    fn the_plan_is_the_longest_prefix_of_which_every_segment_may_go(
        timestamps in prop::collection::vec(8_000..10_000_i64, 1..8),
        (start, committed) in (0..80_i64, 0..80_i64),
        retention_ms in prop::option::of(0..2_000_i64),
        retention_bytes in prop::option::of(0..900_u64),
    ) {
        let segments = segments(&timestamps);
        let log_end = segments.len() as i64 * 10;
        let committed = committed.min(log_end);
        let start = start.min(committed);
        let config = keep(retention_ms, retention_bytes);
        let may_go = |position: usize| {
            let end = (position as i64 + 1) * 10;
            let left = (segments.len() - position - 1) as u64 * 100;
            end <= committed
                && (end <= start
                    || retention_ms.is_some_and(|limit| timestamps[position] < NOW.0 - limit)
                    || retention_bytes.is_some_and(|limit| left >= limit))
        };
        let expected = (0..segments.len()).take_while(|position| may_go(*position)).count();
        let plan = plan(&segments, &offsets(start, committed, log_end), &config, NOW);
        prop_assert_eq!(plan.delete.len(), expected);
        prop_assert_eq!(plan.roll_active, expected == segments.len());
    }
}
