//! The classic protocol: joining in one step and in two, rebalances, who is refused what, static members.

use bytes::Bytes;
use thalweg_kafka::KafkaString;
use thalweg_kafka::consumer_protocol::Subscription;
use thalweg_kafka::messages::join_group::JoinGroupRequestProtocol;
use thalweg_kafka::messages::leave_group::MemberIdentity;
use thalweg_kafka::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_kafka::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use thalweg_types::TopicName;

use crate::likeness::administration::{delete_groups, describe};
use crate::likeness::offsets::{commit_by, delete_offset};
use crate::likeness::talk::Talk;

/// The protocols that a member offers.
pub(crate) fn protocols(names: &[&str]) -> Vec<JoinGroupRequestProtocol> {
    let topics = vec![TopicName::new("topic").expect("a valid name")];
    let metadata = Subscription { topics, ..Subscription::default() }.encode_in(1);
    let protocol = |name: &&str| JoinGroupRequestProtocol {
        name: KafkaString::from(*name),
        metadata: metadata.clone(),
    };
    names.iter().map(protocol).collect()
}

pub(crate) fn join(group: &str, member: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        member_id: member.into(),
        protocol_type: "consumer".into(),
        protocols: protocols(&["range"]),
        ..Default::default()
    }
}

fn join_as(group: &str, member: &str, instance: &str) -> JoinGroupRequest {
    JoinGroupRequest { group_instance_id: Some(instance.into()), ..join(group, member) }
}

pub(crate) fn sync(
    group: &str,
    generation: i32,
    member: &str,
    assigned: &[&str],
) -> SyncGroupRequest {
    let share = |member: &&str| SyncGroupRequestAssignment {
        member_id: KafkaString::from(*member),
        assignment: Bytes::from_static(b"\0\x01\0\0\0\0\xff\xff\xff\xff"),
    };
    SyncGroupRequest {
        group_id: group.into(),
        generation_id: generation,
        member_id: member.into(),
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments: assigned.iter().map(share).collect(),
        ..Default::default()
    }
}

fn sync_as(group: &str, generation: i32, member: &str, instance: &str) -> SyncGroupRequest {
    let sync = sync(group, generation, member, &[member]);
    SyncGroupRequest { group_instance_id: Some(instance.into()), ..sync }
}

pub(crate) async fn heartbeat(talk: &mut Talk, what: &str, group: &str, generation: i32, id: &str) {
    heartbeat_as(talk, what, 4, group, generation, id, None).await;
}

async fn heartbeat_as(
    talk: &mut Talk,
    what: &str,
    version: i16,
    group: &str,
    generation: i32,
    id: &str,
    instance: Option<&str>,
) {
    let request = HeartbeatRequest {
        group_id: group.into(),
        generation_id: generation,
        member_id: id.into(),
        group_instance_id: instance.map(KafkaString::from),
    };
    let _: HeartbeatResponse = talk.call(what, version, request).await;
}

/// Members by id and instance; before version 3 the only one, by its id.
pub(crate) async fn leave(
    talk: &mut Talk,
    what: &str,
    version: i16,
    group: &str,
    who: &[(&str, Option<&str>)],
) {
    let member = |(id, instance): &(&str, Option<&str>)| MemberIdentity {
        member_id: KafkaString::from(*id),
        group_instance_id: instance.map(KafkaString::from),
        reason: None,
    };
    let request = match version {
        ..=2 => LeaveGroupRequest {
            group_id: group.into(),
            member_id: who[0].0.into(),
            ..Default::default()
        },
        _ => LeaveGroupRequest {
            group_id: group.into(),
            members: who.iter().map(member).collect(),
            ..Default::default()
        },
    };
    let _: LeaveGroupResponse = talk.call(what, version, request).await;
}

/// Joins and writes down what is said, with a name for the id.
pub(crate) async fn joins(
    talk: &mut Talk,
    what: &str,
    version: i16,
    request: JoinGroupRequest,
) -> JoinGroupResponse {
    talk.begin("main", version, request).await;
    joined(talk, "main", what, version).await
}

