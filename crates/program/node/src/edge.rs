//! One address in front of several gateways.
//!
//! Each connection is forwarded unchanged to the ready gateway that has the fewest connections from this process. The edge knows no protocol and
//! keeps no state. Gateways may come and go behind one host name that resolves to all of them, as in container networks and cluster DNS.
//! Fallback gateways, such as those of other zones, get connections only while no own gateway is ready.
//!
//! ```text
//!   addresses bound ─► served; a client that comes while no gateway is there waits a little, and is let go
//! ```

mod forward;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use thalweg_settings::{EdgeListener, Loaded, Service};
use tokio::net::TcpListener;

use super::error::StartError;
use super::machine::Machine;
use super::node::{Announce, Composition};
use super::operations::Operations;
use forward::{Forwarder, Gateways, Hosts, Metrics, Serving};

/// How long open connections may go on at shutdown. The edge cannot see whether a request is in progress, so it simply waits.
const FINISH_TIME_MAX: Duration = Duration::from_secs(5);

pub(super) struct Edge {
    forwarders: Vec<Forwarder>,
    operations: Operations,
}

const SERVICE: Service = Service::Edge;

#[async_trait(?Send)]
impl Composition for Edge {
    async fn start(loaded: &Loaded, announce: Announce<'_>) -> Result<Self, StartError> {
        let settings = &loaded.settings;
        let machine = Machine::new(settings, SERVICE)?;
        let edge = &settings.edge;
        let serving = Serving::new(&edge.http.gateways, &edge.kafka.gateways)
            .and(&edge.http.fallback_gateways, &edge.kafka.fallback_gateways);
        let listeners = [
            ("kafka", bind("Kafka", &edge.kafka).await?, &edge.kafka, Serving::default()),
            ("grpc", bind("gRPC", &edge.grpc).await?, &edge.grpc, Serving::default()),
            (
                "http",
                bind("the HTTP proxy to the gateways", &edge.http).await?,
                &edge.http,
                serving,
            ),
        ];
        let operations = Operations::serve(settings, &machine).await?;

        let metrics = machine.registry.register(Metrics::register);
        let mut forwarders = Vec::with_capacity(listeners.len());
        for (name, listener, settings, serving) in listeners {
            announce(name, listener.local_addr()?)?;
            let hosts = Hosts {
                own: settings.gateways.clone(),
                fallback: settings.fallback_gateways.clone(),
                fallback_drain_time: Duration::from_millis(edge.fallback_drain_ms),
            };
            let gateways = Gateways::new(name, hosts, serving, edge.proxy_header, metrics.clone());
            check(&machine, name, gateways.are_reached());
            forwarders.push(Forwarder::start(listener, gateways, edge.connections_max));
        }
        operations.announce(announce)?;
        Operations::started(&machine);
        Ok(Self { forwarders, operations })
    }

    async fn shutdown(self: Box<Self>) {
        self.operations.stopping();
        let forwarders = self.forwarders.into_iter().map(|one| one.shutdown(FINISH_TIME_MAX));
        futures_util::future::join_all(forwarders).await;
        self.operations.shutdown().await;
    }
}

async fn bind(what: &'static str, settings: &EdgeListener) -> Result<TcpListener, StartError> {
    let address = settings.address;
    let listen = |source| StartError::Listen { what, address, source };
    TcpListener::bind(address).await.map_err(listen)
}

/// Whether the last client found a gateway.
fn check(machine: &Machine, name: &'static str, reached: Arc<AtomicBool>) {
    machine.readiness.check(name, move || {
        if reached.load(Ordering::Relaxed) {
            Ok(())
        } else {
            Err("no gateway accepts connections; check edge.*.gateways".to_owned())
        }
    });
}
