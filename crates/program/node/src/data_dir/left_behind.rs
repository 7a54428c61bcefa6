//! The directories of a shared disk that no process has chosen since all its brokers were stopped.
//!
//! The metadata cannot tell a broker that was not started again from one that was killed later, so files in the directory do.
//!
//! | file | is written by | is locked by | is removed by |
//! |---|---|---|---|
//! | `left-behind` | a process that starts while no other runs | the broker that runs its stand-in | the process that chooses the directory |
//! | `leaving` | that broker, before the decommission | | the same, when it has cancelled the decommission |

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use thalweg_env::fs::RealFs;
use thalweg_metadata_core::Image;
use thalweg_types::NodeId;

use super::needed::meta_in;
use super::slot::wait_for_turn;
use super::{DataDirError, LOGS_DIR, Slot, unusable};

const MARK_FILE: &str = "left-behind";
const LEAVING_FILE: &str = "leaving";

/// A directory that was left behind, whether or not a stand-in serves it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeftBehind {
    pub(crate) path: PathBuf,
    pub(crate) node_id: NodeId,
}

/// Reserves a directory for a stand-in for as long as it lives.
#[derive(Debug)]
pub(crate) struct Reservation {
    // The fields are dropped in this order, so a process that waits for the mark's lock finds the directory free.
    _slot: Slot,
    _mark: File,
}

impl LeftBehind {
    /// The marked directories of `pattern`. No more are marked while this process has a directory.
    pub(crate) fn paths(pattern: &Path) -> Vec<PathBuf> {
        Slot::existing(pattern).filter(|path| is_marked(path)).collect()
    }

    /// Those of `paths` that are still marked, and whose brokers are registered in `image`.
    pub(crate) fn among(paths: &[PathBuf], image: &Image) -> Vec<Self> {
        let known = paths.iter().filter(|path| is_marked(path)).filter_map(|path| {
            let node_id = image.node_id_of(meta_in(&RealFs, path)?.dir_id)?;
            image.node(node_id).map(|_| Self { path: path.clone(), node_id })
        });
        known.collect()
    }

    /// `None` if another process has the directory, or has chosen it meanwhile.
    pub(crate) async fn reserve(&self, pattern: &Path) -> Option<Reservation> {
        let _turn = wait_for_turn(pattern).await;
        let mark = File::open(self.path.join(MARK_FILE)).ok()?;
        let slot = Slot::try_claim(&self.path).ok()??;
        mark.try_lock().ok()?;
        Some(Reservation { _slot: slot, _mark: mark })
    }

    /// Whether a starting process wants the directory for itself.
    pub(crate) fn is_recalled(&self) -> bool {
        !is_marked(&self.path)
    }

    /// Notes that the broker's cordon will not be an operator's.
    pub(crate) fn note_leaving(&self) -> io::Result<()> {
        File::create(self.path.join(LEAVING_FILE))?;
        File::open(&self.path)?.sync_all()
    }
}

impl Slot {
    /// Whether this process takes over from a stand-in that may have been decommissioned.
    pub(crate) fn was_leaving(&self) -> bool {
        self.is_chosen() && self.path.join(LEAVING_FILE).exists()
    }
}

/// Marks every directory with logs, unless a process has one of them. Call it during a turn.
pub(super) fn mark_if_all_stopped(pattern: &Path) -> Result<(), DataDirError> {
    // A directory that cannot be locked is left to the process that takes it for its number, which then says what is wrong.
    let claims = Slot::existing(pattern).filter_map(|path| Slot::try_claim(&path).ok());
    let all: Option<Vec<_>> = claims.collect();
    for slot in all.iter().flatten().filter(|slot| slot.path.join(LOGS_DIR).is_dir()) {
        match File::create(slot.path.join(MARK_FILE)) {
            // A broker must be able to start on a full disk.
            Err(error) if error.kind() != io::ErrorKind::StorageFull => {
                return Err(unusable(&slot.path, error));
            }
            _ => {}
        }
    }
    Ok(())
}

pub(super) fn is_marked(directory: &Path) -> bool {
    directory.join(MARK_FILE).exists()
}

pub(super) fn unmark(directory: &Path) -> io::Result<()> {
    remove(&directory.join(MARK_FILE))
}

pub(crate) fn forget_leaving(directory: &Path) -> io::Result<()> {
    remove(&directory.join(LEAVING_FILE))
}

/// If a stand-in serves the directory, asks for it. The file that is returned can be locked once the directory is free. Call it during
/// a turn.
pub(super) fn recall(directory: &Path) -> Option<File> {
    let mark = File::open(directory.join(MARK_FILE)).ok()?;
    let is_served = matches!(mark.try_lock(), Err(TryLockError::WouldBlock));
    (is_served && unmark(directory).is_ok()).then_some(mark)
}

fn remove(file: &Path) -> io::Result<()> {
    match fs::remove_file(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
