//! Rows of the calls about share groups that name several groups or topics, and the review of their responses.

use thalweg_access::Rights;
use thalweg_kafka::messages::describe_share_group_offsets::DescribedGroup;
use thalweg_kafka::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    share_group_describe,
};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::{Describe, Read};

use super::check::{Check, Ruling};
use super::response::{HIDDEN_TOPICS, narrow};

pub(super) fn describe(check: &Check<'_>, request: &mut ShareGroupDescribeRequest) -> Ruling {
    check.sift(
        &mut request.group_ids,
        |group| check.rights.check(Describe.on_group(group)),
        |groups| ShareGroupDescribeResponse { groups, ..Default::default() },
    )
}

pub(super) fn describe_offsets(
    check: &Check<'_>,
    request: &mut DescribeShareGroupOffsetsRequest,
) -> Ruling {
    let mut groups = check.take_refused(&mut request.groups, |group| {
        check.rights.check(Describe.on_group(&group.group_id))
    });
    for group in &mut request.groups {
        let Some(topics) = &mut group.topics else { continue };
        let topics = check
            .take_refused(topics, |topic| check.rights.check(Describe.on_topic(&topic.topic_name)));
        groups.extend((!topics.is_empty()).then(|| DescribedGroup {
            group_id: group.group_id.clone(),
            topics,
            ..Default::default()
        }));
    }
    if groups.is_empty() {
        Ruling::Pass
    } else {
        Ruling::PassRest(Box::new(
            DescribeShareGroupOffsetsResponse { groups, ..Default::default() }.into(),
        ))
    }
}

pub(super) fn alter_offsets(
    check: &Check<'_>,
    request: &mut AlterShareGroupOffsetsRequest,
) -> Ruling {
    check.sift(
        &mut request.topics,
        |topic| check.rights.check(Read.on_topic(&topic.topic_name)),
        |responses| AlterShareGroupOffsetsResponse { responses, ..Default::default() },
    )
}

pub(super) fn delete_offsets(
    check: &Check<'_>,
    request: &mut DeleteShareGroupOffsetsRequest,
) -> Ruling {
    check.sift(
        &mut request.topics,
        |topic| check.rights.check(Read.on_topic(&topic.topic_name)),
        |responses| DeleteShareGroupOffsetsResponse { responses, ..Default::default() },
    )
}

pub(super) fn review_group(rights: Rights<'_>, group: &mut share_group_describe::DescribedGroup) {
    narrow(rights, Describe.on_group(&group.group_id), &mut group.authorized_operations);
    let mut topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    if topics.any(|topic| rights.check(Describe.on_topic(&topic.topic_name)).is_err()) {
        *group = share_group_describe::DescribedGroup {
            group_id: group.group_id.clone(),
            error_code: ErrorCode::TopicAuthorizationFailed.code(),
            error_message: Some(HIDDEN_TOPICS.into()),
            ..Default::default()
        };
    }
}

/// Refused topics join their group, unless that has an error of its own.
pub(super) fn add_offsets(
    all: &mut DescribeShareGroupOffsetsResponse,
    refused: DescribeShareGroupOffsetsResponse,
) {
    let places =
        all.groups.iter().enumerate().map(|(place, group)| (group.group_id.clone(), place));
    let places: std::collections::HashMap<_, _> = places.collect();
    for part in refused.groups {
        match places.get(&part.group_id).and_then(|place| all.groups.get_mut(*place)) {
            Some(group) if group.error_code == 0 => group.topics.extend(part.topics),
            Some(_) => {}
            None => all.groups.push(part),
        }
    }
}
