//! The session of a node that keeps no data: a coordinator or a gateway.
//!
//! ```text
//!  register ──► held: heartbeat, heartbeat, ... ──► forgotten by the controller ──► register
//!                 │                      │
//!                 │                      └── another process has registered with this identity: replaced, for good
//!                 └── leave: what it does is given to others, then it is forgotten
//! ```
//!
//! The controller counts the node as alive while its heartbeats arrive. It cannot tell a node that is cut off from a dead one, so it
//! reassigns the node's work one session timeout after the last heartbeat, or soon after the session stream has ended.
//! [`NodeSession::lease_until`] tells the node the earliest time at which that can happen. The lease guarantees nothing else: part of a
//! live node's work may be reassigned at any time, and the node learns that from the metadata.
//!
//! Without a quorum there is no lease. The node then stays in contact through the brokers, as long as most of them have no controller either.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thalweg_env::Clock;
use thalweg_metadata_core::{Endpoint, HealthReport, NodeRole};
use thalweg_metadata_feed::Feed;
use thalweg_panics::{critical, essential};
use thalweg_rpc::Error;
use thalweg_types::{DirId, ErrorCode, IncarnationId, LogIndex, Moment, NodeId};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::{
    Beat, BeatAnswer, ControllerClient, HeartbeatLog, Pinger, Pings, Registered, Registering,
};

/// After a call that was not answered, or refused for now.
const RETRY_WAIT: Duration = Duration::from_millis(100);

/// Heartbeat interval of a node that waits for its first metadata, or for permission to shut down.
const IMPATIENT_INTERVAL: Duration = Duration::from_millis(50);

/// How long one registration may take to be answered: it waits for a flush of every controller.
const REGISTRATION_PATIENCE: Duration = Duration::from_secs(10);

/// The lease lasts for this percentage of the time that the controller waits for a node to return. The rest allows for clock drift.
const TRUSTED_PERCENT: u32 = 75;

/// Heartbeats sent within the time that the controller waits. All but the one in flight renew the lease.
const RENEWALS: u32 = 4;

/// The node's identity, and the timing of its session.
#[derive(Debug, Clone)]
pub struct SessionOptions {
    /// A coordinator or a gateway. A broker has more to report than this session sends.
    pub role: NodeRole,
    /// The node's identity: kept in its data directory, or one for this process.
    pub identity: DirId,
    /// Identifies this run of the process.
    pub incarnation: IncarnationId,
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    pub heartbeat_interval: Duration,
    /// The controllers' setting, or a shorter time.
    pub session_timeout: Duration,
    /// How long the controllers wait for a node whose stream has ended. It is their setting, or a shorter time.
    pub return_timeout: Duration,
    pub clock: Arc<dyn Clock>,
}

/// The state of a node's registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Standing {
    /// The node has no session yet, or has lost it, and is trying to register.
    Registering,
    Held(Registered),
    /// The controller has refused the node. It does not try again.
    Refused(Error),
    /// Another process has registered with its identity. It does not try again.
    Replaced,
    /// It left.
    Left,
}

/// A session that lasts until [`Self::leave`] is called or this is dropped. To the controller, dropping it looks like a crash.
#[derive(Debug)]
pub struct NodeSession {
    shared: Arc<Shared>,
    standing: watch::Receiver<Standing>,
    tasks: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    /// In milliseconds; 0: there is none.
    lease_until: AtomicU64,
    /// In milliseconds: most of a session timeout after the last call that a controller answered.
    contact_until: AtomicU64,
    /// In milliseconds: the same after most brokers last had no controller.
    witnessed_until: AtomicU64,
    session_timeout: Duration,
    clock: Arc<dyn Clock>,
    /// Not the feed itself, which ends with its last owner.
    applied: watch::Receiver<LogIndex>,
    pings: Arc<Pings>,
    leaving: watch::Sender<bool>,
}

/// The controller, as far as a session calls it.
trait Calls: Send + Sync + 'static {
    fn register(&self, node: Registering)
    -> impl Future<Output = Result<Registered, Error>> + Send;

    fn heartbeat(&self, beat: Beat) -> impl Future<Output = Result<BeatAnswer, Error>> + Send;

    /// See [`ControllerClient::hold_session`]. A coordinator also keeps its reserve of producer ids.
    fn hold(
        &self,
        role: NodeRole,
        session: Registered,
        held: watch::Sender<bool>,
    ) -> impl Future<Output = !> + Send;
}

/// The task that registers the node and sends its heartbeats.
struct Keeper<C> {
    calls: C,
    feed: Feed,
    options: SessionOptions,
    shared: Arc<Shared>,
    standing: watch::Sender<Standing>,
}

