//! The calls of the classic protocol, in and out of Kafka's messages.

use std::sync::Arc;

use thalweg_group_core::{Request, Response, request};
use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::{
    HeartbeatResponse, JoinGroupResponse, LeaveGroupResponse, Request as KafkaRequest,
    Response as KafkaResponse, SyncGroupResponse, join_group, leave_group,
};
use thalweg_routes::ClientRef;
use thalweg_types::{GenerationId, InstanceId, MemberId};

use super::CoreCoordinator;

pub(super) fn is_classic(request: &KafkaRequest) -> bool {
    matches!(
        request,
        KafkaRequest::JoinGroup(_)
            | KafkaRequest::SyncGroup(_)
            | KafkaRequest::Heartbeat(_)
            | KafkaRequest::LeaveGroup(_)
    )
}

impl CoreCoordinator {
    pub(super) async fn classic(&self, client: ClientRef, asked: KafkaRequest) -> KafkaResponse {
        match self.decide_in_time(client, decoded(asked)).await {
            Response::Join(joined) => JoinGroupResponse {
                error_code: joined.error.code(),
                generation_id: joined.generation.0,
                protocol_name: joined.protocol.map(KafkaString::from),
                leader: joined.leader.as_str().into(),
                skip_assignment: joined.skips_assignment,
                member_id: joined.member.as_str().into(),
                members: joined
                    .members
                    .into_iter()
                    .map(|member| join_group::JoinGroupResponseMember {
                        member_id: member.member.as_str().into(),
                        group_instance_id: member.instance.map(|id| id.as_str().into()),
                        metadata: member.metadata,
                    })
                    .collect(),
                ..Default::default()
            }
            .into(),
            Response::Sync(synced) => SyncGroupResponse {
                error_code: synced.error.code(),
                assignment: synced.assignment,
                ..Default::default()
            }
            .into(),
            Response::Heartbeat(error) => {
                HeartbeatResponse { error_code: error.code(), ..Default::default() }.into()
            }
            Response::Leave(left) => LeaveGroupResponse {
                error_code: left.error.code(),
                members: left
                    .members
                    .into_iter()
                    .map(|member| leave_group::MemberResponse {
                        member_id: member.member.as_str().into(),
                        group_instance_id: None,
                        error_code: member.error.code(),
                    })
                    .collect(),
                ..Default::default()
            }
            .into(),
            other => panic!("another answer: {other:?}"),
        }
    }

    /// Members of a group of the classic protocol, and its generation's protocol.
    pub(crate) fn classic_members(&self, group: &str) -> usize {
        let asked = Request::DescribeGroups(vec![group.into()]);
        let Response::DescribeGroups(groups) = self.decide(super::nobody(), asked) else {
            panic!("another answer")
        };
        groups[0].members.len()
    }

    /// Lets a classic member leave without its knowledge.
    pub(crate) fn throw_out_classic(&self, group: &str, member: &str) {
        let leaving =
            request::LeavingMember { member: MemberId::from(member), instance: None, reason: None };
        let leave = request::Leave { group: group.into(), members: vec![leaving] };
        self.decide(super::nobody(), Request::Leave(leave));
    }
}

fn decoded(asked: KafkaRequest) -> Request {
    let text = |text: &KafkaString| -> Arc<str> { Arc::from(text.as_str()) };
    let instance = |id: Option<KafkaString>| id.map(|id| InstanceId::from(id.as_str()));
    match asked {
        KafkaRequest::JoinGroup(asked) => Request::Join(request::Join {
            group: asked.group_id.as_str().into(),
            member: asked.member_id.as_str().into(),
            instance: instance(asked.group_instance_id),
            protocol_type: text(&asked.protocol_type),
            protocols: asked
                .protocols
                .into_iter()
                .map(|one| request::Protocol { name: text(&one.name), metadata: one.metadata })
                .collect(),
            session_timeout_ms: asked.session_timeout_ms,
            rebalance_timeout_ms: asked.rebalance_timeout_ms,
            requires_known_member: true,
            supports_skipping_assignment: true,
            reason: None,
        }),
        KafkaRequest::SyncGroup(asked) => Request::Sync(request::Sync {
            group: asked.group_id.as_str().into(),
            member: asked.member_id.as_str().into(),
            instance: instance(asked.group_instance_id),
            generation: GenerationId(asked.generation_id),
            protocol_type: asked.protocol_type.as_ref().map(text),
            protocol: asked.protocol_name.as_ref().map(text),
            assignments: asked
                .assignments
                .into_iter()
                .map(|one| (one.member_id.as_str().into(), one.assignment))
                .collect(),
        }),
        KafkaRequest::Heartbeat(asked) => Request::Heartbeat(request::Heartbeat {
            group: asked.group_id.as_str().into(),
            member: asked.member_id.as_str().into(),
            instance: instance(asked.group_instance_id),
            generation: GenerationId(asked.generation_id),
        }),
        KafkaRequest::LeaveGroup(asked) => Request::Leave(request::Leave {
            group: asked.group_id.as_str().into(),
            members: asked
                .members
                .into_iter()
                .map(|one| request::LeavingMember {
                    member: one.member_id.as_str().into(),
                    instance: instance(one.group_instance_id),
                    reason: None,
                })
                .collect(),
        }),
        other => panic!("not of the classic protocol: {other:?}"),
    }
}