pub(crate) async fn joined(
    talk: &mut Talk,
    caller: &'static str,
    what: &str,
    version: i16,
) -> JoinGroupResponse {
    let mut answer: JoinGroupResponse = talk.answer(caller, version).await;
    talk.name(&answer.member_id, "member");
    answer.members.sort_by_key(|member| talk.named(&member.member_id));
    talk.note(what, version, &answer);
    answer
}

/// A stable group with one dynamic member; its id.
pub(crate) async fn stable(talk: &mut Talk, group: &str) -> String {
    let asked: JoinGroupResponse = talk.ask(9, join(group, "")).await;
    talk.name(&asked.member_id, "member");
    let id = asked.member_id.to_string();
    let _: JoinGroupResponse = talk.ask(9, join(group, &id)).await;
    let _: SyncGroupResponse = talk.ask(5, sync(group, 1, &id, &[&id])).await;
    id
}

async fn syncs(talk: &mut Talk, what: &str, version: i16, request: SyncGroupRequest) {
    let _: SyncGroupResponse = talk.call(what, version, request).await;
}

pub(crate) async fn talk(talk: &mut Talk) {
    nobody_there(talk).await;
    joining(talk).await;
    one_member(talk).await;
    two_members(talk).await;
    static_members(talk).await;
}

async fn nobody_there(talk: &mut Talk) {
    talk.scene("a group that is not there");
    for version in 0..=4 {
        heartbeat_as(talk, "unknown", version, "nothing", 1, "nobody", None).await;
    }
    heartbeat_as(talk, "with an instance", 4, "nothing", 1, "nobody", Some("i")).await;
    heartbeat_as(talk, "no group id", 4, "", 1, "nobody", None).await;
    for version in 0..=5 {
        let mut request = sync("nothing", 1, "nobody", &[]);
        if version < 5 {
            (request.protocol_type, request.protocol_name) = (None, None);
        }
        syncs(talk, "unknown", version, request).await;
        leave(talk, "unknown", version, "nothing", &[("nobody", None)]).await;
    }
    syncs(talk, "no group id", 5, sync("", 1, "nobody", &[])).await;
    leave(talk, "no group id", 2, "", &[("nobody", None)]).await;
    leave(talk, "no group id", 5, "", &[("nobody", None)]).await;
    leave(talk, "nobody named", 5, "nothing", &[]).await;
    leave(talk, "an instance", 5, "nothing", &[("", Some("i"))]).await;
}

async fn joining(talk: &mut Talk) {
    talk.scene("joining");
    joins(talk, "no group id", 9, join("", "")).await;
    joins(talk, "an id of another time", 9, join("join", "nobody")).await;
    joins(talk, "an id of another time", 5, join_as("join", "nobody", "i")).await;
    for timeout in [0, -1, 1, 10_000_000] {
        let request = JoinGroupRequest { session_timeout_ms: timeout, ..join("join", "") };
        joins(talk, &format!("session timeout {timeout}"), 9, request).await;
    }
    let request = JoinGroupRequest { protocols: Vec::new(), ..join("join", "") };
    joins(talk, "no protocols", 9, request).await;
    let request = JoinGroupRequest { protocol_type: "".into(), ..join("join", "") };
    joins(talk, "no protocol type", 9, request).await;
    for version in 2..=9 {
        let group = format!("join-{version}");
        let asked = joins(talk, "a new member", version, join(&group, "")).await;
        if version >= 4 {
            let again = joins(talk, "with its id", version, join(&group, &asked.member_id)).await;
            assert_eq!(again.member_id, asked.member_id);
        }
        let id = asked.member_id.to_string();
        let version = version.min(5);
        syncs(talk, "the leader", version, sync(&group, 1, &id, &[&id])).await;
        leave(talk, "the member", version, &group, &[(&id, None)]).await;
    }
}

