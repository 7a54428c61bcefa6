//! The interface through which a leading partition reaches a follower's stream. `replication` implements it.

use std::fmt::Debug;
use std::sync::Arc;

use thalweg_replication_core::HandshakeAnswer;
use thalweg_rpc::Error;
use thalweg_types::{NodeId, TopicIdPartition};

use super::Partition;

/// The stream to one follower. No method may wait or take a partition's lock.
pub(crate) trait Downstream: Debug + Send + Sync + 'static {
    /// The follower.
    fn node(&self) -> NodeId;

    /// Queues a partition that has something to push. A partition lists itself once until the stream calls [`Partition::next_push`].
    fn list(&self, partition: Arc<Partition>);

    /// Whether a push that only moves the high watermark may wait.
    fn defers_commits(&self) -> bool;

    /// Notes a partition with such a push, once until the stream calls [`Partition::end_deferral`].
    fn defer(&self, partition: Arc<Partition>);

    /// A log that is being copied to the follower has grown.
    fn extend_copy(&self, bytes: usize);

    /// Queues the answer to a handshake. An answer that begins a session must be queued under the partition's lock.
    ///
    /// # Errors
    ///
    /// The follower has too many unacknowledged responses.
    fn answer(&self, id: TopicIdPartition, answer: &HandshakeAnswer) -> Result<(), Error>;

    fn is_closed(&self) -> bool;
}
