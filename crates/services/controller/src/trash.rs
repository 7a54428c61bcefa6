//! The active controller erases deleted topics whose grace period has ended.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_env::Clock;
use thalweg_metadata_core::{Image, Policy};
use thalweg_metadata_feed::Feed;
use thalweg_types::FutureTimes;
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
    let future_times = Arc::new(Mutex::new(FutureTimes::default()));
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
        if feed.with_image(|image| image.trash().next().is_none()) {
            continue;
        }
        let (clock, policy, times) =
            (Arc::clone(&clock), Arc::clone(&policy), Arc::clone(&future_times));
        let decide = move |image: &Image| {
            Ok(image.decide_erase_expired(clock.agreed(), &mut times.lock(), &policy))
        };
        // This controller may not be the active one.
        let Ok((_, erased)) = calls.decide(decide).await else { continue };
        for topic in erased {
            tracing::info!(%topic, "deleted topic erased: its grace has passed, or the trash is full");
        }
    }
}
