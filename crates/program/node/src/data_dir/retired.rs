//! Frees the space of removed brokers on a shared disk, and tells the controller that their records are gone (BAL9).
//!
//! The numbered directory itself stays, because processes take their locks on it. The next one that chooses it is a new broker.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_broker::is_redundant_dir;
use thalweg_controller_client::ControllerClient;
use thalweg_env::fs::{Fs as _, RealFs};
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use thalweg_types::{Caller, NodeId};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use super::needed::meta_in;
use super::slot::is_pattern;
use super::{LOGS_DIR, Slot, left_behind};

const LOOK_PAUSE: Duration = Duration::from_secs(5);

/// The logs get this name first, so that a crash leaves no half of a broker.
const DELETED_DIR: &str = "logs.deleted";

/// Has the id of the broker whose logs are deleted, until the controller knows.
const FREED_FILE: &str = "freed";

/// Watches until the result is dropped. It does nothing if `pattern` is the directory of one broker.
pub(crate) fn free_retired_dirs(
    pattern: &Path,
    feed: &Feed,
    controller: &ControllerClient,
) -> JoinSet<()> {
    let mut task = JoinSet::new();
    if is_pattern(pattern) {
        let watching = watch(pattern.to_owned(), feed.clone(), controller.clone());
        task.spawn(essential("the task that frees retired directories", watching));
    }
    task
}

async fn watch(pattern: PathBuf, feed: Feed, controller: ControllerClient) {
    let mut has_failed = false;
    loop {
        sleep(LOOK_PAUSE).await;
        let (pattern, image) = (pattern.clone(), feed.image());
        let sweep = move || {
            // One directory that cannot be freed must not keep the others.
            let outcomes: Vec<_> = Slot::existing(&pattern).map(|it| free(&it, &image)).collect();
            let freed = Slot::existing(&pattern).filter_map(|it| freed(&it, &image)).collect();
            (outcomes.into_iter().collect::<io::Result<()>>(), freed)
        };
        let (swept, freed) = spawn_blocking(sweep)
            .await
            .unwrap_or_else(|it| (Err(io::Error::other(it)), Vec::new()));
        for (node_id, file) in freed {
            // The next sweep makes up for a failure of either step.
            if controller.unregister_node(&Caller::local(), node_id, true).await.is_ok() {
                spawn_blocking(|| fs::remove_file(file)).await.ok();
            }
        }
        if let (Err(error), false) = (&swept, has_failed) {
            tracing::warn!(%error, "cannot delete the logs of a removed broker; will retry");
        }
        has_failed = swept.is_err();
    }
}

/// The removed broker whose logs are gone from the directory, and the file that says so. Waits for the disk.
fn freed(directory: &Path, image: &Image) -> Option<(NodeId, PathBuf)> {
    let file = directory.join(FREED_FILE);
    let node_id = NodeId(fs::read_to_string(&file).ok()?.parse().ok()?);
    let is_gone = owner(directory, image) != Some(node_id) && !directory.join(DELETED_DIR).exists();
    (is_gone && image.is_removed(node_id)).then_some((node_id, file))
}

fn owner(directory: &Path, image: &Image) -> Option<NodeId> {
    image.node_id_of(meta_in(&RealFs, directory)?.dir_id)
}

/// Waits for the disk.
fn free(directory: &Path, image: &Image) -> io::Result<()> {
    let (logs, deleted) = (directory.join(LOGS_DIR), directory.join(DELETED_DIR));
    let removed = owner(directory, image).filter(|id| image.is_removed(*id));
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
        let mut freed = File::create(directory.join(FREED_FILE))?;
        write!(freed, "{node_id}").and_then(|()| freed.sync_all())?;
        fs::rename(&logs, &deleted)?;
        File::open(directory)?.sync_all()?;
        left_behind::unmark(directory)?;
        left_behind::forget_leaving(directory)?;
        fs::remove_dir_all(&deleted)?;
        tracing::info!(%node_id, path = %directory.display(), "logs of a removed broker deleted");
    }
    Ok(())
}
