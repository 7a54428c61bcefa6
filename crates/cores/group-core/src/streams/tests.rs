//! Streams groups, through the requests of their members.

mod histories;

use std::sync::Arc;

use thalweg_types::{ErrorCode, MemberEpoch, Offset, TopicName};

use super::layout::Layout;
use super::*;
use crate::request::{DeleteOffsets, TopicPartitions, TopicRef};
use crate::testing::{self, FakeTopics, GROUP, World};
use crate::{Refusal, Request, Response};

fn name(text: &str) -> TopicName {
    TopicName::new(text).unwrap()
}

fn internal(text: &str, partitions: i32) -> InternalTopic {
    InternalTopic { name: name(text), partitions, replication_factor: 0, configs: Pairs::new() }
}

/// Subtopology 0 passes `in` on to `again`. Subtopology 1 joins that with `table`, and has the changelog `log`.
fn topology() -> Topology {
    let first = Subtopology {
        id: "0".into(),
        sources: vec![name("in")],
        repartition_sinks: vec![name("again")],
        ..Subtopology::default()
    };
    let joined =
        CopartitionGroup { sources: vec![0], repartition_sources: vec![0], ..Default::default() };
    let second = Subtopology {
        id: "1".into(),
        sources: vec![name("table")],
        repartition_sources: vec![internal("again", 0)],
        changelogs: vec![internal("log", 0)],
        copartition_groups: vec![joined],
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![first, second] }
}

const TOPICS: [(&str, i32); 4] = [("in", 2), ("table", 4), ("again", 4), ("log", 4)];

fn world(topics: &[(&str, i32)]) -> World {
    let mut world = World::new(topics);
    world.topics.streams.initial_rebalance_delay_ms = 0;
    world
}

fn beat(member: &str, epoch: i32) -> Heartbeat {
    Heartbeat {
        group: GROUP.into(),
        member: member.into(),
        member_epoch: MemberEpoch(epoch),
        instance: None,
        rack: None,
        rebalance_timeout_ms: None,
        topology: None,
        owned: None,
        process: None,
        endpoint: None,
        tags: None,
        offsets: None,
        end_offsets: None,
        endpoints_epoch: 0,
        shuts_down: false,
    }
}

/// The member is a process of its own.
fn join(member: &str) -> Heartbeat {
    Heartbeat {
        rebalance_timeout_ms: Some(60_000),
        topology: Some(Arc::new(topology())),
        owned: Some(Tasks::new()),
        process: Some(member.into()),
        ..beat(member, 0)
    }
}

impl World {
    fn try_streams(&mut self, request: Heartbeat) -> Result<Answer, Refusal> {
        match self.ask(Request::StreamsHeartbeat(Box::new(request))) {
            Response::StreamsHeartbeat(answer) => answer,
            other => panic!("{other:?}"),
        }
    }

    fn streams(&mut self, request: Heartbeat) -> Answer {
        self.try_streams(request).unwrap()
    }

    /// The member has done what `last` says, and reports that.
    fn acknowledge(&mut self, member: &str, last: &Answer) -> Answer {
        let request = Heartbeat { owned: last.tasks.clone(), ..beat(member, last.member_epoch) };
        let answer = self.streams(request);
        Answer { tasks: answer.tasks.or_else(|| last.tasks.clone()), ..answer }
    }

    fn described(&mut self) -> Option<Described> {
        match self.ask(Request::StreamsDescribe(vec![GROUP.into()])) {
            Response::StreamsDescribe(mut groups) => groups.remove(0).1.ok(),
            other => panic!("{other:?}"),
        }
    }
}

fn codes(answer: &Answer) -> Vec<StatusCode> {
    answer.statuses.iter().map(|status| status.code).collect()
}

#[test]
fn a_group_is_not_ready_until_its_topics_are_as_the_topology_needs_them() {
    let mut world = world(&TOPICS[..1]);
    let mut answer = world.streams(join("a"));
    assert_eq!(codes(&answer), [StatusCode::MissingSourceTopics]);
    let described = world.described().unwrap();
    assert_eq!(described.state, "NotReady");
    assert_eq!(described.not_ready_reason.unwrap(), "source topics are missing: table");

    world.change_topics(|topics| topics.set("table", 2, 4));
    answer = world.acknowledge("a", &answer);
    assert_eq!(answer.missing_topics, [internal("again", 4), internal("log", 4)]);
    assert_eq!(answer.tasks, Some(Tasks::new()));

    world.change_topics(|topics| *topics = FakeTopics::with(&TOPICS));
    answer = world.acknowledge("a", &answer);
    assert_eq!((codes(&answer), answer.tasks.as_ref().map(Tasks::len)), (vec![], Some(6)));

    world.change_topics(|topics| topics.set("table", 2, 5));
    answer = world.acknowledge("a", &answer);
    assert_eq!(codes(&answer), [StatusCode::IncorrectlyPartitionedTopics]);
    assert_eq!((answer.tasks, answer.missing_topics), (Some(Tasks::new()), vec![]));
}

