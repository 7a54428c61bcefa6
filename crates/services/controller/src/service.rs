//! Starting and stopping a controller, and the handle of a running one.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::BoxFuture;
use thalweg_env::fs::Fs;
use thalweg_env::{ClusterClock, Random, SystemClock};
use thalweg_metadata_core::access::{CredentialPolicy, FirstUser, SaltSecret, SecurityRefusal};
use thalweg_metadata_core::{Balancing, Policy, SessionTiming, StaticConfigs, SupportedFeatures};
use thalweg_metadata_feed::{Feed, own_features};
use thalweg_panics::{critical, essential};
use thalweg_proto::internal::controller::v1::controller_server::ControllerServer;
use thalweg_proto::internal::raft::v1::raft_server::RaftServer;
use thalweg_raft::{Contradicted, Leadership, Quorum, QuorumOptions, Voter};
use thalweg_rpc::{Dialer, REQUEST_BYTES_MAX};
use thalweg_types::{ClusterId, DirId, NodeId, Uuid};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::balancing::{Balance, BalancerWatch, Rounds};
use crate::brokers::Brokers;
use crate::contact;
use crate::fingerprints;
use crate::machine::MetadataMachine;
use crate::reach::{self, Callers};
use crate::server::{Server, ServerEnv};
use crate::task::DecisionTask;
use crate::time::Timekeeper;
use crate::transport::{GrpcTransport, MESSAGE_BYTES_MAX};
use crate::trash;
use crate::upgrade::OlderNode;

/// How long a shutdown waits for the decision in progress.
const LAST_DECISION_TIME_MAX: Duration = Duration::from_secs(2);

/// Kafka's default.
const SESSION_TIMEOUT: Duration = Duration::from_secs(9);

/// Long enough to reconnect and send a heartbeat, even on a busy machine.
const RETURN_TIMEOUT: Duration = Duration::from_secs(1);

/// Id of the only voter of a quorum of one, in the quorum's own id space.
const SINGLE_VOTER: NodeId = NodeId(1);

/// Namespace of [`Controller::start`].
#[derive(Debug)]
pub struct Controller;

#[derive(Debug, Clone)]
pub struct ControllerOptions {
    /// The quorum member's options, with the directory of its log and store.
    pub quorum: QuorumOptions,
    /// Randomness for ids and replica placement.
    pub random: Arc<dyn Random>,
    /// Default configs of topics and brokers, from the settings.
    pub configs: StaticConfigs,
    /// How long a node may be silent before it is fenced.
    pub session_timeout: Duration,
    /// How long a node may be silent after its stream to this controller has ended.
    pub return_timeout: Duration,
    /// The controller sets it to the cluster's time.
    pub clock: Arc<ClusterClock>,
    /// The initial voters of a new quorum, including this one. Later they are the addresses at which the others are looked for. Empty: a
    /// quorum of one, which no other controller can reach.
    pub voters: Vec<Voter>,
    pub balancing: Balancing,
    /// The feature versions that this controller supports.
    pub features: SupportedFeatures,
    /// Connects to the other voters, and to brokers before an unclean leader election.
    pub dialer: Dialer,
    /// Whether only nodes can reach this controller. Otherwise it stores no credentials, because any caller could read them.
    pub accepts_credentials: bool,
    /// The admin that is added if no user has its name. Needs `accepts_credentials`.
    pub first_user: Option<FirstUser>,
}

impl ControllerOptions {
    /// A quorum of one in `dir`.
    pub fn new(dir: impl Into<PathBuf>, fs: Arc<dyn Fs>, random: Arc<dyn Random>) -> Self {
        let mut quorum = QuorumOptions::new(dir, fs, SINGLE_VOTER);
        quorum.new_dir_id = DirId(Uuid::from_random_bits(random.next_u128()));
        Self {
            quorum,
            random,
            configs: StaticConfigs::default(),
            session_timeout: SESSION_TIMEOUT,
            return_timeout: RETURN_TIMEOUT,
            clock: Arc::new(ClusterClock::new(Arc::new(SystemClock::new()))),
            voters: Vec::new(),
            balancing: Balancing::MANUAL,
            features: own_features(),
            dialer: Dialer::default(),
            accepts_credentials: false,
            first_user: None,
        }
    }

