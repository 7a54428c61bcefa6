//! Resets the offsets of a group.
//!
//! Unless the group may be running, the gateway first checks that it is empty, so that an error can
//! name the members. The coordinator checks again with the commit, so if a member joins in between,
//! the commit fails and changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use thalweg_proto::admin::v1 as proto;
use thalweg_routes::OffsetQuery;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::{Describe, Read};
use thalweg_types::coordination::RESETTING_EPOCH;
use thalweg_types::{ErrorCode, IsolationLevel, Offset, Timestamp};

use super::lag::{Ends, ends};
use super::offsets::{GroupOffset, Member, Starts};
use super::{describe, offsets, share};
use crate::call::Call;
use crate::convert::{self, Name};
use crate::coordinators::{non_member, unexpected};
use proto::reset_group_offsets_request::To;

const LOOKUPS_IN_FLIGHT_MAX: usize = 16;
/// Partitions in one commit.
const PARTITIONS_PER_COMMIT: usize = 1_000;
/// Members named in a refusal.
const NAMED_MEMBERS_MAX: usize = 3;

type Row = proto::ResetPartition;

pub(crate) async fn reset(
    call: &Call,
    request: proto::ResetGroupOffsetsRequest,
    to: To,
) -> Result<proto::ResetGroupOffsetsResponse, Error> {
    let proto::ResetGroupOffsetsRequest { group_id, scopes, dry_run, share_group, running, .. } =
        request;
    let group = group_id.as_str();
    let rights = call.rights()?;
    scopes.iter().try_for_each(|scope| rights.check(Read.on_topic(&scope.topic)))?;
    let is_share_group = match check_members(call, group, running).await? {
        proto::GroupType::Share => true,
        _ if !share_group => false,
        proto::GroupType::Unspecified => true,
        _ => {
            let message = format!("{} is not a share group", describe::what(group));
            return Err(Error::new(ErrorCode::GroupIdNotFound, message).not_applied());
        }
    };
    let mut committed = if is_share_group {
        share::progress(call, group).await?.starts
    } else {
        let Starts { mut kept, added } = offsets::all_starts(call, group).await?;
        // An added partition that is left out would be read from its beginning. It has no offset to shift, though.
        if !matches!(to, To::Shift(_)) {
            kept.extend(added.into_iter().map(|name| (name, Ok(None))));
        }
        kept
    };
    let count = committed.len();
    committed.retain(|(topic, _), _| rights.allows(Describe.on_topic(topic)));
    let filtered = Some(scopes.is_empty() && committed.len() < count);
    let names = if scopes.is_empty() && !matches!(to, To::Given(_)) {
        committed.keys().map(|name| (name.clone(), to)).collect()
    } else {
        in_scope(call, scopes, to)?
    };
    let previous = |name: &Name| match committed.get(name) {
        Some(Ok(Some(position))) => Some(position.offset),
        _ => None,
    };
    let near = names.keys().map(|name| (name.clone(), previous(name).unwrap_or(0))).collect();
    let ends = ends(call, near).await;
    let rows = names.into_iter().map(|(name, to)| {
        let (ends, previous) = (ends.get(&name), previous(&name));
        async move {
            let target = target(call, &name, to, previous, ends).await;
            let ((topic, partition), offset) = (name, *target.as_ref().unwrap_or(&0));
            let error = convert::detail(target);
            Row { topic, partition, previous_offset: previous, offset, error }
        }
    });
    let rows: Vec<_> = rows.collect();
    let mut partitions: Vec<_> = stream::iter(rows).buffered(LOOKUPS_IN_FLIGHT_MAX).collect().await;
    if !dry_run {
        commit(call, group, is_share_group, running, &mut partitions).await?;
    }
    Ok(proto::ResetGroupOffsetsResponse { partitions, filtered })
}

