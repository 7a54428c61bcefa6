//! The resources that all services of a process share, and their readiness checks.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_access::{Authorizer, ClusterUsers};
use thalweg_audit::Recorder;
use thalweg_broker::Broker;
use thalweg_controller::{Standing, StandingWatch};
use thalweg_controller_client::{NodeSession, Standing as NodeStanding};
use thalweg_env::fs::{Ballast, Fs, RealFs};
use thalweg_env::{ClusterClock, OsRandom, Random};
use thalweg_kafka::faults::Faults;
use thalweg_login::{Authenticator, Policy, Room};
use thalweg_metadata_core::CatchingUp;
use thalweg_metadata_feed::Feed;
use thalweg_rpc::unsent::Budget;
use thalweg_settings::{Service, Settings};
use thalweg_telemetry::{Readiness, Registry};
use thalweg_tls::{Acceptor, Application, HandshakeThreads};
use thalweg_types::LogIndex;
use tokio::sync::watch;

use super::error::StartError;
use super::gateway_memory::{self, Shares};
use super::logins;
use super::open_files::{Connections, OpenFiles};
use super::secrecy::Secrecy;

/// How long a node for tests waits for the open calls of clients that a test has left behind.
pub(super) const DEV_DRAIN_TIME_MAX: Duration = Duration::from_millis(50);

/// The real environment: disks, clock and randomness.
pub(super) struct Machine {
    pub(super) service: Service,
    pub(super) fs: Arc<dyn Fs>,
    pub(super) clock: Arc<ClusterClock>,
    pub(super) random: Arc<dyn Random>,
    pub(super) registry: Arc<Registry>,
    pub(super) readiness: Readiness,
    pub(super) audit: Recorder,
    pub(super) open_files: OpenFiles,
    pub(super) connections: Connections,
    pub(super) authenticator: Authenticator,
    /// For the Kafka and gRPC listeners.
    pub(super) policy: Policy,
    /// A gateway's memory for calls and connections.
    pub(super) calls: Budget,
    /// The way to it for listeners. Without a gateway, it limits only their descriptors.
    pub(super) room: Room,
    /// Decides who may see metrics. Empty until [`Self::know_users`].
    pub(super) watchers: Arc<OnceLock<(Feed, Authorizer)>>,
    pub(super) secrecy: Secrecy,
    /// The disk space that each log keeps for starting on a full disk.
    pub(super) ballast_bytes: u64,
    /// Only in `thalweg dev`.
    pub(super) faults: Option<Faults>,
    /// `None`: no listener uses TLS.
    tls: Option<(Arc<thalweg_tls::Server>, Arc<HandshakeThreads>)>,
}

impl Machine {
    /// With the certificates and the authentication for the listeners of `service`.
    pub(super) fn new(settings: &Settings, service: Service) -> Result<Self, StartError> {
        let (registry, readiness) = (Registry::new(), Readiness::new());
        let asked = readiness.clone();
        registry.register_asked(move || {
            let is_ready = asked.report().iter().all(|(_, outcome)| outcome.is_ok());
            [("ready", "1 if /readyz reports this process as ready, otherwise 0", is_ready.into())]
        });
        let clock = super::clock::start(service, &registry, &readiness);
        let authenticator =
            logins::authenticator(settings, service, &(clock.clone() as _), &registry)?;
        let audit = Recorder::new(clock.clone());
        // The others write no audit log.
        if !matches!(service, Service::Controller | Service::Edge) {
            audit.register_metrics(&registry);
            authenticator.observe(Arc::new(audit.clone()));
        }
        let tls = match super::tls::load(settings, service, &registry)? {
            Some(server) => Some((server, Arc::new(HandshakeThreads::start()?))),
            None => None,
        };
        let has_ballast = service != Service::Standalone || settings.standalone.ballast;
        let calls = thalweg_gateway::calls_budget(Shares::of(settings, service).calls);
        let has_gateway = matches!(service, Service::Gateway | Service::Standalone);
        let watchers = Arc::new(OnceLock::new());
        let secrecy = Secrecy::new(settings, service, Arc::clone(&watchers));
        let guard = secrecy.clone();
        registry.guard_names(move |caller| guard.shows_names_to(caller));
        let open_files = OpenFiles::raise(service);
        let connections = open_files.connections();
        let room = if has_gateway { gateway_memory::room(&calls) } else { Room::default() };
        Ok(Self {
            room: room.with_descriptors(connections.clone()),
            connections,
            calls,
            ballast_bytes: if has_ballast { Ballast::USUAL_BYTES } else { 0 },
            faults: None,
            audit,
            service,
            fs: Arc::new(RealFs),
            clock,
            random: Arc::new(OsRandom),
            tls,
            registry: Arc::new(registry),
            readiness,
            open_files,
            policy: logins::policy(settings, service, &authenticator),
            authenticator,
            watchers,
            secrecy,
        })
    }

