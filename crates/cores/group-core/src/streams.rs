//! Streams groups (KIP-1071). The first member brings the topology of a Kafka Streams application. The coordinator derives its tasks, and
//! assigns them in the answers to heartbeats. Sessions, static members and the steps towards a target are those of `membership.rs`.
//!
//! | question | file |
//! |---|---|
//! | what does a member send, and what is it answered? | `streams/messages.rs` |
//! | which topologies are accepted? | `streams/topology.rs` |
//! | how many tasks are there, and which topics are missing? | `streams/layout.rs` |
//! | what is a group, and what do its records say? | `streams/group.rs` |
//! | how is a heartbeat decided? | `streams/heartbeat.rs` |
//! | which member shall run a task? | `streams/assignor.rs` |
//! | when may it start (G3, G7), and how does a task change its role? | `streams/handover.rs` |
//! | where do interactive queries go? | `streams/endpoints.rs` |

mod assignor;
mod calls;
mod endpoints;
mod group;
mod handover;
mod heartbeat;
mod layout;
mod messages;
#[cfg(test)]
mod tests;
mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) use group::Group;
pub use messages::{
    Answer, Described, DescribedMember, Endpoint, EndpointPartitions, Heartbeat, Status,
    StatusCode, TaskOffsets,
};
pub use topology::{CopartitionGroup, InternalTopic, Subtopology, Topology};

/// Kafka's name for the only assignor.
pub const ASSIGNOR: &str = "sticky";

/// One member may have to run all tasks. At twelve bytes each, with their epochs and standby tasks, they still fit into its record.
pub const TASKS_MAX: usize = 50_000;

/// Configs or tags, by key.
pub type Pairs = BTreeMap<Arc<str>, Arc<str>>;

/// The work of one subtopology on the partitions with one number.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    pub subtopology: Arc<str>,
    pub partition: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The member processes the task's input, and writes its changelogs.
    Active,
    /// The member keeps a copy of the task's state.
    Standby,
}

pub type Tasks = BTreeSet<(Role, Task)>;

/// The configs `streams.*` of one group. The defaults are Kafka's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    pub heartbeat_interval_ms: u64,
    pub session_timeout_ms: u64,
    pub initial_rebalance_delay_ms: u64,
    pub standby_replicas: usize,
    /// Client tags whose values should differ between the copies of a task.
    pub rack_aware_tags: Vec<Arc<str>>,
    /// These two are only passed on to the members.
    pub task_offset_interval_ms: u64,
    pub acceptable_recovery_lag: u64,
}

impl Task {
    pub fn new(subtopology: &Arc<str>, partition: i32) -> Self {
        Self { subtopology: Arc::clone(subtopology), partition }
    }
}

/// The tasks in one role, as messages and records list them.
pub fn by_subtopology(tasks: &Tasks, role: Role) -> Vec<(Arc<str>, Vec<i32>)> {
    let mut lists: Vec<(Arc<str>, Vec<i32>)> = Vec::new();
    for (_, task) in tasks.iter().filter(|(its, _)| *its == role) {
        match lists.last_mut() {
            Some((id, partitions)) if *id == task.subtopology => partitions.push(task.partition),
            _ => lists.push((Arc::clone(&task.subtopology), vec![task.partition])),
        }
    }
    lists
}

impl Default for Config {
    fn default() -> Self {
        Self {
            heartbeat_interval_ms: 5_000,
            session_timeout_ms: 45_000,
            initial_rebalance_delay_ms: 3_000,
            standby_replicas: 0,
            rack_aware_tags: Vec::new(),
            task_offset_interval_ms: 60_000,
            acceptable_recovery_lag: 10_000,
        }
    }
}
