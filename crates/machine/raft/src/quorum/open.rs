//! Opens a member's directory and checks that what is in it belongs together, before the consensus library trusts it.
//!
//! ```text
//! <dir>/quorum.meta   whose disk this is
//! <dir>/log/          votes and entries: the truth
//! <dir>/snapshots/    the newest snapshot: the truth up to its position
//! <dir>/state/        materialised keys and values: rebuildable from the two above
//! <dir>/ballast/      space for the log on a full disk; holds nothing
//! ```

use std::path::Path;
use std::sync::Arc;

use thalweg_env::fs::{Ballast, DirLock, create_dir_all};
use thalweg_types::DirId;

use super::state::{self, Truth};
use super::{QuorumOptions, Threads};
use crate::apply::Applier;
use crate::error::StartError;
use crate::identity::{self, Identity};
use crate::kv;
use crate::log::{LogCounters, LogStore, OpenedLog};
use crate::machine::StateMachine;
use crate::snapshot::{SnapshotError, SnapshotStore};

/// Everything a member runs on.
pub(crate) struct Opened<M> {
    pub(crate) log: LogStore,
    pub(crate) applier: Applier<M>,
    pub(crate) counters: Arc<LogCounters>,
    pub(crate) snapshots: Arc<SnapshotStore>,
    /// Zero for the voter of a quorum of one that was made before disks had identities.
    pub(crate) dir_id: DirId,
    pub(super) threads: Threads,
}

/// Blocks on the disk.
pub(crate) fn open<M: StateMachine>(
    options: &QuorumOptions,
    mut machine: M,
) -> Result<Opened<M>, StartError> {
    let log_dir = options.dir.join("log");
    let snapshot_dir = options.dir.join("snapshots");
    create_dirs(options, &log_dir, &snapshot_dir)?;
    let lock = lock(options)?;
    let identity = read_identity(options, &log_dir)?;
    let (fs, bytes_max) = (options.fs.clone(), options.log_file_bytes_max);
    let ballast = Ballast::new(fs.clone(), options.dir.join("ballast"), options.ballast_bytes);
    let OpenedLog { store, writer, counters } =
        LogStore::open(fs, &log_dir, bytes_max, ballast, lock, options.simulated_disk.clone())?;
    let snapshots = SnapshotStore::open(options.fs.clone(), &snapshot_dir)?;

    let snapshot = snapshots.current().and_then(|(applied, _)| applied.last);
    let kv =
        state::load(options, &Truth { dir: &options.dir, log: &store, snapshot }, &mut machine)?;
    let extent = store.extent();
    let is_new = extent.vote.is_none() && extent.last.is_none() && snapshot.is_none();
    let dir_id = match identity {
        Some(identity) => identity.dir_id,
        None if is_new => give_identity(options)?,
        None => DirId::ZERO,
    };

    let applied = kv.applied().clone();
    let (kv, kv_thread) = kv::start(kv, Arc::clone(&counters))
        .map_err(StartError::io("start the writer thread for", &options.dir))?;
    let snapshots = Arc::new(snapshots);
    let applier = Applier::new(machine, applied, kv.clone(), Arc::clone(&snapshots));
    Ok(Opened {
        log: store,
        applier,
        counters,
        snapshots,
        dir_id,
        threads: Threads { kv, kv_thread, log_writer: writer },
    })
}

/// Creates the directories durably. An earlier process may have created one and died before its name was flushed. So the names are flushed
/// again as long as the log is empty, when nothing has been promised yet.
fn create_dirs(options: &QuorumOptions, log: &Path, snapshots: &Path) -> Result<(), StartError> {
    let fs = options.fs.as_ref();
    create_dir_all(fs, &options.dir).map_err(StartError::io("create", &options.dir))?;
    for dir in [log, snapshots] {
        match fs.create_dir(dir) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => {
                return Err(StartError::io("create", dir)(error));
            }
            _ => {}
        }
    }
    if fs.list(log).map_err(StartError::io("list", log))?.is_empty() {
        let parent = options.dir.parent().unwrap_or(&options.dir);
        fs.sync_dir(parent).map_err(StartError::io("sync", parent))?;
        fs.sync_dir(&options.dir).map_err(StartError::io("sync", &options.dir))?;
    }
    Ok(())
}

fn lock(options: &QuorumOptions) -> Result<Box<dyn DirLock>, StartError> {
    options.fs.lock_dir(&options.dir).map_err(|error| match error.kind() {
        std::io::ErrorKind::WouldBlock => StartError::InUse { dir: options.dir.clone() },
        _ => StartError::io("lock", &options.dir)(error),
    })
}

/// Whose disk this is. An identity is written after the log's first file, so that one without the other means a lost log.
fn read_identity(options: &QuorumOptions, log: &Path) -> Result<Option<Identity>, StartError> {
    let identity = identity::read(options.fs.as_ref(), &options.dir)?;
    let Some(found) = identity else { return Ok(None) };
    if found.node_id != options.voter_id()? {
        return Err(StartError::NotAMember {
            dir: options.dir.clone(),
            node_id: options.node_id,
            found: format!("it belongs to node {}", found.node_id),
        });
    }
    if options.fs.list(log).map_err(StartError::io("list", log))?.is_empty() {
        return Err(StartError::VoteLost { dir: options.dir.clone() });
    }
    Ok(identity)
}

/// Before the disk holds anything, and never afterwards.
fn give_identity(options: &QuorumOptions) -> Result<DirId, StartError> {
    let identity = Identity { node_id: options.voter_id()?, dir_id: options.new_dir_id };
    if identity.dir_id.is_zero() {
        return Err(StartError::NoIdentity);
    }
    identity::write(options.fs.as_ref(), &options.dir, identity)?;
    Ok(identity.dir_id)
}

impl From<SnapshotError> for StartError {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Io { action, path, source } => Self::Io { action, path, source },
            SnapshotError::Damaged { path, cause } => {
                Self::Engine(format!("{} is damaged: {cause}", path.display()))
            }
        }
    }
}
