//! Backups, sweeps and restores. Every broker with a bucket runs this; the live one with the lowest id, the *keeper*, does the work.
//!
//! A backup is one small object: the metadata, the groups' offsets and the schemas. The records are in the archives that it leads to.
//!
//! ```text
//!  Begin ─► groups' offsets ─► high watermarks ─► Upload ─► the archives reach them ─► metadata ─► schemas ─► put ─► Store
//! ```
//!
//! Each is read after what can refer to it. So no offset points past the records, and no record names a schema that is missing (O9).
//!
//! | module | job |
//! |---|---|
//! | `keeper` | when to back up and to sweep |
//! | `take` | one backup |
//! | `sweep` | deleting old backups and garbage (O6) |
//! | `holds` | what stops a sweep (O7) |
//! | `floors` | what stops the restore of a backup that was swept (O7) |
//! | `restore` | filling a new cluster |
//! | `shelf` | listing and reading the backups in the bucket |
//! | `format` | the bytes of a backup |
//! | `check` | testing the bucket, and the state of the backups |
//! | `cluster` | the calls to controllers, coordinators and leaders |

mod check;
mod cluster;
mod error;
mod floors;
mod format;
mod holds;
mod keeper;
mod metrics;
mod restore;
mod shelf;
mod sweep;
mod take;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use thalweg_archive::Archives;
use thalweg_bucket::Bucket;
use thalweg_env::{Clock, Random};
use thalweg_metadata_core::config::BackupConfig;
use thalweg_metadata_core::{Image, StaticConfigs};
use thalweg_metadata_feed::Feed;
use thalweg_types::{ClusterId, NodeId};
use tokio::sync::Notify;

pub use cluster::{Cluster, Group, GroupOffset, Routed, Schemas};
pub use error::Error;
pub use metrics::Metrics;

/// Requests to the bucket that one job has under way.
const REQUESTS_AT_ONCE: usize = 16;
/// Gaps, problems and missing objects that are named. Others are only counted.
const NAMED_MAX: usize = 20;

/// One broker's part in backups, sweeps and restores.
pub struct Backups {
    parts: Parts,
    /// Held during a backup. A second one would overtake it.
    turn: tokio::sync::Mutex<()>,
    /// An operator wants a backup, so the regular one gives way.
    wanted: Notify,
    found: Mutex<Found>,
    garbage_bytes: AtomicU64,
}

pub struct Parts {
    pub node_id: NodeId,
    pub feed: Feed,
    pub settings: StaticConfigs,
    pub archives: Archives,
    pub cluster: Box<dyn Cluster>,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
}

/// What this broker has seen since it became the keeper.
#[derive(Default)]
struct Found {
    /// Why the last backup failed or is incomplete.
    gaps: Vec<String>,
    hold_count: usize,
    swept: sweep::Swept,
}

impl Backups {
    /// Nothing happens by itself unless [`keep`](Self::keep) runs.
    pub fn new(parts: Parts) -> Self {
        Self {
            parts,
            turn: tokio::sync::Mutex::default(),
            wanted: Notify::new(),
            found: Mutex::default(),
            garbage_bytes: AtomicU64::new(0),
        }
    }

    fn bucket(&self) -> &Bucket {
        self.parts.archives.bucket()
    }

    fn image(&self) -> Arc<Image> {
        self.parts.feed.image()
    }

    fn config(&self) -> BackupConfig {
        BackupConfig::resolve(&self.image(), &self.parts.settings)
    }

    fn own_id(&self) -> ClusterId {
        self.image().cluster_id().expect("a broker starts only in a cluster")
    }

    fn require_feature(&self) -> Result<(), Error> {
        if self.image().has_archives() { Ok(()) } else { Err(Error::FeatureOff) }
    }
}

fn parse_cluster_id(text: &str) -> Result<ClusterId, Error> {
    text.parse().map_err(|_| Error::InvalidClusterId)
}
