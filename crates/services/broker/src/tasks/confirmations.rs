//! A broker's part in going on without a quorum (R11): it asks the other brokers to confirm it, and keeps the promises that it gives them.

use std::sync::Arc;
use std::time::Duration;

use thalweg_controller_client::Pinger;
use thalweg_metadata_core::Record;
use thalweg_metadata_feed::Change;
use thalweg_types::{LogIndex, Moment, NodeId};
use tokio::sync::watch;

use super::ControllerSession;
use crate::partition::PartitionHub;

#[derive(Debug)]
struct Asker {
    hub: Arc<PartitionHub>,
    /// The partitions go by this index. The feed may be further, and know of a successor.
    reconciled: watch::Receiver<LogIndex>,
}

impl Pinger for Asker {
    fn now(&self) -> Moment {
        self.hub.now()
    }

    fn doubts_at(&self) -> Option<LogIndex> {
        (!self.hub.lease.rule().has_controller(self.now())).then(|| *self.reconciled.borrow())
    }

    fn confirmed_by(&self, broker: NodeId, asked_at: Moment) {
        self.hub.lease.change(|rule| rule.confirmed_by(broker, asked_at));
    }

    fn witness(&self, at: Moment) {
        self.hub.lease.change(|rule| rule.witness(at));
    }
}

/// Pings the other brokers until it is aborted.
pub(super) fn ask(
    session: &ControllerSession,
    reconciled: watch::Receiver<LogIndex>,
) -> impl Future<Output = ()> + use<> {
    let asker = Arc::new(Asker { hub: Arc::clone(&session.hub), reconciled });
    let (feed, dialer) = (session.feed.clone(), session.controller.dialer().clone());
    Arc::clone(&session.pings).run(session.node_id, asker, feed, dialer)
}

/// Holds back a change that may make this broker a leader, while another broker may still rely on its confirmation.
pub(super) async fn keep_promise(hub: &PartitionHub, change: &Change) {
    let left_ms = hub.lease.rule().promised_until().ms_since(hub.now());
    let elects_me = |record: &Record| matches!(record, Record::PartitionChanged { state, .. } if state.leader == Some(hub.me().node));
    let may_elect_me = || match change {
        Change::Replaced { .. } => true,
        Change::Applied { records, .. } => records.iter().any(elects_me),
    };
    if left_ms > 0 && may_elect_me() {
        tokio::time::sleep(Duration::from_millis(left_ms)).await;
    }
}
