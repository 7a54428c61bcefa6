//! Commits that name an earlier epoch of their member (KIP-1251).

use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};

use super::world::{World, beat, join, owning};
use crate::request::{CommitOffsets, PartitionCommit, TopicCommits, TopicRef};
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

fn commit(world: &mut World, epoch: i32, partition: i32, offset: i64) -> ErrorCode {
    let partitions = vec![PartitionCommit {
        partition: PartitionIndex(partition),
        offset: Offset(offset),
        leader_epoch: LeaderEpoch::NONE,
        metadata: "".into(),
    }];
    let request = CommitOffsets {
        group: "g".into(),
        member: "a".into(),
        instance: None,
        generation_or_epoch: epoch,
        retention_ms: None,
        knows_consumer_protocol: true,
        topics: vec![TopicCommits { topic: TopicRef::Name("t".into()), partitions }],
    };
    match world.call(Request::CommitOffsets(request)).0 {
        Response::CommitOffsets(topics) => topics[0].partitions[0].1,
        other => panic!("{other:?}"),
    }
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
