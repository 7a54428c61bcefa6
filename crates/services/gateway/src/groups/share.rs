//! What differs for share groups when they are described, measured and reset.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use thalweg_kafka::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, Response, ShareGroupDescribeRequest,
    alter_share_group_offsets as alter, delete_share_group_offsets, describe_share_group_offsets,
    share_group_describe,
};
use thalweg_metadata_core::config::value_of_group;
use thalweg_proto::admin::v1 as proto;
use thalweg_routes::OffsetQuery;
use thalweg_rpc::Error;
use thalweg_share_core::ShareConfig;
use thalweg_types::access::Operation::Read;
use thalweg_types::{
    CoordinatorKey, IsolationLevel, PartitionIndex, ShareStart, Timestamp, TopicIdPartition,
    TopicName,
};

use super::by_topic;
use super::describe::{check, state, what};
use super::offsets::{GroupOffset, Kept};
use crate::call::Call;
use crate::convert::Name;
use crate::coordinators::unexpected;
use crate::shared::Shared;

/// How far a share group has come in the partitions in which it has a position.
#[derive(Default)]
pub(super) struct Progress {
    /// The oldest unfinished offsets.
    pub(super) starts: BTreeMap<Name, Kept>,
    pub(super) unfinished: BTreeMap<Name, i64>,
}

pub(crate) fn config(shared: &Shared, group: &str) -> ShareConfig {
    let group = group.into();
    shared.feed.with_image(|image| ShareConfig::of(|name| value_of_group(image, &group, name)))
}

pub(crate) async fn describe(call: &Call, group: &str) -> Result<proto::GroupDescription, Error> {
    let request = ShareGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    let answer = call.ask(CoordinatorKey::Group(group), request, 1).await?;
    let Response::ShareGroupDescribe(mut answer) = answer.response else {
        return Err(unexpected());
    };
    let found = answer.groups.pop().ok_or_else(unexpected)?;
    check(found.error_code, found.error_message.as_deref(), group)?;
    Ok(proto::GroupDescription {
        group_id: group.to_owned(),
        r#type: proto::GroupType::Share.into(),
        state: state(&found.group_state).into(),
        assignor: found.assignor_name.to_string(),
        group_epoch: Some(found.group_epoch),
        assignment_epoch: Some(found.assignment_epoch),
        members: found.members.into_iter().map(member).collect(),
        ..Default::default()
    })
}

