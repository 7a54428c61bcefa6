//! The requests and answers of streams groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_types::{
    AssignmentEpoch, GroupEpoch, GroupId, InstanceId, MemberEpoch, MemberId, TopicName,
};

use super::{Config, InternalTopic, Pairs, Task, Tasks, Topology};
use crate::record::StreamsMember;

/// For each task, the sum of the offsets of its changelogs.
pub type TaskOffsets = BTreeMap<Task, i64>;

/// StreamsGroupHeartbeat. In every optional field, `None` means unchanged.
#[derive(Debug, Clone, PartialEq)]
pub struct Heartbeat {
    pub group: GroupId,
    pub member: MemberId,
    /// 0 joins, -1 leaves, -2 leaves for a while (static members).
    pub member_epoch: MemberEpoch,
    pub instance: Option<InstanceId>,
    pub rack: Option<Arc<str>>,
    pub rebalance_timeout_ms: Option<i32>,
    /// Only when the member joins. Its subtopologies are sorted by id.
    pub topology: Option<Arc<Topology>>,
    /// The tasks that the member still has.
    pub owned: Option<Tasks>,
    pub process: Option<Arc<str>>,
    pub endpoint: Option<Endpoint>,
    pub tags: Option<Pairs>,
    /// How far the state on the member's disk has come, and how far it could.
    pub offsets: Option<TaskOffsets>,
    pub end_offsets: Option<TaskOffsets>,
    /// That of the table of endpoints which the member has.
    pub endpoints_epoch: i32,
    /// Asks all members to shut down.
    pub shuts_down: bool,
}

/// Where a process answers interactive queries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub host: Arc<str>,
    pub port: u16,
}

/// The answer to a heartbeat that was accepted.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Answer {
    pub member_epoch: i32,
    /// The group's configs, with the time until this member's next heartbeat. `None` for a member that has left.
    pub config: Option<Config>,
    pub statuses: Vec<Status>,
    /// `None` if unchanged.
    pub tasks: Option<Tasks>,
    pub endpoints_epoch: i32,
    /// `None` if unchanged.
    pub endpoints: Option<Arc<[EndpointPartitions]>>,
    /// The internal topics that have to be created, with their sizes.
    pub missing_topics: Vec<InternalTopic>,
}

/// Something that a member should know, although its heartbeat has succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub code: StatusCode,
    pub detail: String,
}

/// With Kafka's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

/// The input partitions of one member's tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointPartitions {
    pub endpoint: Endpoint,
    pub active: Vec<(TopicName, Vec<i32>)>,
    pub standby: Vec<(TopicName, Vec<i32>)>,
}

/// StreamsGroupDescribe: one group.
#[derive(Debug, Clone, PartialEq)]
pub struct Described {
    pub state: &'static str,
    /// Set if the state is `NotReady`, unless the cause has gone since the last heartbeat.
    pub not_ready_reason: Option<String>,
    pub group_epoch: GroupEpoch,
    pub assignment_epoch: AssignmentEpoch,
    /// With the sizes of its internal topics, if they all exist.
    pub topology: Topology,
    pub members: Vec<DescribedMember>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct DescribedMember {
    pub member: MemberId,
    pub member_epoch: MemberEpoch,
    pub metadata: StreamsMember,
    pub offsets: TaskOffsets,
    pub end_offsets: TaskOffsets,
    pub tasks: Tasks,
    pub target: Tasks,
}

impl Status {
    pub(super) fn new(code: StatusCode, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into() }
    }
}
