//! One queue per leader, of the partitions that have a handshake or a report to send to it.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use thalweg_types::NodeId;

use super::mailbox::Mailbox;
use crate::partition::Partition;

/// The queue for one leader.
#[derive(Debug)]
pub(crate) struct Upstream {
    pub(crate) leader: NodeId,
    pub(crate) outbox: Mailbox<Arc<Partition>>,
}

/// The queues for all leaders.
#[derive(Debug, Default)]
pub(crate) struct Upstreams {
    /// At most one for each node there ever was.
    by_leader: Mutex<HashMap<NodeId, Arc<Upstream>>>,
    /// New queues that no task drains yet.
    pub(crate) unserved: Mailbox<Arc<Upstream>>,
    /// Numbers the streams opened in this session, across all leaders.
    streams: AtomicU64,
}

impl Upstreams {
    pub(crate) fn get(&self, leader: NodeId) -> Arc<Upstream> {
        let mut by_leader = self.by_leader.lock();
        let upstream = by_leader.entry(leader).or_insert_with(|| {
            let upstream = Arc::new(Upstream { leader, outbox: Mailbox::default() });
            self.unserved.put(Arc::clone(&upstream));
            upstream
        });
        Arc::clone(upstream)
    }

    pub(crate) fn next_stream(&self) -> u64 {
        self.streams.fetch_add(1, Ordering::Relaxed) + 1
    }
}