pub(super) async fn progress(call: &Call, group: &str) -> Result<Progress, Error> {
    let groups =
        vec![describe_share_group_offsets::AskedGroup { group_id: group.into(), topics: None }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    let answer = call.ask(CoordinatorKey::Group(group), request, 1).await?;
    let Response::DescribeShareGroupOffsets(mut answer) = answer.response else {
        return Err(unexpected());
    };
    let found = answer.groups.pop().ok_or_else(unexpected)?;
    check(found.error_code, found.error_message.as_deref(), group)?;
    let mut progress = Progress::default();
    for topic in found.topics {
        for partition in topic.partitions {
            let name = (topic.topic_name.to_string(), partition.partition_index);
            progress.unfinished.extend((partition.lag >= 0).then(|| (name.clone(), partition.lag)));
            progress.starts.insert(name, Ok(Some(GroupOffset::at(partition.start_offset))));
        }
    }
    Ok(progress)
}

/// Adds the start offsets of partitions that no member has fetched yet. With `latest` they are left out, because they have no lag.
pub(super) async fn add_unread(call: &Call, start: ShareStart, starts: &mut BTreeMap<Name, Kept>) {
    let (image, now) = (call.image(), call.shared.clock.now());
    let topics: BTreeSet<_> = starts.keys().map(|(topic, _)| topic.clone()).collect();
    for topic in topics.iter().filter_map(|name| image.topic(name)) {
        for &partition in topic.partitions.keys() {
            let Entry::Vacant(unread) = starts.entry((topic.name.to_string(), partition.0)) else {
                continue;
            };
            let offset = match start {
                ShareStart::Latest => None,
                ShareStart::Earliest => Some(Ok(0)),
                ShareStart::Ago(ms) => {
                    let time = Timestamp(now.0.saturating_sub_unsigned(ms).max(0));
                    let (name, query) = (topic.name.clone(), OffsetQuery::Timestamp(time));
                    let isolation = IsolationLevel::ReadUncommitted;
                    let found =
                        call.shared.broker.list_offset(name, partition, query, isolation).await;
                    found.map(|found| Some(found?.offset.0)).transpose()
                }
            };
            if let Some(offset) = offset {
                unread.insert(offset.map(|offset| Some(GroupOffset::at(offset))));
            }
        }
    }
}

/// Lets the rows' lag count only the jobs that are due, and adds what the leaders know.
pub(super) async fn add_share_partitions(
    call: &Call,
    group: &str,
    unfinished: &BTreeMap<Name, i64>,
    rows: &mut BTreeMap<Name, proto::PartitionLag>,
) {
    let image = call.image();
    let place = |(topic, index): &Name| {
        Some(TopicIdPartition {
            topic_id: image.topic(topic)?.id,
            partition: PartitionIndex(*index),
        })
    };
    let (mut behind, mut current) = (Vec::new(), Vec::new());
    for (name, row) in rows.iter_mut() {
        row.lag_records = row
            .lag_records
            .map(|lag| unfinished.get(name).map_or(lag, |unfinished| lag.min(*unfinished)));
        if row.lag_records() > 0 { &mut behind } else { &mut current }.extend(place(name));
    }
    let (brokers, group) = (call.shared.broker.routed(), group.into());
    let (mut windows, others) = tokio::join!(
        brokers.describe_windows(&group, &behind, true),
        brokers.describe_windows(&group, &current, false),
    );
    windows.extend(others);
    for (name, row) in rows {
        row.queue = place(name).and_then(|at| windows.remove(&at));
        let end = row.log_end_offset() - row.held_records;
        let (Some(window), Some(lag)) = (&mut row.queue, &mut row.lag_records) else { continue };
        if *lag == 0 {
            // Its leader was not asked to look, and may not know yet that the group was reset.
            (window.held_records, window.delayed_records, window.blocked_records) = (0, 0, 0);
            (window.counted_records, window.blocking_records, window.blocking_offset) =
                (0, 0, None);
        } else if let Some(counted_end) = window.counted_end_offset {
            *lag = window.counted_records + (end - counted_end).max(0);
        } else if let Some(first_due) = window.first_due_offset {
            // Transaction markers between delayed records would otherwise remain as lag.
            *lag = (*lag - window.delayed_records).min(end - first_due).max(0);
        }
    }
}

/// Sets the positions in the topics that the caller may read, and returns a result for each partition.
pub(super) async fn reset(
    call: &Call,
    group: &str,
    positions: BTreeMap<Name, GroupOffset>,
) -> Result<BTreeMap<Name, Result<(), Error>>, Error> {
    let (rights, mut results) = (call.rights()?, BTreeMap::new());
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (name, position) in positions {
        match rights.check(Read.on_topic(&name.0)) {
            Ok(()) => topics.entry(name.0).or_default().push(alter::AskedPartition {
                partition_index: name.1,
                start_offset: position.offset,
            }),
            Err(refusal) => drop(results.insert(name, Err(refusal.into()))),
        }
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| alter::AskedTopic { topic_name: name.into(), partitions });
    let request =
        AlterShareGroupOffsetsRequest { group_id: group.into(), topics: topics.collect() };
    let answer = call.ask(CoordinatorKey::Group(group), request, 0).await?;
    let Response::AlterShareGroupOffsets(response) = &answer.response else {
        return Err(unexpected());
    };
    check(response.error_code, response.error_message.as_deref(), group)
        .map_err(|error| answer.with_outcome(error))?;
    for topic in &response.responses {
        let result = |it: &alter::AlteredPartition| {
            ((topic.topic_name.to_string(), it.partition_index), check(it.error_code, None, group))
        };
        results.extend(topic.partitions.iter().map(result));
    }
    Ok(results)
}

/// A share group's offsets can be deleted only for a whole topic.
pub(crate) async fn delete_offsets(
    call: &Call,
    group: &str,
    topic: &TopicName,
    partitions: BTreeSet<i32>,
) -> Result<BTreeMap<i32, Result<(), Error>>, Error> {
    if !partitions.iter().copied().eq(0..call.shared.partition_count(topic)?.cast_signed()) {
        return Err(Error::invalid_request(format!(
            "{} is a share group, which can forget only all partitions of a topic",
            what(group)
        )));
    }
    let topics = vec![delete_share_group_offsets::AskedTopic { topic_name: topic.into() }];
    let request = DeleteShareGroupOffsetsRequest { group_id: group.into(), topics };
    let answer = call.ask(CoordinatorKey::Group(group), request, 0).await?;
    let Response::DeleteShareGroupOffsets(response) = &answer.response else {
        return Err(unexpected());
    };
    let of_topics = response.responses.iter().map(|it| (it.error_code, &it.error_message));
    for (code, message) in of_topics.chain([(response.error_code, &response.error_message)]) {
        check(code, message.as_deref(), group).map_err(|error| answer.with_outcome(error))?;
    }
    Ok(partitions.into_iter().map(|partition| (partition, Ok(()))).collect())
}

fn member(member: share_group_describe::Member) -> proto::GroupMember {
    let topics = member.assignment.topic_partitions.iter();
    let assignment = by_topic(topics.flat_map(|topic| {
        topic.partitions.iter().map(|index| (topic.topic_name.to_string(), *index))
    }));
    proto::GroupMember {
        member_id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        member_epoch: Some(member.member_epoch),
        subscribed_topics: member.subscribed_topic_names.iter().map(ToString::to_string).collect(),
        target_assignment: assignment.clone(),
        assignment,
        ..Default::default()
    }
}
