//! Starting a broker: register, apply the metadata, get unfenced, serve.
//!
//! ```text
//!  log dir opened (the mark of a clean stop read, and gone) ─► registered (node id, broker epoch; what is damaged) ─► storage.meta written ─► image at or past the registration
//!     ─► strays set aside ─► logs of the image hosted ─► heartbeat says so ─► unfenced, leaders elected ─► led here ─► ready
//! ```
//!
//! The disk decides this node's identity (R13): the id is written once, and a directory of another cluster or node is refused.

mod registration;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use thalweg_env::Clock;
use thalweg_metadata_core::{Descent, Image, NodeRole};
use thalweg_metadata_feed::Feed;
use thalweg_replication_core::{Identity, Timing};
use thalweg_routes::{BrokerPort, CoordinatorPort, Verifier};
use thalweg_rpc::Error;
use thalweg_share::SharePartitionManager;
use thalweg_storage::{LogDir, StorageError, StorageMeta};
use thalweg_types::{BrokerEpoch, ClusterId, LogIndex, NodeId, Timestamp};

use crate::admission::Admission;
use crate::blocking::spawn_blocking;
use crate::broker::Broker;
use crate::configs::own_configs;
use crate::hosting::Reconciler;
use crate::keys::KeyIndexes;
use crate::log_events::LogEvents;
use crate::metrics::Metrics;
use crate::options::BrokerOptions;
use crate::partition::{LineBudget, PartitionHub, SharedLease};
use crate::producer_budget::ProducerBudget;
use crate::replication::ReplicationService;
use crate::schema_check::Schemas;
use crate::share::BrokerHost;
use crate::strays::Strays;
use crate::tasks::{ControllerSession, Tasks};
use thalweg_controller_client::{ControllerClient, Pings, Registered};

/// Time between two heartbeats while the broker waits to be unfenced.
const UNFENCE_INTERVAL: Duration = Duration::from_millis(5);

/// The start fails if the broker is still fenced after this many heartbeats.
const UNFENCE_ATTEMPTS_MAX: u32 = 2_000;

/// Why a broker did not start. The messages say what to do.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(
        "the log directory belongs to node {found_node} of cluster {found_cluster}, but the \
         controller has it registered as node {node} of cluster {cluster}: mount the right volume, \
         or point the broker at its own cluster"
    )]
    ForeignDirectory {
        found_cluster: ClusterId,
        found_node: NodeId,
        cluster: ClusterId,
        node: NodeId,
    },
    #[error("the controller refused the registration: {0}")]
    Refused(Error),
    #[error("the controller has not unfenced this broker; check the controller's log for errors")]
    StillFenced,
    #[error("the log directory cannot be used: {0}")]
    Meta(#[from] StorageError),
    #[error(
        "the metadata does not show this broker's registration: a copy of its disk has registered \
         too, or a controller has another history than the active one. Check the controllers' \
         logs, then start it again"
    )]
    NotInMetadata,
    #[error("the metadata feed ended before the broker finished starting")]
    FeedEnded,
    #[error("broker startup was interrupted")]
    Interrupted,
}

/// What a broker is made of.
#[derive(Debug)]
pub struct Parts {
    pub options: BrokerOptions,
    pub log_dir: Arc<LogDir>,
    /// The observer that `log_dir` was opened with.
    pub events: Arc<LogEvents>,
    pub feed: Feed,
    pub controller: ControllerClient,
    /// Verifies transactions with their coordinators.
    pub verifier: Arc<dyn Verifier>,
    pub metrics: Metrics,
    pub clock: Arc<dyn Clock>,
}

