//! What the rules need to know of the cluster: its topics, its gateways, and what is set for single groups.

use thalweg_types::{GroupId, Holder, TopicId, TopicName};

/// The topics at the time of a call. The shell implements it by its newest image.
pub trait Topics {
    fn topic(&self, name: &str) -> Option<TopicFacts>;
    fn name_of(&self, id: TopicId) -> Option<TopicName>;
    /// Every topic by name, internal ones as well, in the order of the names.
    fn for_each_name(&self, visit: &mut dyn FnMut(&TopicName));
    /// Whether [`Self::for_each_name`] shows only what the caller may see. An expression is then matched only for a member that has it.
    fn is_filtered(&self) -> bool {
        false
    }
    /// What is set for this group alone. It may change between any two calls.
    fn own_times(&self, _group: &GroupId) -> OwnTimes {
        OwnTimes::default()
    }
    /// Whether this registration has ended. One that is not known yet has not.
    fn has_ended(&self, _holder: Holder) -> bool {
        false
    }
}

/// Times of one group of the consumer protocol; those of [`GroupConfig`](crate::GroupConfig) stand in for what is not set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OwnTimes {
    pub heartbeat_interval_ms: Option<u64>,
    pub session_timeout_ms: Option<u64>,
}

/// One topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicFacts {
    pub id: TopicId,
    pub partitions: i32,
}
