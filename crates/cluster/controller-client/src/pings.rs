//! Pings the live brokers: to report those that this node cannot reach (R21), and to go on while there is no quorum (R11).
//!
//! Other traffic cannot show the first. Once an isolated broker has handed over its leaderships, nobody calls it, and it would seem healthy.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_metadata_core::{
    Endpoint, Image, NodeRole, Testimony, health_patience_ms, no_quorum_at,
};
use thalweg_metadata_feed::Feed;
use thalweg_panics::critical;
use thalweg_proto::internal::replication::v1::replication_client::ReplicationClient;
use thalweg_proto::internal::replication::v1::{PingRequest, PingResponse};
use thalweg_rpc::{Dialer, Role};
use thalweg_types::{BrokerEpoch, LogIndex, Moment, NodeId};
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Response, Status};

/// Pings of a node without a controller, per return timeout. This many keep a confirmation valid while the next is under way.
const RENEWALS: u32 = 5;

/// Includes the broker epoch, so that a restarted broker starts with no ping history.
type BrokerRun = (NodeId, BrokerEpoch);

/// The node that pings.
pub trait Pinger: Debug + Send + Sync + 'static {
    fn now(&self) -> Moment;

    /// While it has no controller: the metadata log index that it goes by.
    fn doubts_at(&self) -> Option<LogIndex>;

    /// The broker has answered a question that was sent at `asked_at`: it has no controller either, and no later metadata.
    fn confirmed_by(&self, _broker: NodeId, _asked_at: Moment) {}

    /// See [`no_quorum_at`].
    fn witness(&self, at: Moment);
}

#[derive(Debug)]
pub struct Pings {
    role: NodeRole,
    patience: Duration,
    hurried_interval: Duration,
    peers: Mutex<BTreeMap<BrokerRun, Peer>>,
    /// The number of peers whose last ping has failed. Every write without a key reads it.
    failing_count: AtomicUsize,
    hurry: Notify,
}

#[derive(Debug)]
struct Peer {
    /// Or when the pings began.
    answered_at: Instant,
    is_failing: bool,
    has_lease: bool,
    testimony: Testimony,
    task: AbortHandle,
}

impl Pings {
    pub fn new(role: NodeRole, session_timeout: Duration, return_timeout: Duration) -> Self {
        let timeout_ms = u64::try_from(session_timeout.as_millis()).unwrap_or(u64::MAX);
        Self {
            role,
            patience: Duration::from_millis(health_patience_ms(timeout_ms)),
            hurried_interval: return_timeout / RENEWALS,
            peers: Mutex::default(),
            failing_count: AtomicUsize::new(0),
            hurry: Notify::new(),
        }
    }

    /// The brokers that have been silent for long enough to be reported.
    pub fn unreachable(&self) -> BTreeSet<NodeId> {
        let peers = self.peers.lock();
        peers.iter().filter(|(_, peer)| !self.reaches(peer)).map(|((id, _), _)| *id).collect()
    }

    /// The brokers whose last ping has failed. It takes no lock while there is none.
    pub fn failing(&self) -> Vec<NodeId> {
        if self.failing_count.load(Ordering::Relaxed) == 0 {
            return Vec::new();
        }
        self.peers.lock().iter().filter(|(_, it)| it.is_failing).map(|((id, _), _)| *id).collect()
    }

    /// Whether the cluster may be going on without this broker: another one has its lease, or none answers.
    pub fn others_may_go_on(&self) -> bool {
        let peers = self.peers.lock();
        let mut reached = peers.values().filter(|peer| self.reaches(peer)).peekable();
        !peers.is_empty() && (reached.peek().is_none() || reached.any(|peer| peer.has_lease))
    }

    /// The node may have lost its controller, so it asks without waiting for the interval.
    pub fn hurry(&self) {
        self.hurry.notify_waiters();
    }

    fn reaches(&self, peer: &Peer) -> bool {
        !peer.is_failing || peer.answered_at.elapsed() < self.patience
    }

