//! The calls of a classic member, and what their answers mean for it.

use bytes::Bytes;
use thalweg_client_core::classic::Assignor;
use thalweg_client_core::embedded::{NamedPartitions, SUBSCRIPTION_VERSION, Subscription};
use thalweg_kafka::messages::join_group::{JoinGroupRequestProtocol, JoinGroupResponseMember};
use thalweg_kafka::messages::leave_group::MemberIdentity;
use thalweg_kafka::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_kafka::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, Request, Response,
    SyncGroupRequest,
};
use thalweg_rpc::Error;
use thalweg_types::{CoordinatorKey, ErrorCode, GenerationId, PartitionIndex, TopicName};

use super::super::membership::{HEARTBEAT_WAIT_MAX, LEAVE_WAIT_MAX, is_passing};
use super::{Heart, Stop};
use crate::coordinators::{Call, ask_as, error_of, unexpected};

const JOIN_VERSION: i16 = 9;
const SYNC_VERSION: i16 = 5;
const HEARTBEAT_VERSION: i16 = 4;
const LEAVE_VERSION: i16 = 5;

/// Of the groups that consume topics.
const PROTOCOL_TYPE: &str = "consumer";

/// A generation that the member is part of.
pub(super) struct Joined {
    pub(super) member_id: String,
    pub(super) generation: GenerationId,
    pub(super) assignor: Assignor,
    pub(super) is_leader: bool,
    /// The assignment is there already: the leader is a static member that came back.
    pub(super) skips_assignment: bool,
    /// For the leader.
    pub(super) members: Vec<JoinGroupResponseMember>,
}

/// Why a call has not worked.
pub(super) enum Refusal {
    /// It may join under this id.
    NeedsId(String),
    /// Its id is not known (any more).
    Unknown,
    /// Its generation is over.
    Outdated,
    JoinAgain,
    /// May be repeated after a while.
    Passing,
    Final(Error),
}

impl Heart {
    pub(super) async fn ask_to_join(&self) -> Result<Joined, Refusal> {
        let member = self.ends.member.borrow().clone();
        let ms =
            |duration: std::time::Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
        let protocols = self.terms.assignors.iter().map(|assignor| JoinGroupRequestProtocol {
            name: assignor.name().into(),
            metadata: self.subscription(*assignor).encode(),
        });
        let request = JoinGroupRequest {
            group_id: self.joining.group.as_str().into(),
            session_timeout_ms: ms(self.terms.session_timeout),
            rebalance_timeout_ms: ms(self.joining.rebalance_timeout),
            member_id: member.member_id.into(),
            group_instance_id: member.instance_id.map(Into::into),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: protocols.collect(),
            ..Default::default()
        };
        // The answer comes when the slowest member has joined, or its time is over.
        let wait_max = self.joining.rebalance_timeout + HEARTBEAT_WAIT_MAX;
        match self.ask(request.into(), JOIN_VERSION, wait_max).await? {
            Response::JoinGroup(response) => self.joined(response),
            _ => Err(Refusal::Final(unexpected())),
        }
    }

    fn joined(&self, response: JoinGroupResponse) -> Result<Joined, Refusal> {
        if response.error_code == ErrorCode::MemberIdRequired.code() {
            return Err(Refusal::NeedsId(response.member_id.to_string()));
        }
        self.check(response.error_code)?;
        let assignor = response.protocol_name.as_ref().and_then(|name| name.as_str().parse().ok());
        let offered = assignor.filter(|assignor| self.terms.assignors.contains(assignor));
        Ok(Joined {
            generation: GenerationId(response.generation_id),
            // Chosen by the coordinator out of those that all members have offered.
            assignor: offered.ok_or_else(|| Refusal::Final(unexpected()))?,
            is_leader: response.leader == response.member_id,
            skips_assignment: response.skip_assignment,
            member_id: response.member_id.to_string(),
            members: response.members,
        })
    }

