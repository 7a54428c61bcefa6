//! Chooses, among the numbered directories of a shared disk, one that the cluster needs.
//!
//! The directory of a removed broker stays on the disk. If a process took it for its low number, a broker that holds replicas would
//! stay down. Only the metadata tells the two apart.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::Duration;

use thalweg_broker::remembered_voters;
use thalweg_controller_client::ControllerClient;
use thalweg_env::fs::Fs;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::{Feed, FeedOptions};
use thalweg_rpc::LeaderChannel;
use thalweg_storage::{LogDir, StorageMeta};
use thalweg_types::{LogIndex, NodeId};
use tokio::time::{sleep, timeout};

use super::{BrokerDir, DataDirError, LOGS_DIR, Slot};
use crate::machine::Machine;

/// After this time the controllers are asked again, because another one may have become active.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
const ASK_PAUSE: Duration = Duration::from_millis(200);

/// How much the cluster misses a directory that no process has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// It is new, or its broker was unregistered.
    None,
    Registered,
    /// Its replicas may all be out of date, as those of a broker that was just scaled away are.
    HoldsReplicas,
    /// It is known to have all committed records of a partition.
    CanLead,
}

impl BrokerDir {
    /// Exchanges this directory for a free one of `pattern` that the cluster needs more. If there are others, it waits for the metadata.
    pub(crate) async fn or_more_needed(
        self,
        pattern: &Path,
        controllers: LeaderChannel,
        machine: &Machine,
    ) -> Result<Self, DataDirError> {
        let fs = &*machine.fs;
        let others = Slot::existing(pattern).filter(|path| *path != self.slot.path);
        let others: Vec<_> = others.filter_map(|path| Some((meta_in(fs, &path)?, path))).collect();
        if others.is_empty() {
            return Ok(self);
        }
        let paths = others.iter().map(|(_, path)| path.join(LOGS_DIR)).chain([self.path.clone()]);
        let voters: BTreeSet<_> = paths.flat_map(|path| remembered_voters(fs, &path)).collect();
        controllers.learn(&Vec::from_iter(voters));
        let feed = Feed::start(controllers.clone(), FeedOptions::default());
        machine.check_metadata(&feed);
        catch_up(&feed, &ControllerClient::new(controllers)).await;

        let turn = wait_for_turn(pattern).await;
        let image = feed.image();
        let needs = needs(&image);
        let need = |meta: StorageMeta| {
            let id = image.node_id_of(meta.dir_id);
            id.and_then(|id| needs.get(&id).copied()).unwrap_or(Need::None)
        };
        let own = self.meta.map_or(Need::None, need);
        let descending = [Need::CanLead, Need::HoldsReplicas, Need::Registered];
        for wanted in descending.into_iter().filter(|it| *it > own) {
            for (_, path) in others.iter().filter(|(meta, _)| need(*meta) == wanted) {
                if let Some(slot) = Slot::try_claim(path)? {
                    let passed_over = self.slot.path.display();
                    tracing::info!(%passed_over, "the cluster needs this data directory more");
                    // The next process must find this one free.
                    drop(self);
                    drop(turn);
                    return Self::in_slot(fs, slot);
                }
            }
        }
        Ok(self)
    }
}

/// Lets the processes choose one at a time, until the result is dropped. Otherwise one could pass over a directory that another is
/// about to give up. Where directories cannot be locked, they choose without turns.
async fn wait_for_turn(pattern: &Path) -> Option<File> {
    let first = File::open(Slot::existing(pattern).next()?).ok()?;
    while matches!(first.try_lock(), Err(TryLockError::WouldBlock)) {
        sleep(ASK_PAUSE).await;
    }
    Some(first)
}

/// A directory that cannot be read is left to the process that takes it for its number, which then says what is wrong.
fn meta_in(fs: &dyn Fs, directory: &Path) -> Option<StorageMeta> {
    LogDir::meta_at(fs, &directory.join(LOGS_DIR)).ok().flatten()
}

fn needs(image: &Image) -> BTreeMap<NodeId, Need> {
    let mut needs: BTreeMap<_, _> = image.nodes().map(|it| (it.id, Need::Registered)).collect();
    for partition in image.stored_topics().flat_map(|topic| topic.partitions.values()) {
        for id in &partition.replicas {
            let can_lead = partition.isr.contains(id) || partition.elr.contains(id);
            let need = if can_lead { Need::CanLead } else { Need::HoldsReplicas };
            needs.entry(*id).and_modify(|known| *known = need.max(*known)).or_insert(need);
        }
    }
    needs
}

/// A feed replays the cluster's history, in which a removed broker still holds its replicas.
async fn catch_up(feed: &Feed, controller: &ControllerClient) {
    let attempt = async || {
        let quorum = controller.describe_quorum().await.ok()?;
        // Until it has applied an entry of the active controller, a voter may be far behind.
        let index = (quorum.controller_epoch > 0).then_some(LogIndex(quorum.applied_index))?;
        feed.wait_for(index).await.ok()
    };
    while !matches!(timeout(ANSWER_TIME_MAX, attempt()).await, Ok(Some(_))) {
        sleep(ASK_PAUSE).await;
    }
}
