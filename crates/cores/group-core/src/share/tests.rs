//! Members, and what operators do to a group. The simulation in the tests of `share` tries loads and stores under faults.

use thalweg_types::PartitionIndex;

use super::*;
use crate::testing::{GROUP, World, join};

const AT: TopicIdPartition = TopicIdPartition {
    topic_id: TopicId(Uuid::from_bytes(1_u128.to_be_bytes())),
    partition: PartitionIndex(0),
};

impl World {
    fn share(&mut self, request: Request) -> Result<Response, ErrorCode> {
        match self.ask(crate::Request::Share(GROUP.into(), request)) {
            crate::Response::Share(response) => response.map_err(|refusal| refusal.error),
            other => panic!("{other:?}"),
        }
    }

    /// The member's epoch, and the number of its partitions if it is told them.
    fn share_beat(&mut self, member: &str, epoch: i32) -> Result<(i32, Option<usize>), ErrorCode> {
        let subscribed_names = (epoch == 0).then(|| vec![TopicName::new("t").unwrap()]);
        let heartbeat = Heartbeat {
            member: member.into(),
            member_epoch: MemberEpoch(epoch),
            rack: None,
            subscribed_names,
        };
        let Response::Heartbeat(answer) = self.share(Request::Heartbeat(heartbeat))? else {
            panic!("another response")
        };
        Ok((
            answer.member_epoch.0,
            answer.assignment.map(|topics| topics.iter().map(|topic| topic.1.len()).sum()),
        ))
    }

    fn starts(&mut self) -> Vec<i64> {
        let Ok(Response::Offsets(positions)) = self.share(Request::DescribeOffsets) else {
            panic!("another response")
        };
        positions.iter().map(|position| position.start.0).collect()
    }

    fn load(&mut self, partition: i32, must_exist: bool) -> Result<Head, ErrorCode> {
        let at = TopicIdPartition { partition: PartitionIndex(partition), ..AT };
        match self.share(Request::Load { at, leader_epoch: LeaderEpoch(0), must_exist })? {
            Response::Loaded(head, _) => Ok(head),
            other => panic!("{other:?}"),
        }
    }

    fn delete_group(&mut self) -> ErrorCode {
        let crate::Response::DeleteGroups(results) =
            self.ask(crate::Request::DeleteGroups(vec![GROUP.into()]))
        else {
            panic!("another response")
        };
        results[0].1
    }
}