/// Checks that the group's members allow a reset, and returns its type. A group that does not exist
/// passes, so offsets can be set in advance.
async fn check_members(call: &Call, group: &str, running: bool) -> Result<proto::GroupType, Error> {
    let (group_type, assignor, members) = match describe::describe(call, group).await {
        Ok(description) => (description.r#type(), description.assignor, description.members),
        Err(error) if error.code == ErrorCode::GroupIdNotFound => {
            return describe::check_name(call, group).map(|()| proto::GroupType::Unspecified);
        }
        Err(error) => return Err(error),
    };
    let obstacle = match group_type {
        proto::GroupType::Share => Some("a queue"),
        _ if group_type == proto::GroupType::Streams || assignor == "stream" => {
            Some("Kafka Streams")
        }
        _ => None,
    };
    if members.is_empty() || running && obstacle.is_none() {
        return Ok(group_type);
    }
    let named = members
        .iter()
        .take(NAMED_MEMBERS_MAX)
        .map(|member| format!("{} at {}", convert::shown(&member.client_id), member.client_host));
    let named: Vec<_> = named.collect();
    let more = members.len() - named.len();
    let and_more = if more > 0 { format!(" and {more} more") } else { String::new() };
    let (group, count, named) = (describe::what(group), members.len(), named.join(", "));
    let (noun, them) = if count == 1 { ("member", "it") } else { ("members", "them") };
    let advice = match obstacle {
        Some(obstacle) => format!(", because {obstacle} cannot be reset while it runs"),
        None => ", or reset it while it runs (--running)".to_owned(),
    };
    let message =
        format!("{group} has {count} {noun} ({named}{and_more}): stop {them} first{advice}");
    Err(Error::new(ErrorCode::NonEmptyGroup, message).not_applied())
}

/// Each partition with where it goes.
fn in_scope(
    call: &Call,
    scopes: Vec<proto::ResetScope>,
    to: To,
) -> Result<BTreeMap<Name, To>, Error> {
    let is_given = matches!(to, To::Given(_));
    let is_complete = |scope: &proto::ResetScope| match scope.offsets.len() {
        0 => !is_given,
        count => {
            is_given && count == scope.partitions.len() && scope.offsets.iter().all(|it| *it >= 0)
        }
    };
    if scopes.is_empty() || !scopes.iter().all(is_complete) {
        return Err(Error::invalid_request(
            "given and the scopes' offsets go together: one for each partition, and not negative",
        ));
    }
    let mut names = BTreeMap::new();
    let mut topics = BTreeSet::new();
    for scope in scopes {
        let topic = convert::topic_name(&scope.topic)?;
        if !topics.insert(topic.clone()) {
            return Err(Error::invalid_request(format!("topic {topic} is listed twice")));
        }
        let count = call.shared.partition_count(&topic)?.cast_signed();
        if scope.partitions.is_empty() {
            names.extend((0..count).map(|partition| ((scope.topic.clone(), partition), to)));
        }
        for (place, partition) in scope.partitions.into_iter().enumerate() {
            if !(0..count).contains(&partition) {
                let message = format!(
                    "topic {topic} has no partition {partition}: its partitions are 0 to {}",
                    count - 1
                );
                return Err(Error::new(ErrorCode::UnknownTopicOrPartition, message).not_applied());
            }
            let to = scope.offsets.get(place).map_or(to, |offset| To::Offset(*offset));
            if names.insert((scope.topic.clone(), partition), to).is_some_and(|other| other != to) {
                return Err(Error::invalid_request(format!("{topic}-{partition} has two offsets")));
            }
        }
    }
    Ok(names)
}

/// The new offset of one partition, which is always within its log.
async fn target(
    call: &Call,
    (topic, partition): &Name,
    to: To,
    previous: Option<i64>,
    ends: Option<&Result<Ends, Error>>,
) -> Result<i64, Error> {
    let ends = ends.ok_or_else(unexpected)?.clone()?;
    let wanted = match to {
        To::Earliest(_) => ends.start.0,
        To::Latest(_) => ends.end.0,
        To::Offset(offset) => offset,
        To::Given(_) => return Err(unexpected()),
        To::Shift(records) => {
            let missing = || Error::invalid_request("there is no committed offset to shift");
            previous.ok_or_else(missing)?.saturating_add(records)
        }
        To::TimestampMs(timestamp_ms) => {
            let (topic, partition) = (convert::topic_name(topic)?, convert::partition(*partition)?);
            let at = OffsetQuery::Timestamp(Timestamp(timestamp_ms));
            let isolation = IsolationLevel::ReadUncommitted;
            let found = call.shared.broker.list_offset(topic, partition, at, isolation).await?;
            found.map_or(ends.end, |found| found.offset).0
        }
    };
    Ok(Offset(wanted).clamp(ends.start, ends.end).0)
}

async fn commit(
    call: &Call,
    group: &str,
    is_share_group: bool,
    running: bool,
    rows: &mut [Row],
) -> Result<(), Error> {
    for chunk in rows.chunks_mut(PARTITIONS_PER_COMMIT) {
        let positions: BTreeMap<Name, GroupOffset> = chunk
            .iter()
            .filter(|row| row.error.is_none())
            .map(|row| ((row.topic.clone(), row.partition), GroupOffset::at(row.offset)))
            .collect();
        if positions.is_empty() {
            continue;
        }
        let results = if is_share_group {
            share::reset(call, group, positions).await?
        } else {
            let (client, deadline) = (non_member(&call.context), call.context.deadline);
            let member = Member::default();
            let member = if running { Member { epoch: RESETTING_EPOCH, ..member } } else { member };
            offsets::commit(&call.shared, group, client, member, positions, deadline).await?
        };
        for row in chunk {
            let name = (row.topic.clone(), row.partition);
            if let Some(Err(error)) = results.get(&name) {
                row.error = Some(in_other_words(error, running).to_detail());
            }
        }
    }
    Ok(())
}

/// A coordinator has only codes for a commit that the group's members do not allow.
fn in_other_words(error: &Error, running: bool) -> Error {
    let message = match (error.code, running) {
        (ErrorCode::UnknownMemberId, false) => {
            "a member has joined the group, or is about to after a reset: stop it first, or reset \
             the group while it runs (--running)"
        }
        (ErrorCode::UnknownMemberId, true) => {
            "the group's coordinator runs an earlier release: upgrade it, or stop the members"
        }
        (ErrorCode::NonEmptyGroup, true) => "the members are no plain consumers: stop them first",
        _ => return error.clone(),
    };
    Error { outcome: error.outcome, ..Error::new(ErrorCode::NonEmptyGroup, message) }
}
