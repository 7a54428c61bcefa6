//! Which partitions count as added, through everything that changes a group or its topics.

mod histories;

use thalweg_client_core::added::{ASKING_EPOCH, MARK};
use thalweg_types::{
    CoordinatorEpoch, ErrorCode, Marker, MemberEpoch, PartitionIndex, ProducerEpoch, ProducerId,
    TopicName, TransactionProtocol, TransactionResult,
};

use crate::request::{
    CommitInTransaction, ConsumerHeartbeat, DeleteOffsets, FetchOffsets, Join, Protocol,
    TopicPartitions, TopicRef,
};
use crate::response::{CommittedInTransaction, FetchedOffset};
use crate::testing::{GROUP, World, commit, join, subscription};
use crate::{Record, Request, Response, record};

const DAY_MS: u64 = 24 * 3_600_000;
const CLEANUP_MS: u64 = 600_000;
const NONE: [i32; 0] = [];

/// The topic `t` has the id 1 and two partitions.
fn world() -> World {
    let mut world = World::new(&[("t", 2), ("other", 1)]);
    world.topics.stores_first_uses = true;
    world.reload();
    world
}

fn grow(world: &mut World, partitions: i32) {
    world.change_topics(|topics| topics.set("t", 1, partitions));
}

fn partitions(topic: &str, indexes: impl IntoIterator<Item = i32>) -> Vec<TopicPartitions> {
    let partitions = indexes.into_iter().map(PartitionIndex).collect();
    vec![TopicPartitions { topic: TopicRef::Name(topic.into()), partitions }]
}

fn fetch(
    world: &mut World,
    member_epoch: MemberEpoch,
    topics: Option<Vec<TopicPartitions>>,
) -> Vec<FetchedOffset> {
    let fetch = FetchOffsets {
        group: GROUP.into(),
        member: None,
        member_epoch,
        topics,
        require_stable: true,
    };
    match world.ask(Request::FetchOffsets(fetch)) {
        Response::FetchOffsets(it) => it.topics.into_iter().flat_map(|it| it.partitions).collect(),
        other => panic!("{other:?}"),
    }
}

fn marked(world: &mut World, topics: Option<Vec<TopicPartitions>>) -> Vec<i32> {
    let fetched = fetch(world, ASKING_EPOCH, topics).into_iter();
    fetched.filter(|it| it.leader_epoch == MARK).map(|it| it.partition.0).collect()
}

/// The added partitions without an offset, as a gateway learns of them.
fn added(world: &mut World) -> Vec<i32> {
    marked(world, None)
}

/// What a Kafka client gets for the first partitions of `t`.
fn offsets(world: &mut World, count: i32) -> Vec<i64> {
    let fetched = fetch(world, MemberEpoch::NONE, Some(partitions("t", 0..count)));
    assert!(fetched.iter().all(|it| it.leader_epoch != MARK));
    fetched.iter().map(|it| it.offset.0).collect()
}

fn commit_in(world: &mut World, topic: &str, partition: i32, offset: i64) {
    world.ask(Request::CommitOffsets(commit("", -1, topic, partition, offset)));
}

fn delete(world: &mut World, indexes: impl IntoIterator<Item = i32>) {
    let topics = partitions("t", indexes);
    world.ask(Request::DeleteOffsets(DeleteOffsets { group: GROUP.into(), topics }));
}

/// A member of the consumer protocol joins with the epoch 0, and leaves with -1.
fn heartbeat(world: &mut World, epoch: i32, names: &[&str], pattern: Option<&str>) {
    let heartbeat = ConsumerHeartbeat {
        group: GROUP.into(),
        member: "member".into(),
        member_epoch: MemberEpoch(epoch),
        instance: None,
        rack: None,
        rebalance_timeout_ms: Some(60_000),
        subscribed_names: Some(names.iter().map(|it| TopicName::new(it).unwrap()).collect()),
        subscribed_regex: pattern.map(Into::into),
        server_assignor: None,
        owned: Some(Vec::new()),
        requires_client_made_id: true,
    };
    let Response::ConsumerHeartbeat(answer) = world.ask(Request::ConsumerHeartbeat(heartbeat))
    else {
        panic!("not an answer to a heartbeat")
    };
    assert_eq!(answer.error, ErrorCode::None, "{answer:?}");
}

/// The number of first uses that compaction would keep.
fn stored(world: &World) -> usize {
    let last: std::collections::BTreeMap<_, _> = world.log.iter().cloned().collect();
    let records = last.iter().map(|(key, value)| record::decode(key, value.as_ref()).unwrap());
    records.filter(|it| matches!(it, Some(Record::FirstUse(_, _, Some(_))))).count()
}

