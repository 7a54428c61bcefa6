//! Records the certificates of voters that joined the quorum without TLS (S6). A new voter's is recorded when it joins.

use std::sync::Weak;
use std::time::Duration;

use thalweg_raft::Quorum;

/// Nothing is sent once all fingerprints are known.
const INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the quorum is dropped.
pub(crate) async fn learn(quorum: Weak<Quorum>) {
    let mut last = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(quorum) = quorum.upgrade() else { return };
        // Skip one interval after a change of leader: a new leader first announces itself, and the quorum takes one change at a time.
        let leadership = *quorum.leadership().borrow();
        if last.replace(leadership) == Some(leadership)
            && let Err(error) = quorum.learn_fingerprints().await
        {
            tracing::debug!(%error, "cannot record a voter's certificate; retrying");
        }
    }
}
