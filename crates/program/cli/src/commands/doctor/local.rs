//! Checks this machine for a node that is to start here. Nothing is changed, except that a file is written to measure the disk.

mod controllers;
mod disk;
mod rules;
mod security;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;

use rustix::process::{Resource, getrlimit};
use thalweg_doctor::Finding;
use thalweg_rpc::Dialer;
use thalweg_settings::{HostPort, Layers, Loaded, Service, Settings};

use super::arguments;
use crate::client::Failure;
use controllers::{Controllers, Own};
use disk::Disk;

/// Services in the order in which settings may be complete for them: what also reads the settings of others comes last.
const GUESSED: [Service; 4] =
    [Service::Standalone, Service::Controller, Service::Broker, Service::Gateway];

/// The inputs of all checks.
#[derive(Debug)]
struct Facts {
    service: Service,
    /// `None` if the service stores nothing on disk.
    disk: Option<Disk>,
    listeners: Vec<Listener>,
    /// `None`: any number, or not known.
    open_files_max: Option<u64>,
    /// The most connections that its listeners accept at a time.
    connections_max: u64,
    /// The advertised hosts, and whether they resolve.
    advertised: Vec<Advertised>,
    /// `None`: it has no others.
    controllers: Option<Controllers>,
}

/// A configured listener, and the reason if its address cannot be bound now.
#[derive(Debug)]
struct Listener {
    what: &'static str,
    address: SocketAddr,
    problem: Option<io::ErrorKind>,
}

#[derive(Debug)]
struct Advertised {
    key: &'static str,
    host: String,
    /// The addresses that the host resolves to. Empty if it does not resolve here.
    addresses: Vec<SocketAddr>,
}

/// The kind of node, and the findings.
pub(super) async fn examine(
    config: Option<PathBuf>,
    service: Option<arguments::Service>,
) -> Result<(String, Vec<Finding>), Failure> {
    let layers = Layers::new().file(config).environment(std::env::vars_os());
    layers.warnings().iter().for_each(|warning| eprintln!("thalweg: {warning}"));
    let loaded = load(layers, service.map(Service::from))?;
    let (service, settings) = loaded;
    // A temporary key is enough, because the calls that are made here need only the role.
    let tls = thalweg_node::load_node_tls(&settings.settings, service, None);
    let dialer = Dialer::new(tls.as_ref().ok().cloned().flatten());
    let mut findings = rules::judge(&gather(service, &settings.settings, &dialer).await);
    findings.extend(security::judge(&settings.settings, service, &tls));
    Ok((format!("{service}"), findings))
}

fn load(layers: Layers, service: Option<Service>) -> Result<(Service, Loaded), Failure> {
    if let Some(service) = service {
        let loaded = layers.load(service).map_err(|error| Failure::Usage(error.to_string()))?;
        return Ok((service, loaded));
    }
    let complete = GUESSED
        .into_iter()
        .find_map(|service| layers.clone().load(service).ok().map(|loaded| (service, loaded)));
    if let Some(found) = complete {
        return Ok(found);
    }
    let why = match layers.load(Service::Broker) {
        Err(error) => error.to_string(),
        Ok(_) => String::new(),
    };
    Err(Failure::Usage(format!(
        "the settings are not complete for any service; choose one with --service. For a \
         broker:\n{why}"
    )))
}

