//! Frees the space of removed brokers on a shared disk.
//!
//! The numbered directory itself stays, because processes take their locks on it. The next one that chooses it is a new broker.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_broker::is_redundant_dir;
use thalweg_env::fs::{Fs as _, RealFs};
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use super::needed::meta_in;
use super::slot::is_pattern;
use super::{LOGS_DIR, Slot, left_behind};

const LOOK_PAUSE: Duration = Duration::from_secs(5);

/// The logs get this name first, so that a crash leaves no half of a broker.
const DELETED_DIR: &str = "logs.deleted";

/// Watches until the result is dropped. It does nothing if `pattern` is the directory of one broker.
pub(crate) fn free_retired_dirs(pattern: &Path, feed: &Feed) -> JoinSet<()> {
    let mut task = JoinSet::new();
    if is_pattern(pattern) {
        let watching = watch(pattern.to_owned(), feed.clone());
        task.spawn(essential("the task that frees retired directories", watching));
    }
    task
}

async fn watch(pattern: PathBuf, feed: Feed) {
    let mut has_failed = false;
    loop {
        sleep(LOOK_PAUSE).await;
        let (pattern, image) = (pattern.clone(), feed.image());
        let sweep = move || {
            // One directory that cannot be freed must not keep the others.
            let outcomes: Vec<_> = Slot::existing(&pattern).map(|it| free(&it, &image)).collect();
            outcomes.into_iter().collect::<io::Result<()>>()
        };
        let swept = spawn_blocking(sweep).await.unwrap_or_else(|it| Err(io::Error::other(it)));
        if let (Err(error), false) = (&swept, has_failed) {
            tracing::warn!(%error, "cannot delete the logs of a removed broker; will retry");
        }
        has_failed = swept.is_err();
    }
}

/// Waits for the disk.
fn free(directory: &Path, image: &Image) -> io::Result<()> {
    let (logs, deleted) = (directory.join(LOGS_DIR), directory.join(DELETED_DIR));
    let node_id = meta_in(&RealFs, directory).and_then(|meta| image.node_id_of(meta.dir_id));
    let removed = node_id.filter(|id| image.is_removed(*id));
    if removed.is_none() && !deleted.exists() {
        return Ok(());
    }
    let Some(_slot) = Slot::try_claim(directory).map_err(io::Error::other)? else { return Ok(()) };
    if deleted.exists() {
        fs::remove_dir_all(&deleted)?;
    }
    // A process that was given this directory by its name holds only the lock on the logs.
    let Some((node_id, _lock)) = removed.zip(RealFs.lock_dir(&logs).ok()) else { return Ok(()) };
    if is_redundant_dir(&RealFs, &logs, image) {
        fs::rename(&logs, &deleted)?;
        File::open(directory)?.sync_all()?;
        left_behind::unmark(directory)?;
        left_behind::forget_leaving(directory)?;
        fs::remove_dir_all(&deleted)?;
        tracing::info!(%node_id, path = %directory.display(), "logs of a removed broker deleted");
    }
    Ok(())
}
