//! One address in front of several gateways.
//!
//! Each connection is forwarded unchanged to the ready gateway that has the fewest connections from this process. The edge knows no protocol and
//! keeps no state. Gateways may come and go behind one host name that resolves to all of them, as in container networks and cluster DNS.
//! It asks them every second whether they are ready, and is itself ready while one of them is.
//! Fallback gateways, such as those of other zones, get connections only while no own gateway is ready.
//!
//! ```text
//!   addresses bound ─► served; a client that comes while no gateway is there waits a little, and is let go
//! ```

mod forward;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;
use thalweg_panics::essential;
use thalweg_settings::{EdgeListener, Loaded, Service};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::error::StartError;
use super::machine::Machine;
use super::node::{Announce, Composition};
use super::operations::Operations;
use forward::{Forwarder, Gateways, Hosts, Metrics, Names, Ports, Probes, Reach, Serving};

/// How long open connections may go on at shutdown. The edge cannot see whether a request is in progress, so it simply waits.
const FINISH_TIME_MAX: Duration = Duration::from_secs(5);

/// The pause between two rounds of questions to the gateways, and the shorter one while the edge or the cluster is not ready.
const ASK_PAUSE: Duration = Duration::from_secs(1);
const ASK_PAUSE_UNREADY: Duration = Duration::from_millis(250);

pub(super) struct Edge {
    forwarders: Vec<Forwarder>,
    _asking: JoinSet<()>,
    operations: Operations,
}

const SERVICE: Service = Service::Edge;

#[async_trait(?Send)]
impl Composition for Edge {
    async fn start(loaded: &Loaded, announce: Announce<'_>) -> Result<Self, StartError> {
        let settings = &loaded.settings;
        let machine = Machine::new(settings, SERVICE)?;
        let edge = &settings.edge;
        let http_hosts = [&edge.http.gateways[..], &edge.http.fallback_gateways].concat();
        let probes = Arc::new(Probes::new(http_hosts, edge.proxy_header));
        let serving = |own, kafka| Serving::new(Arc::clone(&probes), ports(own, &edge.http), kafka);
        let listeners = [
            ("kafka", bind("Kafka", &edge.kafka).await?, &edge.kafka, Ports::default()),
            ("grpc", bind("gRPC", &edge.grpc).await?, &edge.grpc, Ports::default()),
            (
                "http",
                bind("the HTTP proxy to the gateways", &edge.http).await?,
                &edge.http,
                ports(&edge.http, &edge.kafka),
            ),
        ];
        let operations = Operations::serve(settings, &machine).await?;

        let metrics = machine.registry.register(Metrics::register);
        let (mut forwarders, mut watched) = (Vec::new(), Vec::new());
        for (name, listener, settings, kafka_ports) in listeners {
            announce(name, listener.local_addr()?)?;
            let hosts = Hosts {
                own: settings.gateways.clone(),
                fallback: settings.fallback_gateways.clone(),
                fallback_drain_time: Duration::from_millis(edge.fallback_drain_ms),
            };
            let serving = serving(settings, kafka_ports);
            let gateways = Gateways::new(name, hosts, serving, edge.proxy_header, metrics.clone());
            watched.push((name, Arc::clone(&gateways)));
            forwarders.push(Forwarder::start(listener, gateways, edge.connections_max));
        }
        let _asking = keep_asking(&machine, probes, watched);
        operations.announce(announce)?;
        Operations::started(&machine);
        Ok(Self { forwarders, _asking, operations })
    }

    async fn shutdown(self: Box<Self>) {
        self.operations.stopping();
        let forwarders = self.forwarders.into_iter().map(|one| one.shutdown(FINISH_TIME_MAX));
        join_all(forwarders).await;
        self.operations.shutdown().await;
    }
}

async fn bind(what: &'static str, settings: &EdgeListener) -> Result<TcpListener, StartError> {
    let address = settings.address;
    let listen = |source| StartError::Listen { what, address, source };
    TcpListener::bind(address).await.map_err(listen)
}

fn ports(own: &EdgeListener, other: &EdgeListener) -> Ports {
    Ports::of(&[
        (&own.gateways, &other.gateways),
        (&own.fallback_gateways, &other.fallback_gateways),
    ])
}

/// Adds a condition of readiness for each listener, and keeps them true to the gateways' answers until the result is dropped.
fn keep_asking(
    machine: &Machine,
    probes: Arc<Probes>,
    listeners: Vec<(&'static str, Arc<Gateways>)>,
) -> JoinSet<()> {
    let reaches = Arc::new(Mutex::new(vec![Reach::NoneReady; listeners.len()]));
    for (index, &(name, _)) in listeners.iter().enumerate() {
        let reaches = Arc::clone(&reaches);
        machine.readiness.check(name, move || {
            let is_served = is_served(&reaches.lock(), index);
            is_served
                .then_some(())
                .ok_or_else(|| format!("no gateway of edge.{name}.gateways is ready"))
        });
    }
    let asked = Arc::clone(&probes);
    machine.readiness.check_whole("cluster", move || asked.check_cluster());
    let mut task = JoinSet::new();
    task.spawn(essential("the task that asks the gateways", async move {
        loop {
            let names = Names::default();
            probes.ask_all(&names).await;
            let before = reaches.lock().clone();
            let now =
                listeners.iter().zip(before).map(|((_, it), before)| it.reach(&names, before));
            let now = join_all(now).await;
            let is_ready = (0..now.len()).all(|index| is_served(&now, index))
                && probes.check_cluster().is_ok();
            *reaches.lock() = now;
            sleep(if is_ready { ASK_PAUSE } else { ASK_PAUSE_UNREADY }).await;
        }
    }));
    task
}

/// An edge that is used for one protocol may leave the other listeners' gateways at their defaults, which then have no address.
fn is_served(reaches: &[Reach], index: usize) -> bool {
    match reaches[index] {
        Reach::Ready => true,
        Reach::NoneReady => false,
        Reach::NoneKnown => reaches.contains(&Reach::Ready),
    }
}