    /// Clients can authenticate with the passwords in `feed` from now on.
    pub(super) fn know_users(&self, feed: &Feed) {
        self.authenticator.set_users(Arc::new(ClusterUsers(feed.clone())));
        self.authorizer(feed);
    }

    /// The one that all listeners of the process share.
    pub(super) fn authorizer(&self, feed: &Feed) -> Authorizer {
        let (_, authorizer) = self.watchers.get_or_init(|| {
            let authorizer = Authorizer::new(feed.clone(), self.clock.clone());
            authorizer.register_metrics(&self.registry);
            authorizer.observe(Arc::new(self.audit.clone()));
            (feed.clone(), authorizer)
        });
        authorizer.clone()
    }

    /// `None` only if no listener uses TLS.
    pub(super) fn tls_acceptor(
        &self,
        application: Application,
        connections_max: usize,
    ) -> Option<Acceptor> {
        let (server, threads) = self.tls.clone()?;
        Some(Acceptor::new(server, application, connections_max).on(threads))
    }

    /// Adds the check that the cluster's metadata has arrived and is still being updated.
    pub(super) fn check_metadata(&self, feed: &Feed) {
        self.check_metadata_unless(feed, || false);
    }

    /// Replaces that check for a node that has joined. Without a quorum its metadata is the latest, so it serves (R11).
    pub(super) fn check_metadata_unless(
        &self,
        feed: &Feed,
        is_without_quorum: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        // Not the feed itself, which ends with its last owner.
        let (applied, trouble) = (feed.changed(), feed.trouble());
        self.readiness.check_cluster("metadata", move || {
            match (&*trouble.borrow(), *applied.borrow()) {
                (Some(trouble), LogIndex::ZERO) => Err(format!(
                    "no controller responds: {trouble}; check that the controllers in \
                 cluster.controllers are running and reachable"
                )),
                (Some(_), _) if is_without_quorum() => Ok(()),
                (Some(trouble), index) => {
                    Err(format!("updates stopped at index {index}: {trouble}"))
                }
                (None, LogIndex::ZERO) => {
                    Err("nothing received from a controller yet; check that the controllers in \
                     cluster.controllers are running and reachable"
                        .to_owned())
                }
                (None, _) => Ok(()),
            }
        });
    }

    /// Adds the check that there is an active controller, and that this controller belongs to the quorum.
    pub(super) fn check_quorum(&self, standing: StandingWatch) {
        let asked = standing.clone();
        self.registry.register_asked(move || {
            let is_active = asked.now() == Standing::Active;
            [(
                "controller_active",
                "1 if this is the active controller, otherwise 0",
                is_active.into(),
            )]
        });
        let needed = "a majority of controller.voters must be up and reach each other. A \
                      controller with a new id needs `thalweg cluster add-voter`, and if most have \
                      lost their disks, a survivor needs `thalweg controller --force-quorum`";
        self.readiness.check_cluster("quorum", move || match standing.now() {
            Standing::Active | Standing::Following(_) => Ok(()),
            Standing::Undecided => Err(format!("no active controller is known: {needed}")),
            Standing::Unconfirmed => Err(format!(
                "this controller was active but lost contact with the quorum: {needed}"
            )),
            Standing::Leaderless(last) => Err(format!(
                "no active controller: controller {last} is not responding and no successor was \
                 elected; {needed}"
            )),
            Standing::Stopped => {
                Err("this controller has stopped participating in the quorum; check its log and \
                     restart it"
                    .to_owned())
            }
        });
    }

