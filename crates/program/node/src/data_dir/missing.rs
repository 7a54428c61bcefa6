//! Logs how many brokers to start, when fewer processes run on a shared disk than the cluster needs.
//!
//! Each process is healthy then, so an operator who started too few has no other hint.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::slot::is_pattern;

/// Brokers that were started together have usually registered by then.
const LOOK_PAUSE: Duration = Duration::from_secs(15);

/// Watches until the result is dropped. It does nothing if `pattern` is the directory of one broker.
pub(crate) fn report_missing_brokers(pattern: &Path, feed: &Feed) -> JoinSet<()> {
    let mut task = JoinSet::new();
    if is_pattern(pattern) {
        task.spawn(essential("the task that counts missing brokers", watch(feed.clone())));
    }
    task
}

async fn watch(feed: Feed) {
    let mut reported = 0;
    loop {
        sleep(LOOK_PAUSE).await;
        let image = feed.image();
        let missing = missing_count(&image);
        if missing > 0 && missing != reported {
            let running = image.live_brokers().count();
            tracing::warn!(
                "partitions take no writes because their brokers are down: run {} brokers instead \
                 of {running}",
                running + missing
            );
        }
        reported = missing;
    }
}

/// The brokers that are down and have a replica of a partition that takes no writes.
fn missing_count(image: &Image) -> usize {
    let partitions = image.topics().flat_map(|topic| topic.partitions.values());
    let unwritable =
        partitions.filter(|it| it.leader.is_none() || it.isr.len() < it.min_isr as usize);
    let replicas = unwritable.flat_map(|partition| &partition.replicas);
    replicas.filter(|id| !image.is_live(**id)).collect::<BTreeSet<_>>().len()
}