#[test]
fn a_classic_group_that_has_never_committed_knows_added_partitions_after_a_failover() {
    let mut world = world();
    world.stable(1);
    grow(&mut world, 4);
    world.reload();
    assert_eq!(added(&mut world), [2, 3]);
}

#[test]
fn a_later_subscription_or_commit_does_not_raise_the_count() {
    let mut world = world();
    heartbeat(&mut world, 0, &["t"], None);
    heartbeat(&mut world, -1, &[], None);
    grow(&mut world, 4);
    commit_in(&mut world, "t", 3, 9);
    heartbeat(&mut world, 0, &["t"], None);
    assert_eq!(added(&mut world), [2]);
}

#[test]
fn an_old_quiet_partition_is_not_added() {
    let mut world = world();
    commit_in(&mut world, "t", 0, 5);
    assert_eq!(marked(&mut world, Some(partitions("t", 0..2))), NONE);
}

#[test]
fn a_partition_that_the_coordinator_has_not_seen_yet_is_added() {
    let mut world = world();
    commit_in(&mut world, "t", 0, 5);
    assert_eq!(marked(&mut world, Some(partitions("t", 0..3))), [2]);
}

#[test]
fn kafka_clients_get_offset_0_only_with_the_config_and_gateways_never() {
    let mut world = world();
    commit_in(&mut world, "t", 0, 5);
    grow(&mut world, 3);
    assert_eq!(offsets(&mut world, 3), [5, -1, -1]);
    assert_eq!(fetch(&mut world, MemberEpoch::NONE, None).len(), 1);
    world.topics.reads_added_partitions = true;
    assert_eq!(offsets(&mut world, 4), [5, -1, 0, -1], "the last partition does not exist");
    let all = |world: &mut World, epoch| -> Vec<_> {
        fetch(world, epoch, None).iter().map(|it| (it.partition.0, it.offset.0)).collect()
    };
    assert_eq!(all(&mut world, MemberEpoch::NONE), [(0, 5), (2, 0)]);
    assert_eq!(all(&mut world, ASKING_EPOCH), [(0, 5), (2, -1)]);
}

#[test]
fn a_negative_commit_asks_for_the_reset_policy() {
    let mut world = world();
    commit_in(&mut world, "t", 0, 5);
    grow(&mut world, 3);
    commit_in(&mut world, "t", 2, -1);
    assert_eq!(added(&mut world), NONE);
}

#[test]
fn quiet_groups_of_an_earlier_release_get_their_first_uses_when_they_are_loaded() {
    let mut world = World::new(&[("t", 2), ("other", 1)]);
    commit_in(&mut world, "other", 0, 5);
    let member = world.stable(1).remove(0);
    world.keep(&member, 2 * CLEANUP_MS);
    assert_eq!(stored(&world), 0);
    world.topics.stores_first_uses = true;
    world.reload();
    world.pass(0);
    assert_eq!(stored(&world), 2);
    grow(&mut world, 3);
    assert_eq!(added(&mut world), [2]);
}

#[test]
fn a_topic_that_begins_to_match_a_pattern_is_first_used_with_all_its_partitions() {
    let mut world = world();
    heartbeat(&mut world, 0, &[], Some("new.*"));
    world.change_topics(|topics| topics.set("new", 7, 2));
    heartbeat(&mut world, 0, &[], Some("new.*"));
    world.change_topics(|topics| topics.set("new", 7, 3));
    assert_eq!(marked(&mut world, Some(partitions("new", 0..3))), [2]);
}

#[test]
fn the_count_survives_changes_of_the_protocol() {
    let mut world = world();
    // A conversion reads the whole subscription, and the fixture's has the fields of version 1.
    let metadata = [&[0, 1], &subscription(&["t"])[2..]].concat().into();
    let protocols = vec![Protocol { name: "range".into(), metadata }];
    let token =
        world.call(Request::Join(Join { protocols, requires_known_member: false, ..join("") }));
    world.pass(3_000);
    let joined = world.joined(token);
    world.sync(&joined, &[]);
    grow(&mut world, 3);
    heartbeat(&mut world, 0, &["t"], None);
    assert_eq!((world.state(), added(&mut world)), ("Dead", vec![2]), "it is not classic now");
    heartbeat(&mut world, -1, &[], None);
    assert_ne!(world.state(), "Dead");
    world.reload();
    assert_eq!(added(&mut world), [2]);
}