/// How a session came to its end.
enum End {
    Forgotten,
    Replaced,
    /// It has seen metadata that the controllers lack (C6), or they are too old for it.
    Refused(Error),
    Left,
}

// ---------------------------------------------------------------------------------------------------------------------------------
// NodeSession
// ---------------------------------------------------------------------------------------------------------------------------------

impl NodeSession {
    /// Registers, now and whenever the session was lost. `feed` is what this node knows of the metadata.
    pub fn start(controller: ControllerClient, feed: Feed, options: SessionOptions) -> Self {
        let dialer = controller.dialer().clone();
        let mut session = Self::start_with(controller, feed.clone(), options);
        let shared = Arc::clone(&session.shared);
        let pinging = Arc::clone(&shared.pings).run(NodeId::NONE, shared, feed, dialer);
        session.tasks.push(tokio::spawn(critical("the task that pings brokers", pinging)));
        session
    }

    fn start_with(calls: impl Calls, feed: Feed, options: SessionOptions) -> Self {
        let (standing_sender, standing) = watch::channel(Standing::Registering);
        let (leaving, _) = watch::channel(false);
        let shared = Arc::new(Shared {
            lease_until: AtomicU64::new(0),
            contact_until: AtomicU64::new(0),
            witnessed_until: AtomicU64::new(0),
            session_timeout: options.session_timeout,
            clock: Arc::clone(&options.clock),
            applied: feed.changed(),
            pings: Pings::new(options.role, options.session_timeout, options.return_timeout).into(),
            leaving,
        });
        let keeper =
            Keeper { calls, feed, options, shared: Arc::clone(&shared), standing: standing_sender };
        let task = tokio::spawn(essential("the session with the controller", keeper.run()));
        Self { shared, standing, tasks: vec![task] }
    }

    /// Watches the state of this node's registration.
    pub fn standing(&self) -> watch::Receiver<Standing> {
        self.standing.clone()
    }

    /// Waits, as long as it takes, until the node is registered.
    ///
    /// # Errors
    ///
    /// It never will be.
    pub async fn registered(&self) -> Result<Registered, Error> {
        let mut standing = self.standing();
        let decided = standing.wait_for(|now| *now != Standing::Registering).await;
        match decided.as_deref() {
            Ok(Standing::Held(registered)) => Ok(*registered),
            Ok(Standing::Refused(error)) => Err(error.clone()),
            Ok(Standing::Replaced) => Err(replaced()),
            Ok(Standing::Registering | Standing::Left) | Err(_) => Err(Error::new(
                ErrorCode::BrokerIdNotRegistered,
                "the node's session with the controller has ended",
            )),
        }
    }

    /// Resolves when the node can never have a session again, unless it has left.
    pub async fn lost(&self) -> Error {
        let mut standing = self.standing();
        let is_lost = |now: &Standing| matches!(now, Standing::Refused(_) | Standing::Replaced);
        match standing.wait_for(is_lost).await.map(|now| now.clone()) {
            Ok(Standing::Refused(error)) => error,
            Ok(_) => replaced(),
            Err(_left) => std::future::pending().await,
        }
    }

    /// Until this time, the controller cannot have reassigned this node's work because of its silence. It is somewhat less than
    /// [`SessionOptions::return_timeout`] after the last answered heartbeat was sent. `None`: it may have, or the node has no work yet.
    pub fn lease_until(&self) -> Option<Moment> {
        match self.shared.lease_until.load(Ordering::Acquire) {
            0 => None,
            at => Some(Moment(at)),
        }
    }

    /// Whether the lease is valid now. A node that is leaving has no lease, because the controller releases it without waiting.
    pub fn has_lease(&self) -> bool {
        !*self.shared.leaving.borrow()
            && self.lease_until().is_some_and(|until| self.shared.now() < until)
    }

    /// Tells whether the metadata was known to be current within three quarters of the session timeout: by a controller's answer, or because
    /// there is no quorum. It does not keep the session alive.
    pub fn contact(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        move || {
            shared.now().0 < shared.contact_until.load(Ordering::Relaxed)
                || shared.is_without_quorum()
        }
    }

    /// Tells whether the node goes on without a controller, because most brokers have none either.
    pub fn without_quorum(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        move || shared.is_without_quorum()
    }

    pub fn pings(&self) -> &Pings {
        &self.shared.pings
    }

    /// Asks to shut down, and waits until this node's work is reassigned and the brokers know that. The caller bounds the wait.
    pub async fn leave(&self) {
        self.shared.leaving.send_replace(true);
        let mut standing = self.standing();
        // An error means that the keeper task has ended, which also ends the wait.
        let _ = standing
            .wait_for(|now| {
                matches!(now, Standing::Left | Standing::Replaced | Standing::Refused(_))
            })
            .await;
    }

