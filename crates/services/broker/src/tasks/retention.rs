//! Applies retention to all replicas, expires their idle producers, and commits the leaders' log starts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_metadata_core::{Degradation, Image};
use thalweg_metadata_feed::Feed;
use thalweg_storage::{LogDir, StorageError};
use thalweg_types::{AgreedTime, Offset};
use tokio::time::{Instant, sleep_until, timeout};

use crate::blocking::blocking;
use crate::log_events::LogEvents;
use crate::partition::{Partition, PartitionHub};
use crate::queue_holds::Holds;
use crate::strays::is_filling;

/// Time between two runs while a disk is full. An operator is then likely to lower the retention and wait for its effect.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(2);

/// Retention must go on without a controller.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(2);

/// Between two warnings of records that queues keep. They explain why a disk fills although its records have expired.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);
/// Further partitions are named when these are released.
const WARNINGS_MAX: usize = 10;

pub(super) async fn retain(
    events: Arc<LogEvents>,
    log_dir: Arc<LogDir>,
    hub: Arc<PartitionHub>,
    feed: Feed,
    interval: Duration,
) {
    let (mut disk_low, mut changed, mut last_run) =
        (events.disk_low(), feed.changed(), Instant::now());
    // Another broker's replicas free space only after their leaders (W5).
    let has_full =
        |image: &Image| image.live_brokers().any(|it| it.degraded == Some(Degradation::DiskFull));
    let mut warned_at = None::<Instant>;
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
            let holds = hub.queue_holds.read(&feed, Duration::ZERO).await;
            let may_warn = warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
            let now = hub.clock().agreed_for_disks();
            let (moved, has_warned) = blocking(move || {
                (run(&events, &log_dir, &holds), may_warn && warn_of_holds(&events, &holds, now))
            })
            .await;
            warned_at = has_warned.then(Instant::now).or(warned_at);
            // R22: a retention that was shortened for a while is a way to delete records too. The next run commits what this one could not.
            let commits = moved.iter().map(|(partition, start)| partition.commit_log_start(*start));
            let _late = timeout(COMMIT_WAIT_MAX, join_all(commits)).await;
        }
        last_run = Instant::now();
    }
}

/// Returns the leaders whose log starts are not committed.
fn run(events: &LogEvents, log_dir: &LogDir, holds: &Holds) -> Vec<(Arc<Partition>, Offset)> {
    let (mut used_bytes, mut moved) = (0, Vec::new());
    for partition in events.hosted.all() {
        match partition.apply_retention(holds.kept_from(partition.id())) {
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

/// Names the queues that keep expired segments on this disk. Returns whether there are any.
fn warn_of_holds(events: &LogEvents, holds: &Holds, now: AgreedTime) -> bool {
    let partitions = events.hosted.all();
    let held = partitions.iter().filter_map(|partition| {
        let (offset, queue) = holds.slowest(partition.id()).filter(|_| partition.is_leader())?;
        let is_held = partition.log().inspect(|log| {
            log.plan_retention(now).delete.len()
                > log.plan_retention_keeping(now, offset).delete.len()
        });
        is_held.then(|| (partition.name(), queue, offset))
    });
    let held = Vec::from_iter(held.take(WARNINGS_MAX));
    for (partition, queue, offset) in &held {
        tracing::warn!(
            %partition, %queue, %offset,
            "expired records stay, because a queue may not have finished them; to free the space, finish or delete the queue, or set retention.bytes"
        );
    }
    !held.is_empty()
}