    /// Whether the only controller can still write.
    pub(super) fn check_metadata_log(&self, standing: StandingWatch) {
        self.readiness.check("metadata log", move || match standing.now() {
            Standing::Stopped => {
                Err("failed; metadata cannot change until a restart; see the server log".to_owned())
            }
            _ => Ok(()),
        });
    }

    /// Adds the check that the controllers consider this node alive.
    pub(super) fn check_session(&self, session: &NodeSession) {
        let standing = session.standing();
        self.readiness.check_cluster("session", move || match &*standing.borrow() {
            NodeStanding::Held(_) => Ok(()),
            NodeStanding::Registering => Err("registering with the controllers".to_owned()),
            NodeStanding::Refused(error) => Err(format!("registration rejected: {error}")),
            NodeStanding::Replaced => Err("another process has registered as this node".to_owned()),
            NodeStanding::Left => Err("this node has left the cluster".to_owned()),
        });
    }

    /// A broker that waits to be registered reports the reason through the returned sender.
    pub(super) fn check_registration(&self) -> watch::Sender<Option<String>> {
        let (sender, refusal) = watch::channel(None);
        self.readiness.check("registration", move || refusal.borrow().clone().map_or(Ok(()), Err));
        sender
    }

    /// Whether the broker has caught up since its start, so that the next one may be restarted.
    pub(super) fn check_replicas(&self, broker: &Arc<Broker>) {
        let catching_up = Mutex::new(CatchingUp::new(&broker.image(), broker.node_id()));
        let weak = Arc::downgrade(broker);
        self.readiness.check("replicas", move || {
            let Some(broker) = weak.upgrade() else { return Err("closed".to_owned()) };
            match catching_up.lock().behind(&broker.image()) {
                0 => Ok(()),
                count => Err(format!("{count} have not caught up since the start")),
            }
        });
    }

    pub(super) fn check_broker(&self, broker: &Arc<Broker>) {
        // Weak, so that an answer under way does not keep the log directory open.
        let (weak, secrecy) = (Arc::downgrade(broker), self.secrecy.clone());
        self.readiness.check("log directory", move || match weak.upgrade() {
            Some(broker) => broker.log_dir_failure().map_or(Ok(()), |failure| {
                // The path of a file can name a topic.
                let why = if secrecy.is_secured() {
                    "see the server log".to_owned()
                } else {
                    failure.to_string()
                };
                Err(format!("failed; nothing is acknowledged until a restart: {why}"))
            }),
            None => Err("closed".to_owned()),
        });
        let weak = Arc::downgrade(broker);
        // As a condition on the cluster, because it may fail on all brokers at once, and they still serve what they can.
        self.readiness.check_cluster("health", move || {
            let Some(broker) = weak.upgrade() else { return Err("closed".to_owned()) };
            match broker.image().node(broker.node_id()).and_then(|node| node.degraded) {
                Some(cause) => Err(format!("degraded: {}", cause.name())),
                None => Ok(()),
            }
        });
        let weak = Arc::downgrade(broker);
        self.readiness.check_cluster("session", move || {
            let Some(broker) = weak.upgrade() else { return Err("closed".to_owned()) };
            if broker.image().is_live(broker.node_id()) {
                Ok(())
            } else {
                Err("fenced: the controller did not receive this broker's heartbeat in time"
                    .to_owned())
            }
        });
    }
}
