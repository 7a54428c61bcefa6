//! Requests: one structure for each API, common to all its wire versions.
//!
//! A field marks each difference in meaning between versions. The shell hides differences in form.

use std::sync::Arc;

use bytes::Bytes;

use thalweg_types::{
    Claim, GenerationId, GroupId, InstanceId, LeaderEpoch, Marker, MemberEpoch, MemberId, Offset,
    PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicName, Uuid,
};

use crate::Token;
use crate::offsets::Guard;
use crate::{share, streams};

/// One call of a client.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupCall {
    pub token: Token,
    pub client: Client,
    /// Randomness: becomes part of a member id if one has to be made.
    pub fresh: Uuid,
    pub request: Request,
}

/// The caller, as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Client {
    pub id: Arc<str>,
    /// Its address.
    pub host: Arc<str>,
    /// Set when a gateway is the member for this client.
    pub claim: Option<Claim>,
}

impl Client {
    /// The id that a gateway has chosen for the member.
    pub(crate) fn claimed_id(&self) -> Option<MemberId> {
        self.claim.as_ref().map(|claim| claim.member.clone())
    }

    /// The members that a gateway may replace: its own, if the answer to its join was lost, or the one that its client resumes.
    pub(crate) fn predecessors(&self) -> impl Iterator<Item = &MemberId> {
        self.claim.iter().flat_map(|claim| [Some(&claim.member), claim.predecessor()]).flatten()
    }
}

/// Every call that is decided here.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    Join(Join),
    Sync(Sync),
    Heartbeat(Heartbeat),
    Leave(Leave),
    CommitOffsets(CommitOffsets),
    CommitInTransaction(CommitInTransaction),
    /// Ends a producer's transaction for all groups of this partition. Only a coordinator that has not been replaced may answer.
    WriteMarker(Marker),
    FetchOffsets(FetchOffsets),
    DeleteOffsets(DeleteOffsets),
    ListGroups(ListGroups),
    /// For classic groups. A consumer-protocol group is reported as not found.
    DescribeGroups(Vec<GroupId>),
    DeleteGroups(Vec<GroupId>),
    ConsumerHeartbeat(ConsumerHeartbeat),
    ConsumerDescribe(Vec<GroupId>),
    ShareDescribe(Vec<GroupId>),
    /// Any other call about one share group.
    Share(GroupId, share::Request),
    StreamsHeartbeat(Box<streams::Heartbeat>),
    StreamsDescribe(Vec<GroupId>),
}

/// JoinGroup.
#[derive(Debug, Clone, PartialEq)]
pub struct Join {
    pub group: GroupId,
    /// Empty: a new member.
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    /// `consumer`, `connect`, ...
    pub protocol_type: Arc<str>,
    /// The protocols that the member supports, in order of preference.
    pub protocols: Vec<Protocol>,
    pub session_timeout_ms: i32,
    /// Versions without this field use the session timeout.
    pub rebalance_timeout_ms: i32,
    /// Version 4 and later: a new member is first given an id, and joins with it in a second call (KIP-394).
    pub requires_known_member: bool,
    /// Version 9 and later: a returning leader can be asked to skip the assignment (KIP-814).
    pub supports_skipping_assignment: bool,
    /// A reason for operators to read (KIP-800).
    pub reason: Option<Arc<str>>,
}

/// A protocol that a member supports, such as an assignor, with its metadata for the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protocol {
    pub name: Arc<str>,
    pub metadata: Bytes,
}

/// SyncGroup.
#[derive(Debug, Clone, PartialEq)]
pub struct Sync {
    pub group: GroupId,
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub generation: GenerationId,
    /// Version 5 and later; compared when given.
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    /// The leader sends each member's assignment. Other members send none.
    pub assignments: Vec<(MemberId, Bytes)>,
}

/// Heartbeat of the classic protocol.
#[derive(Debug, Clone, PartialEq)]
pub struct Heartbeat {
    pub group: GroupId,
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub generation: GenerationId,
}

/// LeaveGroup; versions before 3 name one member.
#[derive(Debug, Clone, PartialEq)]
pub struct Leave {
    pub group: GroupId,
    pub members: Vec<LeavingMember>,
}

/// A leaving member, named by its member id. A static member may be named by its instance id alone.
#[derive(Debug, Clone, PartialEq)]
pub struct LeavingMember {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub reason: Option<Arc<str>>,
}

/// OffsetCommit.
#[derive(Debug, Clone, PartialEq)]
pub struct CommitOffsets {
    pub group: GroupId,
    /// Empty, with `generation_or_epoch` -1, for a tool or a consumer that assigns its own partitions.
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub generation_or_epoch: i32,
    /// Versions 2 to 4: how long the offsets are to be kept instead of the coordinator's retention.
    pub retention_ms: Option<i64>,
    /// Version 9 and later: the client understands the consumer protocol's errors (KIP-848).
    pub knows_consumer_protocol: bool,
    pub topics: Vec<TopicCommits>,
}

