//! One run: starts the gateway and its clients, makes the steps, and checks the budget after each.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use thalweg_access::Authorizer;
use thalweg_env::SimClock;
use thalweg_env::simulation::Simulation;
use thalweg_gateway::{Gateway, GatewayHandle, GatewayOptions, Metrics, Parts};
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::{Feed, controllers};
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_rpc::simulation::Network;
use thalweg_rpc::{GrpcService, MemoryConnector, Server};
use thalweg_telemetry::Registry;
use thalweg_types::{Caller, Identity, Timestamp};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt as _;

use super::broker::Brokers;
use super::client::{Client, MESSAGE_BYTES_MAX};
use super::coordinator::{Coordinator, Line};
use super::processors;
use super::report::{Event, Report, Rule};
use super::world::{Outage, STEP_TIME, SharedWorld, VALUE_BYTES_MAX, World};

const STEPS: usize = 500;
/// The time that the clients then have to read everything.
const CALM_STEPS_MAX: usize = 600;

const CLIENTS: usize = 20;
/// One user may have only half of the budget.
const USERS: usize = 4;

const BUDGET_BYTES: usize = 256 << 10;
/// Not quite enough for all clients at once.
const CALLS_BYTES: usize = CLIENTS * (22 << 10);
/// Checking and counting are two steps, so each thread may exceed the budget by one message.
const ALLOWANCE_BYTES: usize = VALUE_BYTES_MAX + (1 << 10);
const _: () = assert!(MESSAGE_BYTES_MAX as usize <= VALUE_BYTES_MAX);

pub(super) fn has_processors(seed: u64) -> bool {
    seed.is_multiple_of(4)
}

/// The thread is new, so its hash maps get their keys from the seed.
pub(super) fn run_seed(seed: u64) {
    let simulate = move || {
        let _simulation = Simulation::begin(seed);
        let refuse = |_| Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) }) as _;
        let _no_controller = Network::begin(Arc::new(refuse));
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let run = async {
            if has_processors(seed) { processors::run(seed).await } else { run(seed).await }
        };
        runtime.enable_all().start_paused(true).build().unwrap().block_on(Box::pin(run)).print();
    };
    std::thread::spawn(simulate).join().unwrap();
}

async fn run(seed: u64) -> Report {
    let (feed, publisher) = Feed::manual(Image::default());
    let world = Arc::new(Mutex::new(World::new(seed, publisher)));
    let coordinator = Arc::new(Coordinator::new(world.clone()));
    let registry = Registry::new();
    let options = GatewayOptions {
        unsent_bytes_max: BUDGET_BYTES,
        calls: thalweg_gateway::calls_budget(CALLS_BYTES),
        ..Default::default()
    };
    let parts = (feed, &registry, Outage::default());
    let gateway = serve(&world, &coordinator, parts, options.clone()).await;
    // Each user has a server in memory in front of the gateway's services.
    let servers: [_; USERS] = std::array::from_fn(|user| {
        let services = gateway.services().wrapped(|service| called_by(service, user));
        Server::new(options.server.clone()).serve_in_memory(services)
    });
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        let window_bytes = world.lock().dice.pick([4 << 10, 16 << 10, 16 << 10, 1 << 20]);
        let gateway = ConsumerClient::new(connect(servers[number % USERS].1.clone(), window_bytes));
        let client = |kind| Client::new(format!("{kind}{number}"), world.clone(), gateway);
        match number % 10 {
            0..4 => clients.spawn(client("Read").keep_reading()),
            4..6 => clients.spawn(client("FetchStream").keep_fetching(true)),
            6 => clients.spawn(client("Fetch").keep_fetching(false)),
            7 => clients.spawn(client("Search").keep_searching()),
            _ => clients.spawn(client("Subscribe").keep_subscribing()),
        };
    }
    for step in 0..STEPS + CALM_STEPS_MAX {
        match step {
            ..STEPS => world.lock().advance(),
            STEPS => world.lock().calm_down(),
            _ => {}
        }
        coordinator.advance();
        sleep(STEP_TIME).await;
        check_budget(
            &world,
            &registry,
            [BUDGET_BYTES + ALLOWANCE_BYTES, BUDGET_BYTES / 2, CALLS_BYTES],
        );
        std::iter::from_fn(|| clients.try_join_next()).for_each(Result::unwrap);
        if world.lock().report.violation.is_some() {
            return std::mem::take(&mut world.lock().report);
        } else if clients.is_empty() {
            break;
        }
    }
    if clients.is_empty() {
        // With the clients gone, every byte must come back.
        sleep(Duration::from_secs(10)).await;
        check_budget(&world, &registry, [0; 3]);
    } else {
        let what = format!("{} clients lack records long after the last change", clients.len());
        world.lock().fail((Rule::ServedInTime, what));
    }
    std::mem::take(&mut world.lock().report)
}

/// Nobody calls its port.
pub(super) async fn serve(
    world: &SharedWorld,
    coordinator: &Arc<Coordinator>,
    (feed, registry, outage): (Feed, &Registry, Outage),
    options: GatewayOptions,
) -> GatewayHandle {
    let clock = Arc::new(SimClock::new(Timestamp(0)));
    let parts = Parts {
        broker: Arc::new(Brokers(world.clone(), outage.clone())),
        coordinators: Arc::new(Line(coordinator.clone(), outage)),
        authorizer: Authorizer::new(feed.clone(), clock.clone()),
        feed,
        controller: controllers(vec!["127.0.0.1:21000".to_owned()]).unwrap(),
        session: None,
        audit: thalweg_audit::Recorder::new(clock.clone()),
        clock,
        metrics: Arc::new(Metrics::register(registry)),
    };
    let options = GatewayOptions { lag_interval: Duration::ZERO, ..options };
    Gateway::serve("127.0.0.1:0".parse().unwrap(), options, parts).await.unwrap()
}

fn check_budget(world: &SharedWorld, registry: &Registry, limits: [usize; 3]) {
    let (metrics, mut world) = (registry.encode().unwrap(), world.lock());
    let gauge = |name: &str| -> usize {
        let line = metrics.lines().find(|line| !line.starts_with('#') && line.contains(name));
        line.expect(name).rsplit(' ').next().unwrap().parse().unwrap()
    };
    let names = ["_unsent_bytes ", "_read_ahead_bytes ", "_calls_bytes "];
    for (name, bytes_max) in names.into_iter().zip(limits) {
        if gauge(name) > bytes_max {
            world.fail((Rule::WithinBudget, format!("{name}is {}, not {bytes_max}", gauge(name))));
        }
    }
    if gauge("_calls_waiting_for_memory ") > 0 {
        world.report.meet(Event::WaitedForMemory);
    }
}

fn called_by(service: GrpcService, user: usize) -> GrpcService {
    let caller =
        Arc::new(Caller { identity: Identity::user(&user.to_string()), ..Caller::local() });
    GrpcService::new(service.map_request(move |mut request: http::Request<_>| {
        request.extensions_mut().insert(Arc::clone(&caller));
        request
    }))
}

/// The window decides how much the gateway has to keep for a client that stalls.
pub(super) fn connect(server: MemoryConnector, window_bytes: u32) -> Channel {
    let connect = tower::service_fn(move |_| {
        let server = server.clone();
        async move { server.connect().await.map(TokioIo::new) }
    });
    let endpoint = Endpoint::from_static("http://memory").initial_stream_window_size(window_bytes);
    endpoint.connect_with_connector_lazy(connect)
}
