//! The Kafka listeners of a process, whatever is behind them.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use thalweg_broker::{Broker, KafkaBackend};
use thalweg_kafka::Backend;
use thalweg_kafka::listener::{self, Bound, Listener, ListenerHandle, ListenerOptions};
use thalweg_kafka_cluster::{Gate, KafkaQuotas};
use thalweg_metadata_core::Endpoint;
use thalweg_metadata_feed::Feed;
use thalweg_routes::CoordinatorPort;
use thalweg_settings::{Kafka, KafkaListener, Service, Settings};
use thalweg_tls::Application;

use super::error::StartError;
use super::kafka_metrics::KafkaMetrics;
use super::machine::Machine;
use super::node::Announce;

/// Addresses that are bound, but not served yet. The listener called `kafka` is the first.
pub(super) struct Listeners(Vec<(KafkaListener, Bound)>);

/// The Kafka backend of a process that is only a broker.
pub(super) fn backend(
    broker: &Arc<Broker>,
    coordinators: Arc<dyn CoordinatorPort>,
    machine: &Machine,
) -> KafkaBackend {
    let backend = KafkaBackend::new(Arc::clone(broker), coordinators, Arc::clone(&machine.random));
    count_share_sessions(machine, backend.share_session_count());
    backend
}

pub(super) fn count_share_sessions(
    machine: &Machine,
    count: impl Fn() -> usize + Send + Sync + 'static,
) {
    machine.registry.register_asked(move || {
        [("share_sessions", "Share sessions of Kafka clients", count() as i64)]
    });
}

/// The limits that all listeners of a broker or gateway share.
pub(super) fn options(kafka: &Kafka) -> ListenerOptions {
    ListenerOptions {
        runtimes: kafka.runtimes,
        frame_bytes_max: kafka.frame_bytes_max,
        in_flight_max: kafka.in_flight_max,
        request_bytes_max: kafka.request_bytes_max,
        unsent_bytes_max: kafka.unsent_bytes_max,
        connections_max: kafka.connections_max,
        connections_per_ip_max: kafka.connections_per_ip_max,
        idle_timeout: Duration::from_millis(kafka.idle_timeout_ms),
        ..ListenerOptions::new(kafka.address)
    }
}

impl Listeners {
    pub(super) fn bind(
        settings: &Settings,
        service: Service,
        bind: fn(SocketAddr) -> Result<Bound, listener::StartError>,
    ) -> Result<Self, StartError> {
        let listeners = settings.kafka_listeners(service).into_iter();
        let bound = listeners.enumerate().map(|(place, one)| match bind(one.address) {
            Ok(bound) => Ok((one, bound)),
            // Only the first has a flag.
            Err(listener::StartError::Bind { address, source }) if place == 0 => {
                Err(StartError::Listen { what: "Kafka", address, source })
            }
            Err(error) => Err(error.into()),
        });
        Ok(Self(bound.collect::<Result<_, _>>()?))
    }

    pub(super) fn announce(&self, announce: Announce<'_>) -> io::Result<()> {
        self.0.iter().try_for_each(|(listener, bound)| announce(&listener.name, bound.local_addr()))
    }

    /// The addresses that are advertised to clients.
    pub(super) fn endpoints(&self) -> Vec<Endpoint> {
        let endpoints = self.0.iter().map(|(listener, bound)| Endpoint {
            listener: listener.name.clone(),
            host: listener.advertised_host.clone(),
            port: match listener.advertised_port {
                0 => bound.local_addr().port(),
                port => port,
            },
        });
        endpoints.collect()
    }

    pub(super) fn serve(
        self,
        options: ListenerOptions,
        backend: impl Backend,
        feed: &Feed,
        machine: &Machine,
    ) -> Result<ListenerHandle, StartError> {
        let logins = machine.authenticator.clone();
        let accepts_secrets = move |caller: &_| logins.accepts_secrets(caller);
        let authorizer = machine.authorizer(feed);
        let quotas = KafkaQuotas(authorizer.meters().clone());
        let options = ListenerOptions {
            quotas: Some(Arc::new(quotas)),
            // Connections wait for a thread before they take their room, and have their descriptors meanwhile.
            connections_max: options.connections_max.min(machine.connections.total_max),
            room: options.room.with_descriptors(machine.connections.clone()),
            ..options
        };
        let backend = Gate::new(backend, authorizer, accepts_secrets);
        let acceptor = machine.tls_acceptor(Application::Kafka, options.connections_max);
        let with_login = machine.policy.clone().with_login(options.connections_max);
        let listeners = self.0.into_iter().map(|(listener, bound)| Listener {
            name: listener.name,
            bound,
            tls: acceptor.clone().filter(|_| listener.protocol.has_tls()),
            policy: Some(if listener.protocol.has_sasl() {
                with_login.clone()
            } else {
                machine.policy.clone()
            }),
        });
        let handle = listener::start_several(listeners.collect(), options, Arc::new(backend))?;
        let metrics = KafkaMetrics(handle.counters());
        machine.registry.register(|registry| registry.register_collector(Box::new(metrics)));
        Ok(handle)
    }
}
