//! Chooses, among the numbered directories of a shared disk, one that the cluster needs.
//!
//! The directory of a removed broker stays on the disk. If a process took it for its low number, a broker that holds replicas would
//! stay down. Only the metadata tells the two apart.

use std::collections::BTreeSet;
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
    HoldsReplicas,
}

impl BrokerDir {
    /// Exchanges this directory for a free one of `pattern` that the cluster needs more. If there are others, it waits for the metadata.
    ///
    /// A directory that holds replicas is never given up, so processes that start together cannot all pass it over.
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

        let image = feed.image();
        let holders = holders(&image);
        let need = |meta| Need::of(meta, &image, &holders);
        let own = self.meta.map_or(Need::None, need);
        for wanted in [Need::HoldsReplicas, Need::Registered].into_iter().filter(|it| *it > own) {
            for (_, path) in others.iter().filter(|(meta, _)| need(*meta) == wanted) {
                if let Some(slot) = Slot::try_claim(path)? {
                    let passed_over = self.slot.path.display();
                    tracing::info!(%passed_over, "the cluster needs this data directory more");
                    return Self::in_slot(fs, slot);
                }
            }
        }
        Ok(self)
    }
}

impl Need {
    fn of(meta: StorageMeta, image: &Image, holders: &BTreeSet<NodeId>) -> Self {
        match image.node_id_of(meta.dir_id) {
            Some(id) if holders.contains(&id) => Self::HoldsReplicas,
            Some(id) if image.node(id).is_some() => Self::Registered,
            _ => Self::None,
        }
    }
}

/// A directory that cannot be read is left to the process that takes it for its number, which then says what is wrong.
fn meta_in(fs: &dyn Fs, directory: &Path) -> Option<StorageMeta> {
    LogDir::meta_at(fs, &directory.join(LOGS_DIR)).ok().flatten()
}

fn holders(image: &Image) -> BTreeSet<NodeId> {
    let partitions = image.stored_topics().flat_map(|topic| topic.partitions.values());
    partitions.flat_map(|partition| partition.replicas.iter().copied()).collect()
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
