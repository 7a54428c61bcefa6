//! Holding a session with the active controller by a stream beside the heartbeats: when this process dies the stream ends, and the
//! controller need not wait until it misses them.

use std::convert::Infallible;
use std::time::Duration;

use thalweg_proto::internal::controller::v1 as proto;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::{ControllerClient, Registered};

/// Between two tries to open the stream; doubled after each that came to nothing.
const OPEN_INTERVAL_FIRST: Duration = Duration::from_millis(20);
const OPEN_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// A stream that lived for so long was not just turned away.
const HELD_TIME_MIN: Duration = Duration::from_secs(1);

impl ControllerClient {
    /// Holds a session until this is dropped, by one stream after the other. Says in `held` whether there is one: when it ends although this
    /// process lives, a heartbeat must say so within the controllers' `broker.return_timeout_ms`.
    pub async fn hold_session(&self, session: Registered, held: watch::Sender<bool>) -> Infallible {
        let Registered { node_id, broker_epoch, .. } = session;
        let request =
            proto::HoldSessionRequest { node_id: node_id.0, broker_epoch: broker_epoch.0 };
        let mut interval = OPEN_INTERVAL_FIRST;
        loop {
            match self.client.clone().hold_session(request).await {
                Ok(stream) => {
                    let (mut stream, since) = (stream.into_inner(), Instant::now());
                    held.send_replace(true);
                    while let Ok(Some(asked)) = stream.message().await {
                        tokio::spawn(self.clone().answer_roll_call(node_id, asked.roll_call));
                    }
                    held.send_replace(false);
                    if since.elapsed() >= HELD_TIME_MIN {
                        interval = OPEN_INTERVAL_FIRST;
                    }
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot open the session stream to the controller");
                }
            }
            sleep(interval).await;
            interval = (interval * 2).min(OPEN_INTERVAL_MAX);
        }
    }
}
