//! Strays: logs that were moved aside. All are counted, and those that are provably redundant are deleted.
//!
//! A broker that was down has missed the reassignments and deletions of that time. Its copy of the metadata proves them afterwards: if the
//! copy has the partition, and the cluster's history continues that copy, then only a committed change can have taken the replica away
//! (C5). Such a stray is *released*, and a note on the disk says so. Every other stray stays until an operator removes it: one that is
//! damaged, of another history, of a topic that the copy lacks, or from a release that kept no note.
//!
//! A released stray is kept too after a recovery of the metadata or an unclean election, because it may then have records that no replica
//! has.

mod retired;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_env::Clock;
use thalweg_metadata_core::config::delete_grace_ms;
use thalweg_metadata_core::{Image, Seen, StaticConfigs};
use thalweg_metadata_feed::Feed;
use thalweg_storage::{DiskSpace, LogDir, Note};
use thalweg_types::{
    AgreedTime, LeaderEpoch, LogIndex, NodeId, PartitionIndex, Timestamp, TopicIdPartition,
};

use crate::blocking::blocking;
use crate::metrics::Metrics;
use crate::partition::PartitionHub;
pub use retired::is_redundant_dir;

/// Time between two sweeps while a stray is released, and otherwise.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const COUNT_INTERVAL: Duration = Duration::from_secs(10);

/// Once logs and strays take more of their room, the grace period ends. That is before the controller would move replicas off the disk.
const USED_PERCENT_MAX: u64 = 75;

#[derive(Debug)]
pub(crate) struct Strays {
    hub: Arc<PartitionHub>,
    log_dir: Arc<LogDir>,
    metrics: Metrics,
    /// Held while waiting for the disk.
    known: Mutex<Known>,
}

/// By the name of the folder.
#[derive(Debug, Default)]
struct Known {
    released: BTreeMap<String, Release>,
    /// What the note on the disk says.
    noted: BTreeMap<String, Release>,
    /// A stray does not change, so it is measured once.
    bytes: BTreeMap<String, u64>,
}

/// The proof that a committed change took a replica away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Release {
    id: TopicIdPartition,
    /// When the log was moved aside.
    at: Timestamp,
    /// The metadata that showed the change.
    seen: Seen,
    /// The partition's last unclean election that the replica knew of.
    unclean_epoch: LeaderEpoch,
}

impl Strays {
    /// Reads the note. Call it before any log is moved aside, which could get the name of a released one that is gone. Waits for the disk.
    pub(crate) fn open(hub: Arc<PartitionHub>, log_dir: Arc<LogDir>, metrics: Metrics) -> Self {
        // Whatever cannot be read is not released.
        let noted = Release::all_in(&log_dir.read_note(Note::Strays).unwrap_or_default().concat());
        let folders = log_dir.stray_folders().unwrap_or_default();
        let released = folders.into_iter().filter_map(|it| noted.get(&it).map(|why| (it, *why)));
        let known = Known { released: released.collect(), noted, bytes: BTreeMap::new() };
        Self { hub, log_dir, metrics, known: Mutex::new(known) }
    }

    /// Takes over the logs that were moved aside because `image` does not assign them here. `before` is the metadata that the disk had.
    /// Waits for the disk.
    pub(crate) fn add(
        &self,
        unassigned: &[(TopicIdPartition, PathBuf)],
        before: &Image,
        image: &Image,
        now: Timestamp,
    ) {
        let release = |(id, path): &(TopicIdPartition, PathBuf)| {
            let state = before.partition_by_id(*id).filter(|_| continues(image, before.seen()))?;
            let unclean_epoch = state.unclean_epoch.unwrap_or(LeaderEpoch::NONE);
            let release = Release { id: *id, at: now, seen: image.seen(), unclean_epoch };
            Some((path.file_name()?.to_str()?.to_owned(), release))
        };
        let mut known = self.known.lock();
        known.released.extend(unassigned.iter().filter_map(release));
        // The first sweep tries again, and logs a failure.
        let _ = self.take_stock(&mut known);
    }

    /// Deletes the redundant strays that were moved aside at least `grace_ms` ago, and younger ones while the disk is filling. Returns
    /// whether a released one is left. Waits for the disk.
    pub(crate) fn sweep(
        &self,
        image: impl Fn() -> Arc<Image>,
        now: AgreedTime,
        grace_ms: i64,
    ) -> io::Result<bool> {
        self.sweep_with(image, now, grace_ms, || self.log_dir.disk_space())
    }

    fn sweep_with(
        &self,
        image: impl Fn() -> Arc<Image>,
        now: AgreedTime,
        grace_ms: i64,
        space: impl Fn() -> DiskSpace,
    ) -> io::Result<bool> {
        let mut known = self.known.lock();
        known.released.values_mut().for_each(|release| release.at = now.cap(release.at));
        let mut released = Vec::from_iter(&known.released);
        released.sort_by_key(|(_, release)| release.at);
        let log_bytes: u64 = self.log_dir.logs().iter().map(|log| log.size_bytes()).sum();
        let mut used_bytes = log_bytes + known.bytes.values().sum::<u64>();
        let mut outcome = Ok(());
        for (folder, release) in released {
            // Without a lease the metadata may be old. A deletion takes time, so each stray is judged anew.
            let may_go = (now.ms_since(release.at) >= grace_ms || is_filling(space(), used_bytes))
                && self.hub.has_lease()
                && self.log_dir.failure().is_none()
                && release.is_redundant(&image(), self.hub.me().node);
            if may_go {
                match self.log_dir.delete_stray(folder) {
                    Ok(()) => {
                        used_bytes -= known.bytes.get(folder).unwrap_or(&0);
                        tracing::info!(%folder, "stray replica deleted");
                    }
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => outcome = Err(error),
                }
            }
        }
        self.take_stock(&mut known).and(outcome).map(|()| !known.released.is_empty())
    }