    /// Pings every live broker but `me`, until it is aborted.
    pub async fn run(
        self: Arc<Self>,
        me: NodeId,
        node: Arc<dyn Pinger>,
        feed: Feed,
        dialer: Dialer,
    ) {
        let (mut changed, mut tasks) = (feed.changed(), JoinSet::new());
        loop {
            let wanted = addresses(&feed.image(), me);
            {
                let mut peers = self.peers.lock();
                let gone = peers.extract_if(.., |session, _| !wanted.contains_key(session));
                gone.for_each(|(_, peer)| peer.task.abort());
                for (session, address) in wanted {
                    peers.entry(session).or_insert_with(|| {
                        let (node, dialer) = (Arc::clone(&node), dialer.clone());
                        let pinging = Arc::clone(&self).ping(session, address, node, dialer);
                        Peer::new(tasks.spawn(critical("the task that pings a broker", pinging)))
                    });
                }
                self.count_failing(&peers);
            }
            while tasks.try_join_next().is_some() {}
            if changed.changed().await.is_err() {
                return;
            }
        }
    }

    /// Takes a new connection after each failure. The old one may not notice for long that a cut has healed.
    async fn ping(
        self: Arc<Self>,
        session: BrokerRun,
        address: String,
        node: Arc<dyn Pinger>,
        dialer: Dialer,
    ) {
        while let Ok(channel) = dialer.channel(&address, Role::Broker) {
            let (mut client, mut is_answering) = (ReplicationClient::new(channel), true);
            while is_answering {
                let hurried = self.hurry.notified();
                let (asked_at, doubts_at) = (node.now(), node.doubts_at());
                // A coordinator's word on links does not count.
                if doubts_at.is_some() || self.role != NodeRole::Coordinator {
                    let request = PingRequest { doubts_at: doubts_at.map(|index| index.0) };
                    let mut call = pin!(timeout(self.patience, client.ping(request)));
                    let answer = match timeout(2 * self.hurried_interval, &mut call).await {
                        Ok(answer) => answer,
                        Err(_late) => {
                            self.note(session, &*node, |peer| peer.testimony.objects = false);
                            call.await
                        }
                    };
                    let answer = answer.ok().and_then(answer_in);
                    if answer.is_some_and(|it| it.confirms) {
                        node.confirmed_by(session.0, asked_at);
                    }
                    self.note(session, &*node, |peer| peer.take(answer, asked_at));
                    is_answering = answer.is_some();
                }
                match node.doubts_at() {
                    Some(_) => sleep(self.hurried_interval.min(self.usual_interval())).await,
                    None => drop(timeout(self.usual_interval(), hurried).await),
                }
            }
        }
    }

    /// There are many gateways, and their writes show a broken link to the clients anyway.
    fn usual_interval(&self) -> Duration {
        self.patience / if self.role == NodeRole::Broker { 6 } else { 2 }
    }

    fn note(&self, session: BrokerRun, node: &dyn Pinger, change: impl FnOnce(&mut Peer)) {
        let mut peers = self.peers.lock();
        peers.get_mut(&session).map(change);
        self.count_failing(&peers);
        let testimonies = peers.values().map(|peer| peer.testimony);
        no_quorum_at(testimonies, self.role == NodeRole::Broker).inspect(|at| node.witness(*at));
    }

    fn count_failing(&self, peers: &BTreeMap<BrokerRun, Peer>) {
        let count = peers.values().filter(|peer| peer.is_failing).count();
        self.failing_count.store(count, Ordering::Relaxed);
    }
}

impl Peer {
    /// Until it is asked, it is taken to be well.
    fn new(task: AbortHandle) -> Self {
        let testimony = Testimony { confirmed_at: None, objects: true };
        Self { answered_at: Instant::now(), is_failing: false, has_lease: true, testimony, task }
    }

    fn take(&mut self, answer: Option<PingResponse>, asked_at: Moment) {
        self.is_failing = answer.is_none();
        self.testimony.objects = answer.is_some_and(|it| !it.confirms);
        if let Some(answer) = answer {
            (self.answered_at, self.has_lease) = (Instant::now(), answer.has_lease);
            self.testimony.confirmed_at = answer.confirms.then_some(asked_at);
        }
    }
}

/// A broker of release 0.6.0 refuses the pings of other roles, which shows that it is reached.
fn answer_in(result: Result<Response<PingResponse>, Status>) -> Option<PingResponse> {
    match result {
        Ok(answer) => Some(answer.into_inner()),
        Err(status) => (status.code() == Code::PermissionDenied).then(PingResponse::default),
    }
}

fn addresses(image: &Image, me: NodeId) -> BTreeMap<BrokerRun, String> {
    let others = image.live_brokers().filter(|node| node.id != me);
    others
        .filter_map(|it| {
            Some(((it.id, it.broker_epoch), it.endpoint(Endpoint::INTERNAL)?.address()))
        })
        .collect()
}
