//! Commits, looks up and deletes the offsets of groups.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_client_core::added;
use thalweg_kafka::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_kafka::messages::offset_delete::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use thalweg_kafka::messages::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use thalweg_kafka::messages::{
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, Response,
};
use thalweg_routes::ClientRef;
use thalweg_rpc::{CallContext, Deadline, Error};
use thalweg_types::access::Operation::Read;
use thalweg_types::{CoordinatorKey, ErrorCode, TopicId, TopicName, Uuid};

use crate::call::Call;
use crate::convert::Name;
use crate::coordinators::{self, ANSWER_WAIT_MAX, ask, ask_as, check, shown, unexpected};
use crate::shared::Shared;

/// Of commits and look-ups: the last version in which topics go by name, which is what most callers know.
const BY_NAME_VERSION: i16 = 9;
const BY_ID_VERSION: i16 = 10;
const DELETE_VERSION: i16 = 0;

/// The identity that offsets are committed with. The default is no member, for a group without members.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) member_id: String,
    pub(crate) epoch: i32,
    pub(crate) instance_id: Option<String>,
}

/// The metadata of a committed offset whose record a subscriber has left unfinished for a whole commit interval.
pub(crate) const UNFINISHED_NOTE: &str = "thalweg: unfinished";

/// A position to keep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupOffset {
    pub(crate) offset: i64,
    /// -1: not known.
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: String,
}

/// The topics that a caller means, if it knows their ids. Its offsets then never reach another topic that has got the same name.
#[derive(Debug, Clone, Default)]
pub(crate) struct TopicIds(pub(crate) BTreeMap<String, TopicId>);

/// The committed position of one partition.
pub(crate) type Kept = Result<Option<GroupOffset>, Error>;

/// Where a group reads on.
#[derive(Debug, Default)]
pub(crate) struct Starts {
    pub(crate) kept: BTreeMap<Name, Kept>,
    /// Partitions without an offset that were added after the group first used their topic. It reads them from their first record.
    pub(crate) added: BTreeSet<Name>,
}

impl Default for Member {
    fn default() -> Self {
        Self { member_id: String::new(), epoch: -1, instance_id: None }
    }
}

impl TopicIds {
    fn version(&self) -> i16 {
        if self.0.is_empty() { BY_NAME_VERSION } else { BY_ID_VERSION }
    }

    fn of(&self, name: &str) -> Uuid {
        self.0.get(name).unwrap_or(&TopicId::ZERO).0
    }

    /// Of a topic in a response, which has either.
    fn name(&self, name: &str, id: Uuid) -> String {
        self.0.iter().find(|(_, known)| known.0 == id).map_or(name, |(name, _)| name).to_owned()
    }
}

impl GroupOffset {
    pub(crate) fn at(offset: i64) -> Self {
        Self { offset, leader_epoch: -1, metadata: String::new() }
    }
}

/// Commits the offsets that the client is allowed to commit, and returns a result for each partition. One that is missing in the
/// coordinator's answer is an error.
pub(crate) async fn commit(
    shared: &Shared,
    group: &str,
    client: ClientRef,
    member: Member,
    positions: BTreeMap<Name, GroupOffset>,
    deadline: Deadline,
) -> Result<BTreeMap<Name, Result<(), Error>>, Error> {
    commit_by_id(shared, group, client, member, (positions, &TopicIds::default()), deadline).await
}

pub(crate) async fn commit_by_id(
    shared: &Shared,
    group: &str,
    client: ClientRef,
    member: Member,
    (mut positions, ids): (BTreeMap<Name, GroupOffset>, &TopicIds),
    deadline: Deadline,
) -> Result<BTreeMap<Name, Result<(), Error>>, Error> {
    let rights = shared.authorizer.admit(&client.caller)?;
    rights.check(Read.on_group(group))?;
    let mut results = BTreeMap::new();
    positions.retain(|name, _| {
        let checked = rights.check(Read.on_topic(&name.0));
        checked.map_err(|refusal| results.insert(name.clone(), Err(refusal.into()))).is_ok()
    });
    if positions.is_empty() {
        return Ok(results);
    }
    let names: Vec<Name> = positions.keys().cloned().collect();
    let request = commit_request(group, member, positions, ids).into();
    let key = CoordinatorKey::Group(group);
    let call = coordinators::Question { key, client, request, version: ids.version() };
    let answer = ask_as(shared, call, ANSWER_WAIT_MAX.min(deadline.remaining())).await?;
    let Response::OffsetCommit(response) = &answer.response else { return Err(unexpected()) };
    let mut told: BTreeMap<Name, i16> = BTreeMap::new();
    for topic in &response.topics {
        let name = ids.name(topic.name.as_str(), topic.topic_id);
        for partition in &topic.partitions {
            told.insert((name.clone(), partition.partition_index), partition.error_code);
        }
    }
    for name in names {
        let code = told.get(&name).ok_or_else(unexpected);
        let result = code.and_then(|code| check(*code, None, &refusal(group, &name)));
        results.insert(name, result.map_err(|error| answer.with_outcome(error)));
    }
    Ok(results)
}

