//! A controller in a process of its own: one of the voters.
//!
//! ```text
//!   address bound ─► metadata log opened ─► served to the other voters ─► quorum found, or made ─► a leader is known
//! ```
//!
//! It serves calls before it has joined the quorum, because that is how the voters find each other.
//! Until then, requests for a decision are redirected.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use thalweg_auth::scram::{ITERATIONS_DEFAULT, credential_from_password};
use thalweg_controller::{ControllerOptions, Handle, Voter};
use thalweg_metadata_core::access::FirstUser;
use thalweg_metadata_core::{Balancing, StaticConfigs};
use thalweg_rpc::nodes::NodeTls;
use thalweg_rpc::{Dialer, Routes, Server, ServerHandle, ServerOptions};
use thalweg_settings::{InternalTls, Loaded, SecretError, SecretSource, Service, Source};
use thalweg_types::{NodeId, ScramMechanism};
use tokio::net::TcpListener;

use super::balancer_metrics;
use super::data_dir;
use super::error::StartError;
use super::machine::Machine;
use super::node::{Announce, Composition};
use super::nodes;
use super::operations::Operations;

/// Watch streams end with the controller, and all other calls are short.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) struct Controller {
    controller: Handle,
    internal: ServerHandle,
    operations: Operations,
}

const SERVICE: Service = Service::Controller;

#[async_trait(?Send)]
impl Composition for Controller {
    async fn start(loaded: &Loaded, announce: Announce<'_>) -> Result<Self, StartError> {
        let settings = &loaded.settings;
        let machine = Machine::new(settings, SERVICE)?;
        nodes::report_open_listeners(settings, SERVICE, &machine.registry);
        let metadata = data_dir::of_controller(&settings.controller.data_dir)?;
        let nodes = nodes::start(settings, SERVICE, Some(&metadata), &machine.registry)?;
        let address = settings.controller.internal.address;
        let listen = |source| StartError::Listen { what: "internal gRPC", address, source };
        let listener = TcpListener::bind(address).await.map_err(listen)?;
        let operations = Operations::serve(settings, &machine).await?;
        announce("internal", listener.local_addr()?)?;
        operations.announce(announce)?;

        let mut options = voter_options(loaded, metadata, &machine, nodes.as_ref())?;
        options.accepts_credentials = settings.security.internal == InternalTls::Require
            || address.ip().to_canonical().is_loopback();
        let controller = thalweg_controller::Controller::start(options).await?;
        machine.check_quorum(controller.standing());
        balancer_metrics::register(controller.balancer(), &machine.registry);
        machine.know_users(&controller.feed());
        let routes = Routes::new().with(controller.service()).with(controller.peer_service());
        let internal = Server::new(ServerOptions {
            nodes,
            drain_time_max: DRAIN_TIME_MAX,
            ..ServerOptions::default()
        })
        .serve_on(listener, routes)?;
        if let Err(refused) = controller.join().await {
            controller.shutdown().await;
            return Err(refused.into());
        }
        Operations::started(&machine);
        Ok(Self { controller, internal, operations })
    }

    async fn failed(&self) -> String {
        self.controller.contradicted().await.to_string()
    }

    async fn shutdown(self: Box<Self>) {
        self.operations.stopping();
        // Ends the streams that the server would otherwise wait for.
        self.controller.shutdown().await;
        self.internal.shutdown().await;
        self.operations.shutdown().await;
    }
}

/// What a controller needs in any process.
pub(super) fn options(
    loaded: &Loaded,
    metadata: PathBuf,
    machine: &Machine,
    configs: StaticConfigs,
) -> Result<ControllerOptions, StartError> {
    let settings = &loaded.settings;
    let mut options =
        ControllerOptions::new(metadata, Arc::clone(&machine.fs), Arc::clone(&machine.random));
    options.balancing = balancing(loaded);
    options.configs = configs;
    options.clock = machine.clock.clone();
    options.session_timeout = Duration::from_millis(settings.broker.session_timeout_ms);
    options.return_timeout = Duration::from_millis(settings.broker.return_timeout_ms);
    options.quorum.ballast_bytes = machine.ballast_bytes;
    options.quorum.snapshot_after_entries = settings.controller.snapshot_after_entries;
    let source = settings.security.first_user.as_ref();
    options.first_user = source.map(first_user).transpose().map_err(StartError::FirstUser)?;
    Ok(options)
}

/// With a credential for each mechanism. The password itself is not kept.
fn first_user(source: &SecretSource) -> Result<FirstUser, SecretError> {
    let login = source.read()?.name_and_password();
    let (name, password) =
        login.map_err(|problem| SecretError { origin: source.clone(), problem })?;
    let credentials = ScramMechanism::ALL.map(|mechanism| {
        (mechanism, credential_from_password(mechanism, password.expose(), ITERATIONS_DEFAULT))
    });
    Ok(FirstUser { name, credentials: credentials.into() })
}

fn balancing(loaded: &Loaded) -> Balancing {
    let settings = &loaded.settings.controller.balance;
    let is_set = |key| loaded.source(key).is_some_and(|source| *source != Source::Default);
    Balancing {
        leaders: is_set("controller.balance.leaders").then_some(settings.leaders),
        replicas: is_set("controller.balance.replicas").then_some(settings.replicas),
        moves_max: is_set("controller.balance.moves_max").then_some(settings.moves_max),
        interval_ms: settings.interval_ms,
        repair_delay_ms: match settings.repair_delay_ms {
            0 => 60 * settings.interval_ms.max(1_000),
            given => given,
        },
    }
}

/// What one of several voters needs.
pub(super) fn voter_options(
    loaded: &Loaded,
    metadata: PathBuf,
    machine: &Machine,
    nodes: Option<&NodeTls>,
) -> Result<ControllerOptions, StartError> {
    let (settings, configs) = (&loaded.settings, StaticConfigs::new(loaded.broker_configs())?);
    let mut options = options(loaded, metadata, machine, configs)?;
    options.quorum.fingerprint = nodes.map(|tls| tls.node().identity().fingerprint);
    options.dialer = Dialer::new(nodes.cloned());
    let own = settings.controller.node_id;
    let voter = |voter: &thalweg_settings::Voter| Voter {
        node_id: u64::try_from(voter.node_id).unwrap_or_default(),
        endpoint: voter.endpoint.to_string(),
    };
    let voters: Vec<Voter> = settings.controller.voters.iter().map(voter).collect();
    // The settings are refused unless this node is one of the voters.
    let is_own = |voter: &&Voter| u64::try_from(own).is_ok_and(|own| voter.node_id == own);
    let endpoint = voters.iter().find(is_own).map(|voter| voter.endpoint.clone());
    Ok(options.one_of(NodeId(own), endpoint.unwrap_or_default(), voters))
}
