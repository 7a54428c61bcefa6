//! How a node opens connections to other nodes.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsFd as _;
use std::sync::{Arc, Weak};
use std::time::Duration;

use thalweg_tls::Role;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tower::BoxError;

use crate::channel::{InvalidEndpoint, address_of, connected_by, tuned, uri};
use crate::names::{Stale, look_up};
use crate::nodes::NodeTls;
use crate::simulation::{self, Io};
use crate::traffic::{Meter, Purpose, Traffic};
use crate::watched::{Watched, Watcher};

/// A name may still point to an address that nobody has any more, where nothing answers. So the first attempts are short, and each looks the
/// name up again. The last one has the rest of the caller's time.
const EARLY_ATTEMPTS: [Duration; 2] = [Duration::from_secs(1); 2];

/// Between two look-ups for a connection to a stale address.
const RECHECK_PAUSE: Duration = Duration::from_secs(1);

/// Opens connections to other nodes. The default opens plain ones, which a [`simulation`] takes over. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Dialer {
    tls: Option<NodeTls>,
    traffic: Option<Traffic>,
    meter: Option<Arc<Meter>>,
}

impl Dialer {
    /// With mutual TLS, or plain without it.
    pub fn new(tls: Option<NodeTls>) -> Self {
        Self { tls, traffic: None, meter: None }
    }

    /// Sets where [`counting`](Self::counting) counts. Without it, nothing is counted.
    #[must_use]
    pub fn with_traffic(self, traffic: Traffic) -> Self {
        Self { traffic: Some(traffic), ..self }
    }

    /// A dialer whose connections count their bytes. This takes a lock, so call it for a connection and not for a message.
    #[must_use]
    pub fn counting(&self, purpose: Purpose, peer_rack: Option<&str>) -> Self {
        let meter = |traffic: &Traffic| traffic.meter(purpose, peer_rack.unwrap_or_default());
        Self { meter: self.traffic.as_ref().map(meter), ..self.clone() }
    }

    /// A channel to `host:port`, as from [`channel`](crate::channel()). With TLS, the node there must prove that it has `role`.
    pub fn channel(&self, endpoint: &str, role: Role) -> Result<Channel, InvalidEndpoint> {
        let dialer = self.clone();
        Ok(connected_by(&tuned(Endpoint::from(uri(endpoint, "http")?)), move |uri| {
            let dialer = dialer.clone();
            async move { dialer.connect(address_of(&uri), role).await }
        }))
    }

    pub(crate) async fn connect(&self, address: &str, role: Role) -> Result<Box<dyn Io>, BoxError> {
        let io = match &self.tls {
            None => plain(address).await?,
            Some(tls) => Box::pin(tls.connect(address, role)).await?,
        };
        let Some(meter) = self.meter.clone() else { return Ok(io) };
        Ok(Box::new(Watched { io, watcher: meter }))
    }
}

/// A connection to `host:port`, on the real network or the simulated one.
pub(crate) async fn plain(address: &str) -> io::Result<Box<dyn Io>> {
    if let Some(dial) = simulation::dial() {
        return dial(address.to_owned()).await;
    }
    persistently(|| connect(address)).await
}

async fn connect(address: &str) -> io::Result<Box<dyn Io>> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parts.ok_or(io::ErrorKind::InvalidInput)?;
    let found = look_up(host, Stale::Serves).await?;
    let addresses = Vec::from_iter(found.addresses.iter().map(|it| SocketAddr::new(*it, port)));
    let socket = TcpStream::connect(&addresses[..]).await?;
    socket.set_nodelay(true)?;
    if !found.is_stale {
        return Ok(Box::new(socket));
    }
    let handle = Arc::new(std::net::TcpStream::from(socket.as_fd().try_clone_to_owned()?));
    tokio::spawn(close_if_moved(host.to_owned(), Arc::downgrade(&handle)));
    Ok(Box::new(Watched { io: socket, watcher: handle }))
}

/// A second handle that only lives as long as its connection.
impl Watcher for Arc<std::net::TcpStream> {}

/// Another node may have the stale address. A channel would then stay with that node for ever.
async fn close_if_moved(host: String, socket: Weak<std::net::TcpStream>) {
    while socket.strong_count() > 0 {
        if let Ok(found) = look_up(&host, Stale::Refused).await
            && let Some(socket) = socket.upgrade()
        {
            if !socket.peer_addr().is_ok_and(|peer| found.addresses.contains(&peer.ip())) {
                // It may have closed already.
                let _ = socket.shutdown(Shutdown::Both);
            }
            return;
        }
        sleep(RECHECK_PAUSE).await;
    }
}

async fn persistently<F: Future>(mut attempt: impl FnMut() -> F) -> F::Output {
    for patience in EARLY_ATTEMPTS {
        if let Ok(outcome) = timeout(patience, attempt()).await {
            return outcome;
        }
    }
    attempt().await
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test]
    async fn a_connection_to_a_stale_address_ends_if_the_name_has_moved() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        for (host, has_moved) in [("127.0.0.1", false), ("127.0.0.2", true)] {
            let socket = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let socket = Arc::new(socket);
            close_if_moved(host.to_owned(), Arc::downgrade(&socket)).await;
            assert_eq!(io::Write::write(&mut &*socket, b"x").is_err(), has_moved);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_address_costs_a_second_and_a_slow_one_is_still_reached() {
        for (answers_ms, expected_ms) in [(&[u64::MAX, 10][..], 1010), (&[1500; 3], 3500)] {
            let (begun, mut answers_ms) = (Instant::now(), answers_ms.iter());
            persistently(|| sleep(Duration::from_millis(*answers_ms.next().unwrap()))).await;
            assert_eq!(begun.elapsed().as_millis(), expected_ms);
        }
    }
}