    /// Makes this one of several voters. The others reach it at `endpoint`.
    #[must_use]
    pub fn one_of(mut self, node_id: NodeId, endpoint: String, voters: Vec<Voter>) -> Self {
        self.quorum.node_id = node_id;
        self.quorum.endpoint = endpoint;
        self.voters = voters;
        self
    }

    fn credential_policy(&self) -> Result<Option<CredentialPolicy>, SecurityRefusal> {
        let first_user = self.first_user.clone();
        first_user.as_ref().map(FirstUser::validate).transpose()?;
        if !self.accepts_credentials {
            return first_user.map_or(Ok(None), |_| Err(SecurityRefusal::UnprotectedNetwork));
        }
        let mut secret = [0; 32];
        secret
            .chunks_mut(8)
            .for_each(|it| it.copy_from_slice(&self.random.next_u64().to_be_bytes()));
        Ok(Some(CredentialPolicy { new_salt_secret: SaltSecret(secret), first_user }))
    }
}

/// The controller did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Quorum(#[from] thalweg_raft::StartError),
    #[error("the controller could not become active: {0}")]
    Activation(String),
    #[error(transparent)]
    Incompatible(thalweg_metadata_core::Error),
    #[error("security.first_user cannot be used: {0}")]
    FirstUser(SecurityRefusal),
    #[error(transparent)]
    Contradicted(#[from] Contradicted),
    #[error(transparent)]
    OlderNode(#[from] OlderNode),
}

/// A running controller. Dropping it stops it without waiting.
pub struct Handle {
    server: Server,
    quorum: Arc<Quorum>,
    voters: Vec<Voter>,
    session_timeout: Duration,
    stopping: watch::Sender<bool>,
    task: JoinHandle<()>,
}

/// A controller's current role in its quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It leads, and a majority has confirmed that recently.
    Active,
    /// It follows this leader, and has heard from it recently.
    Following(NodeId),
    /// No leader is known.
    Undecided,
    /// It was the last leader, but a majority does not respond.
    Unconfirmed,
    /// This last known leader is silent, and no other was elected.
    Leaderless(NodeId),
    /// The quorum member has stopped or its log has failed. Only a restart ends this state.
    Stopped,
}

/// Reports a controller's standing without keeping the controller alive.
#[derive(Clone)]
pub struct StandingWatch(Weak<Quorum>);

impl StandingWatch {
    pub fn now(&self) -> Standing {
        let Some(quorum) = self.0.upgrade() else { return Standing::Stopped };
        let leadership = *quorum.leadership().borrow();
        match leadership {
            _ if quorum.log_counters().has_failed() => Standing::Stopped,
            Leadership::Stopped => Standing::Stopped,
            Leadership::Undecided => Standing::Undecided,
            Leadership::Leading { .. } if quorum.is_confirmed() => Standing::Active,
            Leadership::Leading { .. } => Standing::Unconfirmed,
            Leadership::Following { leader } if quorum.hears_leader() => {
                Standing::Following(leader)
            }
            Leadership::Following { leader } => Standing::Leaderless(leader),
        }
    }
}

