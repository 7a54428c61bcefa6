//! K4 and K7: what compaction requires of a follower, and when a leader stops pushing or keeps tombstones.

use thalweg_invariants::{Mutant, Plant};
use thalweg_log_core::EpochEnd;
use thalweg_log_core::compaction::{Adoption, Marks};
use thalweg_replication_core::{Action, Handshake, PushCursor, Verdict};
use thalweg_types::{LeaderEpoch, NodeId, Offset};

use super::bench::*;

const PATIENCE_MS: u64 = 500;

fn end(epoch: i32, end_offset: i64) -> EpochEnd {
    EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(end_offset) }
}

/// Of the bench's log, whose ten records are of epoch 2.
fn marks(cleaned: i64, erased_to: i64) -> Marks {
    Marks { cleaned: end(2, cleaned), erased_to: Offset(erased_to), ..Marks::NONE }
}

fn leading(marks: Marks) -> Bench {
    Bench { marks, ..Bench::leading() }
}

/// What the leader requires of a follower that ends at `log_end`. `None` if it accepts the follower.
fn required(leader: Marks, follower: Marks, log_end: i64) -> Option<Adoption> {
    let mut bench = leading(leader);
    match bench.ask(&Handshake { marks: follower, ..bench.handshake(2, log_end) }) {
        Verdict::Accepted { .. } => None,
        Verdict::Compacted(adoption) => {
            assert!(bench.replica.next_push(NodeId(2)).is_none(), "it has no session yet");
            Some(adoption)
        }
        other => panic!("unexpected verdict: {other:?}"),
    }
}

fn restart(marks: Marks) -> Option<Adoption> {
    Some(Adoption::Restart { at: Offset(0), marks })
}

#[test]
fn a_follower_below_the_cleaned_end_extends_its_marks_first() {
    let leader = marks(8, 0);
    assert_eq!(required(leader, marks(5, 0), 7), Some(Adoption::Extend(leader.cleaned)));
    assert_eq!(required(leader, marks(8, 0), 7), None);
    assert_eq!(required(leader, marks(9, 0), 7), None);
    assert_eq!(required(leader, Marks::NONE, 8), None);
}

#[test]
fn a_follower_that_may_lack_an_erased_tombstone_restarts() {
    let leader = marks(8, 6);
    assert_eq!(required(leader, Marks::NONE, 5), restart(leader));
    assert_eq!(required(leader, marks(8, 5), 5), restart(leader));
    assert_eq!(required(leader, marks(8, 5), 6), None);
    assert_eq!(required(leader, leader, 3), None, "an interrupted copy continues");
}

#[test]
fn a_copy_restarts_under_a_leader_that_has_erased_less() {
    let (leader, follower) = (marks(8, 2), marks(8, 6));
    assert_eq!(required(leader, follower, 5), restart(leader));
    assert_eq!(required(leader, follower, 6), None);
    let _plant = Plant::new(Mutant::M45);
    assert_eq!(required(leader, follower, 5), None);
}

#[test]
fn a_copy_restarts_if_the_leader_lacks_the_records_that_replaced_its_own() {
    let of_lost_epoch = Marks { cleaned: end(3, 9), ..Marks::NONE };
    assert_eq!(required(Marks::NONE, of_lost_epoch, 5), restart(Marks::NONE));
    assert_eq!(required(Marks::NONE, marks(11, 0), 5), restart(Marks::NONE));
    assert_eq!(required(Marks::NONE, marks(10, 0), 5), None);
}

/// The cleaned end has no epoch if the log start had reached it. A crash can then set the log start back.
#[test]
fn a_follower_with_its_leaders_marks_is_accepted_even_if_they_name_no_epoch() {
    let leader = Marks { cleaned: end(-1, 8), ..Marks::NONE };
    assert_eq!(required(leader, leader, 0), None);
}

#[test]
fn even_a_complete_follower_restarts_if_only_one_of_the_two_was_rebased() {
    let rebased = Marks { rebased_in: LeaderEpoch(4), ..marks(8, 0) };
    assert_eq!(required(rebased, marks(8, 0), 10), restart(rebased));
    assert_eq!(required(marks(8, 0), rebased, 10), restart(marks(8, 0)));
    assert_eq!(required(rebased, rebased, 10), None);
}

#[test]
fn a_follower_restarts_at_the_leaders_log_start() {
    let mut bench = leading(marks(8, 6));
    bench.ends.log_start = Offset(3);
    let adoption = Adoption::Restart { at: Offset(3), marks: bench.marks };
    assert_eq!(bench.ask(&bench.handshake(2, 4)), Verdict::Compacted(adoption));
}

