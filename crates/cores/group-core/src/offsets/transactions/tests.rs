//! Offsets in transactions: guards, markers, members and what removes them.

mod histories;

use thalweg_types::TransactionProtocol::{V1, V2};
use thalweg_types::TransactionResult::{self, Abort, Commit};
use thalweg_types::{
    CoordinatorEpoch, ErrorCode, Marker, MemberEpoch, PartitionIndex, ProducerEpoch, ProducerId,
};

use crate::request::{
    CommitInTransaction, CommitOffsets, DeleteOffsets, FetchOffsets, TopicPartitions, TopicRef,
};
use crate::response::CommittedInTransaction::{self, Decided, Unverified};
use crate::testing::{GROUP, World, commit};
use crate::{GroupConfig, Guard, Request, Response};

const OK: ErrorCode = ErrorCode::None;
const UNSTABLE: Result<i64, ErrorCode> = Err(ErrorCode::UnstableOffsetCommit);
const DAY_MS: u64 = 24 * 3_600_000;

/// A producer id and epoch.
type Producer = (i64, i16);

const PRODUCER: Producer = (7, 3);

fn send(
    world: &mut World,
    (id, epoch): Producer,
    guard: Option<Guard>,
    commit: CommitOffsets,
) -> CommittedInTransaction {
    let (producer_id, producer_epoch) = (ProducerId(id), ProducerEpoch(epoch));
    let request = CommitInTransaction { producer_id, producer_epoch, guard, commit };
    match world.ask(Request::CommitInTransaction(request)) {
        Response::CommitInTransaction(answer) => answer,
        other => panic!("{other:?}"),
    }
}

fn guard_of(world: &mut World, producer: Producer, guard: Option<Guard>) -> Guard {
    match send(world, producer, guard, offset(0, 1)) {
        Unverified(guard) => guard,
        other => panic!("{other:?}"),
    }
}

/// A commit whose verification succeeds.
fn pend(world: &mut World, producer: Producer, commit: CommitOffsets) -> ErrorCode {
    let answer = match send(world, producer, None, commit.clone()) {
        Unverified(guard) => send(world, producer, Some(guard), commit),
        decided => decided,
    };
    match answer {
        Decided(topics) => topics[0].partitions[0].1,
        other => panic!("{other:?}"),
    }
}

fn offset(partition: i32, offset: i64) -> CommitOffsets {
    commit("", -1, "t", partition, offset)
}

/// The marker of the second protocol that ends the producer's transaction.
fn marker((id, epoch): Producer, result: TransactionResult) -> Marker {
    Marker {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch + 1),
        coordinator_epoch: CoordinatorEpoch(1),
        result,
        protocol: V2,
    }
}

fn old_marker(producer: Producer, coordinator_epoch: i32) -> Marker {
    Marker {
        producer_epoch: ProducerEpoch(producer.1),
        coordinator_epoch: CoordinatorEpoch(coordinator_epoch),
        protocol: V1,
        ..marker(producer, Commit)
    }
}

fn mark(world: &mut World, marker: Marker) -> ErrorCode {
    match world.ask(Request::WriteMarker(marker)) {
        Response::WriteMarker(error) => error,
        other => panic!("{other:?}"),
    }
}

fn named(partition: i32) -> Vec<TopicPartitions> {
    let partitions = vec![PartitionIndex(partition)];
    vec![TopicPartitions { topic: TopicRef::Name("t".into()), partitions }]
}

fn fetch(
    world: &mut World,
    topics: Option<Vec<TopicPartitions>>,
    require_stable: bool,
) -> Vec<Result<i64, ErrorCode>> {
    let (group, member_epoch) = (GROUP.into(), MemberEpoch::NONE);
    let fetch = FetchOffsets { group, member: None, member_epoch, topics, require_stable };
    let Response::FetchOffsets(fetched) = world.ask(Request::FetchOffsets(fetch)) else { panic!() };
    let partitions = fetched.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|it| if it.error == OK { Ok(it.offset.0) } else { Err(it.error) }).collect()
}

