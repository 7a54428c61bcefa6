//! What opens a transaction, what ends it, and what it holds back meanwhile.

use thalweg_record::{ControlRecord, control_batch};
use thalweg_types::TransactionProtocol::{self, V1, V2};
use thalweg_types::{AbortedRange, CoordinatorEpoch, Marker, ProducerId, TransactionResult};

use super::*;
use crate::test_batch::abort;

const EPOCH: LeaderEpoch = LeaderEpoch(3);

fn origin(protocol: TransactionProtocol, is_verified: bool) -> Origin {
    Origin::Transaction {
        leader_epoch: EPOCH,
        min_timestamp: Timestamp::NONE,
        protocol,
        is_verified,
    }
}

fn data(id: i64, epoch: i16, sequence: i32) -> BatchHeader {
    batch(1).from(id, epoch, sequence).transactional()
}

fn write(log: &mut PartitionLog, id: i64, epoch: i16, sequence: i32) {
    append(log, data(id, epoch, sequence), origin(V1, true), NOW).unwrap();
}

#[derive(Debug, PartialEq, Eq)]
enum Marked {
    Appended(Option<AbortedRange>),
    Before(Offset),
    Refused(ErrorCode),
}

fn mark(log: &mut PartitionLog, marker: Marker) -> Marked {
    let header = BatchHeader::parse(&control_batch(&marker, NOW)).unwrap();
    match log.decide_marker(&marker, &header, EPOCH, NOW) {
        Ok(AppendDecision::Append { base_offset, leader_epoch, roll, .. }) => {
            let stamped = BatchHeader { base_offset, leader_epoch, ..header };
            let control = Some(ControlRecord::from(&marker));
            Marked::Appended(log.apply_append_with(&stamped, control, roll, NOW).1)
        }
        Ok(AppendDecision::Duplicate { last_offset, .. }) => Marked::Before(last_offset),
        Err(error) => Marked::Refused(error.code()),
    }
}

fn aborted(id: i64, first: i64, last: i64) -> Marked {
    let (first_offset, last_offset) = (Offset(first), Offset(last));
    Marked::Appended(Some(AbortedRange { producer_id: ProducerId(id), first_offset, last_offset }))
}

/// Commits up to `to`, and returns the last stable offset.
fn commit(log: &mut PartitionLog, to: i64) -> i64 {
    log.follow_high_watermark(Offset(to));
    log.offsets().last_stable().0
}

fn restarted(log: &PartitionLog) -> PartitionLog {
    let offsets = log.offsets();
    let found = RecoveredLog {
        log_start: offsets.log_start(),
        high_watermark: offsets.high_watermark(),
        segments: log.segments().to_vec(),
        epochs: log.epochs().clone(),
        producers: ProducerStates::restore(&log.producers().snapshot(offsets.log_end())).unwrap().0,
    };
    PartitionLog::recover(found, log.config().clone(), 1, NOW)
}

#[test]
fn only_the_first_batch_of_a_transaction_needs_the_coordinator() {
    let mut log = led(LogConfig::default());
    let unverified =
        |log: &PartitionLog, header| log.decide_append(&header, origin(V1, false), NOW);
    assert_eq!(refused(&log, data(7, 0, 0)), ErrorCode::InvalidTxnState);
    assert!(matches!(unverified(&log, data(7, 0, 0)), Err(AppendError::Unverified { .. })));
    write(&mut log, 7, 0, 0);
    assert!(matches!(unverified(&log, data(7, 0, 1)), Ok(AppendDecision::Append { .. })));
    assert!(matches!(unverified(&log, data(7, 1, 0)), Err(AppendError::Unverified { .. })));
    mark(&mut log, abort(7, 0, V1));
    assert!(matches!(unverified(&log, data(7, 0, 0)), Ok(AppendDecision::Duplicate { .. })));
    assert!(matches!(unverified(&log, data(7, 0, 1)), Err(AppendError::Unverified { .. })));
}

#[test]
fn an_open_transaction_takes_neither_plain_batches_nor_those_of_the_next_one() {
    let mut log = led(LogConfig::default());
    write(&mut log, 7, 0, 0);
    assert_eq!(refused(&log, batch(1).from(7, 0, 1)), ErrorCode::InvalidTxnState);
    let next = log.decide_append(&data(7, 1, 0), origin(V2, true), NOW);
    assert_eq!(next.unwrap_err().code(), ErrorCode::TransactionAbortable);
}

#[test]
fn without_remembered_batches_only_protocol_1_may_begin_at_any_sequence() {
    let mut log = led(LogConfig::default());
    let first_of_log = log.decide_append(&data(7, 2, 17), origin(V1, true), NOW);
    assert_eq!(first_of_log.unwrap_err().code(), ErrorCode::OutOfOrderSequenceNumber);
    mark(&mut log, abort(8, 2, V1));
    for id in [7, 8] {
        let decide = |sequence, protocol| {
            let decision = log.decide_append(&data(id, 2, sequence), origin(protocol, true), NOW);
            decision.map(drop).map_err(|error| error.code())
        };
        assert_eq!((decide(0, V2), decide(17, V1)), (Ok(()), Ok(())));
        assert_eq!(decide(17, V2), Err(ErrorCode::OutOfOrderSequenceNumber));
    }
}

