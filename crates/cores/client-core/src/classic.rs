//! The assignors of the classic group protocol.
//!
//! In that protocol the coordinator makes one member the leader and sends it all subscriptions, and the leader computes the assignment. So
//! this code runs in clients, and in gateways for their clients. All members of a group must agree on an assignor by name. These have the
//! names of Kafka's assignors, and the same results where a user could tell the difference.
//!
//! | name | promise |
//! |---|---|
//! | `range` | Of each topic, consecutive partitions in the order of the members, as Kafka gives them without racks. |
//! | `roundrobin` | All partitions, topic by topic, to one subscriber after the other, as Kafka gives them. |
//! | `sticky` | As even as the subscriptions allow; nothing moves that need not. Members revoke all partitions before they rejoin. |
//! | `cooperative-sticky` | The same, but members keep what they have while they join: a partition that goes to somebody else is given up in one generation and assigned in a later one. |
//!
//! The order of members is that of their instance ids, then of their member ids; static members come first.

mod dealt;
mod sticky;

use std::collections::BTreeMap;
use std::str::FromStr;

use bytes::Bytes;

use thalweg_kafka_codec::messages::join_group::JoinGroupResponseMember;
use thalweg_kafka_codec::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_types::{GenerationId, InstanceId, MemberId, PartitionIndex, TopicName};

use crate::assignor::UnknownAssignor;
use crate::embedded::{
    Memory, NamedPartitions, SUBSCRIPTION_VERSION, Subscription, encode_assignment,
};

/// An assignor that runs in the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Assignor {
    Range,
    RoundRobin,
    Sticky,
    CooperativeSticky,
}

/// A member, as the coordinator shows it to the leader.
#[derive(Debug, Clone)]
pub struct Member {
    pub id: MemberId,
    pub instance: Option<InstanceId>,
    pub subscription: Subscription,
}

/// Partitions of topics by name.
type Share = BTreeMap<TopicName, Vec<PartitionIndex>>;

impl Assignor {
    pub const ALL: &'static [Self] =
        &[Self::Range, Self::RoundRobin, Self::Sticky, Self::CooperativeSticky];

    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::Sticky => "sticky",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Whether members may keep what they have while they join.
    pub fn is_cooperative(self) -> bool {
        self == Self::CooperativeSticky
    }

    /// The partitions of each of `members`, in their order. Topics without an entry in `partition_counts` do not exist.
    pub fn assign(
        self,
        members: &[Member],
        partition_counts: &BTreeMap<TopicName, i32>,
    ) -> Vec<NamedPartitions> {
        let shares = match self {
            Self::Range => dealt::range(members, partition_counts),
            Self::RoundRobin => dealt::round_robin(members, partition_counts),
            Self::Sticky => sticky::assign(members, &sticky::remembered(members), partition_counts),
            Self::CooperativeSticky => {
                let claims = sticky::kept(members);
                let shares = sticky::assign(members, &claims, partition_counts);
                sticky::without_those_not_given_up(shares, &claims)
            }
        };
        shares.into_iter().map(|share| share.into_iter().collect()).collect()
    }

    /// The same as the leader sends it in SyncGroup, to each member in a version that it can read.
    pub fn assignments(
        self,
        members: &[Member],
        partition_counts: &BTreeMap<TopicName, i32>,
    ) -> Vec<SyncGroupRequestAssignment> {
        if members.is_empty() {
            return Vec::new();
        }
        let encode = |(member, share): (&Member, _)| {
            let version = member.subscription.version.clamp(0, SUBSCRIPTION_VERSION);
            let assignment = encode_assignment(version, &share);
            SyncGroupRequestAssignment { member_id: member.id.shared().into(), assignment }
        };
        members.iter().zip(self.assign(members, partition_counts)).map(encode).collect()
    }

    /// The user data that a member sends for this assignor about its last assignment.
    pub fn user_data(self, memory: &Memory) -> Option<Bytes> {
        match self {
            Self::Range | Self::RoundRobin => None,
            Self::Sticky => memory.generation.map(|_| memory.encode_whole()),
            Self::CooperativeSticky => memory.encode_generation(),
        }
    }
}

impl FromStr for Assignor {
    type Err = UnknownAssignor;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let known = Self::ALL.iter().find(|assignor| assignor.name() == name);
        known.copied().ok_or_else(|| UnknownAssignor(name.chars().take(64).collect()))
    }
}

impl Member {
    /// The generation of the member's last assignment: from its subscription, or else `remembered`.
    fn generation_or(&self, remembered: Option<GenerationId>) -> Option<GenerationId> {
        self.subscription.generation.or(remembered)
    }
}

/// A member whose subscription cannot be decoded gets no partitions, and does not block the rebalance.
impl From<&JoinGroupResponseMember> for Member {
    fn from(member: &JoinGroupResponseMember) -> Self {
        Self {
            id: member.member_id.as_str().into(),
            instance: member.group_instance_id.as_deref().map(Into::into),
            subscription: Subscription::decode(&member.metadata).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests;