fn stable(world: &mut World, partition: i32) -> Result<i64, ErrorCode> {
    fetch(world, Some(named(partition)), true)[0]
}

#[test]
fn pending_offsets_are_unstable_until_their_marker() {
    for (result, after) in [(Commit, [Ok(20), Ok(30)]), (Abort, [Ok(10), Ok(-1)])] {
        let mut world = World::new(&[("t", 3)]);
        world.commit("", -1, "t", 10);
        assert_eq!(pend(&mut world, PRODUCER, offset(0, 20)), OK);
        let second = send(&mut world, PRODUCER, None, offset(1, 30));
        assert!(matches!(second, Decided(_)), "one verification per transaction");
        world.reload();
        assert_eq!([0, 1, 2].map(|it| stable(&mut world, it)), [UNSTABLE, UNSTABLE, Ok(-1)]);
        assert_eq!(fetch(&mut world, None, true), [UNSTABLE, UNSTABLE]);
        assert_eq!(fetch(&mut world, None, false), [Ok(10)]);
        assert_eq!(world.groups.counts().pending_offsets, 2);
        for _ in 0..2 {
            assert_eq!(mark(&mut world, marker(PRODUCER, result)), OK);
            assert_eq!([0, 1].map(|it| stable(&mut world, it)), after);
            world.reload();
        }
    }
}

#[test]
fn kafka_14884_offsets_that_were_verified_before_a_marker_are_verified_again() {
    let mut world = World::new(&[("t", 1)]);
    let first = guard_of(&mut world, PRODUCER, None);
    assert_eq!(guard_of(&mut world, PRODUCER, None), first, "calls share a verification");
    assert_eq!(mark(&mut world, marker(PRODUCER, Abort)), OK);
    let second = guard_of(&mut world, PRODUCER, Some(first));
    assert_eq!(
        guard_of(&mut world, PRODUCER, Some(first)),
        second,
        "a new guard is not the old one"
    );
    guard_of(&mut world, (7, 4), Some(second));
    world.reload();
    guard_of(&mut world, PRODUCER, Some(second));
    assert!(world.log.is_empty());
}

#[test]
fn a_marker_removes_only_the_guards_of_epochs_that_it_ends() {
    let mut world = World::new(&[("t", 1)]);
    let next = (7, 4);
    let guard = guard_of(&mut world, next, None);
    mark(&mut world, marker(PRODUCER, Commit));
    assert_eq!(guard_of(&mut world, next, None), guard);
    mark(&mut world, old_marker(next, 1));
    assert_ne!(guard_of(&mut world, next, Some(guard)), guard);
}

#[test]
fn a_late_marker_or_commit_does_not_touch_the_next_transaction() {
    let mut world = World::new(&[("t", 1)]);
    pend(&mut world, (7, 4), offset(0, 20));
    for late in [marker(PRODUCER, Commit), marker((7, 1), Abort), old_marker(PRODUCER, 1)] {
        assert_eq!(mark(&mut world, late), ErrorCode::InvalidProducerEpoch);
    }
    assert_eq!(pend(&mut world, PRODUCER, offset(0, 5)), ErrorCode::InvalidProducerEpoch);
    assert_eq!(world.log.len(), 1);
}

#[test]
fn a_replaced_coordinator_does_not_end_the_next_transaction_of_the_first_protocol() {
    let mut world = World::new(&[("t", 1)]);
    pend(&mut world, PRODUCER, offset(0, 10));
    assert_eq!(mark(&mut world, old_marker(PRODUCER, 5)), OK);
    world.reload();
    pend(&mut world, PRODUCER, offset(0, 20));
    assert_eq!(mark(&mut world, old_marker(PRODUCER, 4)), ErrorCode::TransactionCoordinatorFenced);
    assert_eq!(stable(&mut world, 0), UNSTABLE);
    assert_eq!(
        mark(&mut world, Marker { result: Abort, ..old_marker(PRODUCER, -1) }),
        OK,
        "operator"
    );
    assert_eq!(stable(&mut world, 0), Ok(10));
    let stored = world.log.len();
    assert_eq!((mark(&mut world, old_marker(PRODUCER, 5)), world.log.len()), (OK, stored));
    world.pass(2 * DAY_MS);
    world.reload();
    assert_eq!(mark(&mut world, old_marker(PRODUCER, 4)), OK, "the author is forgotten");
}

