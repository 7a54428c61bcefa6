//! A broker's observations of its disk. The controller evaluates them, and its pings of the other brokers (R21).

mod disk;

use std::sync::Arc;

use thalweg_metadata_feed::Feed;
use thalweg_types::NodeId;

use crate::hosting::Hosted;
pub use disk::DiskWait;
pub(crate) use disk::DiskWatch;

/// Ends the leaderships that a degraded broker has lost. Applying the metadata would do that too, but it waits for the disk (C6), and
/// producers would wait with it.
pub(crate) async fn resign_when_replaced(me: NodeId, feed: Feed, hosted: Arc<Hosted>) {
    let mut changed = feed.changed();
    while changed.changed().await.is_ok() {
        let image = feed.image();
        if image.node(me).is_none_or(|node| node.degraded.is_none()) {
            continue;
        }
        for partition in hosted.all() {
            let state = image.partition_by_id(partition.id());
            if let Some(state) = state.filter(|state| state.leader != Some(me)) {
                partition.resign_before(state.leader_epoch);
            }
        }
    }
}