    /// Brings the metrics and the note in line with the folders.
    fn take_stock(&self, known: &mut Known) -> io::Result<()> {
        let mut folders = self.log_dir.stray_folders()?;
        folders.sort_unstable();
        known.released.retain(|folder, _| folders.binary_search(folder).is_ok());
        self.metrics.stray_replicas.set(i64::try_from(folders.len()).unwrap_or(i64::MAX));
        let measure = |folder: String| {
            let bytes = known.bytes.get(&folder).copied();
            bytes.or_else(|| self.log_dir.stray_bytes(&folder).ok()).map(|bytes| (folder, bytes))
        };
        known.bytes = folders.into_iter().filter_map(measure).collect();
        self.metrics.stray_bytes.set(known.bytes.values().sum::<u64>().cast_signed());
        if known.noted != known.released {
            let note: String = known.released.iter().map(|(name, it)| it.to_line(name)).collect();
            self.log_dir.replace_note(Note::Strays, note.as_bytes()).map_err(io::Error::other)?;
            known.noted.clone_from(&known.released);
        }
        Ok(())
    }

    pub(crate) async fn sweep_forever(
        self: Arc<Self>,
        feed: Feed,
        settings: StaticConfigs,
        clock: Arc<dyn Clock>,
    ) {
        let (mut wait, mut has_failed) = (SWEEP_INTERVAL, false);
        loop {
            tokio::time::sleep(wait).await;
            let (now, grace_ms) = (clock.agreed(), delete_grace_ms(&feed.image(), &settings));
            let (strays, feed) = (Arc::clone(&self), feed.clone());
            let swept = blocking(move || strays.sweep(|| feed.image(), now, grace_ms)).await;
            if let (Err(error), false) = (&swept, has_failed) {
                tracing::warn!(%error, "cannot count or delete stray replicas; will retry");
            }
            has_failed = swept.is_err();
            wait = if matches!(swept, Ok(false)) { COUNT_INTERVAL } else { SWEEP_INTERVAL };
        }
    }
}

impl Release {
    /// Whether the topic was erased, or the partition's replicas have every committed record of the stray.
    fn is_redundant(&self, image: &Image, me: NodeId) -> bool {
        continues(image, self.seen)
            && image.partition_by_id(self.id).is_none_or(|state| {
                // A new replica on this broker may need the stray's room to catch up.
                let is_needed = |node: &&NodeId| **node != me && !state.adding.contains(node);
                state.leader.is_some()
                    && state.unclean_epoch.unwrap_or(LeaderEpoch::NONE) == self.unclean_epoch
                    && state.replicas.iter().filter(is_needed).all(|node| state.isr.contains(node))
            })
    }

    fn to_line(self, folder: &str) -> String {
        let Self { id, at, seen: Seen { recoveries, tenure, index }, unclean_epoch } = self;
        let tenure = tenure.map(|it| it.to_string()).unwrap_or_default();
        format!(
            "{folder} {} {} {} {recoveries} {tenure} {} {}\n",
            id.topic_id, id.partition.0, at.0, index.0, unclean_epoch.0
        )
    }

    fn all_in(note: &[u8]) -> BTreeMap<String, Self> {
        String::from_utf8_lossy(note).lines().filter_map(Self::from_line).collect()
    }

    fn from_line(line: &str) -> Option<(String, Self)> {
        let words: [&str; 8] = Vec::from_iter(line.split(' ')).try_into().ok()?;
        let [folder, topic_id, partition, at, recoveries, tenure, index, unclean_epoch] = words;
        let release = Self {
            id: TopicIdPartition {
                topic_id: topic_id.parse().ok()?,
                partition: PartitionIndex(partition.parse().ok()?),
            },
            at: Timestamp(at.parse().ok()?),
            seen: Seen {
                recoveries: recoveries.parse().ok()?,
                tenure: Some(tenure.parse().ok()?),
                index: LogIndex(index.parse().ok()?),
            },
            unclean_epoch: LeaderEpoch(unclean_epoch.parse().ok()?),
        };
        Some((folder.to_owned(), release))
    }
}

/// Whether `image` provably descends from what was `seen`, with no recovery in between.
fn continues(image: &Image, seen: Seen) -> bool {
    seen.tenure.is_some() && seen.recoveries == image.seen().recoveries && image.has_passed(seen)
}

/// Other files on a shared disk only shrink the room, as they do for the controller.
pub(crate) fn is_filling(space: DiskSpace, used_bytes: u64) -> bool {
    let free_bytes = space.available_bytes.saturating_sub(space.reserve_bytes);
    space.is_low
        || used_bytes * 100 / used_bytes.saturating_add(free_bytes).max(1) > USED_PERCENT_MAX
}

#[cfg(test)]
mod tests;