async fn one_member(talk: &mut Talk) {
    talk.scene("a group of one");
    let asked = joins(talk, "a new member", 9, join("one", "")).await;
    let id = asked.member_id.to_string();
    heartbeat(talk, "before it has come back", "one", -1, &id).await;
    joins(talk, "with its id", 9, join("one", &id)).await;
    describe(talk, "nothing assigned yet", "one").await;
    heartbeat(talk, "nothing assigned yet", "one", 1, &id).await;
    heartbeat(talk, "another generation", "one", 2, &id).await;
    heartbeat(talk, "another member", "one", 1, "nobody").await;
    commit_by(talk, "nothing assigned yet", 8, "one", 1, &id).await;
    syncs(talk, "another generation", 5, sync("one", 2, &id, &[&id])).await;
    syncs(talk, "another member", 5, sync("one", 1, "nobody", &[&id])).await;
    let request = sync("one", 1, &id, &[&id]);
    let other = SyncGroupRequest { protocol_type: Some("connect".into()), ..request.clone() };
    syncs(talk, "another type", 5, other).await;
    let other = SyncGroupRequest { protocol_name: Some("roundrobin".into()), ..request.clone() };
    syncs(talk, "another protocol", 5, other).await;
    let other = SyncGroupRequest { protocol_type: None, protocol_name: None, ..request.clone() };
    syncs(talk, "no type and no protocol", 5, other).await;
    syncs(talk, "once more", 5, request).await;

    describe(talk, "stable", "one").await;
    heartbeat(talk, "stable", "one", 1, &id).await;
    heartbeat(talk, "no generation", "one", -1, &id).await;
    for version in 2..=9 {
        commit_by(talk, "by the member", version, "one", 1, &id).await;
    }
    for version in [8, 9] {
        commit_by(talk, "another generation", version, "one", 2, &id).await;
        commit_by(talk, "another member", version, "one", 1, "nobody").await;
        commit_by(talk, "by nobody", version, "one", -1, "").await;
        commit_by(talk, "no generation", version, "one", -1, &id).await;
    }
    delete_offset(talk, "subscribed", "one", "topic", 0).await;
    delete_offset(talk, "not subscribed", "one", "other", 0).await;
    delete_groups(talk, "not empty", &["one"]).await;
    let other = JoinGroupRequest { protocol_type: "connect".into(), ..join("one", "") };
    joins(talk, "another type", 9, other).await;
    let other = JoinGroupRequest { protocols: protocols(&["roundrobin"]), ..join("one", "") };
    joins(talk, "no protocol in common", 9, other).await;
    joins(talk, "an unknown id", 9, join("one", "nobody")).await;
    joins(talk, "the leader once more", 9, join("one", &id)).await;
    syncs(talk, "the leader once more", 5, sync("one", 2, &id, &[&id])).await;
    let other =
        JoinGroupRequest { protocols: protocols(&["roundrobin", "range"]), ..join("one", &id) };
    joins(talk, "with other protocols", 9, other).await;
    let mut request = sync("one", 3, &id, &[&id]);
    request.protocol_name = Some("roundrobin".into());
    syncs(talk, "with other protocols", 5, request).await;
    leave(talk, "another member", 2, "one", &[("nobody", None)]).await;
    leave(talk, "another, itself, itself", 5, "one", &[("nobody", None), (&id, None), (&id, None)])
        .await;
    describe(talk, "empty", "one").await;
    heartbeat(talk, "empty", "one", 4, &id).await;
    commit_by(talk, "empty, by nobody", 8, "one", -1, "").await;
    commit_by(talk, "empty, by who left", 8, "one", 4, &id).await;
    delete_offset(talk, "empty", "one", "topic", 0).await;
    delete_groups(talk, "empty", &["one"]).await;
    describe(talk, "deleted", "one").await;
}

