//! Decides whether a cluster that an earlier release has left below the floor may be raised (ADR 77).
//!
//! The raise locks older nodes out for good. So it waits for one session timeout, and the controller gives up if one of them runs.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use thalweg_metadata_core::{Heartbeat, Image};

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
pub struct OlderNode(pub(crate) String);

impl Upgrade {
    pub(crate) fn may_raise(&self) -> bool {
        self.may_raise.load(Ordering::Relaxed)
    }

    pub(crate) fn allow_raise(&self, may_raise: bool) {
        self.may_raise.store(may_raise, Ordering::Relaxed);
    }

    /// The first older node whose heartbeat has come.
    pub(crate) fn running(&self) -> Option<OlderNode> {
        self.running.get().cloned()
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
}
