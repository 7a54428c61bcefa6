//! The gRPC admin calls for groups: validates requests, forwards them to the coordinators, and pages the results.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use thalweg_kafka_cluster::HIDDEN_TOPICS;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::{self, Delete, Describe, DescribeConfigs, Read};

use super::page::Page;
use crate::call::Call;
use crate::convert;
use crate::coordinators::Listed;
use crate::groups::{
    describe as groups, diagnose as diagnosis, group_id, lag as lags, offsets, reset as resets,
    share,
};
use crate::rights::keep_visible;
use proto::reset_group_offsets_request::To;

/// Groups in one call.
const GROUPS_MAX: usize = 100;
/// Topics in one reset.
const SCOPES_MAX: usize = 1_000;
/// Partitions named in one reset.
const SCOPE_PARTITIONS_MAX: usize = 100_000;
/// Coordinators asked at the same time.
const CALLS_IN_FLIGHT_MAX: usize = 8;

/// Longer than the usual interval between a consumer's commits.
const WATCH_MS_DEFAULT: u32 = 12_000;
const WATCH_MS_MAX: u32 = 60_000;

pub(super) async fn list(
    call: &Call,
    request: proto::ListGroupsRequest,
) -> Result<proto::ListGroupsResponse, Error> {
    let page = Page::new(request.page_size, request.page_token)?;
    for state in &request.states {
        convert::known::<proto::GroupState>("states", *state)?;
    }
    for r#type in &request.types {
        convert::known::<proto::GroupType>("types", *r#type)?;
    }
    let rights = call.rights()?;
    let (items, unreached, filtered) = if request.configured {
        let has_no_filter = request.states.is_empty() && request.types.is_empty();
        convert::ensure(has_no_filter, "configured excludes states and types")?;
        let image = call.image();
        let ids = image.configured_groups().map(|id| id.as_str());
        let listing = |id: &str| proto::GroupListing { group_id: id.into(), ..Default::default() };
        let mut items = Vec::from_iter(ids.map(listing));
        let filtered =
            keep_visible(&mut items, |it| rights.allows(DescribeConfigs.on_group(&it.group_id)));
        (items, Vec::new(), filtered)
    } else {
        let Listed { mut items, unreached } = groups::list(call, request.include_internal).await?;
        let filtered = !rights.allows(Describe.on_cluster())
            && keep_visible(&mut items, |it| rights.allows(Describe.on_group(&it.group_id)));
        let passes = |filter: &[i32], value: i32| filter.is_empty() || filter.contains(&value);
        items.retain(|it| passes(&request.states, it.state) && passes(&request.types, it.r#type));
        (items, unreached, filtered)
    };
    let (groups, next_page_token) = page.cut(items, |group| &group.group_id);
    Ok(proto::ListGroupsResponse { groups, next_page_token, unreached, filtered: Some(filtered) })
}

pub(super) async fn describe(
    call: &Call,
    request: proto::DescribeGroupsRequest,
) -> Result<proto::DescribeGroupsResponse, Error> {
    convert::some_but_at_most("group_ids", request.group_ids.len(), GROUPS_MAX)?;
    let answers = request.group_ids.into_iter().map(|id| async move {
        let described = describe_one(call, &id).await;
        described.unwrap_or_else(|error| proto::GroupDescription {
            group_id: id,
            error: Some(error.to_detail()),
            ..Default::default()
        })
    });
    let answers: Vec<_> = answers.collect();
    let groups = stream::iter(answers).buffered(CALLS_IN_FLIGHT_MAX).collect().await;
    Ok(proto::DescribeGroupsResponse { groups })
}

async fn describe_one(call: &Call, id: &str) -> Result<proto::GroupDescription, Error> {
    let group = allowed_group(call, Describe, id)?;
    let description = groups::describe(call, group).await?;
    let rights = call.rights()?;
    // As in Kafka, the assignments of a classic group are not protected: they are the members' own bytes.
    let is_hidden = description.r#type() != proto::GroupType::Classic
        && (description.members.iter())
            .flat_map(|member| member.assignment.iter().chain(&member.target_assignment))
            .map(|assigned| &assigned.topic)
            .chain(&description.topology_topics)
            .any(|topic| rights.check(Describe.on_topic(topic)).is_err());
    if is_hidden {
        return Err(Error::new(ErrorCode::TopicAuthorizationFailed, HIDDEN_TOPICS).not_applied());
    }
    Ok(description)
}

pub(super) fn allowed_group<'a>(
    call: &Call,
    operation: Operation,
    id: &'a str,
) -> Result<&'a str, Error> {
    let group = group_id(id)?;
    call.require(operation.on_group(group))?;
    Ok(group)
}

