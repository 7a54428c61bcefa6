//! Resets the offsets of a group without members.
//!
//! The gateway first checks that the group is empty, so that an error can name the members. The coordinator checks again with the commit,
//! so if a member joins in between, the commit fails and changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use thalweg_proto::admin::v1 as proto;
use thalweg_routes::OffsetQuery;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::{Describe, Read};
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
    let proto::ResetGroupOffsetsRequest { group_id, scopes, dry_run, share_group, .. } = request;
    let group = group_id.as_str();
    let rights = call.rights()?;
    scopes.iter().try_for_each(|scope| rights.check(Read.on_topic(&scope.topic)))?;
    let is_share_group = match check_empty(call, group).await? {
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
    let names = if scopes.is_empty() {
        committed.keys().cloned().collect()
    } else {
        in_scope(call, scopes)?
    };
    let previous = |name: &Name| match committed.get(name) {
        Some(Ok(Some(position))) => Some(position.offset),
        _ => None,
    };
    let near = names.iter().map(|name| (name.clone(), previous(name).unwrap_or(0))).collect();
    let ends = ends(call, near).await;
    let rows = names.into_iter().map(|name| {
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
        commit(call, group, is_share_group, &mut partitions).await?;
    }
    Ok(proto::ResetGroupOffsetsResponse { partitions, filtered })
}

/// Checks that the group has no members, and returns its type. A group that does not exist passes, so offsets can be set in advance.
async fn check_empty(call: &Call, group: &str) -> Result<proto::GroupType, Error> {
    let (group_type, members) = match describe::describe(call, group).await {
        Ok(description) => (description.r#type(), description.members),
        Err(error) if error.code == ErrorCode::GroupIdNotFound => {
            return describe::check_name(call, group).map(|()| proto::GroupType::Unspecified);
        }
        Err(error) => return Err(error),
    };
    if members.is_empty() {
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
    let message = format!("{group} has {count} {noun} ({named}{and_more}): stop {them} first");
    Err(Error::new(ErrorCode::NonEmptyGroup, message).not_applied())
}

fn in_scope(call: &Call, scopes: Vec<proto::ResetScope>) -> Result<BTreeSet<Name>, Error> {
    let mut names = BTreeSet::new();
    let mut topics = BTreeSet::new();
    for scope in scopes {
        let topic = convert::topic_name(&scope.topic)?;
        if !topics.insert(topic.clone()) {
            return Err(Error::invalid_request(format!("topic {topic} is listed twice")));
        }
        let count = call.shared.partition_count(&topic)?.cast_signed();
        if scope.partitions.is_empty() {
            names.extend((0..count).map(|partition| (scope.topic.clone(), partition)));
        }
        for partition in scope.partitions {
            if !(0..count).contains(&partition) {
                let message = format!(
                    "topic {topic} has no partition {partition}: its partitions are 0 to {}",
                    count - 1
                );
                return Err(Error::new(ErrorCode::UnknownTopicOrPartition, message).not_applied());
            }
            names.insert((scope.topic.clone(), partition));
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
            offsets::commit(&call.shared, group, client, Member::default(), positions, deadline)
                .await?
        };
        for row in chunk {
            let name = (row.topic.clone(), row.partition);
            if let Some(Err(error)) = results.get(&name) {
                row.error = Some(in_other_words(error).to_detail());
            }
        }
    }
    Ok(())
}

/// Translates UNKNOWN_MEMBER_ID, which a coordinator returns when a non-member commits for a group that has members.
fn in_other_words(error: &Error) -> Error {
    match error.code {
        ErrorCode::UnknownMemberId => {
            let message = "a member has joined the group: stop it first";
            Error { outcome: error.outcome, ..Error::new(ErrorCode::NonEmptyGroup, message) }
        }
        _ => error.clone(),
    }
}
