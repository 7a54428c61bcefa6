//! The gRPC calls that commit offsets and look them up.

use std::collections::BTreeMap;

use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::Offset;
use thalweg_types::access::Operation::Describe;

use crate::convert;
use crate::convert::Name;
use crate::coordinators::non_member;
use crate::groups::offsets::{GroupOffset, Member};
use crate::groups::{group_id, offsets};
use crate::rights::Refused;
use crate::shared::Shared;

const PARTITIONS_MAX: usize = 10_000;
/// Longest text kept with an offset that is passed on; the cluster's own limit is usually lower, and answered per partition.
const METADATA_BYTES_MAX: usize = i16::MAX as usize;

pub(crate) async fn commit(
    shared: &Shared,
    request: proto::CommitRequest,
    context: &CallContext,
) -> Result<proto::CommitResponse, Error> {
    let group = group_id(&request.group_id)?;
    let order: Vec<_> =
        request.offsets.iter().map(|it| ((it.topic.clone(), it.partition), it.offset)).collect();
    let (member, positions) = check_commit(request.member, request.offsets)?;
    let client = non_member(context);
    let mut results =
        offsets::commit(shared, group, client, member, positions, context.deadline).await?;
    let answer = |(name, offset): (Name, i64)| proto::CommittedPartition {
        offset,
        error: results.remove(&name).and_then(Result::err).map(|error| error.to_detail()),
        topic: name.0,
        partition: name.1,
    };
    Ok(proto::CommitResponse { partitions: order.into_iter().map(answer).collect() })
}

/// Validates the member and the offsets of a commit. Also used for the offsets of a transaction.
pub(crate) fn check_commit(
    committer: Option<proto::GroupMembership>,
    offsets: Vec<proto::OffsetToCommit>,
) -> Result<(Member, BTreeMap<Name, GroupOffset>), Error> {
    convert::some_but_at_most("offsets", offsets.len(), PARTITIONS_MAX)?;
    let member = committer.map(member).transpose()?.unwrap_or_default();
    let mut positions = BTreeMap::new();
    for one in offsets {
        let (name, position) = position(one)?;
        if positions.contains_key(&name) {
            return Err(twice(&name));
        }
        positions.insert(name, position);
    }
    Ok((member, positions))
}

pub(crate) async fn committed(
    shared: &Shared,
    request: proto::CommittedOffsetsRequest,
    context: &CallContext,
) -> Result<proto::CommittedOffsetsResponse, Error> {
    let group = group_id(&request.group_id)?;
    convert::at_most("the number of partitions", request.partitions.len(), PARTITIONS_MAX)?;
    let mut names = Vec::with_capacity(request.partitions.len());
    for one in request.partitions {
        names.push(name(one.topic, one.partition)?);
    }
    names.sort();
    if let Some(pair) = names.windows(2).find(|pair| pair.first() == pair.last()) {
        return Err(twice(&pair[0]));
    }
    let (kept, filtered) =
        visible_offsets(shared, group, names, request.require_stable, context).await?;
    let answer = |((topic, partition), kept): (Name, offsets::Kept)| {
        let answer = proto::CommittedOffset { topic, partition, ..Default::default() };
        match kept {
            Err(error) => proto::CommittedOffset { error: Some(error.to_detail()), ..answer },
            Ok(None) => answer,
            Ok(Some(position)) => proto::CommittedOffset {
                offset: Some(position.offset),
                leader_epoch: (position.leader_epoch >= 0).then_some(position.leader_epoch),
                metadata: position.metadata,
                ..answer
            },
        }
    };
    Ok(proto::CommittedOffsetsResponse {
        offsets: kept.into_iter().map(answer).collect(),
        filtered: Some(filtered),
    })
}

/// The offsets of the named partitions, or all that the caller may see. Also whether that leaves some out.
async fn visible_offsets(
    shared: &Shared,
    group: &str,
    mut names: Vec<Name>,
    require_stable: bool,
    context: &CallContext,
) -> Result<(BTreeMap<Name, offsets::Kept>, bool), Error> {
    let rights = shared.rights(context)?;
    rights.check(Describe.on_group(group))?;
    if names.is_empty() {
        let mut all = offsets::committed(shared, group, None, require_stable, context).await?;
        let count = all.len();
        all.retain(|(topic, _), _| rights.allows(Describe.on_topic(topic)));
        let filtered = all.len() < count;
        return Ok((all, filtered));
    }
    let refused = Refused::take(
        &mut names,
        |(topic, _)| rights.check(Describe.on_topic(topic)),
        |name, error| (name.clone(), Err(error)),
    );
    let mut kept = offsets::committed(shared, group, Some(names), require_stable, context).await?;
    kept.extend(refused.among([]));
    Ok((kept, false))
}

fn member(given: proto::GroupMembership) -> Result<Member, Error> {
    if given.member_id.is_empty() {
        return Err(Error::invalid_request("member.member_id must not be empty"));
    }
    if given.epoch < 0 {
        let message = format!("member.epoch must not be negative: {}", given.epoch);
        return Err(Error::invalid_request(message));
    }
    let instance_id = (!given.instance_id.is_empty()).then_some(given.instance_id);
    Ok(Member { member_id: given.member_id, epoch: given.epoch, instance_id })
}

fn position(given: proto::OffsetToCommit) -> Result<(Name, GroupOffset), Error> {
    if given.offset < 0 {
        return Err(Error::invalid_request(format!(
            "offset must not be negative: {}",
            Offset(given.offset)
        )));
    }
    if given.leader_epoch.is_some_and(|epoch| epoch < 0) {
        return Err(Error::invalid_request("leader_epoch must not be negative"));
    }
    convert::at_most("the size of metadata in bytes", given.metadata.len(), METADATA_BYTES_MAX)?;
    let position = GroupOffset {
        offset: given.offset,
        leader_epoch: given.leader_epoch.unwrap_or(-1),
        metadata: given.metadata,
    };
    Ok((name(given.topic, given.partition)?, position))
}

fn name(topic: String, partition: i32) -> Result<Name, Error> {
    convert::topic_name(&topic)?;
    convert::partition(partition)?;
    Ok((topic, partition))
}

fn twice((topic, partition): &Name) -> Error {
    Error::invalid_request(format!("{topic}-{partition} is listed twice"))
}