#[test]
fn offsets_of_a_transaction_that_its_coordinator_has_lost_are_never_committed() {
    let mut world = World::new(&[("t", 2)]);
    pend(&mut world, PRODUCER, offset(0, 10));
    pend(&mut world, (7, 4), offset(1, 20));
    mark(&mut world, marker((7, 4), Commit));
    assert_eq!([0, 1].map(|it| stable(&mut world, it)), [Ok(-1), Ok(20)]);
}

#[test]
fn a_plain_commit_after_a_pending_one_stays() {
    let mut world = World::new(&[("t", 1)]);
    pend(&mut world, PRODUCER, offset(0, 20));
    world.commit("", -1, "t", 15);
    world.reload();
    mark(&mut world, marker(PRODUCER, Commit));
    assert_eq!(stable(&mut world, 0), Ok(15));
}

#[test]
fn a_half_written_commit_takes_no_more_offsets_and_is_finished_by_its_marker() {
    for kept in 0..4 {
        let mut world = World::new(&[("t", 2)]);
        pend(&mut world, PRODUCER, offset(0, 10));
        pend(&mut world, PRODUCER, offset(1, 20));
        mark(&mut world, marker(PRODUCER, Commit));
        assert_eq!(world.log.len(), 6);
        world.log.truncate(2 + kept);
        world.reload();
        assert_eq!(stable(&mut world, 1), UNSTABLE);
        guard_of(&mut world, PRODUCER, None);
        mark(&mut world, marker(PRODUCER, Commit));
        assert_eq!([0, 1].map(|it| stable(&mut world, it)), [Ok(10), Ok(20)]);
    }
}

