//! Aborts the transactions that were open when their topic was deleted, or was promoted by force.
//!
//! Coordinators send no marker to a deleted topic (X4), and the source's markers no longer reach a promoted one (N7). A leader may learn of
//! the deletion only after the restore, or be unable to append for a while, so it keeps looking.

use std::sync::Arc;
use std::time::Duration;

use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_types::TopicIdPartition;

use crate::hosting::Hosted;
use crate::partition::{Abandoned, Partition};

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
            if let Some((led, before)) = led.zip(image.transactions_abandoned_before(id)) {
                abort_in(&led, Abandoned::Before(before));
            }
        }
    }
    for (topic, _) in image.mirrors().filter(|(_, mirror)| !mirror.state.admits_copier()) {
        for &partition in topic.partitions.keys() {
            let id = TopicIdPartition { topic_id: topic.id, partition };
            if let Some(led) = hosted.get(id).filter(|it| it.is_leader()) {
                abort_in(&led, Abandoned::Mirrored);
            }
        }
    }
}

fn abort_in(led: &Partition, which: Abandoned) {
    match led.abort_transactions(which) {
        Ok(0) => {}
        Ok(count) => tracing::info!(
            partition = %led.name(), count,
            "aborted the transactions that were open when the topic was deleted or promoted"
        ),
        Err(error) => tracing::debug!(
            partition = %led.name(), %error,
            "cannot abort the transactions of a deleted or promoted topic yet"
        ),
    }
}
