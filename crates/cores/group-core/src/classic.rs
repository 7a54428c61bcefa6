//! Groups of the classic protocol. The clients compute the assignment; the coordinator makes sure that they all get the same one.
//!
//! ```text
//!   Empty ──join──► PreparingRebalance ───all rejoined, or timeout────► CompletingRebalance ──the leader has assigned──► Stable
//!     ▲              │    ▲      ▲                                             │  (a member is missing)                 │
//!     └──all left────┘    │      └─────────────────────────────────────────────┘                                         │
//!                         └──────────────────────── join, leave, timeout, new metadata ──────────────────────────────────┘
//! ```
//!
//! PreparingRebalance collects JoinGroup requests and holds their answers. When it ends, a new *generation* begins: the coordinator chooses
//! a protocol and a leader, and answers all members. CompletingRebalance collects SyncGroup requests until the leader's brings the
//! assignment. Only then is the generation stored. After an earlier failure the next coordinator returns to the last stored generation,
//! whose assignment is still in force.
//!
//! A changed partition count starts no rebalance here. Clients see it in their metadata, and the leader rejoins.

mod commit;
mod convert;
mod deadline;
mod describe;
mod heartbeat;
mod join;
mod leave;
mod member;
mod protocols;
mod rebalance;
mod state;
mod stored;
mod subscription;
mod sync;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_types::{
    ErrorCode, GenerationId, GroupId, InstanceId, MemberId, Moment, Timestamp, TopicName,
};

use crate::alarm::Alarm;
pub(crate) use convert::Migrant;
pub(crate) use describe::GROUP_TYPE;
pub(crate) use join::{Joining, check as check_join};
use member::Member;
use protocols::ProtocolSupport;
use state::State;

/// The protocol type of groups that consume topics. The coordinator can decode member metadata only for this type.
pub(crate) const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// Clients may ask for a rebalance timeout of 0. No request could meet it, and a group of absent static members would busy-loop.
pub(crate) const REBALANCE_TIMEOUT_MS_MIN: u64 = 1_000;

/// One group of the classic protocol.
#[derive(Debug)]
pub(crate) struct Group {
    id: GroupId,
    state: State,
    /// Wall-clock time of the last state change. It is stored, and offsets expire relative to it.
    state_since: Timestamp,
    generation: GenerationId,
    /// The protocol type of the current members, or of the last ones if the group is empty.
    protocol_type: Option<Arc<str>>,
    /// The protocol chosen for this generation.
    protocol: Option<Arc<str>>,
    /// A group downgraded from the consumer protocol may have no leader until its members rejoin. Until then, the partitions of members
    /// that left have no owner.
    leader: Option<MemberId>,
    members: BTreeMap<MemberId, Member>,
    static_members: BTreeMap<InstanceId, MemberId>,
    /// Member ids sent with MEMBER_ID_REQUIRED and not yet used to join, each with its deadline.
    pending_ids: BTreeMap<MemberId, Moment>,
    support: ProtocolSupport,
    /// The total size of all members' protocols.
    metadata_bytes: usize,
    /// The topics that members subscribe to in this generation; `None` if their metadata does not show that.
    subscribed: Option<BTreeSet<TopicName>>,
    alarm: Alarm,
    /// The log has a record of this group, so removing the group needs a tombstone.
    is_stored: bool,
}

impl Group {
    pub(crate) fn new(id: GroupId, now: Timestamp) -> Self {
        Self {
            id,
            state: State::Empty,
            state_since: now,
            generation: GenerationId(0),
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_ids: BTreeMap::new(),
            support: ProtocolSupport::default(),
            metadata_bytes: 0,
            subscribed: Some(BTreeSet::new()),
            alarm: Alarm::default(),
            is_stored: false,
        }
    }

    /// The earliest time at which a deadline may be due.
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.alarm.at()
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn member_ids(&self) -> impl Iterator<Item = &MemberId> {
        self.members.keys()
    }

    pub(crate) fn has_dynamic_member(&self, id: &MemberId) -> bool {
        self.members.get(id).is_some_and(|member| !member.is_static())
    }

    pub(crate) fn is_collecting_joins(&self) -> bool {
        matches!(self.state, State::PreparingRebalance(_))
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.state, State::Empty)
    }

    /// Whether the group can be dropped without a record: it has no members or pending ids, and was never stored.
    pub(crate) fn is_forgettable(&self) -> bool {
        self.is_empty() && self.pending_ids.is_empty() && !self.is_stored
    }

    pub(crate) fn is_stored(&self) -> bool {
        self.is_stored
    }

    fn is_leader(&self, member: &MemberId) -> bool {
        self.leader.as_ref() == Some(member)
    }

    /// Checks that the member exists and, if an instance id is given, that the member currently owns it.
    fn check_member(
        &self,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.static_members.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(current) if current != member => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if !self.members.contains_key(member) {
            return Err(ErrorCode::UnknownMemberId);
        }
        Ok(())
    }

    /// The longest rebalance timeout of any member.
    fn rebalance_timeout_ms(&self) -> u64 {
        let timeouts = self.members.values().map(|member| member.rebalance_timeout_ms);
        timeouts.max().unwrap_or_default().max(REBALANCE_TIMEOUT_MS_MIN)
    }
}
