//! When producers and readers are woken, over a real log that the test flushes itself.

use std::sync::Arc;
use std::time::Duration;

use thalweg_replication_core::Partition as Registration;
use thalweg_types::{Acks, LeaderEpoch, NodeId, Offset};

use super::*;
use crate::fixture::{Fixture, batch, checked, follow, lead, led_by, take_over};

fn append(partition: &Partition, records: usize, acks: Acks) -> Result<Pending, AppendError> {
    let batch = batch(records);
    let produced = checked(&batch);
    partition.append(batch, &produced, acks, None, None)
}

#[tokio::test]
async fn an_append_is_acknowledged_when_its_flush_is_done() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();

    let pending = append(&partition, 3, Acks::All).unwrap();
    assert_eq!(partition.log().offsets().high_watermark(), Offset(0), "nothing is flushed yet");
    let waiting = tokio::spawn(pending.acknowledged());
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());

    assert!(fixture.log_dir.step_flush().unwrap());

    let appended = waiting.await.unwrap().unwrap();
    assert_eq!((appended.base_offset, appended.last_offset), (Offset(0), Offset(2)));
    assert_eq!(partition.log().offsets().high_watermark(), Offset(3));
}

#[tokio::test]
async fn acks_of_the_leader_alone_wait_for_its_flush_too() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();

    let waiting = tokio::spawn(append(&partition, 1, Acks::Leader).unwrap().acknowledged());
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());

    fixture.log_dir.step_flush().unwrap();
    assert!(waiting.await.unwrap().is_ok());
}

/// R11: another replica may lead by now, and lack the records.
#[tokio::test]
async fn a_leader_in_doubt_does_not_acknowledge_alone_until_its_lease_is_renewed() {
    let fixture = Fixture::stepped().in_doubt();
    let partition = fixture.partition();
    let both = vec![NodeId(1), NodeId(9)];
    take_over(&partition, &Registration { replicas: both.clone(), isr: both, ..led_by(1, 1) });
    let waiting = tokio::spawn(append(&partition, 1, Acks::Leader).unwrap().acknowledged());
    fixture.log_dir.step_flush().unwrap();
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());
    assert!(!partition.view(LeaderEpoch::NONE).unwrap().is_current());

    partition.hub.lease.confirm(Moment(u64::MAX / 2));
    let next_look = partition.hub.deadlines.first().unwrap();
    partition.handle_deadline(next_look);
    assert!(waiting.await.unwrap().is_ok());
}

/// ADR 9: committed records stay committed under any leader.
#[tokio::test]
async fn a_leader_in_doubt_acknowledges_what_is_committed_to_those_who_wait_for_it_alone() {
    let fixture = Fixture::stepped().in_doubt();
    let partition = fixture.partition();
    let both = vec![NodeId(1), NodeId(9)];
    let registration = Registration { replicas: both, isr: vec![NodeId(1)], ..led_by(1, 1) };
    take_over(&partition, &registration);
    let waiting = tokio::spawn(append(&partition, 1, Acks::Leader).unwrap().acknowledged());
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());

    fixture.log_dir.step_flush().unwrap();
    assert_eq!(partition.log().offsets().high_watermark(), Offset(1));
    assert!(waiting.await.unwrap().is_ok());
}

#[tokio::test]
async fn losing_in_sync_replicas_fails_only_those_who_wait_for_them() {
    let fixture = Fixture::stepped();
    let partition = fixture.partition();
    let both = vec![NodeId(1), NodeId(9)];
    let registration =
        Registration { replicas: both.clone(), isr: both, min_isr: 2, ..led_by(1, 1) };
    take_over(&partition, &registration);
    let replicated = append(&partition, 1, Acks::All).unwrap();
    let alone = tokio::spawn(append(&partition, 1, Acks::Leader).unwrap().acknowledged());

    let partition_epoch = PartitionEpoch(2);
    take_over(&partition, &Registration { isr: vec![NodeId(1)], partition_epoch, ..registration });
    assert_eq!(replicated.acknowledged().await, Err(AckError::NotEnoughReplicas));
    tokio::task::yield_now().await;
    assert!(!alone.is_finished());

    fixture.log_dir.step_flush().unwrap();
    assert!(alone.await.unwrap().is_ok());
}

