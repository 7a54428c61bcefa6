//! RemoveGroupMembers: an operator removes members from their group.

use thalweg_kafka::messages::leave_group::MemberIdentity;
use thalweg_kafka::messages::{LeaveGroupRequest, Response};
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Read;
use thalweg_types::{CoordinatorKey, ErrorCode};

use super::groups::allowed_group;
use crate::call::Call;
use crate::convert;
use crate::coordinators::{check, shown, unexpected};

const LEAVE_VERSION: i16 = 5;
const MEMBERS_MAX: usize = 1_000;
const ID_BYTES_MAX: usize = i16::MAX as usize;

pub(super) async fn remove(
    call: &Call,
    request: proto::RemoveGroupMembersRequest,
) -> Result<proto::RemoveGroupMembersResponse, Error> {
    let group = allowed_group(call, Read, &request.group_id)?;
    let statics = request.instance_ids.iter().map(|id| ("", Some(id.as_str())));
    let named: Vec<_> = statics.chain(request.member_ids.iter().map(|id| (&**id, None))).collect();
    convert::some_but_at_most("instance_ids and member_ids", named.len(), MEMBERS_MAX)?;
    let longest = named.iter().map(|(member, instance)| instance.unwrap_or(member).len()).max();
    convert::at_most("the size of an id in bytes", longest.unwrap_or(0), ID_BYTES_MAX)?;
    let members = named.iter().map(|&(member, instance)| MemberIdentity {
        member_id: member.into(),
        group_instance_id: instance.map(Into::into),
        reason: Some("removed by an operator".into()),
    });
    let leave = LeaveGroupRequest {
        group_id: group.into(),
        members: members.collect(),
        ..Default::default()
    };
    let key = CoordinatorKey::Group(group);
    let answer = call.ask(key, leave, LEAVE_VERSION).await?;
    let Response::LeaveGroup(response) = &answer.response else { return Err(unexpected()) };
    let result = |code: i16| {
        let why = (code == ErrorCode::UnknownMemberId.code()).then_some("it has no such member");
        let what = format!("cannot remove a member of {}", shown(key));
        check(code, why, &what).map_err(|error| answer.with_outcome(error))
    };
    result(response.error_code)?;
    if response.members.len() != named.len() {
        return Err(unexpected());
    }
    let members = named.iter().zip(&response.members).map(|(&(member, instance), left)| {
        proto::RemovedMember {
            instance_id: instance.unwrap_or_default().to_owned(),
            member_id: member.to_owned(),
            error: convert::detail(result(left.error_code)),
        }
    });
    Ok(proto::RemoveGroupMembersResponse { members: members.collect() })
}