#[test]
fn a_repartition_topic_has_the_size_of_a_source_upstream_unless_it_is_fixed_or_joined() {
    let mut free = topology();
    free.subtopologies[0].sources.push(name("wide"));
    free.subtopologies[1].copartition_groups.clear();
    // A loop, as a join by foreign key has.
    free.subtopologies[1].repartition_sinks.push(name("again"));
    let layout = |topology: &Topology, more: &[(&str, i32)]| {
        let topics = [&[("in", 2), ("wide", 6), ("table", 4)], more].concat();
        Layout::new(topology, &FakeTopics::with(&topics))
    };
    assert_eq!(layout(&free, &[]).missing, [internal("again", 6), internal("log", 6)]);
    assert_eq!(layout(&free, &[("again", 2)]).missing, [internal("log", 4)]);
    assert!(layout(&free, &[("again", 7)]).problem.unwrap().detail.contains("has 7 partitions"));

    let mut fixed = topology();
    fixed.subtopologies[1].repartition_sources[0].partitions = 3;
    let detail = layout(&fixed, &[]).problem.unwrap().detail;
    assert!(detail.ends_with("table has 4 and again has 3"), "{detail}");
    free.subtopologies[1].repartition_sources[0].partitions = i32::MAX;
    let too_many = layout(&free, &[]);
    assert!(too_many.missing.is_empty() && too_many.problem.unwrap().detail.contains("at most"));
}

#[test]
fn a_bad_topology_is_refused_and_stores_nothing() {
    use ErrorCode::{InvalidRequest, StreamsInvalidTopology as Invalid};
    type Spoil = fn(&mut Vec<Subtopology>);
    fn many(count: usize) -> impl Iterator<Item = String> {
        (0..count).map(|number| format!("{number:0200}"))
    }
    let cases: [(ErrorCode, &str, Spoil); 9] = [
        (InvalidRequest, "pattern", |parts| parts[0].source_patterns.push(".*".into())),
        (Invalid, "two subtopologies", |parts| parts[1].id = "0".into()),
        (Invalid, "reads no topic", |parts| parts[0].sources.clear()),
        (Invalid, "changelog log", |parts| parts[1].changelogs[0].partitions = 4),
        (Invalid, "-1 partitions", |parts| parts[1].repartition_sources[0].partitions = -1),
        (Invalid, "does not read", |parts| parts[1].copartition_groups[0].sources.push(1)),
        (Invalid, "cannot be derived", |parts| parts[0].repartition_sinks.clear()),
        (Invalid, "too large", |parts| parts[0].sources.extend(many(5_000).map(|it| name(&it)))),
        (Invalid, "too large", |parts| {
            *parts = many(200).map(|id| Subtopology { id: id.into(), ..parts[0].clone() }).collect()
        }),
    ];
    let mut world = world(&TOPICS);
    for (error, words, spoil) in cases {
        let mut topology = topology();
        spoil(&mut topology.subtopologies);
        let request = Heartbeat { topology: Some(Arc::new(topology)), ..join("a") };
        let refusal = world.try_streams(request).unwrap_err();
        assert!(refusal.error == error && refusal.message.contains(words), "{refusal:?}");
        assert!(world.log.is_empty() && world.described().is_none());
    }

    let epoch = world.streams(join("a")).member_epoch;
    let stored = world.log.len();
    let changed = Topology { subtopologies: topology().subtopologies[..1].to_vec(), epoch: 0 };
    let tags = Pairs::from([("tag".into(), "x".repeat(40_000).into())]);
    let owned = Tasks::from([(Role::Active, Task::new(&"0".into(), 2))]);
    for request in [
        Heartbeat { topology: Some(Arc::new(changed)), ..join("b") },
        Heartbeat { tags: Some(tags), ..join("b") },
        Heartbeat { topology: None, ..join("b") },
        Heartbeat { owned: Some(owned), ..beat("a", epoch) },
    ] {
        assert_eq!(world.try_streams(request).unwrap_err().error, InvalidRequest);
    }
    assert_eq!(world.log.len(), stored);
}

#[test]
fn one_member_can_store_the_most_tasks_that_a_group_may_have() {
    let size = i32::try_from(TASKS_MAX).unwrap() - 2;
    let mut world = world(&[("in", 2), ("table", size), ("again", size), ("log", size)]);
    assert_eq!(world.streams(join("a")).tasks.map(|tasks| tasks.len()), Some(TASKS_MAX));
}

#[test]
fn the_first_assignment_waits_for_further_members() {
    let mut world = World::new(&TOPICS);
    let first = world.streams(join("a"));
    assert_eq!((codes(&first), first.member_epoch), (vec![StatusCode::AssignmentDelayed], 1));
    assert_eq!(first.config.as_ref().unwrap().heartbeat_interval_ms, 500);
    world.streams(join("b"));
    world.pass(3_000);
    assert_eq!(world.acknowledge("a", &first).tasks.unwrap().len(), 3);
}

