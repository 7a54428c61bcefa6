//! Logs how many brokers to start, when fewer processes run on a shared disk than the cluster needs.
//!
//! Each process is healthy then, so an operator who started too few has no other hint.

use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::LeftBehind;
use super::slot::is_pattern;
use crate::unwritable::missing_brokers;

/// Brokers that were started together have usually registered by then.
const LOOK_PAUSE: Duration = Duration::from_secs(15);

/// Watches until the result is dropped. It does nothing if `pattern` is the directory of one broker.
pub(crate) fn report_missing_brokers(pattern: &Path, feed: &Feed) -> JoinSet<()> {
    let mut task = JoinSet::new();
    if is_pattern(pattern) {
        let watching = watch(LeftBehind::paths(pattern), feed.clone());
        task.spawn(essential("the task that counts missing brokers", watching));
    }
    task
}

async fn watch(marked: Vec<PathBuf>, feed: Feed) {
    let mut reported = 0;
    loop {
        sleep(LOOK_PAUSE).await;
        let image = feed.image();
        let mut missing = missing_brokers(&image);
        let left_behind = LeftBehind::among(&marked, &image);
        // These are about to get stand-ins.
        for dir in &left_behind {
            missing.remove(&dir.node_id);
        }
        let missing = missing.len();
        if missing > 0 && missing != reported {
            // An operator counts containers, and a stand-in has none of its own.
            let is_stand_in = |id| left_behind.iter().any(|dir| dir.node_id == id);
            let running = image.live_brokers().filter(|node| !is_stand_in(node.id)).count();
            tracing::warn!(
                "partitions take no writes because their brokers are down: run {} brokers instead \
                 of {running}",
                running + missing
            );
        }
        reported = missing;
    }
}