impl Broker {
    /// Registers, retrying until a controller accepts or finally refuses the broker. Returns when every partition led here is served.
    #[inline(never)]
    pub fn start(parts: Parts) -> BoxFuture<'static, Result<Arc<Self>, StartError>> {
        Box::pin(Self::register_and_host(parts))
    }

    /// Share groups are served, schemas are checked and backups are taken from now on. In one process the other services need the broker first,
    /// so this is not a part of its start.
    pub fn connect(&self, coordinators: Arc<dyn CoordinatorPort>, brokers: Arc<dyn BrokerPort>) {
        self.schemas.connect(self.feed.clone(), self.controller.clone(), Arc::clone(&brokers));
        self.connect_backups(Arc::clone(&coordinators), Arc::clone(&brokers));
        self.connect_share_groups(coordinators, brokers);
    }

    async fn register_and_host(parts: Parts) -> Result<Arc<Self>, StartError> {
        let Parts { mut options, log_dir, events, feed, controller, verifier, metrics, clock } =
            parts;
        let meta = log_dir.meta();
        let (registered, copy) =
            registration::register(&controller, &feed, &options, &log_dir).await?;
        if registered.has_gone_back {
            tracing::warn!(
                "this disk is older than the broker's last session: it was restored from a copy. \
                 Its replicas catch up from the others. For a partition that has no other, see \
                 `thalweg cluster elect --unclean`"
            );
        }
        adopt(&log_dir, meta, registered)?;
        log_dir.begin_session(registered.broker_epoch);
        let configs = std::mem::take(&mut options.static_configs);
        options.static_configs = own_configs(configs, log_dir.path());

        let hub = Arc::new(hub(registered, &meta, &options, clock.clone(), &events, &metrics));
        let session = ControllerSession {
            node_id: registered.node_id,
            broker_epoch: registered.broker_epoch,
            controller: controller.clone(),
            feed: feed.clone(),
            events: Arc::clone(&events),
            hub: Arc::clone(&hub),
            pings: Arc::new(Pings::new(
                NodeRole::Broker,
                options.session_timeout,
                options.return_timeout,
            )),
            shutdown: Arc::default(),
            beat_now: Arc::default(),
        };
        let reconciler = Reconciler::new(
            Arc::clone(&hub),
            Arc::clone(&log_dir),
            Arc::clone(&events.hosted),
            options.static_configs.clone(),
        );
        let registered_at = index_of(registered.broker_epoch);
        let image = feed.wait_for(registered_at).await.map_err(|_| StartError::FeedEnded)?;
        if image.node(registered.node_id).is_none_or(|it| it.incarnation != options.incarnation) {
            return Err(StartError::NotInMetadata);
        }
        registered.check_floor(&feed).await.map_err(StartError::Refused)?;
        let is_sidelined = image.descent(meta.node_id, copy.seen()) == Descent::Sidelined;
        let (reconciler, strays) =
            without_strays(reconciler, copy, image, is_sidelined, metrics.clone(), clock.now())
                .await?;
        let admission =
            Admission::new(Arc::clone(&log_dir), Arc::clone(&events), options.room_patience);
        let admission = Arc::new(admission);
        let line_budget = LineBudget::default();
        metrics.transactions.observe(&events.hosted, line_budget.clone(), Arc::clone(&clock));
        let tasks =
            Tasks::start(&session, registered, reconciler, &options, &metrics, &admission, &clock);
        let settings = options.static_configs.clone();
        let sweeping = Arc::clone(&strays).sweep_forever(feed.clone(), settings, clock.clone());
        tasks.add("the task that deletes stray replicas", sweeping);
        let producer_budget =
            ProducerBudget::new(options.producer_state_bytes_max, options.request_id_grace_ms);
        let hosted = Arc::clone(&events.hosted);
        let keeping = Arc::clone(&producer_budget).keep(hosted, clock.clone(), metrics.clone());
        tasks.add("the task that expires request ids", keeping);
        tasks.wait_reconciled(registered_at).await.ok_or(StartError::FeedEnded)?;
        let key_indexes = KeyIndexes::new(Arc::clone(&log_dir), Arc::clone(&events.hosted));
        tasks.add(
            "the task that keeps key indexes",
            Arc::clone(&key_indexes).keep(tasks.reconciled()),
        );
        unfence(&session, &tasks).await?;

        let broker = Arc::new_cyclic(|broker| Self {
            share_partitions: SharePartitionManager::new(BrokerHost {
                broker: broker.clone(),
                feed: feed.clone(),
                clock: Arc::clone(&clock),
            }),
            backup_task: Default::default(),
            peers: OnceLock::new(),
            schemas: Schemas::default(),
            node_id: registered.node_id,
            broker_epoch: registered.broker_epoch,
            hosted: Arc::clone(&events.hosted),
            admission,
            replication: ReplicationService::new(hub, Arc::clone(&events.hosted), feed.clone()),
            producer_budget,
            options,
            feed,
            controller,
            verifier,
            line_budget,
            metrics,
            log_dir,
            strays,
            key_indexes,
            recalls: thalweg_kafka::Recalls::default(),
            report_turn: Arc::default(),
            tasks,
            session,
            clock,
        });
        let observed = Arc::downgrade(&broker);
        broker.metrics.share.observe(move || Some(observed.upgrade()?.share_partitions.totals()));
        Ok(broker)
    }
}

