//! Aborts the transactions that were open when their topic was deleted.
//!
//! Their coordinators send no marker to a deleted topic (X4). A leader may learn of the deletion only after the restore, or be unable to
//! append for a while, so it keeps looking.

use std::sync::Arc;
use std::time::Duration;

use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_types::TopicIdPartition;

use crate::hosting::Hosted;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn abort_abandoned(hosted: Arc<Hosted>, feed: Feed) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        abort(&hosted, &feed.image());
    }
}

fn abort(hosted: &Hosted, image: &Image) {
    for topic in image.renamed_topics().keys().filter_map(|id| image.stored_topic(*id)) {
        for &partition in topic.partitions.keys() {
            let id = TopicIdPartition { topic_id: topic.id, partition };
            // A partition with the restored name has at least the restore's epoch. Until then it takes no new transaction.
            let led = hosted.get(id).filter(|it| it.is_named(&topic.name) && it.is_leader());
            let Some((led, before)) = led.zip(image.transactions_abandoned_before(id)) else {
                continue;
            };
            match led.abort_transactions(before) {
                Ok(0) => {}
                Ok(count) => tracing::info!(
                    partition = %led.name(), count,
                    "aborted the transactions that were open when the topic was deleted"
                ),
                Err(error) => tracing::debug!(
                    partition = %led.name(), %error,
                    "cannot abort the transactions of a deleted topic yet"
                ),
            }
        }
    }
}
