//! The active controller erases deleted topics whose grace period has ended.

use std::sync::Arc;
use std::time::Duration;

use thalweg_env::Clock;
use thalweg_metadata_core::{Image, Policy};
use thalweg_metadata_feed::Feed;
use tokio::sync::watch;

use crate::task::DecisionQueue;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs on every controller until `stop` is set. The time of a deletion is in the metadata, so a failover changes nothing.
pub(crate) async fn erase_expired(
    calls: DecisionQueue,
    feed: Feed,
    clock: Arc<dyn Clock>,
    policy: Arc<Policy>,
    mut stop: watch::Receiver<bool>,
) {
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
        if feed.with_image(|image| image.trash().next().is_none()) {
            continue;
        }
        let (now, policy) = (clock.now(), Arc::clone(&policy));
        let decide = move |image: &Image| Ok(image.decide_erase_expired(now, &policy));
        // This controller may not be the active one.
        let Ok((_, erased)) = calls.decide(decide).await else { continue };
        for topic in erased {
            tracing::info!(%topic, "deleted topic erased: its grace has passed, or the trash is full");
        }
    }
}
