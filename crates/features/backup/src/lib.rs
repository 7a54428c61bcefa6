//! Backups, garbage collection and restores. Every broker with a bucket has this code, and the live one with the lowest id runs the *backup
//! task*.
//!
//! A backup is one small object: the metadata, the groups' offsets, the queues' unfinished jobs and the schemas. The records are in the remote logs that it leads to.
//!
//! ```text
//!  Begin ─► groups' offsets ─► high watermarks ─► Upload ─► the remote logs reach them ─► metadata ─► schemas ─► put ─► Store
//! ```
//!
//! Each part is read after the parts that can refer to it. So no offset points past the records, and no record names a missing schema (O9).
//!
//! | module | job |
//! |---|---|
//! | `task` | when to back up, to collect garbage and to verify |
//! | `claim` | whether this broker has the cluster's bucket (O11) |
//! | `take` | one backup |
//! | `gc` | deleting old backups and garbage (O6) |
//! | `verify` | whether the backups would restore (O12) |
//! | `marks` | what is known to be broken |
//! | `repair` | having replicas upload broken objects again |
//! | `holds` | what stops garbage collection (O7) |
//! | `floors` | what stops the restore of a backup whose objects were deleted (O7) |
//! | `clones` | two copies of one cluster that write to the same folder |
//! | `restore` | filling a new cluster |
//! | `removal` | deleting another cluster's folder |
//! | `erase` | deleting at once what only older backups have |
//! | `catalogue` | listing and reading the backups in the bucket |
//! | `format` | the bytes of a backup |
//! | `check` | testing the bucket, and the state of the backups |
//! | `cluster` | the calls to controllers, coordinators and leaders |

mod catalogue;
mod check;
mod claim;
mod clones;
mod cluster;
mod erase;
mod error;
mod floors;
mod format;
mod gc;
mod holds;
mod marks;
mod metrics;
mod removal;
mod repair;
mod restore;
mod take;
mod task;
#[cfg(test)]
mod tests;
mod verify;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use thalweg_bucket::Bucket;
use thalweg_env::{Clock, Random};
use thalweg_metadata_core::config::BackupConfig;
use thalweg_metadata_core::{Image, StaticConfigs};
use thalweg_metadata_feed::Feed;
use thalweg_tiered_storage::TieredStorage;
use thalweg_types::{ClusterId, NodeId, Timestamp};
use tokio::sync::Notify;
use tokio::time::Instant;

pub use cluster::{Cluster, Group, GroupOffset, Routed, Schemas};
pub use error::Error;
pub use metrics::Metrics;
pub use repair::{Replica, Replicas};

/// Requests to the bucket that one job has under way.
const REQUESTS_AT_ONCE: usize = 16;
/// How many gaps, problems or missing objects are listed. The rest are only counted.
const NAMED_MAX: usize = 20;

/// One broker's part in backups, garbage collection and restores.
pub struct Backups {
    parts: Parts,
    /// Held during a backup, because a second backup would overtake the first.
    turn: tokio::sync::Mutex<()>,
    /// An operator wants a backup, so the regular one gives way.
    wanted: Notify,
    /// Held while this broker deletes in its folder, or looks for what is missing there.
    gc_lock: tokio::sync::Mutex<()>,
    gc_wanted: Notify,
    repair_wanted: Notify,
    /// The last check of the bucket's claim, and when it began.
    claim_check: tokio::sync::Mutex<Option<(Instant, Result<(), Error>)>>,
    /// The last listing of this cluster's marks, and when it began.
    marks: tokio::sync::Mutex<Option<(Instant, Arc<marks::Marks>)>>,
    /// The paths of the objects that this broker has repaired last.
    repaired: Mutex<VecDeque<(Timestamp, String)>>,
    found: Mutex<Found>,
    garbage_bytes: AtomicU64,
}

pub struct Parts {
    pub node_id: NodeId,
    pub feed: Feed,
    pub settings: StaticConfigs,
    pub tiered_storage: TieredStorage,
    pub cluster: Box<dyn Cluster>,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
}

/// What this broker has seen since it took over the backup task.
#[derive(Default)]
struct Found {
    /// Why the last backup failed or is incomplete.
    gaps: Vec<String>,
    hold_count: usize,
    /// Broken objects that the topics need.
    broken_count: usize,
    /// The problems of the last garbage collection and the last verification.
    problems: Vec<String>,
}

impl Backups {
    /// Nothing happens in the background until [`run`](Self::run) is called.
    pub fn new(parts: Parts) -> Self {
        Self {
            parts,
            turn: tokio::sync::Mutex::default(),
            wanted: Notify::new(),
            gc_lock: tokio::sync::Mutex::default(),
            gc_wanted: Notify::new(),
            repair_wanted: Notify::new(),
            claim_check: tokio::sync::Mutex::default(),
            marks: tokio::sync::Mutex::default(),
            repaired: Mutex::default(),
            found: Mutex::default(),
            garbage_bytes: AtomicU64::new(0),
        }
    }

    fn bucket(&self) -> &Bucket {
        self.parts.tiered_storage.bucket()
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

    /// Such as "5 min ago".
    fn ago(&self, time: Timestamp) -> String {
        match self.parts.clock.now().ms_since(time).max(0) / 1_000 {
            seconds @ ..120 => format!("{seconds} s ago"),
            seconds @ ..7_200 => format!("{} min ago", seconds / 60),
            seconds => format!("{} h ago", seconds / 3_600),
        }
    }
}

fn parse_cluster_id(text: &str) -> Result<ClusterId, Error> {
    text.parse().map_err(|_| Error::InvalidClusterId)
}

/// At most [`NAMED_MAX`] lines, and one that counts the others.
fn shortened(mut lines: Vec<String>) -> Vec<String> {
    let more = lines.len().saturating_sub(NAMED_MAX);
    lines.truncate(NAMED_MAX);
    lines.extend((more > 0).then(|| format!("and {more} more")));
    lines
}
