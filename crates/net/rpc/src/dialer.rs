//! How a node opens connections to other nodes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use thalweg_tls::Role;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tower::BoxError;

use crate::channel::{InvalidEndpoint, address_of, connected_by, tuned, uri};
use crate::nodes::NodeTls;
use crate::simulation::{self, Io};
use crate::traffic::{Meter, Purpose, Traffic};
use crate::watched::Watched;

/// A name may still point to an address that nobody has any more, where nothing answers. So the first attempts are short, and each looks the
/// name up again. The last one has the rest of the caller's time.
const EARLY_ATTEMPTS: [Duration; 2] = [Duration::from_secs(1); 2];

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
    let socket = persistently(|| TcpStream::connect(address)).await?;
    socket.set_nodelay(true)?;
    Ok(Box::new(socket))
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
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_silent_address_costs_a_second_and_a_slow_one_is_still_reached() {
        for (answers_ms, expected_ms) in [(&[u64::MAX, 10][..], 1010), (&[1500; 3], 3500)] {
            let (begun, mut answers_ms) = (Instant::now(), answers_ms.iter());
            persistently(|| sleep(Duration::from_millis(*answers_ms.next().unwrap()))).await;
            assert_eq!(begun.elapsed().as_millis(), expected_ms);
        }
    }
}
