//! The gateways' addresses, for one round of questions. A round asks once for each name, because an answer may be slow.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

use thalweg_rpc::names::{Stale, look_up};
use thalweg_settings::HostPort;
use tokio::sync::Mutex;

/// The names that a round has looked up so far. One that is not known has no address.
#[derive(Debug, Default)]
pub(in crate::edge) struct Names(Mutex<HashMap<String, Vec<IpAddr>>>);

impl Names {
    pub(super) async fn addresses<'a>(
        &self,
        hosts: &'a [HostPort],
    ) -> Vec<(&'a HostPort, SocketAddr)> {
        let (mut known, mut found) = (self.0.lock().await, Vec::new());
        for host in hosts {
            let name = host.host.as_str();
            if !known.contains_key(name) {
                // A broker may have taken a gateway's address, and listens on the same ports.
                let answer = look_up(name, Stale::Refused).await;
                known.insert(name.to_owned(), answer.map(|it| it.addresses).unwrap_or_default());
            }
            found.extend(known[name].iter().map(|ip| (host, SocketAddr::new(*ip, host.port))));
        }
        found
    }
}
