//! Keeps a session stream open to the active controller, in addition to the heartbeats. When this process dies, the stream ends, so the
//! controller notices without waiting for missed heartbeats.

use std::time::Duration;

use thalweg_proto::internal::controller::v1 as proto;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::{ControllerClient, Registered};

/// Pause between two attempts to open the stream. It doubles after each failed attempt.
const OPEN_INTERVAL_FIRST: Duration = Duration::from_millis(20);
const OPEN_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// A stream that stays open this long counts as a success, and resets the pause.
const HELD_TIME_MIN: Duration = Duration::from_secs(1);

impl ControllerClient {
    /// Keeps a session stream open until this future is dropped, and reopens it when it ends. `held` shows whether a stream is open. If one
    /// ends while this process lives, a heartbeat must reach the controllers within their `broker.return_timeout_ms`.
    pub async fn hold_session(&self, session: Registered, held: watch::Sender<bool>) -> ! {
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
