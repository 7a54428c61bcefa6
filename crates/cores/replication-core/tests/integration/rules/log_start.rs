//! Deleted records: how followers give them up, and when the leader knows that nobody has them.

use thalweg_replication_core::{Action, Push, Report, ReportRefusal, Verdict};
use thalweg_types::Offset;

use super::bench::*;

/// The leader of three replicas with 10 records, all committed, and the sessions of its followers.
fn leading() -> (Bench, [u32; 2]) {
    let mut bench = Bench::leading();
    let sessions = [2, 3].map(|node| bench.connect(node, 10));
    bench.actions();
    assert_eq!(bench.high_watermark(), 10);
    (bench, sessions)
}

fn begins_at(session: u32, log_start: i64) -> Report {
    Report { log_start: Offset(log_start), ..report(session, 10, 10) }
}

fn low_watermark(bench: &Bench) -> i64 {
    bench.replica.as_leader().expect("it leads").low_watermark(&[]).0
}

#[test]
fn the_low_watermark_waits_for_every_replica_that_lives() {
    let (mut bench, [two, three]) = leading();
    bench.ends.log_start = Offset(6);
    bench.local();
    assert_eq!(low_watermark(&bench), 0);
    bench.report(2, &begins_at(two, 6)).unwrap();
    assert_eq!(low_watermark(&bench), 0);
    bench.report(3, &begins_at(three, 4)).unwrap();
    assert_eq!(low_watermark(&bench), 4);
    bench.report(3, &begins_at(three, 7)).unwrap();
    assert_eq!(low_watermark(&bench), 6, "the leader's own");
    bench.report(3, &begins_at(three, 5)).unwrap();
    assert_eq!(low_watermark(&bench), 6, "an older report changes nothing");
}

#[test]
fn the_low_watermark_does_not_wait_for_the_dead() {
    let (mut bench, [two, _]) = leading();
    bench.ends.log_start = Offset(6);
    bench.local();
    bench.report(2, &begins_at(two, 6)).unwrap();
    let three = bench.peers.iter_mut().find(|peer| peer.node.0 == 3).unwrap();
    three.live = false;
    bench.metadata();
    assert_eq!(low_watermark(&bench), 0, "it is still in sync");
    bench.change(|partition| partition.isr = nodes(&[1, 2]));
    assert_eq!(low_watermark(&bench), 6);
}

#[test]
fn a_moves_copy_is_not_waited_for_but_joins_only_without_the_deleted_records() {
    let (mut bench, [two, three]) = leading();
    let adding = |bench: &Bench| bench.replica.as_leader().unwrap().low_watermark(&nodes(&[3])).0;
    bench.ends.log_start = Offset(6);
    bench.local();
    bench.replica.require_log_start(Offset(6));
    bench.report(2, &begins_at(two, 6)).unwrap();
    assert_eq!(adding(&bench), 0, "it is in sync");
    bench.change(|partition| partition.isr = nodes(&[1, 2]));
    assert_eq!((adding(&bench), low_watermark(&bench)), (6, 0));

    for (log_start, isr_size) in [(5, 2), (6, 3)] {
        bench.report(3, &begins_at(three, log_start)).unwrap();
        assert_eq!(bench.replica.as_leader().unwrap().maximal_isr().count(), isr_size);
    }
}

#[test]
fn the_low_watermark_is_unknown_until_every_replica_was_heard_of() {
    let mut bench = Bench::leading();
    bench.connect(2, 10);
    assert_eq!(low_watermark(&bench), Offset::NONE.0);
    bench.connect(3, 10);
    assert_eq!(low_watermark(&bench), 0);
}

/// B52.
#[test]
fn a_log_start_that_cannot_be_is_not_believed() {
    let (mut bench, [two, _]) = leading();
    for log_start in [-1, 11] {
        let refused = bench.report(2, &begins_at(two, log_start)).unwrap_err();
        assert!(matches!(refused, ReportRefusal::InvalidPosition { .. }), "{refused:?}");
    }
}

/// Follows node 2, whose log begins at 4, as it was told in a push without batches.
fn told_to_move() -> Bench {
    let mut bench = Bench::following();
    let handshake = handshake_in(&bench.metadata());
    let accepted =
        Verdict::Accepted { session: 7, high_watermark: Offset(10), log_start: Offset(0) };
    bench.answer(&handshake, accepted);
    let push = Push {
        session: 7,
        leader_epoch: EPOCH,
        batches: &[],
        high_watermark: Offset(10),
        log_start: Offset(4),
        log_end: Offset(10),
    };
    assert_eq!(bench.push(&push), Ok(vec![Action::MoveLogStart(Offset(4))]));
    bench
}

#[test]
fn a_follower_reports_its_log_start_when_it_is_flushed() {
    let mut bench = told_to_move();
    bench.local();
    assert_eq!(bench.replica.take_report(), None, "it may come back after a crash");
    bench.replica.handle_log_start(Offset(4));
    assert_eq!(bench.replica.take_report(), Some(begins_at(7, 4)));
    assert_eq!(bench.replica.take_report(), None);
    assert_eq!(bench.replica.next_deadline(bench.now), None);
}

#[test]
fn a_log_start_that_could_not_be_moved_is_moved_again_until_it_is() {
    let mut bench = told_to_move();
    let again = [Action::MoveLogStart(Offset(4))];
    assert!(bench.replica.next_deadline(bench.now).is_some());
    assert_eq!(bench.wait(RETRY_MS - 1), []);
    assert_eq!(bench.wait(1), again);
    bench.replica.handle_log_start(Offset(3));
    assert_eq!(bench.wait(RETRY_MS), again, "it got half-way");
    bench.replica.handle_log_start(Offset(4));
    assert_eq!(bench.wait(RETRY_MS), []);
}

#[test]
fn a_handshake_says_where_the_log_begins() {
    let mut bench = told_to_move();
    bench.replica.handle_log_start(Offset(4));
    bench.replica.handle_leader_gone(bench.now);
    assert_eq!(handshake_in(&bench.wait(RETRY_MS)).log_start, Offset(4));
}