fn commit_request(
    group: &str,
    member: Member,
    positions: BTreeMap<Name, GroupOffset>,
    ids: &TopicIds,
) -> OffsetCommitRequest {
    let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
    for ((topic, partition), position) in positions {
        let partition = OffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: position.offset,
            committed_leader_epoch: position.leader_epoch,
            committed_metadata: Some(position.metadata.into()),
        };
        match topics.last_mut() {
            Some(last) if last.name == topic.as_str() => last.partitions.push(partition),
            _ => topics.push(OffsetCommitRequestTopic {
                topic_id: ids.of(&topic),
                name: topic.into(),
                partitions: vec![partition],
            }),
        }
    }
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: member.epoch,
        member_id: member.member_id.into(),
        group_instance_id: member.instance_id.map(Into::into),
        topics,
        ..Default::default()
    }
}

fn refusal(group: &str, (topic, partition): &Name) -> String {
    format!("the offset of {topic}-{partition} was not committed for group {group:?}")
}

/// The committed offsets of `names`. If `names` is empty, returns every offset that the group has committed.
pub(crate) async fn committed(
    shared: &Shared,
    group: &str,
    names: Option<Vec<Name>>,
    require_stable: bool,
    context: &CallContext,
) -> Result<BTreeMap<Name, Kept>, Error> {
    Ok(starts(shared, group, names, &TopicIds::default(), require_stable, context).await?.kept)
}

pub(super) async fn all_starts(call: &Call, group: &str) -> Result<Starts, Error> {
    starts(&call.shared, group, None, &TopicIds::default(), false, &call.context).await
}

/// Like [`committed`], with the added partitions.
pub(crate) async fn starts(
    shared: &Shared,
    group: &str,
    names: Option<Vec<Name>>,
    ids: &TopicIds,
    require_stable: bool,
    context: &CallContext,
) -> Result<Starts, Error> {
    let request = OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: group.into(),
            member_epoch: added::ASKING_EPOCH.0,
            topics: names.clone().map(|names| fetch_topics(names, ids)),
            ..Default::default()
        }],
        require_stable,
        ..Default::default()
    };
    let response =
        ask(shared, CoordinatorKey::Group(group), request, ids.version(), context).await?.response;
    let Response::OffsetFetch(mut response) = response else { return Err(unexpected()) };
    let Some(answer) = response.groups.pop() else { return Err(unexpected()) };
    // An unknown group has committed nothing.
    if answer.error_code != ErrorCode::GroupIdNotFound.code() {
        check(answer.error_code, None, &format!("offsets of group {group:?}"))?;
    }
    let mut kept: BTreeMap<Name, Kept> =
        names.into_iter().flatten().map(|name| (name, Ok(None))).collect();
    let mut added = BTreeSet::new();
    for topic in answer.topics {
        let topic_name = ids.name(topic.name.as_str(), topic.topic_id);
        for partition in topic.partitions {
            let name = (topic_name.clone(), partition.partition_index);
            if partition.committed_leader_epoch == added::MARK.0 {
                added.insert(name);
                continue;
            }
            let what = format!("the committed offset of {}-{}", name.0, name.1);
            let why = (partition.error_code == ErrorCode::UnstableOffsetCommit.code())
                .then_some("an open transaction may change it");
            let position = GroupOffset {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.metadata.map(|text| text.to_string()).unwrap_or_default(),
            };
            let checked = check(partition.error_code, why, &what);
            kept.insert(name, checked.map(|()| (position.offset >= 0).then_some(position)));
        }
    }
    Ok(Starts { kept, added })
}

fn fetch_topics(names: Vec<Name>, ids: &TopicIds) -> Vec<OffsetFetchRequestTopics> {
    super::by_topic(names)
        .into_iter()
        .map(|list| OffsetFetchRequestTopics {
            topic_id: ids.of(&list.topic),
            name: list.topic.into(),
            partition_indexes: list.partitions,
        })
        .collect()
}

/// Deletes committed offsets, and returns a result for each partition.
pub(crate) async fn delete(
    call: &Call,
    group: &str,
    topic: &TopicName,
    partitions: BTreeSet<i32>,
) -> Result<BTreeMap<i32, Result<(), Error>>, Error> {
    let named = |partition_index| OffsetDeleteRequestPartition { partition_index };
    let (name, partitions) = (topic.as_str().into(), partitions.into_iter().map(named).collect());
    let topics = vec![OffsetDeleteRequestTopic { name, partitions }];
    let (key, request) =
        (CoordinatorKey::Group(group), OffsetDeleteRequest { group_id: group.into(), topics });
    let answer = call.ask(key, request, DELETE_VERSION).await?;
    let Response::OffsetDelete(response) = &answer.response else { return Err(unexpected()) };
    let result = |code: i16| {
        let why = match ErrorCode::from_code(code) {
            Some(ErrorCode::GroupSubscribedToTopic) => "a member is subscribed to the topic",
            Some(ErrorCode::NonEmptyGroup) => "it has members that are not consumers",
            Some(ErrorCode::GroupIdNotFound) => "there is no such group",
            Some(ErrorCode::UnknownTopicOrPartition) => "there is no such partition",
            _ => "",
        };
        let what = format!("cannot delete the offsets of {topic} for {}", shown(key));
        check(code, Some(why), &what).map_err(|error| answer.with_outcome(error))
    };
    result(response.error_code)?;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.map(|one| (one.partition_index, result(one.error_code))).collect())
}
