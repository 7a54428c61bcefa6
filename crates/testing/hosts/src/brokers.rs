//! The hosts of the brokers: the whole service, on a disk that outlives it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_broker::{
    Broker, BrokerOptions, InternalService, InternalStreams, KafkaBackend, LogEvents, Metrics,
    Parts, StartError,
};
use thalweg_bucket::Bucket;
use thalweg_controller_client::ControllerClient;
use thalweg_env::fs::SimFs;
use thalweg_env::{Random, SeededRandom, simulation};
use thalweg_kafka::listener::ListenerHandle;
use thalweg_metadata_core::Endpoint;
use thalweg_metadata_feed::{Feed, FeedOptions, controllers};
use thalweg_routes::{RoutedBrokers, RoutedCoordinators, RoutedOptions, RoutedVerifier};
use thalweg_rpc::{Routes, Server, ServerHandle, ServerOptions};
use thalweg_storage::{LogDir, OpenError};
use thalweg_telemetry::Registry;
use thalweg_tiered_storage::TieredStorage;
use thalweg_types::{IncarnationId, NodeId, Uuid};
use tokio::time::sleep;

use crate::clock::WrongClock;
use crate::controllers::{Feeds, endpoints};
use crate::disk::{Disk, FlushDelays};
use crate::kafka::listener;
use crate::network;
use crate::trace::Trace;

/// How many there are.
pub(crate) const BROKERS: u64 = 3;

pub(crate) const PORT: u16 = 7100;

/// Shorter than the defaults, so that more happens in the same time; in the same proportions.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_millis(3_000);
pub(crate) const RETURN_TIMEOUT: Duration = Duration::from_millis(600);
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(600);
const REPLICA_LAG_TIME_MAX: Duration = Duration::from_secs(4);

/// Less than a run writes, so that objects are read again.
const REMOTE_CACHE_BYTES: usize = 64 << 10;

/// How long after its end a process is started again.
pub(crate) const RESTART_WAIT: Duration = Duration::from_millis(500);

/// How often a process checks whether it should stop.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a stopping node waits for others to take over its partitions.
pub(crate) const HAND_OVER_TIME_MAX: Duration = Duration::from_secs(5);

/// How long an ended life may hold its log dir: its tasks end one by one.
const LET_GO_TIME_MAX: Duration = Duration::from_secs(10);

/// What the outside sees of the brokers: number and logs of each, by the host's name, in its present life.
pub(crate) type Logs = Arc<Mutex<BTreeMap<String, (NodeId, Weak<LogDir>)>>>;

/// What is shared with the outside.
#[derive(Debug, Clone, Default)]
pub(crate) struct Seen {
    pub(crate) feeds: Feeds,
    pub(crate) logs: Logs,
    pub(crate) trace: Trace,
    pub(crate) flush_delays: FlushDelays,
    /// The least time between two stalls of a broker's disk.
    pub(crate) stall_gap: Duration,
    pub(crate) wrong_clock: WrongClock,
    /// The metrics of every life of every broker.
    registries: Arc<Mutex<Vec<Registry>>>,
}

impl Seen {
    /// Of the metric whose name ends like this, over all lives of all brokers.
    pub(crate) fn sum_of(&self, metric: &str) -> u64 {
        let count = |registry: &Registry| {
            let text = registry.encode().ok()?;
            text.lines().find_map(|line| line.split_once(metric)?.1.trim().parse::<f64>().ok())
        };
        self.registries.lock().iter().filter_map(count).sum::<f64>() as u64
    }
}

/// A broker that runs.
struct Life {
    broker: Arc<Broker>,
    disk: Disk,
    events: Arc<LogEvents>,
    streams: InternalStreams,
    internal: ServerHandle,
    kafka: ListenerHandle,
}

/// Why a process ended.
enum Ended {
    /// Its disk cannot be read: nobody starts it again.
    Unreadable(OpenError),
    NotStarted(StartError),
    Other(String),
}

pub(crate) fn name(id: u64) -> String {
    format!("broker-{id}")
}

/// The processes of a broker's host, one after the other. It ends when the host crashes.
pub(crate) async fn live(
    id: u64,
    fs: SimFs,
    bucket: Option<Bucket>,
    stop: Arc<AtomicBool>,
    seen: Seen,
) -> turmoil::Result {
    let (name, trace) = (name(id), seen.trace.clone());
    loop {
        match start(&name, fs.clone(), bucket.clone(), &seen).await {
            Ok(life) => {
                trace.note(format_args!("{name} serves as node {}", life.broker.node_id()));
                while !life.events.log_dir_failed() && !stop.load(Ordering::Relaxed) {
                    sleep(LOOK_INTERVAL).await;
                }
                let in_order = stop.swap(false, Ordering::Relaxed);
                let handed_over = in_order && life.broker.hand_over(HAND_OVER_TIME_MAX).await;
                trace.note(format_args!(
                    "{name} ends, in order: {in_order}, handed over: {handed_over}"
                ));
                end(life, in_order).await?;
            }
            Err(Ended::Unreadable(error)) => return Err(error.into()),
            Err(Ended::NotStarted(error)) => trace.note(format_args!("{name}: {error}")),
            Err(Ended::Other(error)) => trace.note(format_args!("{name}: {error}")),
        }
        sleep(RESTART_WAIT).await;
    }
}

