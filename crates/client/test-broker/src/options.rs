//! What kind of cluster a test gets.

use std::time::Duration;

/// The settings of a [`TestBroker`](crate::TestBroker). Change single fields with `Options { nodes: 1, ..Options::default() }`.
#[derive(Debug, Clone)]
pub struct Options {
    /// The number of nodes; their ids start at 1. The default is 3, so that leaders can move.
    pub nodes: i32,
    /// Partitions of a topic whose creator gives no number. The default is 1.
    pub partitions: i32,
    /// Whether a client may create a topic by asking for its metadata. The default is true, as in Kafka.
    pub creates_topics: bool,
    /// Whether groups may use the consumer protocol (KIP-848) besides the classic one. The default is true.
    pub has_consumer_protocol: bool,
    /// The version of the feature `transaction.version`. With 2, the default, producers use the protocol of KIP-890.
    pub transaction_version: i16,
    /// How often members of the consumer protocol and of share groups send heartbeats. The default is 100 ms, which keeps rebalances short on a real clock.
    pub heartbeat_interval: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            nodes: 3,
            partitions: 1,
            creates_topics: true,
            has_consumer_protocol: true,
            transaction_version: 2,
            heartbeat_interval: Duration::from_millis(100),
        }
    }
}