    /// Sends no more heartbeats, and tells nobody. It is for a node whose controller stops together with it.
    pub fn abandon(&self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Shared {
    fn is_without_quorum(&self) -> bool {
        self.now().0 < self.witnessed_until.load(Ordering::Relaxed) && self.doubts_at().is_some()
    }
}

impl Pinger for Shared {
    fn now(&self) -> Moment {
        self.clock.moment()
    }

    /// A node that has never had a lease has nothing to go on with.
    fn doubts_at(&self) -> Option<LogIndex> {
        let has_lapsed = (1..=self.now().0).contains(&self.lease_until.load(Ordering::Acquire));
        has_lapsed.then(|| *self.applied.borrow())
    }

    fn witness(&self, at: Moment) {
        let until = trusted_until(at, self.session_timeout);
        self.witnessed_until.fetch_max(until.0, Ordering::Relaxed);
    }
}

impl Drop for NodeSession {
    fn drop(&mut self) {
        self.abandon();
    }
}

// ---------------------------------------------------------------------------------------------------------------------------------
// Keeper
// ---------------------------------------------------------------------------------------------------------------------------------

impl<C: Calls> Keeper<C> {
    async fn run(self) {
        let mut leaving = self.shared.leaving.subscribe();
        loop {
            let registered = tokio::select! {
                registered = self.register() => registered,
                _ = leaving.wait_for(|leaving| *leaving) => {
                    // If a registration is still in flight, its session expires for lack of heartbeats.
                    self.standing.send_replace(Standing::Left);
                    return;
                }
            };
            let registered = match registered {
                Ok(registered) => registered,
                Err(error) => {
                    tracing::error!(%error, "controller rejected this node's registration");
                    self.standing.send_replace(Standing::Refused(error));
                    return;
                }
            };
            tracing::info!(
                node_id = %registered.node_id, role = %self.options.role,
                "node registered with the controller"
            );
            self.note_contact(self.shared.now());
            self.standing.send_replace(Standing::Held(registered));
            let end = self.keep(registered).await;
            self.shared.lease_until.store(0, Ordering::Release);
            match end {
                End::Forgotten => {
                    tracing::warn!(
                        node_id = %registered.node_id,
                        "node lost its session with the controller; registering again"
                    );
                    self.standing.send_replace(Standing::Registering);
                }
                End::Replaced => {
                    tracing::error!("another process has registered with this node's identity");
                    self.standing.send_replace(Standing::Replaced);
                    return;
                }
                End::Refused(error) => {
                    self.standing.send_replace(Standing::Refused(error));
                    return;
                }
                End::Left => {
                    self.standing.send_replace(Standing::Left);
                    return;
                }
            }
        }
    }

    /// Retries until the node is registered.
    ///
    /// # Errors
    ///
    /// Trying again would not help.
    async fn register(&self) -> Result<Registered, Error> {
        loop {
            match timeout(REGISTRATION_PATIENCE, self.calls.register(self.registering())).await {
                Ok(Ok(registered)) => return Ok(registered),
                Ok(Err(error)) if is_final(error.code) => return Err(error),
                // The session may still belong to this node's previous process. The controller will notice that it is gone.
                Ok(Err(error)) => {
                    tracing::warn!(%error, "node cannot register with the controller; retrying");
                }
                Err(_elapsed) => {
                    tracing::warn!("node registration with the controller timed out; retrying");
                }
            }
            sleep(RETRY_WAIT).await;
        }
    }

    fn registering(&self) -> Registering {
        Registering {
            role: self.options.role,
            dir_id: self.options.identity,
            has_bucket: false,
            incarnation: self.options.incarnation,
            cluster_id: None,
            node_id: None,
            accept_empty_dir: false,
            previous_broker_epoch: None,
            endpoints: self.options.endpoints.clone(),
            rack: self.options.rack.clone(),
            suspect: BTreeSet::new(),
            past: None,
            stock: None,
        }
    }

    /// Keeps the session alive until it ends.
    async fn keep(&self, registered: Registered) -> End {
        let (held, told) = watch::channel(false);
        tokio::select! {
            end = self.beat_until_over(registered, told) => end,
            never = self.calls.hold(self.options.role, registered, held) => never,
            Err(error) = registered.check_floor(&self.feed) => End::Refused(error),
        }
    }

    /// `held` shows whether the session stream is open. When it ends, an immediate heartbeat tells the controller that the node is alive.
    async fn beat_until_over(
        &self,
        registered: Registered,
        mut held: watch::Receiver<bool>,
    ) -> End {
        let mut leaving = self.shared.leaving.subscribe();
        let patience = (self.options.session_timeout / 4).max(RETRY_WAIT);
        let mut log = HeartbeatLog::new(self.options.role);
        loop {
            let is_leaving = *leaving.borrow_and_update();
            let sent_at = self.shared.now();
            let beat = self.beat(registered, is_leaving);
            let answer = tokio::select! {
                biased;
                answer = timeout(patience, self.calls.heartbeat(beat)) => answer,
                never = self.hurry_pings() => never,
            };
            let wait = match answer {
                Ok(Ok(answer)) if is_leaving && answer.may_shut_down => return End::Left,
                Ok(Ok(answer)) => {
                    log.succeeded();
                    self.heard(&answer, sent_at);
                    let is_waiting = is_leaving || answer.fenced;
                    if is_waiting { IMPATIENT_INTERVAL } else { self.interval() }
                }
                Ok(Err(error)) => match error.code {
                    // The response that allowed the node to shut down was lost.
                    ErrorCode::BrokerIdNotRegistered if is_leaving => return End::Left,
                    ErrorCode::BrokerIdNotRegistered => return End::Forgotten,
                    ErrorCode::StaleBrokerEpoch => return End::Replaced,
                    ErrorCode::StaleControllerEpoch => return End::Refused(error),
                    _ => {
                        log.failed(&error);
                        RETRY_WAIT.min(self.options.heartbeat_interval)
                    }
                },
                Err(_elapsed) => {
                    log.timed_out(patience);
                    RETRY_WAIT.min(self.options.heartbeat_interval)
                }
            };
            tokio::select! {
                () = sleep(wait) => {}
                _ = leaving.changed() => {}
                Ok(()) = held.changed() => {}
            }
        }
    }

    /// Runs beside a heartbeat, so that the brokers are asked as soon as the lease has lapsed.
    async fn hurry_pings(&self) -> ! {
        loop {
            sleep(RETRY_WAIT).await;
            self.shared.doubts_at().inspect(|_| self.shared.pings.hurry());
        }
    }

    fn interval(&self) -> Duration {
        self.options.heartbeat_interval.min(self.options.return_timeout / RENEWALS)
    }

    fn beat(&self, registered: Registered, want_shutdown: bool) -> Beat {
        let (seen, unreachable) = (self.feed.image().seen(), self.shared.pings.unreachable());
        Beat {
            node_id: registered.node_id,
            broker_epoch: registered.broker_epoch,
            applied: seen.index,
            seen,
            health: HealthReport { unreachable, ..HealthReport::default() },
            is_disk_empty: false,
            want_shutdown,
        }
    }

    fn heard(&self, answer: &BeatAnswer, sent_at: Moment) {
        self.note_contact(sent_at);
        self.feed.expect(answer.index);
        if !answer.fenced {
            let until = trusted_until(sent_at, self.options.return_timeout);
            self.shared.lease_until.store(until.0, Ordering::Release);
        }
    }

    fn note_contact(&self, at: Moment) {
        let until = trusted_until(at, self.options.session_timeout);
        self.shared.contact_until.store(until.0, Ordering::Relaxed);
    }
}

fn replaced() -> Error {
    let message = "another process has registered with this node's id";
    Error::new(ErrorCode::DuplicateBrokerRegistration, message)
}

fn trusted_until(start: Moment, timeout: Duration) -> Moment {
    let trusted = timeout * TRUSTED_PERCENT / 100;
    start.saturating_add_ms(u64::try_from(trusted.as_millis()).unwrap_or(u64::MAX))
}

impl Calls for ControllerClient {
    async fn register(&self, node: Registering) -> Result<Registered, Error> {
        Self::register(self, node).await
    }

    async fn heartbeat(&self, beat: Beat) -> Result<BeatAnswer, Error> {
        Self::heartbeat(self, beat).await
    }

    async fn hold(&self, role: NodeRole, session: Registered, held: watch::Sender<bool>) -> ! {
        let keeping = self.keep_producer_ids((session.node_id, session.broker_epoch));
        tokio::select! {
            never = self.hold_session(session, held) => never,
            never = keeping, if role == NodeRole::Coordinator => never,
        }
    }
}

/// Whether a retry would get the same error.
fn is_final(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::InvalidRegistration
            | ErrorCode::InconsistentClusterId
            | ErrorCode::InvalidRequest
            | ErrorCode::ClusterAuthorizationFailed
    )
}

#[cfg(test)]
mod tests;
