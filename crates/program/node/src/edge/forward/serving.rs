//! Tells which gateways of one listener serve clients.
//!
//! That is mostly what [they say](super::probes), but an answer can be a second old. It does not matter for Kafka and gRPC, whose ports are
//! closed while a gateway starts or stops. The HTTP port is open from its first moment to its last, so for HTTP clients the Kafka port must
//! be open too.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_settings::HostPort;
use tokio::time::Instant;

use super::dial;
use super::probes::{Probes, Verdict};

/// How long an open port is believed to stay open. A stopping gateway serves HTTP for longer than that.
const BELIEVED: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(in crate::edge) struct Serving {
    probes: Arc<Probes>,
    http_ports: Ports,
    /// Empty unless the listener is for HTTP.
    kafka_ports: Ports,
    seen_open: Mutex<HashMap<SocketAddr, Instant>>,
}

/// For each gateway of a listener, the port of another of its listeners.
#[derive(Debug, Default)]
pub(in crate::edge) struct Ports(Vec<(HostPort, u16)>);

impl Ports {
    /// Takes pairs of lists. Two entries mean the same gateway if they have the same host and the same place in their lists.
    pub(in crate::edge) fn of(lists: &[(&[HostPort], &[HostPort])]) -> Self {
        let pairs = lists.iter().flat_map(|(own, other)| own.iter().zip(*other));
        let pairs = pairs.filter(|(own, other)| own.host == other.host);
        Self(pairs.map(|(own, other)| (own.clone(), other.port)).collect())
    }

    /// The other listener of the gateway at `address`, to which `host` has resolved.
    fn beside(&self, host: &HostPort, address: SocketAddr) -> Option<SocketAddr> {
        let (_, port) = self.0.iter().find(|(own, _)| own == host)?;
        Some(SocketAddr::new(address.ip(), *port))
    }
}

impl Serving {
    pub(in crate::edge) fn new(probes: Arc<Probes>, http_ports: Ports, kafka_ports: Ports) -> Self {
        Self { probes, http_ports, kafka_ports, seen_open: Mutex::default() }
    }

    /// What the gateway at `address`, to which `host` has resolved, has last said.
    pub(super) fn said(&self, host: &HostPort, address: SocketAddr) -> Verdict {
        let http = self.http_ports.beside(host, address);
        http.map_or(Verdict::Unknown, |http| self.probes.verdict(http))
    }

    /// The same for a client that comes now.
    pub(super) async fn verdict(&self, host: &HostPort, address: SocketAddr) -> Verdict {
        let said = self.said(host, address);
        match self.kafka_ports.beside(host, address) {
            Some(kafka) if said < Verdict::NotReady && !self.is_open(kafka).await => {
                Verdict::NotReady
            }
            _ => said,
        }
    }

    async fn is_open(&self, kafka: SocketAddr) -> bool {
        let asked = Instant::now();
        self.seen_open.lock().retain(|_, seen| asked - *seen < BELIEVED);
        if self.seen_open.lock().contains_key(&kafka) {
            return true;
        }
        let is_open = dial(kafka).await.is_ok();
        if is_open {
            self.seen_open.lock().insert(kafka, asked);
        }
        is_open
    }
}
