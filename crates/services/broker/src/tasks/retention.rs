//! Applies retention to all replicas, expires their idle producers, and commits the leaders' log starts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_metadata_core::{Degradation, Image};
use thalweg_metadata_feed::Feed;
use thalweg_storage::{LogDir, StorageError};
use thalweg_types::Offset;
use tokio::time::{Instant, sleep_until, timeout};

use crate::blocking::blocking;
use crate::log_events::LogEvents;
use crate::partition::Partition;
use crate::strays::is_filling;

/// Time between two runs while a disk is full. An operator is then likely to lower the retention and wait for its effect.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(2);

/// Retention must go on without a controller.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) async fn retain(
    events: Arc<LogEvents>,
    log_dir: Arc<LogDir>,
    feed: Feed,
    interval: Duration,
) {
    let (mut disk_low, mut changed, mut last_run) =
        (events.disk_low(), feed.changed(), Instant::now());
    // Another broker's replicas free space only after their leaders (W5).
    let has_full =
        |image: &Image| image.live_brokers().any(|it| it.degraded == Some(Degradation::DiskFull));
    loop {
        let is_urgent = *disk_low.borrow_and_update() || feed.with_image(has_full);
        let interval = if is_urgent { interval.min(FULL_DISK_INTERVAL) } else { interval };
        tokio::select! {
            biased;
            () = sleep_until(last_run + interval) => {}
            Ok(()) = disk_low.changed() => continue,
            Ok(()) = changed.changed() => continue,
        }
        if !events.log_dir_failed() {
            let (events, log_dir) = (Arc::clone(&events), Arc::clone(&log_dir));
            let moved = blocking(move || run(&events, &log_dir)).await;
            // R22: a retention that was shortened for a while is a way to delete records too. The next run commits what this one could not.
            let commits = moved.iter().map(|(partition, start)| partition.commit_log_start(*start));
            let _late = timeout(COMMIT_WAIT_MAX, join_all(commits)).await;
        }
        last_run = Instant::now();
    }
}

/// Returns the leaders whose log starts are not committed.
fn run(events: &LogEvents, log_dir: &LogDir) -> Vec<(Arc<Partition>, Offset)> {
    let (mut used_bytes, mut moved) = (0, Vec::new());
    for partition in events.hosted.all() {
        match partition.apply_retention() {
            // The replica may have been deleted since this run began.
            Ok(()) | Err(StorageError::Unknown(_)) => {}
            Err(error) => {
                tracing::warn!(partition = %partition.name(), %error, "cannot apply retention to the partition");
            }
        }
        used_bytes += partition.log().size_bytes();
        moved.extend(partition.uncommitted_start().map(|start| (partition, start)));
    }
    events.is_disk_filling.store(is_filling(log_dir.disk_space(), used_bytes), Ordering::Relaxed);
    moved
}
