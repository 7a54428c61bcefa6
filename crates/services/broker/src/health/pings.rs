//! Pings the other brokers to find out whether this one can reach them.
//!
//! Replication cannot show this: once an isolated broker has handed over its leaderships, nobody calls it, and it would seem healthy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_metadata_core::{Endpoint, HEALTH_LEVEL, Image, THALWEG_VERSION, health_patience_ms};
use thalweg_metadata_feed::Feed;
use thalweg_panics::critical;
use thalweg_proto::internal::replication::v1::PingRequest;
use thalweg_proto::internal::replication::v1::replication_client::ReplicationClient;
use thalweg_rpc::{Dialer, Role};
use thalweg_types::{BrokerEpoch, NodeId};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

/// Pings within the time after which a silent broker counts as unreachable.
const PINGS_PER_PATIENCE: u32 = 6;

/// Includes the broker epoch, so that a restarted broker starts with no ping history.
type Session = (NodeId, BrokerEpoch);

#[derive(Debug)]
pub(crate) struct Pings {
    patience: Duration,
    peers: Mutex<BTreeMap<Session, Peer>>,
}

#[derive(Debug)]
struct Peer {
    /// Or when the pings began.
    answered_at: Instant,
    has_lease: bool,
    task: AbortHandle,
}

impl Pings {
    pub(crate) fn new(session_timeout: Duration) -> Self {
        let timeout_ms = u64::try_from(session_timeout.as_millis()).unwrap_or(u64::MAX);
        let patience = Duration::from_millis(health_patience_ms(timeout_ms));
        Self { patience, peers: Mutex::default() }
    }

    pub(crate) fn unreachable(&self) -> BTreeSet<NodeId> {
        let peers = self.peers.lock();
        peers.iter().filter(|(_, peer)| !self.reaches(peer)).map(|((id, _), _)| *id).collect()
    }

    /// Whether the cluster may be going on without this broker: another one has its lease, or none answers.
    pub(crate) fn others_may_go_on(&self) -> bool {
        let peers = self.peers.lock();
        let mut reached = peers.values().filter(|peer| self.reaches(peer)).peekable();
        !peers.is_empty() && (reached.peek().is_none() || reached.any(|peer| peer.has_lease))
    }

    fn reaches(&self, peer: &Peer) -> bool {
        peer.answered_at.elapsed() < self.patience
    }

    /// Pings every other live broker, until it is aborted.
    pub(crate) async fn run(self: Arc<Self>, me: NodeId, feed: Feed, dialer: Dialer) {
        let (mut changed, mut tasks) = (feed.changed(), JoinSet::new());
        loop {
            self.follow(addresses(&feed.image(), me), &dialer, &mut tasks);
            while tasks.try_join_next().is_some() {}
            if changed.changed().await.is_err() {
                return;
            }
        }
    }

    fn follow(
        self: &Arc<Self>,
        wanted: BTreeMap<Session, String>,
        dialer: &Dialer,
        tasks: &mut JoinSet<()>,
    ) {
        let mut peers = self.peers.lock();
        let gone = peers.extract_if(.., |session, _| !wanted.contains_key(session));
        gone.for_each(|(_, peer)| peer.task.abort());
        for (session, address) in wanted {
            peers.entry(session).or_insert_with(|| {
                let task = tasks.spawn(critical(
                    "the task that pings a broker",
                    Arc::clone(self).ping(session, address, dialer.clone()),
                ));
                Peer { answered_at: Instant::now(), has_lease: true, task }
            });
        }
    }

    /// Takes a new connection after each failure. The old one may not notice for long that a cut has healed.
    async fn ping(self: Arc<Self>, session: Session, address: String, dialer: Dialer) {
        let interval = self.patience / PINGS_PER_PATIENCE;
        while let Ok(channel) = dialer.channel(&address, Role::Broker) {
            let mut client = ReplicationClient::new(channel);
            while let Ok(Ok(answer)) = timeout(self.patience, client.ping(PingRequest {})).await {
                if let Some(peer) = self.peers.lock().get_mut(&session) {
                    peer.answered_at = Instant::now();
                    peer.has_lease = answer.get_ref().has_lease;
                }
                sleep(interval).await;
            }
            sleep(interval).await;
        }
    }
}

/// Brokers of release 0.3.0 answer no pings.
fn addresses(image: &Image, me: NodeId) -> BTreeMap<Session, String> {
    let others = image.live_brokers().filter(|node| node.id != me);
    others
        .filter(|node| node.features.levels(THALWEG_VERSION).contains(&HEALTH_LEVEL))
        .filter_map(|it| {
            Some(((it.id, it.broker_epoch), it.endpoint(Endpoint::INTERNAL)?.address()))
        })
        .collect()
}