async fn gather(service: Service, settings: &Settings, dialer: &Dialer) -> Facts {
    let data_dir = match service {
        Service::Standalone => Some(settings.standalone.data_dir.clone()),
        Service::Controller => Some(settings.controller.data_dir.clone()),
        Service::Broker => Some(settings.broker.data_dir.clone()),
        Service::Coordinator | Service::Gateway | Service::Edge => None,
    };
    let (mut listeners, hosts) = listeners_of(service, settings);
    let further = settings.kafka_listeners(service).into_iter().skip(1);
    listeners.extend(further.map(|listener| ("Kafka", listener.address)));
    let disk = match data_dir {
        // It waits for the disk.
        Some(path) => tokio::task::spawn_blocking(move || Disk::examine(service, &path)).await.ok(),
        None => None,
    };
    let endpoints = controllers_of(service, settings);
    let controllers = if endpoints.is_empty() {
        None
    } else {
        let own = Own::of(service, settings);
        Some(controllers::ask(dialer, endpoints, own).await)
    };
    Facts {
        service,
        disk,
        listeners: listeners.into_iter().map(Listener::try_out).collect(),
        // Services raise their limit to what they are allowed.
        open_files_max: getrlimit(Resource::Nofile).maximum,
        connections_max: connections_of(service, settings),
        advertised: resolve(hosts).await,
        controllers,
    }
}

type Listeners = Vec<(&'static str, SocketAddr)>;
type Hosts = Vec<(&'static str, String)>;

/// The listeners of a service, and the hosts that it advertises.
fn listeners_of(service: Service, settings: &Settings) -> (Listeners, Hosts) {
    let (broker, gateway) = (&settings.broker, &settings.gateway);
    let coordinator = &settings.coordinator;
    let http = ("HTTP", settings.operations.address);
    let kafka_host = ("broker.kafka.advertised_host", broker.kafka.advertised_host.clone());
    match service {
        Service::Standalone => (
            vec![("Kafka", broker.kafka.address), ("gRPC", gateway.grpc.address), http],
            vec![kafka_host],
        ),
        Service::Controller => {
            (vec![("internal gRPC", settings.controller.internal.address), http], Vec::new())
        }
        Service::Broker => (
            vec![("Kafka", broker.kafka.address), ("internal gRPC", broker.internal.address), http],
            vec![
                kafka_host,
                ("broker.internal.advertised_host", broker.internal.advertised_host.clone()),
            ],
        ),
        Service::Coordinator => (
            vec![
                ("Kafka", coordinator.kafka.address),
                ("internal gRPC", coordinator.internal.address),
                http,
            ],
            vec![
                ("coordinator.kafka.advertised_host", coordinator.kafka.advertised_host.clone()),
                (
                    "coordinator.internal.advertised_host",
                    coordinator.internal.advertised_host.clone(),
                ),
            ],
        ),
        Service::Gateway => (
            vec![("Kafka", gateway.kafka.address), ("gRPC", gateway.grpc.address), http],
            vec![("gateway.kafka.advertised_host", gateway.kafka.advertised_host.clone())],
        ),
        Service::Edge => (vec![http], Vec::new()),
    }
}

fn controllers_of(service: Service, settings: &Settings) -> Vec<HostPort> {
    match service {
        Service::Standalone | Service::Edge => Vec::new(),
        Service::Controller => {
            let own = settings.controller.node_id;
            let others = settings.controller.voters.iter().filter(|voter| voter.node_id != own);
            others.map(|voter| voter.endpoint.clone()).collect()
        }
        _ => settings.cluster.controllers.clone(),
    }
}

fn connections_of(service: Service, settings: &Settings) -> u64 {
    let (broker, gateway) = (&settings.broker.kafka, &settings.gateway);
    let count = match service {
        Service::Standalone => broker.connections_max + gateway.grpc.connections_max,
        Service::Broker => broker.connections_max,
        Service::Gateway => gateway.kafka.connections_max + gateway.grpc.connections_max,
        Service::Controller | Service::Coordinator | Service::Edge => 0,
    };
    count as u64
}

impl Listener {
    fn try_out((what, address): (&'static str, SocketAddr)) -> Self {
        let problem = TcpListener::bind(address).err().map(|error| error.kind());
        Self { what, address, problem }
    }
}

async fn resolve(hosts: Hosts) -> Vec<Advertised> {
    let mut found = Vec::with_capacity(hosts.len());
    for (key, host) in hosts {
        let addresses = tokio::net::lookup_host((host.as_str(), 0)).await;
        let addresses = addresses.map(Iterator::collect).unwrap_or_default();
        found.push(Advertised { key, host, addresses });
    }
    found
}
