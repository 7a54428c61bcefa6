//! Chooses, among the numbered directories of a shared disk, one that the cluster needs.
//!
//! The directory of a removed broker stays on the disk. If a process took it for its low number, a broker that holds replicas would
//! stay down. Only the metadata tells the two apart.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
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

use super::slot::{is_pattern, wait_for_lock, wait_for_turn};
use super::{BrokerDir, DataDirError, LOGS_DIR, Slot, left_behind, unusable};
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
    /// Settles which directory of `pattern` this process serves: this one, or one that the cluster needs more.
    pub(crate) async fn or_more_needed(
        self,
        pattern: &Path,
        controllers: LeaderChannel,
        machine: &Machine,
    ) -> Result<Self, DataDirError> {
        if !is_pattern(pattern) {
            return Ok(self);
        }
        let chosen = self.choose(pattern, controllers, machine).await?;
        let path = &chosen.slot.path;
        left_behind::unmark(path).map_err(|error| unusable(path, error))?;
        tracing::info!(path = %path.display(), "numbered data directory selected and locked");
        Ok(chosen)
    }

    /// If there are other directories, it waits for the metadata.
    async fn choose(
        self,
        pattern: &Path,
        controllers: LeaderChannel,
        machine: &Machine,
    ) -> Result<Self, DataDirError> {
        let fs = &*machine.fs;
        let others = Slot::existing(pattern).filter(|path| *path != self.slot.path);
        let mut others: Vec<_> =
            others.filter_map(|path| Some((meta_in(fs, &path)?, path))).collect();
        if others.is_empty() {
            return Ok(self);
        }
        let paths = others.iter().map(|(_, path)| path.join(LOGS_DIR)).chain([self.path.clone()]);
        let voters: BTreeSet<_> = paths.flat_map(|path| remembered_voters(fs, &path)).collect();
        controllers.learn(&Vec::from_iter(voters));
        let feed = Feed::start(controllers.clone(), FeedOptions::default());
        machine.check_metadata(&feed);
        catch_up(&feed, &ControllerClient::new(controllers)).await;

        loop {
            let turn = wait_for_turn(pattern).await;
            let image = feed.image();
            let needs = needs(&image);
            let rank = |meta: Option<StorageMeta>, path: &Path| {
                let id = meta.and_then(|meta| image.node_id_of(meta.dir_id));
                let need = id.and_then(|id| needs.get(&id).copied()).unwrap_or(Need::None);
                // A directory that was left behind can get a stand-in, so any other with replicas comes first.
                (need >= Need::HoldsReplicas && !left_behind::is_marked(path), need)
            };
            let own = rank(self.meta, &self.slot.path);
            others.sort_by_cached_key(|(meta, path)| Reverse(rank(Some(*meta), path)));
            let better = others.iter().filter(|(meta, path)| rank(Some(*meta), path) > own);
            for (_, path) in better.clone() {
                if let Some(slot) = Slot::try_claim(path)? {
                    let passed_over = self.slot.path.display();
                    tracing::info!(%passed_over, "the cluster needs another data directory more");
                    // The next process must find this one free.
                    drop(self);
                    drop(turn);
                    return Self::in_slot(fs, slot);
                }
            }
            let mut wanted = better.filter(|_| own.1 < Need::HoldsReplicas);
            let Some(recalled) = wanted.find_map(|(_, path)| left_behind::recall(path)) else {
                return Ok(self);
            };
            drop(turn);
            tracing::info!("waiting for a stand-in to give up its data directory");
            wait_for_lock(&recalled).await;
        }
    }
}

/// A directory that cannot be read is left to the process that takes it for its number, which then says what is wrong.
pub(super) fn meta_in(fs: &dyn Fs, directory: &Path) -> Option<StorageMeta> {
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
