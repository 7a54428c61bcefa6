//! Looks for older nodes while the cluster is below the floor, and allows the raise if there are none.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Server;
use crate::upgrade::OlderNode;

const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// A voter that has applied all it has for this many looks in a row does not merely lag behind a cluster that is at the floor.
const SETTLED_LOOKS: u32 = 8;

impl Server {
    /// Returns when the metadata is not below the floor, or no longer.
    pub(crate) async fn await_floor(&self, session_timeout: Duration) -> Result<(), OlderNode> {
        let (feed, began_at) = (self.feed(), Instant::now());
        let (mut settled_looks, mut last_applied) = (0, None);
        let (quorum, upgrade) = (&self.quorum, self.upgrade());
        while feed.image().is_below_floor() {
            let state = quorum.describe();
            let is_settled =
                quorum.is_led() && state.applied == state.last && state.applied == last_applied;
            (settled_looks, last_applied) =
                (if is_settled { settled_looks + 1 } else { 0 }, state.applied);
            let mut older = self.builds_of_other_members().await;
            older.retain(|_, build| build.is_older());
            // A build that cannot work at the floor shows by running that the cluster is below it.
            let running = (older.iter())
                .find(|(_, build)| settled_looks >= SETTLED_LOOKS || !build.reaches_floor())
                .map(|(id, _)| OlderNode(format!("controller {id}")));
            if let Some(node) = running.or_else(|| upgrade.running()) {
                upgrade.allow_raise(false);
                return if feed.image().is_below_floor() { Err(node) } else { Ok(()) };
            }
            let has_waited = began_at.elapsed() >= session_timeout;
            upgrade.allow_raise(has_waited && older.is_empty());
            sleep(LOOK_INTERVAL).await;
        }
        Ok(())
    }
}