fn hub(
    registered: Registered,
    meta: &StorageMeta,
    options: &BrokerOptions,
    clock: Arc<dyn Clock>,
    events: &LogEvents,
    metrics: &Metrics,
) -> PartitionHub {
    let Registered { node_id: node, broker_epoch, .. } = registered;
    let lag_ms = options.replica_lag_time_max.as_millis();
    let timing =
        Timing { lag_ms_max: u64::try_from(lag_ms).unwrap_or(u64::MAX), ..Timing::DEFAULT };
    let me = Identity { node, broker_epoch, dir_id: meta.dir_id };
    let lease = SharedLease::new(options.session_timeout, options.return_timeout);
    let (trace, topics) = (Arc::clone(&events.trace), metrics.topics.clone());
    PartitionHub::new(me, timing, lease, clock, trace, topics, options.tiered_storage.clone())
}

/// Writes the identity to an empty disk, and compares it on any other.
fn adopt(log_dir: &LogDir, meta: StorageMeta, registered: Registered) -> Result<(), StartError> {
    let Registered { cluster_id, node_id, .. } = registered;
    match (meta.cluster_id, meta.node_id) {
        (Some(found_cluster), Some(found_node)) => {
            if (found_cluster, found_node) == (cluster_id, node_id) {
                return Ok(());
            }
            Err(StartError::ForeignDirectory {
                found_cluster,
                found_node,
                cluster: cluster_id,
                node: node_id,
            })
        }
        _ => Ok(log_dir.write_meta(StorageMeta {
            cluster_id: Some(cluster_id),
            node_id: Some(node_id),
            dir_id: meta.dir_id,
        })?),
    }
}

/// Renames folders, which waits for the disk.
async fn without_strays(
    reconciler: Reconciler,
    before: Image,
    image: Arc<Image>,
    is_sidelined: bool,
    metrics: Metrics,
    now: Timestamp,
) -> Result<(Reconciler, Arc<Strays>), StartError> {
    let work = move || {
        let (hub, log_dir) = (Arc::clone(&reconciler.hub), Arc::clone(&reconciler.log_dir));
        let strays = Strays::open(hub, log_dir, metrics);
        let unassigned = reconciler.set_strays_aside(&image);
        if is_sidelined {
            reconciler.set_sidelined_aside(&image)?;
        }
        strays.add(&unassigned, &before, &image, now);
        Ok((reconciler, Arc::new(strays)))
    };
    spawn_blocking(work).await.map_err(|_| StartError::Interrupted)?
}

async fn unfence(session: &ControllerSession, tasks: &Tasks) -> Result<(), StartError> {
    for _ in 0..UNFENCE_ATTEMPTS_MAX {
        let applied = *tasks.reconciled().borrow();
        match session.heartbeat(applied).await {
            Ok(answer) if !answer.fenced => {
                tasks.wait_reconciled(answer.index).await.ok_or(StartError::FeedEnded)?;
                return Ok(());
            }
            Ok(_) => {}
            Err(error) if error.retriable => {}
            Err(error) => return Err(StartError::Refused(error)),
        }
        tokio::time::sleep(UNFENCE_INTERVAL).await;
    }
    Err(StartError::StillFenced)
}

fn index_of(epoch: BrokerEpoch) -> LogIndex {
    LogIndex(u64::try_from(epoch.0).unwrap_or(0))
}