#[test]
fn a_marker_ends_what_is_below_its_epoch_and_is_recognised_when_it_comes_again() {
    let mut log = led(LogConfig::default());
    assert_eq!(mark(&mut log, abort(7, 1, V2)), Marked::Appended(None));
    let late = log.decide_append(&data(7, 0, 0), origin(V2, true), NOW);
    assert_eq!(late.unwrap_err().code(), ErrorCode::InvalidProducerEpoch);
    assert_eq!(mark(&mut log, abort(7, 1, V2)), Marked::Before(Offset(0)));
    write(&mut log, 7, 1, 0);
    for late in [abort(7, 1, V2), abort(7, 0, V1)] {
        assert_eq!(mark(&mut log, late), Marked::Refused(ErrorCode::InvalidProducerEpoch));
    }
    assert_eq!(mark(&mut log, abort(7, 2, V2)), aborted(7, 1, 2));
    assert_eq!(mark(&mut log, abort(7, 1, V2)), Marked::Before(Offset(2)));
    write(&mut log, 7, 2, 0);
    let commit = Marker { result: TransactionResult::Commit, ..abort(7, 2, V1) };
    assert_eq!(mark(&mut log, commit), Marked::Appended(None));
    assert_eq!(log.producers().first_open(), None);
    assert_eq!(mark(&mut log, abort(-1, 0, V1)), Marked::Refused(ErrorCode::InvalidRequest));
}

#[test]
fn an_old_coordinator_is_fenced_and_an_operator_can_only_abort_what_is_open() {
    let mut log = led(LogConfig::default());
    let by = |epoch| Marker { coordinator_epoch: CoordinatorEpoch(epoch), ..abort(7, 0, V1) };
    mark(&mut log, by(5));
    assert_eq!(mark(&mut log, by(-1)), Marked::Refused(ErrorCode::InvalidTxnState));
    write(&mut log, 7, 0, 0);
    let commit = Marker { result: TransactionResult::Commit, ..by(-1) };
    assert_eq!(mark(&mut log, commit), Marked::Refused(ErrorCode::InvalidRequest));
    assert_eq!(mark(&mut log, by(-1)), aborted(7, 1, 2));
    assert_eq!(mark(&mut log, by(4)), Marked::Refused(ErrorCode::TransactionCoordinatorFenced));
}

#[test]
fn the_last_stable_offset_waits_for_the_commit_of_each_marker_also_after_a_start() {
    let mut log = led(LogConfig::default());
    append(&mut log, batch(1), LEADER, NOW).unwrap();
    write(&mut log, 7, 0, 0);
    write(&mut log, 8, 0, 0);
    mark(&mut log, abort(7, 1, V2));
    write(&mut log, 9, 0, 0);
    mark(&mut log, abort(8, 1, V2));
    for (high_watermark, last_stable) in [0, 1, 1, 1, 2, 2, 4].into_iter().enumerate() {
        assert_eq!(commit(&mut log, high_watermark as i64), last_stable);
        assert_eq!(restarted(&log).offsets().last_stable(), Offset(last_stable));
        assert_eq!(restarted(&log).producers(), log.producers());
    }
    assert_eq!(log.decide_log_start(Offset(6)), Ok(Offset(4)));
}

#[test]
fn very_many_uncommitted_markers_only_delay_readers() {
    let mut log = led(LogConfig::default());
    for id in 0..2_000 {
        write(&mut log, id, 0, 0);
        mark(&mut log, abort(id, 1, V2));
    }
    let mut log = restarted(&log);
    let stable = [1_001, 3_001, 4_000].map(|high_watermark| commit(&mut log, high_watermark));
    assert_eq!(stable, [1_000, 2_046, 4_000]);
}

#[test]
fn a_followers_log_start_may_pass_a_transaction_that_it_holds_open() {
    let mut log = led(LogConfig::default());
    (0..3).for_each(|sequence| write(&mut log, 7, 0, sequence));
    assert_eq!(commit(&mut log, 3), 0);
    log.move_log_start(Offset(2));
    assert_eq!((commit(&mut log, 3), restarted(&log).offsets().last_stable()), (2, Offset(2)));
    assert_eq!(mark(&mut log, abort(7, 1, V2)), aborted(7, 0, 3));
    assert_eq!(commit(&mut log, 4), 4);
}

#[test]
fn a_producer_expires_only_when_its_marker_is_committed() {
    let (mut log, later) = (led(LogConfig::default()), Timestamp(i64::MAX));
    write(&mut log, 7, 0, 0);
    let mut older = log.producers().clone();
    assert_eq!(log.expire_producers(AgreedTime::assumed(later)), 0);
    mark(&mut log, abort(7, 1, V2));
    assert_eq!(log.expire_producers(AgreedTime::assumed(later)), 0);
    commit(&mut log, 2);
    assert_eq!(log.expire_producers(AgreedTime::assumed(later)), 1);

    older.update(log.producers().changed_since(Offset(1), 10).unwrap());
    assert_eq!(older.first_unstable(), None, "an older snapshot does not open it again");
}

#[test]
fn snapshots_have_the_old_version_until_there_is_a_transaction_and_no_damage_panics() {
    let mut log = led(LogConfig::default());
    append(&mut log, batch(1).from(6, 0, 0), LEADER, NOW).unwrap();
    assert_eq!(log.producers().snapshot(Offset(1))[0], 1);
    write(&mut log, 7, 0, 0);
    write(&mut log, 8, 0, 0);
    mark(&mut log, abort(7, 1, V2));
    let bytes = log.producers().snapshot(Offset(4));
    assert_eq!(bytes[0], 2);
    for at in 0..bytes.len() {
        assert!(ProducerStates::restore(&bytes[..at]).is_err(), "cut at {at}");
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        if let Ok((states, log_end)) = ProducerStates::restore(&changed) {
            assert_eq!(states.snapshot(log_end), changed, "byte {at}");
        }
    }
}
