//! Has the controller decommission the stand-ins, and cancels that for a directory that gets a process of its own.

use std::time::Duration;

use thalweg_controller_client::{Alteration, ConfigEdit, ControllerClient};
use thalweg_metadata_core::ConfigTarget;
use thalweg_panics::critical;
use thalweg_proto::admin::v1::DecommissionRequest;
use thalweg_rpc::Error;
use thalweg_types::{Caller, NodeId};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{Disk, LOOK_PAUSE};
use crate::data_dir::{Slot, forget_leaving};

/// The stand-ins are decommissioned together, so that none takes over the replicas of another. One that does not start is awaited this long.
const GATHER_TIME_MAX: Duration = Duration::from_secs(60);

/// A refusal costs the controller a plan.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);

const CORDON_CONFIG: &str = "cordoned.log.dirs";

/// Asks for all stand-ins of the disk, whenever `own` has the lowest id of those that are not leaving yet.
pub(super) async fn keep_asking(disk: &Disk, own: NodeId) -> ! {
    let (began, mut logged) = (Instant::now(), String::new());
    loop {
        sleep(LOOK_PAUSE).await;
        let image = disk.feed.image();
        let mut ids: Vec<_> = disk.left_behind(&image).iter().map(|dir| dir.node_id).collect();
        ids.retain(|id| image.is_live(*id) && image.decommission(*id).is_none());
        ids.sort_unstable();
        let is_gathered = disk.unserved(&image).is_empty() || began.elapsed() >= GATHER_TIME_MAX;
        if ids.first() != Some(&own) || !is_gathered {
            continue;
        }
        let Err(refusal) = decommission(&disk.controller, &ids).await else { continue };
        if refusal.retriable {
            continue;
        }
        if refusal.message != logged {
            logged = refusal.message;
            tracing::warn!(reason = %logged, "stand-ins go on serving, because they cannot be emptied");
        }
        // The brokers may be enough to spare some of them.
        for first in 1..ids.len() {
            if decommission(&disk.controller, &ids[first..]).await.is_ok() {
                break;
            }
        }
        sleep(REFUSED_PAUSE).await;
    }
}

async fn decommission(controller: &ControllerClient, ids: &[NodeId]) -> Result<(), Error> {
    let node_ids = ids.iter().map(|id| id.0).collect();
    let request = DecommissionRequest { node_ids, remove: true };
    controller.decommission(&Caller::local(), request).await.map(drop)
}

/// If a stand-in has served `slot`, lifts the cordon of its broker, which ends the decommission. It tries until the result is dropped.
pub(crate) fn cancel_leaving(
    slot: &Slot,
    node_id: NodeId,
    controller: &ControllerClient,
) -> JoinSet<()> {
    let mut task = JoinSet::new();
    if slot.was_leaving() {
        let (directory, controller) = (slot.path.clone(), controller.clone());
        task.spawn(critical("the task that cancels a stand-in's decommission", async move {
            while let Err(error) = uncordon(&controller, node_id).await {
                tracing::warn!(%error, "cannot cancel this broker's decommission; will retry");
                sleep(REFUSED_PAUSE).await;
            }
            if let Err(error) = forget_leaving(&directory) {
                tracing::warn!(%error, "cannot note that this broker's decommission is cancelled");
            }
        }));
    }
    task
}

async fn uncordon(controller: &ControllerClient, node_id: NodeId) -> Result<(), Error> {
    let edits = vec![(CORDON_CONFIG.to_owned(), ConfigEdit::Delete)];
    let alteration = Alteration { owner: ConfigTarget::Broker(node_id), edits, replace: false };
    controller.alter_configs(vec![alteration], false).await?.items.into_iter().collect()
}
