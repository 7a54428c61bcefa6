//! An active controller that brokers cannot reach hands over to a voter that they do reach.
//!
//! It would otherwise keep its quorum and fence every broker. Silence alone proves nothing, because the brokers may be down. So it asks the
//! other voters: a broker that cannot reach the active controller keeps calling them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use thalweg_metadata_core::{Image, NodeRole};
use thalweg_metadata_feed::Feed;
use thalweg_raft::{Leadership, Quorum, Transport as _};
use thalweg_types::NodeId;
use tokio::time::{Instant, sleep};

use crate::transport::GrpcTransport;

/// Checks in one [`Callers::window`].
const CHECKS_PER_WINDOW: u32 = 6;

/// When each registered broker last got an answer from this controller, active or not. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Callers {
    answered_at: Arc<Mutex<BTreeMap<NodeId, Instant>>>,
    /// How long a call counts. It leaves time to hand over before the brokers' leases end.
    window: Duration,
}

impl Callers {
    pub(crate) fn new(session_timeout: Duration) -> Self {
        Self { answered_at: Arc::default(), window: session_timeout / 3 }
    }

    pub(crate) fn note(&self, image: &Image, caller: NodeId) {
        if image.node(caller).is_some_and(|node| node.role == NodeRole::Broker) {
            self.answered_at.lock().insert(caller, Instant::now());
        }
    }

    pub(crate) fn recent(&self) -> BTreeSet<NodeId> {
        let mut answered_at = self.answered_at.lock();
        answered_at.retain(|_, at| at.elapsed() < self.window);
        answered_at.keys().copied().collect()
    }
}

/// Runs until the quorum is dropped.
pub(crate) async fn hand_over_when_unreached(
    quorum: Weak<Quorum>,
    transport: GrpcTransport,
    feed: Feed,
    callers: Callers,
) {
    let (mut last, mut checks, mut was_better) = (Leadership::Undecided, 0u32, false);
    loop {
        sleep(callers.window / CHECKS_PER_WINDOW).await;
        let Some(quorum) = quorum.upgrade() else { return };
        let leadership = *quorum.leadership().borrow();
        checks = if leadership == last { checks.saturating_add(1) } else { 0 };
        last = leadership;
        // The brokers need time to find a new leader.
        let better = match leadership {
            Leadership::Leading { .. } if checks >= CHECKS_PER_WINDOW => {
                better_reached(&quorum, &transport, &feed.image(), &callers).await
            }
            _ => None,
        };
        // Two checks must agree: a single check may catch a starting broker on its way from another voter to this one.
        let is_confirmed = std::mem::replace(&mut was_better, better.is_some());
        let Some(controller_id) = better.filter(|_| is_confirmed) else { continue };
        tracing::warn!(
            controller_id,
            "brokers cannot reach this controller; handing over to one that they reach"
        );
        if let Err(error) = quorum.transfer_leadership(controller_id).await {
            tracing::warn!(controller_id, %error, "cannot hand over to another controller");
        }
    }
}

/// The voter that most brokers call instead of this one, if they outnumber those that call here.
async fn better_reached(
    quorum: &Quorum,
    transport: &GrpcTransport,
    image: &Image,
    callers: &Callers,
) -> Option<u64> {
    let brokers = image.nodes().filter(|node| node.role == NodeRole::Broker).count();
    if callers.recent().len() * 2 >= brokers {
        return None;
    }
    let voters = quorum.describe().members.into_iter().filter(|it| it.is_voter);
    let others = voters.map(|it| it.member).filter(|it| it.node_id != quorum.own().node_id);
    let asked = others.map(|voter| async move {
        let patience = callers.window / CHECKS_PER_WINDOW;
        let answer = transport.identify(&voter.peer.endpoint, patience).await.ok()?;
        Some((voter.node_id, answer.calling_brokers))
    });
    let answers = join_all(asked).await;
    let here = callers.recent();
    let counted = answers.into_iter().flatten().map(|(voter, calling)| {
        (calling.iter().filter(|id| !here.contains(&NodeId(**id))).count(), voter)
    });
    counted.max().filter(|(count, _)| *count > here.len()).map(|(_, voter)| voter)
}