#[test]
fn every_member_gets_every_partition_and_outlives_its_coordinator() {
    let mut world = World::new(&[("t", 2)]);
    assert_eq!(world.share_beat("a", 1), Err(ErrorCode::GroupIdNotFound));
    assert_eq!(
        (world.share_beat("a", 0), world.share_beat("b", 0)),
        (Ok((2, Some(2))), Ok((3, Some(2))))
    );
    assert_eq!(world.share_beat("a", 2), Ok((3, None)));
    assert_eq!(
        (world.share_beat("a", 4), world.share_beat("c", 3)),
        (Err(ErrorCode::FencedMemberEpoch), Err(ErrorCode::UnknownMemberId))
    );
    world.change_topics(|topics| topics.set("t", 1, 5));
    assert_eq!(world.share_beat("a", 3), Ok((4, Some(5))));
    assert_eq!(world.share_beat("b", 3), Ok((4, Some(5))), "one change is one epoch");
    world.reload();
    world.pass(44_000);
    assert_eq!(world.share_beat("a", 4), Ok((4, None)));
    world.pass(1_000);
    assert_eq!(world.share_beat("b", 3), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn a_new_coordinator_sends_the_assignments_that_members_have_missed() {
    let mut world = World::new(&[("t", 2)]);
    world.share_beat("a", 0).unwrap();
    world.share_beat("b", 0).unwrap();
    world.change_topics(|topics| topics.set("t", 1, 5));
    for member in ["b", "a"] {
        world.reload();
        assert_eq!(world.share_beat(member, 3), Ok((4, Some(5))));
    }
}

#[test]
fn a_group_id_has_one_type() {
    let mut world = World::new(&[("t", 1)]);
    assert_eq!(world.commit("", -1, "t", 7), ErrorCode::None);
    assert_eq!(world.share_beat("a", 0), Err(ErrorCode::GroupIdNotFound));
    assert_eq!(world.delete_group(), ErrorCode::None);
    world.share_beat("a", 0).unwrap();
    assert_eq!(world.commit("", -1, "t", 7), ErrorCode::GroupIdNotFound);
    let token = world.call(crate::Request::Join(join("")));
    assert_eq!(world.joined(token).error, ErrorCode::InconsistentGroupProtocol);
}

#[test]
fn progress_never_expires_and_changes_by_hand_only_without_members() {
    let mut world = World::new(&[("t", 1)]);
    let reset = Request::AlterOffsets(vec![(AT, Offset(7))]);
    world.share_beat("a", 0).unwrap();
    assert_eq!(
        (world.share(reset.clone()), world.delete_group()),
        (Err(ErrorCode::NonEmptyGroup), ErrorCode::NonEmptyGroup)
    );
    world.share_beat("a", -1).unwrap();
    world.share(reset.clone()).unwrap();
    world.pass(30 * 24 * 3_600_000);
    world.reload();
    assert_eq!(world.starts(), [7]);
    let delete = Request::DeleteOffsets(vec![AT.topic_id, AT.topic_id]);
    assert_eq!(
        world.share(delete),
        Ok(Response::Codes(vec![ErrorCode::None, ErrorCode::UnknownTopicOrPartition]))
    );
    world.share(reset).unwrap();
    assert_eq!(world.delete_group(), ErrorCode::None);
    world.reload();
    assert_eq!((world.starts(), world.groups.counts().groups), (vec![], 0));
}

#[test]
fn a_read_of_a_share_partition_writes_nothing() {
    let mut world = World::new(&[("t", 1)]);
    assert_eq!(world.share(Request::Read(AT)), Err(ErrorCode::GroupIdNotFound));
    let (head, length) = (world.load(0, false).unwrap(), world.log.len());
    assert_eq!(world.share(Request::Read(AT)), Ok(Response::Loaded(head, Vec::new())));
    assert_eq!(world.log.len(), length);
}

#[test]
fn the_share_partitions_of_a_deleted_topic_are_removed() {
    let mut world = World::new(&[("t", 1)]);
    world.share(Request::AlterOffsets(vec![(AT, Offset(7))])).unwrap();
    let (key, value) = world.log.last().cloned().unwrap();
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    assert_eq!(hex(&key), format!("7768000567726f7570{:032x}00000000", 1));
    assert_eq!(
        hex(&value.unwrap()),
        format!("0000{:032x}ffffffff{:016x}{:016x}ffffffff00", 1, 0, 7)
    );
    world.change_topics(|topics| topics.set("t", 2, 1));
    assert!(world.starts().is_empty());
    world.pass(2 * world.config.offsets_check_interval_ms);
    assert_eq!(world.last_record(), Some(Record::Share(GROUP.into(), ShareRecord::Head(AT, None))));
}

#[test]
fn the_share_partitions_of_a_deleted_topic_return_when_it_is_restored() {
    let mut world = World::new(&[("t", 1)]);
    world.share(Request::AlterOffsets(vec![(AT, Offset(7))])).unwrap();
    world.change_topics(|topics| topics.trash("t"));
    assert!(world.starts().is_empty());
    world.pass(3 * world.config.offsets_check_interval_ms);
    world.change_topics(|topics| topics.restore(1, "u"));
    assert_eq!(world.starts(), [7]);
}

#[test]
fn only_partitions_that_were_added_begin_at_their_first_record() {
    let mut world = World::new(&[("t", 3)]);
    assert_eq!(world.load(0, false).unwrap().frontier, Offset::NONE);
    world.change_topics(|topics| topics.set("t", 1, 6));
    world.reload();
    assert_eq!(world.starts(), [0; 3]);
    let frontiers = [4, 1, 3, 2, 5].map(|index| world.load(index, false).unwrap().frontier.0);
    assert_eq!(frontiers, [0, -1, 0, -1, 0]);
    world.share(Request::DeleteOffsets(vec![AT.topic_id])).unwrap();
    assert_eq!(world.load(5, false).unwrap().frontier, Offset::NONE);
}

#[test]
fn a_load_of_what_must_exist_creates_nothing() {
    let mut world = World::new(&[("t", 2)]);
    assert_eq!((world.load(0, true), world.log.len()), (Err(ErrorCode::GroupIdNotFound), 0));
    world.share(Request::AlterOffsets(vec![(AT, Offset(7))])).unwrap();
    assert_eq!(world.load(1, true), Err(ErrorCode::GroupIdNotFound));
    assert_eq!(world.load(0, true).unwrap().frontier, Offset(7));
}

#[test]
fn a_reset_notes_the_epoch_of_the_log_that_it_means() {
    let mut world = World::new(&[("t", 1)]);
    world.change_topics(|topics| topics.leader_epoch = Some(LeaderEpoch(3)));
    world.share(Request::AlterOffsets(vec![(AT, Offset(7))])).unwrap();
    assert_eq!(world.load(0, true).unwrap().frontier_epoch, LeaderEpoch(3));
}

/// A group that had come to offset 7 in a topic that was then created again, with the id of [`AT`].
fn with_topic_created_again() -> World {
    let mut world = World::new(&[("other", 1), ("t", 1)]);
    let topic_id = TopicId(Uuid::from_bytes(2_u128.to_be_bytes()));
    let old = TopicIdPartition { topic_id, ..AT };
    world.share(Request::AlterOffsets(vec![(old, Offset(7))])).unwrap();
    world.change_topics(|topics| topics.stores_share_topics = true);
    world.pass(0);
    world.change_topics(|topics| ["other", "t"].into_iter().for_each(|name| topics.remove(name)));
    world.pass(3 * world.config.offsets_check_interval_ms);
    world.compact();
    world.reload();
    world.change_topics(|topics| topics.set("t", 1, 3));
    world
}

#[test]
fn a_topic_that_is_created_again_is_counted_and_read_from_its_first_records() {
    let mut world = with_topic_created_again();
    assert_eq!(world.starts(), [0; 3]);
    assert_eq!(world.load(1, false).unwrap().frontier, Offset::ZERO);
    assert_eq!(world.starts(), [0; 3]);
    assert_eq!(world.delete_group(), ErrorCode::None);
    world.compact();
    assert_eq!(world.log, []);
}

#[test]
fn the_first_use_of_a_name_leaves_the_start_to_the_reset_policy() {
    let mut world = World::new(&[("t", 3)]);
    world.topics.stores_share_topics = true;
    assert_eq!([1, 0, 2].map(|index| world.load(index, false).unwrap().frontier.0), [-1; 3]);
    world.change_topics(|topics| topics.set("t", 9, 2));
    assert_eq!(world.starts(), [0; 2]);
}

#[test]
fn a_name_is_forgotten_with_its_offsets_or_after_a_long_time_without_a_topic() {
    let mut world = with_topic_created_again();
    let deleted = world.share(Request::DeleteOffsets(vec![AT.topic_id]));
    assert_eq!((deleted, world.starts()), (Ok(Response::Codes(vec![ErrorCode::None])), vec![]));

    let mut world = with_topic_created_again();
    world.change_topics(|topics| topics.remove("t"));
    world.pass(world.config.offsets_retention_ms + 2 * world.config.offsets_check_interval_ms);
    world.change_topics(|topics| topics.set("t", 9, 1));
    assert!(world.starts().is_empty());
}