#[test]
fn a_classic_group_checks_member_and_generation_if_they_are_named() {
    let mut world = World::new(&[("t", 1)]);
    assert_eq!(pend(&mut world, PRODUCER, commit("a", 1, "t", 0, 1)), ErrorCode::IllegalGeneration);
    let joined = world.stable(1).remove(0);
    let (member, generation) = (joined.member.as_str(), joined.generation.0);
    for (member, generation, expected) in [
        (member, generation, OK),
        ("", -1, OK),
        (member, generation - 1, ErrorCode::IllegalGeneration),
        (member, -1, ErrorCode::IllegalGeneration),
        ("stranger", generation, ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(pend(&mut world, PRODUCER, commit(member, generation, "t", 0, 1)), expected);
    }
}

#[test]
fn a_member_that_leaves_during_the_verification_is_refused() {
    let mut world = World::new(&[("t", 1)]);
    let joined = world.stable(1).remove(0);
    let guard = guard_of(&mut world, PRODUCER, None);
    world.leave(joined.member.as_str(), None);
    let commit = commit(joined.member.as_str(), joined.generation.0, "t", 0, 1);
    let refused = Decided(commit.refused(ErrorCode::UnknownMemberId));
    assert_eq!(send(&mut world, PRODUCER, Some(guard), commit), refused);
}

#[test]
fn nothing_expires_under_a_pending_offset() {
    let mut world = World::new(&[("t", 1)]);
    let joined = world.stable(1).remove(0);
    world.commit(joined.member.as_str(), joined.generation.0, "t", 10);
    world.leave(joined.member.as_str(), None);
    pend(&mut world, PRODUCER, offset(0, 20));
    world.pass(8 * DAY_MS);
    assert_eq!(world.groups.counts().groups, 1);
    mark(&mut world, marker(PRODUCER, Abort));
    assert_eq!(stable(&mut world, 0), Ok(10));
    world.pass(DAY_MS);
    assert_eq!((stable(&mut world, 0), world.groups.counts().groups), (Ok(-1), 0));
}

#[test]
fn no_marker_brings_back_what_was_deleted() {
    let deletions: [fn(&mut World); 4] = [
        |world| drop(world.ask(Request::DeleteGroups(vec![GROUP.into()]))),
        |world| {
            world.ask(Request::DeleteOffsets(DeleteOffsets {
                group: GROUP.into(),
                topics: named(0),
            }));
        },
        |world| world.change_topics(|topics| topics.remove("t")),
        |world| world.change_topics(|topics| topics.set("t", 99, 1)),
    ];
    for delete in deletions {
        let mut world = World::new(&[("t", 1)]);
        pend(&mut world, PRODUCER, offset(0, 20));
        world.reload();
        assert_eq!(world.state(), "Empty");
        delete(&mut world);
        world.reload();
        mark(&mut world, marker(PRODUCER, Commit));
        assert_eq!((world.groups.counts().offsets, world.state()), (0, "Dead"));
    }
}

#[test]
fn a_topic_that_older_metadata_lacks_keeps_its_pending_offsets() {
    let mut world = World::new(&[("t", 1)]);
    pend(&mut world, PRODUCER, offset(0, 20));
    world.topics.remove("t");
    world.reload();
    mark(&mut world, marker(PRODUCER, Commit));
    world.change_topics(|topics| topics.set("t", 1, 1));
    assert_eq!(stable(&mut world, 0), Ok(20));
}

#[test]
fn pending_offsets_guards_and_authors_are_bounded() {
    let config = GroupConfig {
        call_partitions_max: 2,
        pending_offsets_max: 3,
        producers_max: 2,
        ..GroupConfig::default()
    };
    let mut world = World::with_config(&[("t", 4)], config);
    let own = [0, 1, 2, 1].map(|it| pend(&mut world, PRODUCER, offset(it, 1)));
    assert_eq!(own, [OK, OK, ErrorCode::InvalidCommitOffsetSize, OK]);
    let other = [0, 1].map(|it| pend(&mut world, (8, 0), offset(it, 1)));
    assert_eq!(other, [OK, ErrorCode::CoordinatorNotAvailable]);
    let guards = [20, 21, 22].map(|id| guard_of(&mut world, (id, 0), None));
    assert_ne!(guard_of(&mut world, (20, 0), Some(guards[0])), guards[0]);
    for id in [20, 21, 22] {
        mark(&mut world, old_marker((id, 0), 5));
    }
    let late = [22, 20].map(|id| mark(&mut world, old_marker((id, 0), 4)));
    assert_eq!(late, [ErrorCode::TransactionCoordinatorFenced, OK]);
}

#[test]
fn bad_producers_and_partitions_store_nothing() {
    let mut world = World::new(&[("t", 1)]);
    assert_eq!(pend(&mut world, (-1, 0), offset(0, 1)), ErrorCode::InvalidProducerIdMapping);
    assert_eq!(pend(&mut world, (7, -1), offset(0, 1)), ErrorCode::InvalidProducerEpoch);
    assert_eq!(pend(&mut world, PRODUCER, offset(1, 1)), ErrorCode::UnknownTopicOrPartition);
    assert!(world.log.is_empty());
}

#[test]
fn the_stored_bytes_do_not_change() {
    let mut world = World::new(&[("t", 1)]);
    pend(&mut world, PRODUCER, offset(0, 20));
    mark(&mut world, old_marker(PRODUCER, 5));
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let stored =
        world.log[..2].iter().flat_map(|(key, value)| [hex(key), hex(value.as_ref().unwrap())]);
    let expected = [
        "7470 0000000000000007 000567726f7570 000174 00000000",
        "0000 0003 0000000000000014 00000003 056e6f7465 00000000000f4240 00000000000000000000000000000001 00",
        "7461 0000000000000007",
        "0000 00000005 00000000000f4240 00",
    ];
    assert_eq!(stored.collect::<Vec<_>>(), expected.map(|fields| fields.replace(' ', "")));
}
