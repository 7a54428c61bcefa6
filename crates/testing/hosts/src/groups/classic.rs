//! Membership by the classic protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use thalweg_kafka::KafkaString;
use thalweg_kafka::consumer_protocol::{
    PROTOCOL_TYPE, SUBSCRIPTION_VERSION, Subscription, decode_assignment, encode_assignment,
};
use thalweg_kafka::messages::join_group::JoinGroupRequestProtocol;
use thalweg_kafka::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_kafka::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use thalweg_types::{ErrorCode, PartitionIndex, TopicName};

use super::link::{Link, Ownership};
use super::member::Membership;
use super::{MEMBER_TIMEOUT_MS, TOPIC};
use crate::kafka::check;

const JOIN_VERSION: i16 = 5;
const SYNC_VERSION: i16 = 3;
const HEARTBEAT_VERSION: i16 = 3;
const LEAVE_VERSION: i16 = 1;

#[derive(Debug, Default)]
pub(super) struct Classic {
    member_id: KafkaString,
    /// `None` while it has to join.
    owned: Option<Ownership>,
}

impl Classic {
    async fn join(&mut self, link: &mut Link<'_>) -> Result<JoinGroupResponse, ErrorCode> {
        let metadata = Subscription { topics: vec![topic()], ..Default::default() }.encode();
        let request = JoinGroupRequest {
            group_id: link.group.into(),
            session_timeout_ms: MEMBER_TIMEOUT_MS.into(),
            rebalance_timeout_ms: MEMBER_TIMEOUT_MS.into(),
            member_id: self.member_id.clone(),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: vec![JoinGroupRequestProtocol { name: "rotating".into(), metadata }],
            ..Default::default()
        };
        let joined: JoinGroupResponse = link.call(JOIN_VERSION, request).await?;
        if !joined.member_id.is_empty() {
            self.member_id = joined.member_id.clone();
        }
        check(joined.error_code).map(|()| joined)
    }
}

impl Membership for Classic {
    async fn poll(&mut self, link: &mut Link<'_>) -> Result<Ownership, ErrorCode> {
        if let Some(owned) = &self.owned {
            match heartbeat(link, owned).await {
                Err(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
                    self.owned = None
                }
                result => return result.map(|()| owned.clone()),
            }
        }
        let joined = match self.join(link).await {
            Err(ErrorCode::MemberIdRequired) => self.join(link).await?,
            joined => joined?,
        };
        Ok(self.owned.insert(sync(link, joined).await?).clone())
    }

    async fn leave(self, link: &mut Link<'_>) -> Result<(), ErrorCode> {
        let request = LeaveGroupRequest {
            group_id: link.group.into(),
            member_id: self.member_id,
            ..Default::default()
        };
        check(link.call::<LeaveGroupResponse>(LEAVE_VERSION, request).await?.error_code)
    }
}

async fn heartbeat(link: &mut Link<'_>, owned: &Ownership) -> Result<(), ErrorCode> {
    let request = HeartbeatRequest {
        group_id: link.group.into(),
        generation_id: owned.epoch,
        member_id: owned.member_id.clone(),
        ..Default::default()
    };
    check(link.call::<HeartbeatResponse>(HEARTBEAT_VERSION, request).await?.error_code)
}

async fn sync(link: &mut Link<'_>, joined: JoinGroupResponse) -> Result<Ownership, ErrorCode> {
    let request = SyncGroupRequest {
        group_id: link.group.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: assign(&joined),
        ..Default::default()
    };
    let synced: SyncGroupResponse = link.call(SYNC_VERSION, request).await?;
    check(synced.error_code)?;
    let assignment = decode_assignment(&synced.assignment).expect("an assignment decodes");
    let partitions =
        assignment.into_iter().flat_map(|(_, partitions)| partitions).map(|it| it.0).collect();
    Ok(Ownership { member_id: joined.member_id, epoch: joined.generation_id, partitions })
}

/// Round robin, shifted by the generation so that partitions change owners often. Only the leader's response lists members.
fn assign(joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
    let owner = |partition: i32| (partition + joined.generation_id) as usize % joined.members.len();
    let assignments = joined.members.iter().enumerate().map(|(at, member)| {
        let partitions = (0..TOPIC.partitions).filter(|one| owner(*one) == at).map(PartitionIndex);
        SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: encode_assignment(
                SUBSCRIPTION_VERSION,
                &vec![(topic(), partitions.collect())],
            ),
        }
    });
    assignments.collect()
}

fn topic() -> TopicName {
    TopicName::new(TOPIC.name).expect("a valid name")
}