impl Controller {
    /// Starts the controller.
    ///
    /// A quorum of one is active on return; in an empty directory it creates a new cluster. One of several voters returns at once. Its
    /// services must then be served, so that the others can find it, and it is part of the quorum once [`Handle::join`] returns.
    #[inline(never)]
    pub fn start(options: ControllerOptions) -> BoxFuture<'static, Result<Handle, StartError>> {
        Box::pin(Self::open_quorum(options))
    }

    async fn open_quorum(options: ControllerOptions) -> Result<Handle, StartError> {
        let credentials = options.credential_policy().map_err(StartError::FirstUser)?;
        let (machine, state) = MetadataMachine::new(options.features);
        let is_alone = options.voters.is_empty();
        let policy =
            Arc::new(Policy { settings: options.configs, credentials, ..Policy::default() });
        let (feed, clock) = (state.feed.clone(), options.clock.clone());
        let time = Arc::new(Timekeeper::open(&options.quorum, clock, feed, Arc::clone(&policy)));
        let transport =
            GrpcTransport::new(options.dialer.clone(), state.feed.clone(), Arc::clone(&time));
        let quorum = if is_alone {
            Quorum::start(options.quorum, machine).await?
        } else {
            Quorum::open(options.quorum, machine, transport.clone()).await?
        };
        let compatible = state.feed.image().check_readable(&state.features);
        if let Err(error) = compatible {
            quorum.shutdown().await;
            return Err(StartError::Incompatible(error));
        }
        if is_alone {
            // Its nodes are in this process.
            state.upgrade.allow_raise(true);
        }
        let quorum = Arc::new(quorum);
        let (calls, active) = DecisionTask::new(
            Arc::clone(&quorum),
            state.clone(),
            Arc::clone(&options.random),
            Arc::clone(&policy),
            options.clock.clone(),
            SessionTiming {
                timeout_ms: milliseconds(options.session_timeout),
                return_ms: milliseconds(options.return_timeout),
            },
        );
        let (stopping, stop) = watch::channel(false);
        let task =
            tokio::spawn(essential("the controller's decision task", active.run(stop.clone())));
        if is_alone && let Err(error) = calls.become_active().await {
            task.abort();
            quorum.shutdown().await;
            return Err(StartError::Activation(error.to_string()));
        }
        let timing = Arc::clone(&time).run(Arc::downgrade(&quorum), stop.clone());
        tokio::spawn(essential("the task that keeps the cluster's time", timing));
        let (touch, in_touch) = watch::channel(true);
        tokio::spawn(critical(
            "the task that watches the quorum",
            contact::observe(Arc::downgrade(&quorum), touch),
        ));
        if quorum.own().peer.fingerprint.is_some() {
            tokio::spawn(essential(
                "the task that learns the voters' keys",
                fingerprints::learn(Arc::downgrade(&quorum)),
            ));
        }
        let callers = Callers::new(options.session_timeout);
        if !is_alone {
            let (quorum, feed) = (Arc::downgrade(&quorum), state.feed.clone());
            tokio::spawn(essential(
                "the task that hands over the quorum's leadership",
                reach::hand_over_when_unreached(quorum, transport, feed, callers.clone()),
            ));
        }
        let quorum_of_server = Arc::clone(&quorum);
        let (feed, clock) = (state.feed.clone(), options.clock.clone());
        tokio::spawn(essential(
            "the task that erases deleted topics",
            trash::erase_expired(calls.clone(), feed, clock, Arc::clone(&policy), stop.clone()),
        ));
        let brokers = Brokers::new(options.dialer.clone());
        let (feed, clock) = (state.feed.clone(), options.clock.clone());
        let balance = Arc::new(Balance::new(
            options.balancing,
            brokers.clone(),
            quorum.leadership(),
            feed,
            clock,
        ));
        let rounds = Rounds {
            balance: Arc::clone(&balance),
            calls: calls.clone(),
            brokers: brokers.clone(),
            policy: Arc::clone(&policy),
        };
        tokio::spawn(essential("the balancer", rounds.run(stop.clone())));
        let ControllerOptions { random, clock, dialer, voters, session_timeout, .. } = options;
        let env = ServerEnv { random, clock, time, dialer, brokers, callers, balance };
        let server = Server::new(calls, quorum_of_server, state, env, policy, in_touch, stop);
        if !is_alone {
            tokio::spawn(essential(
                "the task that replaces lost disks",
                server.replace_lost_disks(),
            ));
        }
        Ok(Handle { server, quorum, voters, session_timeout, stopping, task })
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Handle {
    pub fn balancer(&self) -> BalancerWatch {
        self.server.balance.figures.clone()
    }

    /// Tells a standalone node's controller how to call its broker.
    pub fn connect_own_broker(&self, channel: tonic::transport::Channel) {
        self.server.brokers.connect_own(channel);
    }

    /// The gRPC service `thalweg.internal.controller.v1.Controller`.
    pub fn service(&self) -> ControllerServer<Server> {
        ControllerServer::new(self.server.clone()).max_decoding_message_size(REQUEST_BYTES_MAX)
    }

    /// The gRPC service `thalweg.internal.raft.v1.Raft`, for the other voters.
    pub fn peer_service(&self) -> RaftServer<Server> {
        RaftServer::new(self.server.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Waits, without a timeout, until this controller is a voter of a quorum with a known leader, and the cluster is at the floor.
    /// Forms the quorum with the other voters if there is none yet.
    ///
    /// The controller's services must be served meanwhile. After an error, shut the controller down.
    #[inline(never)]
    pub fn join(&self) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(async {
            let at_floor = || self.server.await_floor(self.session_timeout);
            // An older voter may never elect a leader together with this one.
            tokio::try_join!(self.form_and_await_leader(), at_floor().err_into())?;
            // An empty disk learns of the cluster only now.
            Ok(at_floor().await?)
        })
    }

    async fn form_and_await_leader(&self) -> Result<(), StartError> {
        if !self.voters.is_empty()
            && let Err(error) = self.quorum.form(&self.voters).await
        {
            return Err(self
                .quorum
                .contradiction()
                .borrow()
                .map_or_else(|| error.into(), StartError::from));
        }
        let mut leadership = self.quorum.leadership();
        let decided = leadership.wait_for(|now| *now != Leadership::Undecided).await;
        match (decided.map(|now| *now), *self.quorum.contradiction().borrow()) {
            (_, Some(contradicted)) => Err(contradicted.into()),
            (Ok(Leadership::Stopped) | Err(_), None) => {
                Err(StartError::Activation("the quorum member has stopped".to_owned()))
            }
            (Ok(_), None) => Ok(()),
        }
    }

    /// Resolves when this controller has left its quorum, whose leader has another history (C8).
    pub async fn contradicted(&self) -> Contradicted {
        let mut contradiction = self.quorum.contradiction();
        let found = contradiction.wait_for(Option::is_some).await.ok().and_then(|it| *it);
        found.expect("the quorum lives as long as this handle")
    }

    /// Its role in the quorum, for monitoring.
    pub fn standing(&self) -> StandingWatch {
        StandingWatch(Arc::downgrade(&self.quorum))
    }

    /// Whether this node is the active controller, as far as it knows.
    pub fn is_active(&self) -> bool {
        matches!(*self.quorum.leadership().borrow(), Leadership::Leading { .. })
    }

    /// This node's applied metadata, read directly and not through a stream.
    pub fn feed(&self) -> Feed {
        self.server.feed()
    }

    /// The cluster this controller belongs to.
    pub fn cluster_id(&self) -> ClusterId {
        self.feed().image().cluster_id().unwrap_or_default()
    }

    /// Ends the watchers' streams, refuses further calls, lets the decision in progress finish, and closes the quorum's files.
    #[inline(never)]
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(self.finish_and_close())
    }

    async fn finish_and_close(self) {
        let Self { server, quorum, stopping, mut task, .. } = self;
        stopping.send_replace(true);
        drop(server);
        if tokio::time::timeout(LAST_DECISION_TIME_MAX, &mut task).await.is_err() {
            tracing::warn!(
                "last metadata change was not committed before the controller shut down; its \
                 outcome is unknown"
            );
        }
        quorum.shutdown().await;
    }
}
