//! Applies retention to all replicas, and expires their idle producers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_metadata_core::{Degradation, Image};
use thalweg_metadata_feed::Feed;
use thalweg_storage::{LogDir, StorageError};
use tokio::time::{Instant, sleep_until};

use crate::blocking::blocking;
use crate::log_events::LogEvents;
use crate::strays::is_filling;

/// Time between two runs while a disk is full. An operator is then likely to lower the retention and wait for its effect.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(2);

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
            blocking(move || run(&events, &log_dir)).await;
        }
        last_run = Instant::now();
    }
}

fn run(events: &LogEvents, log_dir: &LogDir) {
    let mut used_bytes = 0;
    for partition in events.hosted.all() {
        match partition.apply_retention() {
            // The replica may have been deleted since this run began.
            Ok(()) | Err(StorageError::Unknown(_)) => {}
            Err(error) => {
                tracing::warn!(partition = %partition.name(), %error, "cannot apply retention to the partition");
            }
        }
        used_bytes += partition.log().size_bytes();
    }
    events.is_disk_filling.store(is_filling(log_dir.disk_space(), used_bytes), Ordering::Relaxed);
}
