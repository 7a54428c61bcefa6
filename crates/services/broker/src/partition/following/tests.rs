//! A follower's log, with the test playing the leader.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use thalweg_log_core::EpochEnd;
use thalweg_record::stamp;
use thalweg_replication_core::{Timing, Verdict};
use thalweg_types::Acks;

use super::*;
use crate::error::{AppendError, NotLeading};
use crate::fixture::{Fixture, batch, follow, lead};
use crate::replication::log_starts;

const LEADER: NodeId = NodeId(9);

/// Answers the handshake that the partition has for its leader.
fn answer(partition: &Partition, verdict: Verdict) {
    let (handshake, _) = partition.take_for_leader(LEADER);
    let Handshake { leader_epoch, attempt, .. } = handshake.expect("it asks");
    partition.handle_answer(&HandshakeAnswer { leader_epoch, attempt, verdict });
}

fn append(partition: &Partition) -> Result<(), AppendError> {
    let batch = batch(3);
    let produced = crate::fixture::checked(&batch);
    partition.append(batch, &produced, Acks::None, None, None).map(drop)
}

/// I17: the batch that holds the leader's log start is pushed whole.
#[test]
fn a_new_replica_keeps_no_records_that_the_leader_has_deleted() {
    let fixture = Fixture::stepped();
    let partition = fixture.partition();
    follow(&partition, LEADER.0, 1);
    let log_start = Offset(7);
    answer(&partition, Verdict::OutOfRange { log_start });
    partition.make_cut().unwrap();
    answer(&partition, Verdict::Accepted { session: 1, high_watermark: Offset(10), log_start });

    let mut batch = batch(5);
    stamp(&mut batch, Offset(5), LeaderEpoch(1));
    let (end, batches) = (Offset(10), vec![batch.freeze()]);
    let push = ReceivedPush::new(1, LeaderEpoch(1), end, log_start, end, batches).unwrap();
    partition.handle_push(&push).unwrap();

    let offsets = partition.log().offsets();
    assert_eq!((offsets.log_start(), offsets.log_end()), (log_start, Offset(10)));
}

/// Clients with stale metadata keep producing to it, and must not block threads that others need.
#[test]
fn a_former_leader_refuses_producers_while_its_log_is_being_cut() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    append(&partition).unwrap();
    follow(&partition, LEADER.0, 2);
    let end = EpochEnd { epoch: LeaderEpoch(0), end_offset: Offset(0) };
    answer(&partition, Verdict::Diverging { end, log_start: Offset(0) });

    thread::scope(|scope| {
        let cutting = partition.log().inspect(|_| {
            // The cut blocks on the log's lock, which is held here.
            let cutting = scope.spawn(|| partition.make_cut());
            while !partition.cutting.is_locked() {
                thread::yield_now();
            }
            let (tell, told) = mpsc::channel();
            let producer = Arc::clone(&partition);
            thread::spawn(move || tell.send(append(&producer)));
            let answered = told.recv_timeout(Duration::from_secs(20));
            let refused = answered.expect("the producer waits for the cut").unwrap_err();
            let not_leader = NotLeading::NotLeader { leader: LEADER, epoch: LeaderEpoch(2) };
            assert!(matches!(refused, AppendError::NotLeading(error) if error == not_leader));
            cutting
        });
        cutting.join().unwrap().unwrap();
    });
    assert_eq!(partition.log().offsets().log_end(), Offset(0));
}

/// A follower with five committed records, and a push that deletes three of them.
fn told_to_delete(fixture: &Fixture) -> (Arc<Partition>, ReceivedPush) {
    let partition = fixture.partition();
    follow(&partition, LEADER.0, 1);
    let none = Offset(0);
    answer(&partition, Verdict::Accepted { session: 1, high_watermark: none, log_start: none });
    let mut records = batch(5);
    stamp(&mut records, Offset(0), LeaderEpoch(1));
    let push = |log_start, batches| {
        ReceivedPush::new(1, LeaderEpoch(1), Offset(5), Offset(log_start), Offset(5), batches)
            .unwrap()
    };
    partition.handle_push(&push(0, vec![records.freeze()])).unwrap();
    (partition, push(3, Vec::new()))
}

/// Without the flush, a crash would bring the records back, and the replica might lead with them.
#[test]
fn a_deletion_is_told_to_the_leader_once_it_is_flushed() {
    let fixture = Fixture::stepped();
    let (partition, deletion) = told_to_delete(&fixture);
    partition.handle_push(&deletion).unwrap();
    let reported = || partition.take_for_leader(LEADER).1.map(|report| report.log_start);
    assert_eq!(reported(), Some(Offset(0)), "with the records that were appended");

    let moved = fixture.hub.log_starts.take_now();
    assert_eq!(moved.len(), 1);
    log_starts::flush(&moved, &fixture.log_dir).unwrap();

    assert_eq!(reported(), Some(Offset(3)));
    assert!(fixture.hub.log_starts.take_now().is_empty());
}

#[test]
fn a_deletion_that_finds_the_journal_full_is_made_when_there_is_room() {
    let fixture = Fixture::stepped();
    let (partition, deletion) = told_to_delete(&fixture);
    let other = fixture.partition_at(1);
    lead(&other, 1);
    let large = batch(20_000);
    let produced = crate::fixture::checked(&large);
    while other.append(large.clone(), &produced, Acks::None, None, None).is_ok() {}
    fixture.log_dir.step_flush().unwrap();
    // Fill the room that batches leave in the journal with deletions.
    assert!((1..20_000).any(|to| other.log().delete_records(Offset(to)).is_err()));

    partition.handle_push(&deletion).unwrap();
    assert_eq!(partition.log().offsets().log_start(), Offset(0));

    while fixture.log_dir.step_write_behind().unwrap() {}
    thread::sleep(Duration::from_millis(Timing::DEFAULT.retry_ms));
    let deadline = partition.inner.lock().wake_at.expect("it tries again");
    partition.handle_deadline(deadline);
    assert_eq!(partition.log().offsets().log_start(), Offset(3));
}