pub(super) async fn lag(
    call: &Call,
    request: proto::GroupLagRequest,
) -> Result<proto::GroupLagResponse, Error> {
    convert::some_but_at_most("group_ids", request.group_ids.len(), GROUPS_MAX)?;
    let with_time = !request.records_only;
    let answers = request.group_ids.into_iter().map(|id| async move {
        let lag = match allowed_group(call, Describe, &id) {
            Ok(group) => lags::lag_with_holders(call, group, with_time).await,
            Err(error) => Err(error),
        };
        lag.unwrap_or_else(|error| proto::GroupLag {
            group_id: id,
            error: Some(error.to_detail()),
            ..Default::default()
        })
    });
    let answers: Vec<_> = answers.collect();
    let groups = stream::iter(answers).buffered(CALLS_IN_FLIGHT_MAX).collect().await;
    Ok(proto::GroupLagResponse { groups })
}

pub(super) async fn diagnose(
    call: &Call,
    request: proto::DiagnoseGroupRequest,
) -> Result<proto::DiagnoseGroupResponse, Error> {
    let group = allowed_group(call, Describe, &request.group_id)?;
    let watch_ms = match convert::at_most("watch_ms", request.watch_ms, WATCH_MS_MAX)? {
        0 => WATCH_MS_DEFAULT,
        ms => ms,
    };
    diagnosis::diagnose(call, group, Duration::from_millis(watch_ms.into())).await
}

pub(super) async fn reset(
    call: &Call,
    request: proto::ResetGroupOffsetsRequest,
) -> Result<proto::ResetGroupOffsetsResponse, Error> {
    allowed_group(call, Read, &request.group_id)?;
    convert::at_most("the number of scopes", request.scopes.len(), SCOPES_MAX)?;
    let named = request.scopes.iter().map(|scope| scope.partitions.len()).sum::<usize>();
    convert::at_most("the number of partitions", named, SCOPE_PARTITIONS_MAX)?;
    let to = checked_target(request.to)?;
    resets::reset(call, request, to).await
}

fn checked_target(to: Option<To>) -> Result<To, Error> {
    let wrong = match to {
        None => "one of earliest, latest, timestamp_ms, shift or offset is required".to_owned(),
        Some(To::Earliest(false) | To::Latest(false) | To::Given(false)) => {
            "earliest, latest and given can only be true".to_owned()
        }
        Some(To::TimestampMs(ms @ ..0)) => format!("timestamp_ms must not be negative: {ms}"),
        Some(To::Offset(offset @ ..0)) => format!("offset must not be negative: {offset}"),
        Some(to) => return Ok(to),
    };
    Err(Error::invalid_request(wrong))
}

pub(super) async fn delete(
    call: &Call,
    request: proto::DeleteGroupsRequest,
) -> Result<proto::DeleteGroupsResponse, Error> {
    convert::some_but_at_most("group_ids", request.group_ids.len(), GROUPS_MAX)?;
    let mut answers = Vec::with_capacity(request.group_ids.len());
    for id in request.group_ids {
        let deleted = match allowed_group(call, Delete, &id) {
            Ok(group) => groups::delete(call, group).await,
            Err(error) => Err(error),
        };
        answers.push(proto::DeletedGroup { group_id: id, error: convert::detail(deleted) });
    }
    Ok(proto::DeleteGroupsResponse { groups: answers })
}

pub(super) async fn delete_offsets(
    call: &Call,
    request: proto::DeleteGroupOffsetsRequest,
) -> Result<proto::DeleteGroupOffsetsResponse, Error> {
    let group = allowed_group(call, Delete, &request.group_id)?;
    call.require(Read.on_topic(&request.topic))?;
    let topic = convert::topic_name(&request.topic)?;
    convert::at_most("the number of partitions", request.partitions.len(), SCOPE_PARTITIONS_MAX)?;
    let partitions: BTreeSet<i32> = if request.partitions.is_empty() {
        (0..call.shared.partition_count(&topic)?.cast_signed()).collect()
    } else {
        request.partitions.into_iter().collect()
    };
    let deleted = match groups::describe(call, group).await.map(|it| it.r#type()) {
        Ok(proto::GroupType::Share) => {
            share::delete_offsets(call, group, &topic, partitions).await?
        }
        Err(error) if error.code == ErrorCode::PolicyViolation => return Err(error),
        _ => offsets::delete(call, group, &topic, partitions).await?,
    };
    let answer =
        |(partition, result)| proto::DeletedOffset { partition, error: convert::detail(result) };
    Ok(proto::DeleteGroupOffsetsResponse { partitions: deleted.into_iter().map(answer).collect() })
}
