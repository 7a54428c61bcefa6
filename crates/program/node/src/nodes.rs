//! Loads the certificate that a process shows to other nodes, and reports listeners that unauthenticated clients can use.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use thalweg_panics::essential;
use thalweg_rpc::nodes::NodeTls;
use thalweg_settings::{InternalTls, OpenListeners, Service, Settings};
use thalweg_telemetry::Registry;
use thalweg_tls::{FileError, Node, NodeFiles, Role};

/// Beside the file with the disk's identity, because the cluster knows the two together.
const KEY_FILE: &str = "node.key";

/// Loads the certificate of `service`, keeps it fresh and reports it. `None` without TLS between nodes.
///
/// `directory` holds the identity of the node's disk. Without one, each process is a new node and has a new key.
pub(super) fn start(
    settings: &Settings,
    service: Service,
    directory: Option<&Path>,
    registry: &Registry,
) -> Result<Option<NodeTls>, FileError> {
    let kept_key = directory.map(|directory| directory.join(KEY_FILE));
    let Some(tls) = load_node_tls(settings, service, kept_key)? else { return Ok(None) };
    let interval = Duration::from_millis(settings.tls.reload_interval_ms);
    tokio::spawn(essential(
        "the task that reloads the node's certificate",
        Arc::clone(tls.node()).watch(interval),
    ));
    let reported = tls.clone();
    registry.register_asked(move || {
        let plain = i64::try_from(reported.plain_connections()).unwrap_or(i64::MAX);
        [("node_plain_connections", "Open connections with other nodes that do not use TLS", plain)]
    });
    let node = Arc::clone(tls.node());
    super::tls::report(registry, "node", move || node.figures());
    Ok(Some(tls))
}

/// Loads the certificate that `service` shows to other nodes. Changes nothing unless `kept_key` names a file that is missing.
pub fn load_node_tls(
    settings: &Settings,
    service: Service,
    kept_key: Option<PathBuf>,
) -> Result<Option<NodeTls>, FileError> {
    let security = &settings.security;
    let mode = match security.internal {
        InternalTls::Off => return Ok(None),
        InternalTls::Migrate => NodeTls::migrating,
        InternalTls::Require => NodeTls::required,
    };
    let role = match service {
        Service::Controller => Role::Controller,
        Service::Broker => Role::Broker,
        Service::Coordinator => Role::Coordinator,
        Service::Gateway => Role::Gateway,
        Service::Standalone | Service::Edge => return Ok(None),
    };
    let roots = security.nodes_file.clone().expect("the settings of a node with TLS have it");
    let beside = || roots.with_file_name(format!("{role}.pem"));
    let certificate = security.certificate_file.clone().unwrap_or_else(beside);
    let key = security.key_file.clone().unwrap_or_else(|| certificate.clone());
    Ok(Some(mode(Node::load(role, NodeFiles { roots, certificate, key, kept_key })?)))
}

/// Warns of each open listener, and counts them in a metric. The settings have already refused them where that is asked for.
pub(super) fn report_open_listeners(settings: &Settings, service: Service, registry: &Registry) {
    let is_accepted = settings.security.open == OpenListeners::Accept;
    let open = if is_accepted { Vec::new() } else { settings.open_listeners(service) };
    for listener in &open {
        tracing::warn!("{listener}; {}, or set security.open to accept", listener.remedy);
    }
    let count = i64::try_from(open.len()).unwrap_or(i64::MAX);
    let help = "Listeners beyond loopback that unauthenticated clients can use, unless security.open is \
                accept";
    registry.register_asked(move || [("open_listeners", help, count)]);
}