#[test]
fn a_transaction_is_a_use_when_it_commits_and_makes_an_added_partition_unstable_before() {
    let mut world = world();
    let transact = |world: &mut World, epoch, partition| {
        let mut request = CommitInTransaction {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(epoch),
            guard: None,
            commit: commit("", -1, "t", partition, 5),
        };
        while let Response::CommitInTransaction(CommittedInTransaction::Unverified(guard)) =
            world.ask(Request::CommitInTransaction(request.clone()))
        {
            request.guard = Some(guard);
        }
    };
    let end = |world: &mut World, epoch, result| {
        world.ask(Request::WriteMarker(Marker {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(epoch),
            coordinator_epoch: CoordinatorEpoch(1),
            result,
            protocol: TransactionProtocol::V2,
        }));
    };
    transact(&mut world, 0, 0);
    end(&mut world, 1, TransactionResult::Commit);
    grow(&mut world, 3);
    transact(&mut world, 1, 2);
    assert_eq!(added(&mut world), NONE);
    assert_eq!(marked(&mut world, Some(partitions("t", [2]))), NONE);
    end(&mut world, 2, TransactionResult::Abort);
    assert_eq!(added(&mut world), [2]);
}

#[test]
fn a_deleted_offset_leaves_only_its_own_partition_to_the_reset_policy() {
    let mut world = world();
    commit_in(&mut world, "t", 0, 5);
    grow(&mut world, 5);
    commit_in(&mut world, "t", 2, 9);
    delete(&mut world, [2, 4]);
    world.reload();
    assert_eq!(added(&mut world), [3]);
}

#[test]
fn the_count_goes_with_the_last_offset_of_its_topic_and_with_its_group() {
    let mut world = world();
    commit_in(&mut world, "t", 0, 5);
    commit_in(&mut world, "other", 0, 5);
    grow(&mut world, 3);
    delete(&mut world, [0]);
    assert_eq!((added(&mut world), stored(&world)), (vec![], 1));
    world.ask(Request::DeleteGroups(vec![GROUP.into()]));
    assert_eq!(stored(&world), 0);
}

#[test]
fn an_added_partition_whose_offset_has_expired_is_not_read_again() {
    let mut world = world();
    commit_in(&mut world, "t", 0, 5);
    grow(&mut world, 4);
    commit_in(&mut world, "t", 2, 9);
    world.pass(6 * DAY_MS);
    commit_in(&mut world, "t", 0, 6);
    world.pass(2 * DAY_MS);
    assert_eq!((offsets(&mut world, 3), added(&mut world)), (vec![6, -1, -1], vec![3]));
    world.pass(6 * DAY_MS);
    assert_eq!(stored(&world), 0);
}

#[test]
fn a_stopped_group_keeps_the_count_of_a_quiet_topic_until_it_expires() {
    let mut world = world();
    commit_in(&mut world, "other", 0, 5);
    heartbeat(&mut world, 0, &["t", "other"], None);
    heartbeat(&mut world, -1, &[], None);
    world.pass(DAY_MS);
    grow(&mut world, 3);
    assert_eq!(added(&mut world), [2]);
    world.pass(7 * DAY_MS);
    assert_eq!(stored(&world), 0);
}

#[test]
fn the_count_follows_its_topic_through_the_trash_to_another_name() {
    let mut world = world();
    commit_in(&mut world, "t", 0, 5);
    grow(&mut world, 3);
    world.change_topics(|topics| topics.trash("t"));
    world.pass(3 * CLEANUP_MS);
    assert_eq!(added(&mut world), NONE);
    world.change_topics(|topics| {
        topics.restore(1, "back");
        topics.set("back", 1, 3);
    });
    world.pass(CLEANUP_MS);
    assert_eq!(marked(&mut world, Some(partitions("back", 0..3))), [2]);
}

#[test]
fn a_topic_that_is_created_again_starts_anew_and_the_old_count_is_removed() {
    let mut world = world();
    commit_in(&mut world, "other", 0, 5);
    commit_in(&mut world, "t", 0, 5);
    world.change_topics(|topics| topics.set("t", 9, 4));
    assert_eq!(marked(&mut world, Some(partitions("t", 0..4))), NONE);
    commit_in(&mut world, "t", 0, 1);
    world.pass(CLEANUP_MS);
    assert_eq!(stored(&world), 3, "this node's metadata may be old");
    world.pass(CLEANUP_MS);
    assert_eq!((added(&mut world), stored(&world)), (vec![], 2));
}

#[test]
fn a_deletion_that_breaks_off_never_replays_an_added_partition() {
    let deletions: [fn(&mut World); 3] = [
        |world| delete(world, [2]),
        |world| delete(world, 0..3),
        |world| drop(world.ask(Request::DeleteGroups(vec![GROUP.into()]))),
    ];
    for deletion in deletions {
        let mut world = world();
        commit_in(&mut world, "t", 0, 5);
        grow(&mut world, 3);
        commit_in(&mut world, "t", 2, 9);
        let before = world.log.len();
        deletion(&mut world);
        while world.log.len() > before {
            world.reload();
            assert_eq!(added(&mut world), NONE);
            world.log.pop();
        }
    }
}