async fn two_members(talk: &mut Talk) {
    talk.scene("a second member");
    let first = stable(talk, "two").await;
    let asked = joins(talk, "comes", 9, join("two", "")).await;
    let second = asked.member_id.to_string();
    talk.begin("second", 9, join("two", &second)).await;
    until_rebalancing(talk, "two", &first).await;
    describe(talk, "preparing", "two").await;
    heartbeat(talk, "the first hears of it", "two", 1, &first).await;
    commit_by(talk, "the first may commit", 8, "two", 1, &first).await;
    syncs(talk, "the first is late", 5, sync("two", 1, &first, &[])).await;
    joins(talk, "the first comes back", 9, join("two", &first)).await;
    joined(talk, "second", "the second is in", 9).await;
    commit_by(talk, "not assigned yet", 8, "two", 2, &second).await;
    talk.begin("second", 5, sync("two", 2, &second, &[])).await;
    syncs(talk, "the leader", 5, sync("two", 2, &first, &[&first, &second])).await;
    let _: SyncGroupResponse = talk.end("second", "who waited", 5).await;
    heartbeat(talk, "the second", "two", 2, &second).await;
    joins(talk, "the second once more, nothing new", 9, join("two", &second)).await;
    leave(talk, "the second", 5, "two", &[(&second, None)]).await;
    heartbeat(talk, "the first", "two", 2, &first).await;
    leave(talk, "the first", 5, "two", &[(&first, None)]).await;
}

/// A call on another connection may be taken later than one that was sent after it.
pub(crate) async fn until_rebalancing(talk: &mut Talk, group: &str, member: &str) {
    loop {
        let request = HeartbeatRequest {
            group_id: group.into(),
            generation_id: 1,
            member_id: member.into(),
            group_instance_id: None,
        };
        let answer: HeartbeatResponse = talk.ask(4, request).await;
        if answer.error_code != 0 {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

async fn static_members(talk: &mut Talk) {
    talk.scene("static members");
    let old = joins(talk, "first time", 9, join_as("static", "", "i")).await;
    let old = old.member_id.to_string();
    syncs(talk, "first time", 5, sync_as("static", 1, &old, "i")).await;
    heartbeat_as(talk, "the instance", 4, "static", 1, &old, Some("i")).await;
    heartbeat_as(talk, "the id alone", 4, "static", 1, &old, None).await;
    heartbeat_as(talk, "another id", 4, "static", 1, "nobody", Some("i")).await;
    heartbeat_as(talk, "another instance", 4, "static", 1, &old, Some("j")).await;
    joins(talk, "another id", 9, join_as("static", "nobody", "i")).await;
    let new = joins(talk, "a new process", 9, join_as("static", "", "i")).await;
    let new = new.member_id.to_string();
    heartbeat_as(talk, "the old process", 4, "static", 1, &old, Some("i")).await;
    heartbeat_as(talk, "the old process, no instance", 4, "static", 1, &old, None).await;
    heartbeat_as(talk, "the new process", 4, "static", 1, &new, Some("i")).await;
    syncs(talk, "the old process", 5, sync_as("static", 1, &old, "i")).await;
    syncs(talk, "the new process", 5, sync_as("static", 1, &new, "i")).await;
    joins(talk, "the old process", 9, join_as("static", &old, "i")).await;
    let changed =
        JoinGroupRequest { protocols: protocols(&["roundrobin"]), ..join_as("static", "", "i") };
    let changed = joins(talk, "a new process that changed", 9, changed).await;
    let changed = changed.member_id.to_string();
    describe(talk, "after that", "static").await;
    leave(talk, "another instance", 5, "static", &[("", Some("j"))]).await;
    leave(talk, "the old process", 5, "static", &[(&old, Some("i"))]).await;
    leave(talk, "the id alone", 5, "static", &[(&changed, None)]).await;
    leave(talk, "the instance", 5, "static", &[("", Some("i"))]).await;
    describe(talk, "empty", "static").await;
}
