//! Offsets of topics that go into the trash, and leave it.

use thalweg_types::MemberEpoch;

use crate::request::{CommitOffsets, FetchOffsets};
use crate::response::Response;
use crate::testing::{GROUP, World, commit};
use crate::{GroupConfig, Request};

/// The topic `t` has the id 1, and the group's offset in it is 42.
fn world() -> World {
    let mut world = World::new(&[("t", 1)]);
    world.commit("", -1, "t", 42);
    world
}

fn listed(world: &mut World) -> usize {
    let fetch = FetchOffsets {
        group: GROUP.into(),
        member: None,
        member_epoch: MemberEpoch::NONE,
        topics: None,
        require_stable: true,
    };
    match world.ask(Request::FetchOffsets(fetch)) {
        Response::FetchOffsets(fetched) => fetched.topics.len(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn offsets_wait_unseen_beside_a_new_topic_and_return_under_another_name() {
    let mut world = world();
    world.change_topics(|topics| topics.trash("t"));
    assert_eq!((world.committed("t").0, world.committed("alias-1").0), (-1, -1));
    assert_eq!(listed(&mut world), 0);
    world.change_topics(|topics| topics.set("t", 2, 1));
    assert_eq!(world.committed("t").0, -1);
    world.commit("", -1, "t", 7);
    world.reload();

    world.change_topics(|topics| topics.restore(1, "u"));
    world.reload();
    assert_eq!((world.committed("t").0, world.committed("u").0), (7, 42));
    assert_eq!(world.groups.counts().offsets, 2);
}

#[test]
fn a_call_that_comes_before_the_news_of_a_change_finds_the_offsets_in_place() {
    let mut world = world();
    world.topics.trash("t");
    world.topics.set("t", 2, 1);
    world.commit("", -1, "t", 7);
    world.topics.trash("t");
    world.topics.restore(1, "t");
    assert_eq!(world.committed("t").0, 42);
    world.topics.restore(2, "u");
    assert_eq!((world.committed("t").0, world.committed("u").0), (42, 7));
}

#[test]
fn a_new_coordinator_finishes_a_move_that_broke_off_anywhere() {
    for lost in 0..=2 {
        let mut world = world();
        world.change_topics(|topics| topics.trash("t"));
        world.log.truncate(world.log.len() - lost);
        world.topics.restore(1, "u");
        world.reload();
        assert_eq!((world.committed("t").0, world.committed("u").0), (-1, 42), "{lost}");
        assert_eq!(world.groups.counts().offsets, 1, "{lost}");
    }
}

#[test]
fn offsets_in_the_trash_do_not_expire_but_go_with_their_topic() {
    let mut world = world();
    world.change_topics(|topics| topics.trash("t"));
    world.pass(2 * GroupConfig::default().offsets_retention_ms);
    assert_eq!(world.groups.counts().offsets, 1);
    world.change_topics(|topics| topics.renamed = Default::default());
    assert_eq!(world.groups.counts().offsets, 0);
}

#[test]
fn an_offset_that_is_stored_without_a_topic_id_returns_too() {
    let mut world = World::new(&[("t", 1)]);
    let old = CommitOffsets { retention_ms: Some(60_000), ..commit("", -1, "t", 0, 42) };
    world.ask(Request::CommitOffsets(old));
    world.change_topics(|topics| {
        topics.trash("t");
        topics.set("t", 2, 1);
    });
    assert_eq!(world.committed("t").0, -1);
    world.reload();
    world.change_topics(|topics| topics.restore(1, "u"));
    assert_eq!((world.committed("t").0, world.committed("u").0), (-1, 42));
}

#[test]
fn the_offsets_of_many_groups_move_in_parts_and_none_is_purged_meanwhile() {
    let mut world = World::new(&[("t", 1)]);
    for number in 0..1_200 {
        let group = format!("group-{number}").as_str().into();
        world.ask(Request::CommitOffsets(CommitOffsets { group, ..commit("", -1, "t", 0, 42) }));
    }
    let before = world.log.len();
    world.change_topics(|topics| topics.trash("t"));
    assert_eq!(world.log.len() - before, 1_000);
    world.pass(1);
    assert_eq!((world.log.len() - before, world.groups.counts().offsets), (2_400, 1_200));
}

#[test]
fn a_deletion_visits_the_groups_only_if_its_topic_has_offsets_here_and_only_once() {
    let mut world = World::new(&[("t", 1), ("unread", 1), ("read-once", 1)]);
    for number in 0..1_500 {
        let group = format!("group-{number}").as_str().into();
        world.ask(Request::CommitOffsets(CommitOffsets { group, ..commit("", -1, "t", 0, 42) }));
    }
    world.commit("", -1, "read-once", 42);
    // One part of the work visits a thousand groups.
    let next_part = |world: &mut World| {
        let has_more = world.groups.offsets.has_topics_to_purge();
        world.change_topics(|_| {});
        has_more
    };

    world.change_topics(|topics| topics.trash("unread"));
    assert!(!next_part(&mut world));

    world.change_topics(|topics| topics.trash("read-once"));
    assert_eq!([next_part(&mut world), next_part(&mut world)], [true, false]);
}
