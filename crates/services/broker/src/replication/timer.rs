//! One timer task for all partitions.

use std::sync::Arc;
use std::time::Duration;

use crate::hosting::Hosted;
use crate::partition::PartitionHub;

/// Wakes each partition at its deadlines.
pub(crate) async fn watch_deadlines(hub: Arc<PartitionHub>, hosted: Arc<Hosted>) {
    loop {
        let first = hub.deadlines.first();
        let left = first.map_or(Duration::MAX, |at| Duration::from_millis(at.ms_since(hub.now())));
        tokio::select! {
            () = tokio::time::sleep(left) => {}
            () = hub.deadlines.changed() => {}
        }
        for (deadline, id) in hub.deadlines.passed(hub.now()) {
            if let Some(partition) = hosted.get(id) {
                partition.handle_deadline(deadline);
            }
        }
    }
}
