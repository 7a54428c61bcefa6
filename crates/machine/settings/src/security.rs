//! The `security` section: TLS between nodes, the first user, and listeners that are open to unauthenticated clients.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::Deserialize;

use crate::catalogue::Service;
use crate::error::Problem;
use crate::listeners::{Protocol, file};
use crate::secret::SecretSource;
use crate::sections::Settings;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Security {
    pub internal: InternalTls,
    #[serde(deserialize_with = "file")]
    pub nodes_file: Option<PathBuf>,
    #[serde(deserialize_with = "file")]
    pub certificate_file: Option<PathBuf>,
    #[serde(deserialize_with = "file")]
    pub key_file: Option<PathBuf>,
    pub open: OpenListeners,
    #[serde(deserialize_with = "SecretSource::optional")]
    pub first_user: Option<SecretSource>,
}

/// Whether connections between nodes use mutual TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InternalTls {
    Off,
    /// With nodes that have it.
    Migrate,
    Require,
}

/// What a process does about an [`OpenListener`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OpenListeners {
    Warn,
    Refuse,
    Accept,
}

/// A listener beyond loopback that lacks TLS or authentication.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("anyone who reaches the listener `{name}` at {address} can {danger}")]
pub struct OpenListener {
    pub name: String,
    pub address: SocketAddr,
    /// What anyone who reaches it can do.
    pub danger: &'static str,
    /// The setting that closes it.
    pub remedy: &'static str,
}

impl Settings {
    /// Where `service` listens for other nodes, if it does.
    pub fn internal_address(&self, service: Service) -> Option<SocketAddr> {
        match service {
            Service::Controller => Some(self.controller.internal.address),
            Service::Broker => Some(self.broker.internal.address),
            Service::Coordinator => Some(self.coordinator.internal.address),
            Service::Standalone | Service::Gateway | Service::Edge => None,
        }
    }

    /// The open listeners of `service`. The HTTP listener changes nothing and the edge only passes connections on, so they do not count.
    pub fn open_listeners(&self, service: Service) -> Vec<OpenListener> {
        let kafka = self.kafka_listeners(service).into_iter();
        let kafka = kafka.map(|listener| (listener.name, listener.address, listener.protocol));
        let grpc = matches!(service, Service::Standalone | Service::Gateway)
            .then(|| ("grpc".to_owned(), self.gateway.grpc.address, self.gateway.grpc.protocol));
        let for_clients = kafka.chain(grpc).filter_map(|(name, address, protocol)| {
            let danger = self.danger(protocol)?;
            Some(OpenListener { name, address, danger, remedy: "set its protocol to SASL_SSL" })
        });
        let is_plain = self.security.internal != InternalTls::Require;
        let internal = self.internal_address(service).filter(|_| is_plain).map(|address| {
            let danger = "act as a node, and so read and change all data";
            let remedy = "set security.internal to require";
            OpenListener { name: "internal".to_owned(), address, danger, remedy }
        });
        let is_reachable = |open: &OpenListener| !open.address.ip().to_canonical().is_loopback();
        for_clients.chain(internal).filter(is_reachable).collect()
    }

    fn danger(&self, protocol: Protocol) -> Option<&'static str> {
        match protocol {
            Protocol::SaslSsl => None,
            Protocol::Ssl if self.tls.is_client_certificate_required => None,
            Protocol::Ssl | Protocol::Plaintext => {
                Some("connect without authenticating, and do everything that ACLs do not forbid")
            }
            Protocol::SaslPlaintext => Some("read and alter the traffic of its clients"),
        }
    }

    /// The problems that keep `service` from starting with these settings.
    pub(crate) fn security_problems(&self, service: Service) -> Vec<Problem> {
        let Security { internal, nodes_file, open, .. } = &self.security;
        let is_node = !matches!(service, Service::Standalone | Service::Edge);
        let mut problems = Vec::new();
        if is_node && *internal != InternalTls::Off && nodes_file.is_none() {
            let reason = "`security.internal` is on; `thalweg security init` creates the file";
            problems
                .push(Problem::Needed { key: "security.nodes_file", reason: reason.to_owned() });
        }
        if *open == OpenListeners::Refuse {
            problems.extend(self.open_listeners(service).into_iter().map(Problem::Open));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Layers;

    fn broker(keys: &[(&'static str, &str)]) -> Result<Vec<String>, String> {
        let needed = [
            ("cluster.controllers", "localhost:9190"),
            ("broker.data_dir", "data"),
            ("tls.certificate_file", "server.pem"),
            ("tls.client_ca_file", "ca.pem"),
        ];
        let set = |layers: Layers, (key, value): &(&'static str, &str)| {
            layers.flag(key, "--flag", Some(*value))
        };
        let layers = needed.iter().chain(keys).fold(Layers::new(), set);
        let settings = layers.load(Service::Broker).map_err(|error| error.to_string())?.settings;
        Ok(settings.open_listeners(Service::Broker).into_iter().map(|open| open.name).collect())
    }

    #[test]
    fn a_client_listener_beyond_loopback_needs_tls_and_a_login_or_certificate() {
        for (address, protocol, certificate, is_open) in [
            ("127.0.0.1:1", "PLAINTEXT", "optional", false),
            ("[::ffff:127.0.0.1]:1", "PLAINTEXT", "optional", false),
            ("0.0.0.0:1", "PLAINTEXT", "required", true),
            ("[::]:1", "SASL_PLAINTEXT", "required", true),
            ("10.0.0.1:1", "SSL", "optional", true),
            ("10.0.0.1:1", "SSL", "required", false),
            ("0.0.0.0:1", "SASL_SSL", "optional", false),
        ] {
            let listeners = format!("outside={protocol}://{address}@example.com:1");
            let keys =
                [("broker.kafka.listeners", &*listeners), ("tls.client_certificate", certificate)];
            assert_eq!(broker(&keys).unwrap() == ["outside"], is_open, "{listeners}");
        }
    }

    #[test]
    fn the_internal_listener_is_open_until_tls_is_required_and_refuse_stops_the_start() {
        let at = |internal, open| {
            broker(&[
                ("broker.internal.address", "0.0.0.0:1"),
                ("security.nodes_file", "nodes.pem"),
                ("security.internal", internal),
                ("security.open", open),
            ])
        };
        assert_eq!(at("off", "warn").unwrap(), ["internal"]);
        assert_eq!(at("require", "refuse").unwrap(), [""; 0]);
        let refused = at("migrate", "refuse").unwrap_err();
        assert!(refused.contains("at 0.0.0.0:1 can act as a node"), "{refused}");
        let missing = broker(&[("security.internal", "migrate")]).unwrap_err();
        assert!(missing.contains("`security.nodes_file` is not set"), "{missing}");
    }
}
