//! Tells which gateways serve HTTP clients.
//!
//! A gateway answers health checks from its first moment to its last, so its HTTP port is open while it can serve nobody. Its Kafka port
//! opens last and closes first. Trying that port needs neither TLS nor a login, as `/readyz` would.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_settings::HostPort;
use tokio::time::Instant;

use super::dial;

/// How long an open port is believed to stay open. A stopping gateway serves HTTP for longer than that.
const BELIEVED: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(in crate::edge) struct Serving {
    /// Each gateway's HTTP listener, and the port of its Kafka listener.
    kafka_ports: Vec<(HostPort, u16)>,
    seen_open: Mutex<HashMap<SocketAddr, Instant>>,
}

impl Serving {
    /// Two entries mean the same gateway if they have the same host and the same place in their lists.
    pub(in crate::edge) fn new(http: &[HostPort], kafka: &[HostPort]) -> Self {
        Self::default().and(http, kafka)
    }

    /// Adds the gateways of two more lists.
    pub(in crate::edge) fn and(mut self, http: &[HostPort], kafka: &[HostPort]) -> Self {
        let pairs = http.iter().zip(kafka).filter(|(http, kafka)| http.host == kafka.host);
        self.kafka_ports.extend(pairs.map(|(http, kafka)| (http.clone(), kafka.port)));
        self
    }

    /// Whether the gateway at `address`, to which `host` has resolved, serves clients. One without a known Kafka port is taken to.
    pub(super) async fn includes(&self, host: &HostPort, address: SocketAddr) -> bool {
        let Some((_, port)) = self.kafka_ports.iter().find(|(http, _)| http == host) else {
            return true;
        };
        let (kafka, asked) = (SocketAddr::new(address.ip(), *port), Instant::now());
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