    fn subscription(&self, assignor: Assignor) -> Subscription {
        let mut owned = NamedPartitions::new();
        for (topic, partition) in &self.owned {
            let Ok(topic) = TopicName::new(topic) else { continue };
            match owned.last_mut() {
                Some((last, partitions)) if *last == topic => {
                    partitions.push(PartitionIndex(*partition));
                }
                _ => owned.push((topic, vec![PartitionIndex(*partition)])),
            }
        }
        Subscription {
            version: SUBSCRIPTION_VERSION,
            topics: self.said_topics.clone(),
            user_data: assignor.user_data(&self.memory),
            owned,
            generation: self.memory.generation,
            rack: None,
        }
    }

    /// This member's share, for the leader after it has brought everybody's.
    pub(super) async fn ask_for_share(
        &self,
        generation: GenerationId,
        assignor: Assignor,
        shares: Vec<SyncGroupRequestAssignment>,
    ) -> Result<Bytes, Refusal> {
        let member = self.ends.member.borrow().clone();
        let request = SyncGroupRequest {
            group_id: self.joining.group.as_str().into(),
            generation_id: generation.0,
            member_id: member.member_id.into(),
            group_instance_id: member.instance_id.map(Into::into),
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: Some(assignor.name().into()),
            assignments: shares,
        };
        let wait_max = self.joining.rebalance_timeout + HEARTBEAT_WAIT_MAX;
        let Response::SyncGroup(response) =
            self.ask(request.into(), SYNC_VERSION, wait_max).await?
        else {
            return Err(Refusal::Final(unexpected()));
        };
        self.check(response.error_code)?;
        Ok(response.assignment)
    }

    pub(super) async fn ask_heartbeat(&self) -> Result<(), Refusal> {
        let member = self.ends.member.borrow().clone();
        let request = HeartbeatRequest {
            group_id: self.joining.group.as_str().into(),
            generation_id: self.generation().0,
            member_id: member.member_id.into(),
            group_instance_id: member.instance_id.map(Into::into),
        };
        match self.ask(request.into(), HEARTBEAT_VERSION, HEARTBEAT_WAIT_MAX).await? {
            Response::Heartbeat(response) => self.check(response.error_code),
            _ => Err(Refusal::Final(unexpected())),
        }
    }

    /// A static member leaves by its silence: it may come back in time (KIP-345).
    pub(super) async fn say_good_bye(self) {
        let member = self.ends.member.borrow().clone();
        if member.member_id.is_empty() || member.instance_id.is_some() {
            return;
        }
        let leaving = MemberIdentity {
            member_id: member.member_id.into(),
            group_instance_id: None,
            reason: None,
        };
        let request = LeaveGroupRequest {
            group_id: self.joining.group.as_str().into(),
            members: vec![leaving],
            ..Default::default()
        };
        let group = &self.joining.group;
        match self.ask(request.into(), LEAVE_VERSION, LEAVE_WAIT_MAX).await {
            Ok(Response::LeaveGroup(response)) if response.error_code == 0 => {}
            // It is missed when its session ends.
            _ => tracing::debug!(group, "subscriber failed to leave its classic group"),
        }
    }

    async fn ask(
        &self,
        request: Request,
        version: i16,
        wait_max: std::time::Duration,
    ) -> Result<Response, Refusal> {
        let client = self.joining.client.clone();
        let call =
            Call { key: CoordinatorKey::Group(&self.joining.group), client, request, version };
        let answer = ask_as(&self.shared, call, wait_max).await.map_err(Refusal::of)?;
        Ok(answer.response)
    }

    fn check(&self, code: i16) -> Result<(), Refusal> {
        let what = format!("membership of group {:?}", crate::words::shown(&self.joining.group));
        let Some(error) = error_of(code, None, &what) else { return Ok(()) };
        Err(match error.code {
            ErrorCode::UnknownMemberId => Refusal::Unknown,
            ErrorCode::IllegalGeneration => Refusal::Outdated,
            ErrorCode::RebalanceInProgress => Refusal::JoinAgain,
            _ if is_passing(&error) => Refusal::Passing,
            _ => Refusal::Final(error),
        })
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}