#[tokio::test]
async fn losing_the_leadership_leaves_waiting_producers_an_unknown_outcome() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    let pending = append(&partition, 1, Acks::All).unwrap();

    follow(&partition, 9, 7);

    assert_eq!(pending.acknowledged().await, Err(AckError::LeadershipLost));
    let refused = append(&partition, 1, Acks::All).unwrap_err();
    assert!(matches!(
        refused,
        AppendError::NotLeading(NotLeading::NotLeader { leader: NodeId(9), epoch: LeaderEpoch(7) })
    ));
}

#[tokio::test]
async fn too_few_in_sync_replicas_refuse_acks_of_all_and_append_nothing() {
    let fixture = Fixture::stepped();
    let partition = fixture.partition();
    take_over(&partition, &replication::Partition { min_isr: 2, ..led_by(1, 1) });

    let refused = append(&partition, 1, Acks::All).unwrap_err();

    assert!(matches!(refused, AppendError::NotEnoughReplicas { in_sync: 1, required: 2 }));
    assert_eq!(partition.log().offsets().log_end(), Offset(0));
}

#[tokio::test]
async fn with_too_few_in_sync_replicas_nothing_is_committed() {
    let fixture = Fixture::stepped();
    let partition = fixture.partition();
    take_over(&partition, &replication::Partition { min_isr: 2, ..led_by(1, 1) });

    append(&partition, 1, Acks::Leader).unwrap();
    fixture.log_dir.step_flush().unwrap();

    assert_eq!(partition.log().offsets().high_watermark(), Offset(0));
}

#[tokio::test]
async fn an_older_leadership_changes_nothing() {
    let fixture = Fixture::stepped();
    let partition = fixture.partition();
    lead(&partition, 5);

    lead(&partition, 4);
    follow(&partition, 9, 4);

    assert_eq!(partition.view(LeaderEpoch::NONE).unwrap().epoch, LeaderEpoch(5));
}

#[tokio::test]
async fn readers_of_other_epochs_are_told_which_way_they_are_wrong() {
    let fixture = Fixture::stepped();
    let partition = fixture.partition();
    lead(&partition, 5);

    let wrong = |epoch| partition.view(LeaderEpoch(epoch)).unwrap_err().code();
    assert_eq!(wrong(4), thalweg_types::ErrorCode::FencedLeaderEpoch);
    assert_eq!(wrong(6), thalweg_types::ErrorCode::UnknownLeaderEpoch);
    assert!(partition.view(LeaderEpoch(5)).is_ok());
}

#[tokio::test]
async fn a_retried_batch_is_acknowledged_with_the_original_offsets_and_not_before_it() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    let batch = crate::fixture::idempotent_batch(7, 0, 2);
    let produced = checked(&batch);
    partition.append(batch.clone(), &produced, Acks::All, None, None).unwrap();

    let retried = partition.append(batch, &produced, Acks::All, None, None).unwrap();
    assert!(retried.appended.duplicate);
    let waiting = tokio::spawn(retried.acknowledged());
    tokio::time::sleep(Duration::from_millis(5)).await;
    assert!(!waiting.is_finished(), "the original is not flushed yet");

    fixture.log_dir.step_flush().unwrap();
    let appended = waiting.await.unwrap().unwrap();
    assert_eq!(appended.base_offset, Offset(0));
    assert_eq!(partition.log().offsets().log_end(), Offset(2));
}

#[tokio::test]
async fn a_reader_is_told_of_what_is_committed_and_not_of_what_is_only_appended() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    let reader = Arc::new(Notify::new());
    partition.notify_on_change(Arc::clone(&reader));
    let told = |wait| {
        let reader = Arc::clone(&reader);
        async move { tokio::time::timeout(wait, reader.notified()).await.is_ok() }
    };

    append(&partition, 1, Acks::All).unwrap();
    assert!(!told(Duration::from_millis(5)).await);

    fixture.log_dir.step_flush().unwrap();
    assert!(told(Duration::from_secs(5)).await);
}