async fn start(name: &str, fs: SimFs, bucket: Option<Bucket>, seen: &Seen) -> Result<Life, Ended> {
    let other = |error: &dyn std::fmt::Display| Ended::Other(error.to_string());
    let events = LogEvents::new();
    let channel = controllers(endpoints()).map_err(|error| other(&error))?;
    let feed = Feed::start(channel.clone(), FeedOptions::default());
    seen.feeds.lock().insert(name.to_owned(), feed.clone());
    let clock = seen.wrong_clock.clock_of(name);
    let controller = ControllerClient::new(channel).setting(Arc::clone(&clock));
    controller.ask_time().await;
    let disk = Disk::open(
        fs,
        clock.clone(),
        Arc::clone(&events),
        name,
        &seen.flush_delays,
        seen.stall_gap,
    )
    .map_err(Ended::Unreadable)?;
    let registry = Registry::new();
    let metrics = registry.register(Metrics::register);
    seen.registries.lock().push(registry);
    let coordinators = Arc::new(RoutedCoordinators::new(feed.clone(), controller.clone()));
    let peers =
        bucket.is_some().then(|| RoutedBrokers::new(feed.clone(), RoutedOptions::default()));
    let tiered_storage = bucket.map(|bucket| TieredStorage::new(bucket, REMOTE_CACHE_BYTES));
    let started = Broker::start(Parts {
        options: BrokerOptions { tiered_storage, ..options(name) },
        log_dir: Arc::clone(&disk.dir),
        events: Arc::clone(&events),
        feed,
        controller,
        verifier: Arc::new(RoutedVerifier::new(Arc::clone(&coordinators) as _)),
        metrics,
        clock,
    });
    let broker = match started.await {
        Ok(broker) => broker,
        Err(error) => {
            disk.stop().await;
            return Err(Ended::NotStarted(error));
        }
    };
    if let Some(peers) = peers {
        broker.connect(Arc::clone(&coordinators) as _, Arc::new(peers));
    }
    let logs = (broker.node_id(), Arc::downgrade(&disk.dir));
    seen.logs.lock().insert(name.to_owned(), logs);
    let (service, streams) = InternalService::new(Arc::clone(&broker));
    let routes = broker.replication_service().add_to(service.add_to(Routes::new()));
    let incoming = network::listen(PORT).await.map_err(|error| other(&error))?;
    let internal = Server::new(ServerOptions::default()).serve_incoming(incoming, routes);
    let random = Arc::new(SeededRandom::new(simulation::entropy()));
    let backend = KafkaBackend::new(Arc::clone(&broker), coordinators, random);
    let kafka = listener::serve(backend).await.map_err(|error| other(&error))?;
    Ok(Life { broker, disk, events, streams, internal, kafka })
}

pub(crate) fn internal_endpoint(host: &str) -> Endpoint {
    Endpoint { listener: Endpoint::INTERNAL.to_owned(), host: host.to_owned(), port: PORT }
}

fn options(name: &str) -> BrokerOptions {
    let random = SeededRandom::new(simulation::entropy());
    let incarnation = IncarnationId(Uuid::from_random_bits(random.next_u128()));
    let endpoint = internal_endpoint(name);
    BrokerOptions {
        rack: Some(name.to_owned()),
        heartbeat_interval: HEARTBEAT_INTERVAL,
        session_timeout: SESSION_TIMEOUT,
        return_timeout: RETURN_TIMEOUT,
        retention_check_interval: Duration::from_secs(1),
        replica_lag_time_max: REPLICA_LAG_TIME_MAX,
        ..BrokerOptions::new(incarnation, vec![listener::endpoint(name), endpoint])
    }
}

/// The process ends: cleanly, or abruptly.
async fn end(life: Life, in_order: bool) -> Result<(), String> {
    let Life { broker, disk, events, streams, internal, kafka } = life;
    let held = Arc::downgrade(&disk.dir);
    if in_order {
        streams.close();
        internal.shutdown().await;
        kafka.shutdown().await;
        broker.shutdown().await;
    } else {
        drop((streams, internal, kafka));
    }
    drop((broker, events));
    disk.stop().await;
    let let_go = async {
        while held.strong_count() > 0 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let waited = tokio::time::timeout(LET_GO_TIME_MAX, let_go).await;
    waited.map_err(|_| "a broker that ended holds its log dir".to_owned())
}
