//! Decides whether a cluster that an earlier release has left below the floor may be raised (ADR 77).
//!
//! The raise locks older nodes out for good. So it waits for one session timeout, and the controller gives up if one of them runs.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use thalweg_metadata_core::{Heartbeat, Image};
use thalweg_raft::Quorum;
use tokio::time::{Instant, sleep};

use crate::server::Server;

const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// A voter that has applied all it has for this many looks in a row does not merely lag behind a cluster that is at the floor.
const SETTLED_LOOKS: u32 = 8;

#[derive(Debug, Default)]
pub(crate) struct Upgrade {
    may_raise: AtomicBool,
    running: OnceLock<OlderNode>,
}

/// A node of an earlier release that runs in a cluster below the floor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0} runs an earlier release, and the cluster's feature versions are too low to upgrade \
     it node by node. Nothing was changed. If it runs 0.6.0, start this controller with 0.6.0 \
     again, run `thalweg cluster features --latest`, and then upgrade. Otherwise stop all nodes, \
     copy their disks, and start them all with this release"
)]
pub struct OlderNode(String);

impl Upgrade {
    pub(crate) fn may_raise(&self) -> bool {
        self.may_raise.load(Ordering::Relaxed)
    }

    pub(crate) fn allow_raise(&self) {
        self.may_raise.store(true, Ordering::Relaxed);
    }

    /// This release begins no session below the floor, so a node that keeps one alive is older. If it has applied more than `image`,
    /// this controller may only be behind.
    pub(crate) fn note_heartbeat(&self, image: &Image, heartbeat: &Heartbeat) {
        if image.is_below_floor()
            && heartbeat.applied <= image.position().index
            && let Some(node) = image.node(heartbeat.node_id)
            && node.broker_epoch == heartbeat.broker_epoch
        {
            self.running.get_or_init(|| OlderNode(format!("{} {}", node.role, node.id)));
        }
    }

    /// Returns when the metadata is not below the floor, or no longer.
    pub(crate) async fn await_floor(
        &self,
        server: &Server,
        quorum: &Quorum,
        session_timeout: Duration,
    ) -> Result<(), OlderNode> {
        let (feed, began_at) = (server.feed(), Instant::now());
        let (mut settled_looks, mut last_applied) = (0, None);
        while feed.image().is_below_floor() {
            let state = quorum.describe();
            let is_settled =
                quorum.is_led() && state.applied == state.last && state.applied == last_applied;
            (settled_looks, last_applied) =
                (if is_settled { settled_looks + 1 } else { 0 }, state.applied);
            let mut older = server.builds_of_other_members().await;
            older.retain(|_, build| build.is_older());
            // A build that cannot work at the floor shows by running that the cluster is below it.
            let running = (older.iter())
                .find(|(_, build)| settled_looks >= SETTLED_LOOKS || !build.reaches_floor())
                .map(|(id, _)| OlderNode(format!("controller {id}")));
            if let Some(node) = running.or_else(|| self.running.get().cloned()) {
                self.may_raise.store(false, Ordering::Relaxed);
                return if feed.image().is_below_floor() { Err(node) } else { Ok(()) };
            }
            let has_waited = began_at.elapsed() >= session_timeout;
            self.may_raise.store(has_waited && older.is_empty(), Ordering::Relaxed);
            sleep(LOOK_INTERVAL).await;
        }
        Ok(())
    }
}