#[test]
fn a_task_changes_its_role_without_being_closed() {
    let mut world = world(&TOPICS);
    world.topics.streams.standby_replicas = 1;
    let stateful = |answer: &Answer| {
        answer.tasks.iter().flatten().filter(|(_, task)| &*task.subtopology == "1").count()
    };
    let mut a = world.streams(join("a"));
    let mut b = world.streams(join("b"));
    for _ in 0..3 {
        (a, b) = (world.acknowledge("a", &a), world.acknowledge("b", &b));
        assert_eq!(stateful(&a), 4);
    }
    assert_eq!((stateful(&b), world.described().unwrap().state), (4, "Stable"));
    world.streams(beat("a", -1));
    let promoted = world.acknowledge("b", &b).tasks.unwrap();
    assert!(promoted.len() == 6 && promoted.iter().all(|(role, _)| *role == Role::Active));
}

#[test]
fn the_table_of_endpoints_is_sent_when_it_differs_also_by_a_new_coordinator() {
    let mut topology = topology();
    topology.subtopologies[0].sources.push(name("narrow"));
    let mut world = world(&[&TOPICS[..], &[("narrow", 1)]].concat());
    let endpoint = Some(Endpoint { host: "a".into(), port: 1 });
    let join = |id| Heartbeat {
        topology: Some(Arc::new(topology.clone())),
        endpoint: endpoint.clone(),
        ..join(id)
    };
    let first = world.streams(join("a"));
    assert!(first.endpoints.unwrap()[0].active.contains(&(name("narrow"), vec![0])));
    let knows =
        Heartbeat { endpoints_epoch: first.endpoints_epoch, ..beat("a", first.member_epoch) };
    world.reload();
    assert_eq!(world.streams(knows.clone()).endpoints, None);
    world.streams(join("b"));
    world.reload();
    assert_eq!(world.streams(knows).endpoints.unwrap().len(), 2);
}

#[test]
fn a_request_to_shut_down_reaches_every_member_and_ends_with_the_last() {
    let mut world = world(&TOPICS);
    let a = world.streams(join("a"));
    world.streams(join("b"));
    world.streams(Heartbeat { shuts_down: true, ..beat("b", -1) });
    assert_eq!(codes(&world.acknowledge("a", &a)), [StatusCode::ShutdownApplication]);
    world.pass(46_000);
    assert_eq!(codes(&world.streams(join("a"))), []);
}

#[test]
fn a_static_member_returns_to_its_tasks_without_a_rebalance() {
    let mut world = world(&TOPICS);
    let (instance, process) = (Some("i".into()), Some("p".into()));
    let join = |id| Heartbeat { instance: instance.clone(), process: process.clone(), ..join(id) };
    let first = world.streams(join("a"));
    assert_eq!(world.try_streams(join("b")).unwrap_err().error, ErrorCode::UnreleasedInstanceId);
    world.streams(Heartbeat { instance: instance.clone(), ..beat("a", -2) });
    let second = world.streams(join("b"));
    assert_eq!((second.member_epoch, second.tasks), (first.member_epoch, first.tasks));
}

#[test]
fn an_empty_group_changes_its_protocol_either_way_and_keeps_its_offsets() {
    let mut world = world(&TOPICS);
    assert_eq!(world.commit("", -1, "in", 7), ErrorCode::None);
    world.streams(join("a"));
    let token = world.call(Request::Join(testing::join("")));
    assert_eq!(world.joined(token).error, ErrorCode::InconsistentGroupProtocol);
    world.streams(beat("a", -1));

    let classic = world.stable(1).remove(0);
    assert_eq!(world.try_streams(join("a")).unwrap_err().error, ErrorCode::GroupIdNotFound);
    world.leave(classic.member.as_str(), None);
    // The topology has gone with the streams group.
    let changed = Topology { subtopologies: topology().subtopologies[..1].to_vec(), epoch: 0 };
    world.streams(Heartbeat { topology: Some(Arc::new(changed)), ..join("a") });
    // The offset now comes before the group's first record.
    world.compact();
    world.reload();
    assert_eq!((world.described().unwrap().members.len(), world.committed("in")), (1, Offset(7)));
}

#[test]
fn offsets_are_kept_while_the_group_has_members_and_can_go_afterwards() {
    let mut world = world(&TOPICS);
    let epoch = world.streams(join("a")).member_epoch;
    let delete = |world: &mut World| {
        let partitions = vec![thalweg_types::PartitionIndex(0)];
        let topics = vec![TopicPartitions { topic: TopicRef::Name("again".into()), partitions }];
        match world.ask(Request::DeleteOffsets(DeleteOffsets { group: GROUP.into(), topics })) {
            Response::DeleteOffsets(deleted) => deleted.topics[0].partitions[0].1,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(["in", "again"].map(|it| world.commit("a", epoch, it, 7)), [ErrorCode::None; 2]);
    assert_eq!(delete(&mut world), ErrorCode::GroupSubscribedToTopic);
    world.streams(beat("a", -1));
    assert_eq!(delete(&mut world), ErrorCode::None);
    world.pass(8 * 24 * 3_600_000);
    world.compact();
    assert!(world.log.is_empty() && world.described().is_none());
    assert_eq!(world.try_streams(beat("a", epoch)).unwrap_err().error, ErrorCode::UnknownMemberId);
}