/// TxnOffsetCommit. The offsets are pending until the transaction's marker arrives.
#[derive(Debug, Clone, PartialEq)]
pub struct CommitInTransaction {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// `None` at first. Then the guard of the answer [`Unverified`](crate::response::CommittedInTransaction::Unverified), after the
    /// transaction's coordinator has confirmed that this partition belongs to the transaction (X2).
    pub guard: Option<Guard>,
    /// Versions before 3 name no member. `retention_ms` and `knows_consumer_protocol` are ignored.
    pub commit: CommitOffsets,
}

/// The offsets to commit for one topic.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicCommits {
    pub topic: TopicRef,
    pub partitions: Vec<PartitionCommit>,
}

/// A topic as the caller names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicRef {
    /// By name, which may be invalid.
    Name(Arc<str>),
    /// By id: version 10 and later of the offset calls.
    Id(TopicId),
}

/// One offset to commit.
#[derive(Debug, Clone, PartialEq)]
pub struct PartitionCommit {
    pub partition: PartitionIndex,
    /// The next offset to read.
    pub offset: Offset,
    /// The epoch of the last record read.
    pub leader_epoch: LeaderEpoch,
    pub metadata: Arc<str>,
}

/// OffsetFetch of one group.
#[derive(Debug, Clone, PartialEq)]
pub struct FetchOffsets {
    pub group: GroupId,
    /// Version 9 and later: the caller, with `member_epoch`. It is refused if it is no longer a member. `None` if not given.
    pub member: Option<MemberId>,
    pub member_epoch: MemberEpoch,
    /// `None`: everything that the group has committed.
    pub topics: Option<Vec<TopicPartitions>>,
    /// Refuse partitions for which a transaction that has not ended commits an offset.
    pub require_stable: bool,
}

/// Partitions of one topic.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicPartitions {
    pub topic: TopicRef,
    pub partitions: Vec<PartitionIndex>,
}

/// OffsetDelete.
#[derive(Debug, Clone, PartialEq)]
pub struct DeleteOffsets {
    pub group: GroupId,
    pub topics: Vec<TopicPartitions>,
}

/// ListGroups. An empty filter matches everything.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct ListGroups {
    /// Names of states, in any case (KIP-518).
    pub states: Vec<Arc<str>>,
    /// Names of group types, in any case (KIP-848).
    pub types: Vec<Arc<str>>,
}

/// ConsumerGroupHeartbeat. In every optional field, `None` means unchanged.
#[derive(Debug, Clone, PartialEq)]
pub struct ConsumerHeartbeat {
    pub group: GroupId,
    pub member: MemberId,
    /// 0 joins, -1 leaves, -2 leaves for a while (static members).
    pub member_epoch: MemberEpoch,
    pub instance: Option<InstanceId>,
    pub rack: Option<Arc<str>>,
    pub rebalance_timeout_ms: Option<i32>,
    pub subscribed_names: Option<Vec<TopicName>>,
    pub subscribed_regex: Option<Arc<str>>,
    pub server_assignor: Option<Arc<str>>,
    /// The partitions that the member still reads.
    pub owned: Option<Vec<(TopicId, Vec<PartitionIndex>)>>,
    /// Version 1 and later: the client makes its member id itself (KIP-1082).
    pub requires_client_made_id: bool,
}

impl Request {
    /// The request's group; `None` if it concerns several groups or all.
    pub fn group(&self) -> Option<&GroupId> {
        match self {
            Self::Join(join) => Some(&join.group),
            Self::Sync(sync) => Some(&sync.group),
            Self::Heartbeat(heartbeat) => Some(&heartbeat.group),
            Self::Leave(leave) => Some(&leave.group),
            Self::CommitOffsets(commit) => Some(&commit.group),
            Self::CommitInTransaction(pending) => Some(&pending.commit.group),
            Self::FetchOffsets(fetch) => Some(&fetch.group),
            Self::DeleteOffsets(delete) => Some(&delete.group),
            Self::ConsumerHeartbeat(heartbeat) => Some(&heartbeat.group),
            Self::Share(group, _) => Some(group),
            Self::StreamsHeartbeat(heartbeat) => Some(&heartbeat.group),
            Self::WriteMarker(_)
            | Self::ListGroups(_)
            | Self::DescribeGroups(_)
            | Self::DeleteGroups(_)
            | Self::ShareDescribe(_)
            | Self::StreamsDescribe(_)
            | Self::ConsumerDescribe(_) => None,
        }
    }
}