/// Otherwise a leader with another history would get around guard G-HW.
#[test]
fn histories_are_compared_before_marks() {
    let mut bench = leading(marks(8, 6));
    let diverging = Handshake { last_epoch: LeaderEpoch(3), ..bench.handshake(2, 4) };
    assert!(matches!(bench.ask(&diverging), Verdict::Diverging { .. }));
}

#[test]
fn a_cursor_is_outdated_if_the_marks_changed_and_it_is_below_the_cleaned_end() {
    let mut bench = leading(marks(4, 0));
    bench.connect(2, 6);
    bench.marks = marks(7, 0);
    bench.local();
    let cursor = bench.replica.next_push(NodeId(2)).expect("it lacks records");
    assert!(cursor.is_outdated(&marks(7, 0)) && !cursor.is_outdated(&marks(6, 6)));
    let behind = PushCursor { from: Offset(1), ..cursor };
    assert!(behind.is_outdated(&marks(4, 3)) && !behind.is_outdated(&marks(4, 0)));
    let _plant = Plant::new(Mutant::M46);
    assert!(!cursor.is_outdated(&marks(7, 0)));
}

fn erase_limit(bench: &Bench, after_ms: u64) -> i64 {
    let leader = bench.replica.as_leader().expect("it leads");
    leader.erase_limit(bench.now.saturating_add_ms(after_ms), PATIENCE_MS).0
}

#[test]
fn tombstones_wait_for_a_live_follower_however_slow_it_is() {
    let mut bench = Bench::leading();
    bench.connect(3, 10);
    let session = bench.connect(2, 4);
    assert_eq!(erase_limit(&bench, 100 * PATIENCE_MS), 4);
    bench.flushed(2, session, 7);
    assert_eq!(erase_limit(&bench, 100 * PATIENCE_MS), 7);
}

#[test]
fn tombstones_wait_a_limited_time_for_a_silent_or_fenced_follower() {
    let limits = |bench: &Bench| [PATIENCE_MS - 1, PATIENCE_MS].map(|ms| erase_limit(bench, ms));
    let mut bench = Bench::leading();
    bench.connect(3, 10);
    assert_eq!(limits(&bench), [0, 10]);
    bench.connect(2, 4);
    bench.peers[1].live = false;
    bench.metadata();
    assert_eq!(limits(&bench), [4, 10]);
}

/// A follower whose log is committed and cleaned up to 8.
fn cleaned_follower(unclean_epoch: Option<LeaderEpoch>) -> (Bench, Handshake) {
    let mut bench = Bench { marks: marks(8, 0), ..Bench::following() };
    bench.ends.high_watermark = Offset(8);
    bench.partition.unclean_epoch = unclean_epoch;
    let handshake = handshake_in(&bench.metadata());
    (bench, handshake)
}

#[test]
fn a_follower_asks_again_with_the_adopted_marks_once_they_are_stored() {
    let extend = Adoption::Extend(end(2, 20));
    let restart = Adoption::Restart { at: Offset(0), marks: marks(20, 15) };
    for (adoption, stored, log_end) in [(extend, marks(20, 0), 10), (restart, marks(20, 15), 0)] {
        let (mut bench, handshake) = cleaned_follower(None);
        assert_eq!(handshake.marks, marks(8, 0));
        assert_eq!(
            bench.answer(&handshake, Verdict::Compacted(adoption)),
            [Action::Adopt(adoption)]
        );
        assert_eq!(bench.wait(100 * RETRY_MS), []);
        bench.marks = stored;
        let again = handshake_in(&bench.cut(log_end));
        assert_eq!((again.marks, again.log_end), (stored, Offset(log_end)));
    }
}

#[test]
fn a_log_restarts_instead_of_being_truncated_below_its_cleaned_end() {
    let diverging_at = |offset, unclean_epoch| {
        let (mut bench, handshake) = cleaned_follower(unclean_epoch);
        bench.answer(&handshake, Verdict::Diverging { end: end(2, offset), log_start: Offset(1) })
    };
    assert_eq!(diverging_at(8, Some(EPOCH)), [Action::Truncate { to: Offset(8), unclean: false }]);
    assert_eq!(diverging_at(7, Some(EPOCH)), [Action::Restart { at: Offset(1) }]);
    assert!(matches!(diverging_at(7, None)[..], [Action::Halt(_), ..]), "guard G-HW comes first");
    let _plant = Plant::new(Mutant::M41);
    assert_eq!(diverging_at(7, Some(EPOCH)), [Action::Truncate { to: Offset(7), unclean: true }]);
}
