//! Commits that name an earlier epoch of their member (KIP-1251).

use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId};

use super::world::{World, beat, join, owning};
use crate::request::{CommitInTransaction, CommitOffsets, PartitionCommit, TopicCommits, TopicRef};
use crate::response::CommittedInTransaction;
use crate::{Request, Response};

const STALE: ErrorCode = ErrorCode::StaleMemberEpoch;

/// Member `a` is in epoch 3. It has kept partition 0 since epoch 1; partition 1 was `b`'s in epoch 2.
fn after_two_rebalances() -> World {
    let mut world = World::new(&[("t", 2)]);
    let t = world.cluster.id("t");
    world.accepted(&join("a", &["t"]));
    world.accepted(&join("b", &["t"]));
    world.accepted(&beat("a", 1));
    world.accepted(&owning(&[(t, &[0])], beat("a", 1)));
    world.accepted(&beat("b", 2));
    assert_eq!(commit(&mut world, 1, 1, 5), STALE);
    world.accepted(&beat("b", -1));
    assert_eq!(world.accepted(&beat("a", 2)).member_epoch.0, 3);
    world
}

fn request(epoch: i32, partition: i32, offset: i64) -> CommitOffsets {
    let partitions = vec![PartitionCommit {
        partition: PartitionIndex(partition),
        offset: Offset(offset),
        leader_epoch: LeaderEpoch::NONE,
        metadata: "".into(),
    }];
    CommitOffsets {
        group: "g".into(),
        member: "a".into(),
        instance: None,
        generation_or_epoch: epoch,
        retention_ms: None,
        knows_consumer_protocol: true,
        topics: vec![TopicCommits { topic: TopicRef::Name("t".into()), partitions }],
    }
}

fn commit(world: &mut World, epoch: i32, partition: i32, offset: i64) -> ErrorCode {
    match world.call(Request::CommitOffsets(request(epoch, partition, offset))).0 {
        Response::CommitOffsets(topics) => topics[0].partitions[0].1,
        other => panic!("{other:?}"),
    }
}

/// The same through a producer whose verification succeeds.
fn commit_in_transaction(world: &mut World, epoch: i32, partition: i32, offset: i64) -> ErrorCode {
    let commit =
        CommitOffsets { knows_consumer_protocol: false, ..request(epoch, partition, offset) };
    let (producer_id, producer_epoch) = (ProducerId(1), ProducerEpoch(0));
    let mut request = CommitInTransaction { producer_id, producer_epoch, guard: None, commit };
    loop {
        match world.call(Request::CommitInTransaction(request.clone())).0 {
            Response::CommitInTransaction(CommittedInTransaction::Unverified(guard)) => {
                assert!(request.guard.replace(guard).is_none(), "verified once");
            }
            Response::CommitInTransaction(CommittedInTransaction::Decided(topics)) => {
                return topics[0].partitions[0].1;
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_commit_in_a_transaction_follows_the_same_rules_with_the_classic_error() {
    let mut world = after_two_rebalances();
    let (ok, illegal) = (ErrorCode::None, ErrorCode::IllegalGeneration);
    let mut by_epoch = |partition| {
        [0, 2, 3, 4].map(|epoch| commit_in_transaction(&mut world, epoch, partition, 5))
    };
    assert_eq!(by_epoch(0), [illegal, ok, ok, illegal]);
    assert_eq!(by_epoch(1), [illegal, illegal, ok, illegal]);
    assert_eq!(
        commit_in_transaction(&mut world, 2, 0, 4),
        illegal,
        "it would undo a pending offset"
    );
    assert_eq!(commit(&mut world, 2, 0, 4), STALE);
    world.accepted(&beat("a", -1));
    assert_eq!(commit_in_transaction(&mut world, 3, 0, 6), ErrorCode::UnknownMemberId);
}

#[test]
fn an_earlier_epoch_counts_for_partitions_kept_since_also_after_a_failover() {
    let mut world = after_two_rebalances();
    let ok = ErrorCode::None;
    for _ in 0..2 {
        let mut by_epoch =
            |partition| [0, 1, 2, 3, 4].map(|epoch| commit(&mut world, epoch, partition, 5));
        assert_eq!(by_epoch(0), [STALE, ok, ok, ok, STALE]);
        assert_eq!(by_epoch(1), [STALE, STALE, STALE, ok, STALE]);
        world.fail_over();
    }
}

#[test]
fn only_the_present_epoch_sets_an_offset_back() {
    let mut world = after_two_rebalances();
    assert_eq!(commit(&mut world, 3, 0, 9), ErrorCode::None);
    assert_eq!(commit(&mut world, 2, 0, 8), STALE);
    assert_eq!(commit(&mut world, 3, 0, 8), ErrorCode::None);
}

#[test]
fn epochs_that_a_compacted_log_has_lost_do_not_count() {
    let mut world = after_two_rebalances();
    world.compact();
    world.fail_over();
    assert_eq!(commit(&mut world, 1, 1, 5), STALE);
    assert_eq!(commit(&mut world, 3, 1, 5), ErrorCode::None);
}

#[test]
fn after_a_running_reset_no_commit_of_a_member_lands_even_without_its_epoch() {
    let mut world = after_two_rebalances();
    assert_eq!(
        commit(&mut world, thalweg_types::coordination::RESETTING_EPOCH, 0, 2),
        ErrorCode::None
    );
    assert_eq!(
        [3, -1].map(|epoch| commit(&mut world, epoch, 0, 9)),
        [ErrorCode::UnknownMemberId; 2]
    );
    assert_eq!(world.refused(&beat("a", 3)), ErrorCode::UnknownMemberId);
    let epoch = world.accepted(&join("a", &["t"])).member_epoch.0;
    assert_eq!(commit(&mut world, 3, 0, 9), STALE);
    assert_eq!(commit(&mut world, epoch, 0, 3), ErrorCode::None);
    world.check_log();

    world.accepted(&beat("a", -1));
    world.pass(60_000);
    assert_eq!(commit(&mut world, -1, 0, 9), ErrorCode::None);
}
