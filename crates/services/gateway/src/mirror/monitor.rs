//! Asks the controller for the mirrors' progress at an interval, for the metrics.

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::mirror::v1::DescribeMirrorsResponse;

use crate::shared::Shared;

/// As often as a copier reports.
const INTERVAL: Duration = Duration::from_secs(5);

/// Without a mirror topic only every so many looks ask. A copier that cannot create its first topic has problems too.
const IDLE_LOOKS: u64 = 12;

/// Looks until the gateway stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut last = DescribeMirrorsResponse::default();
    for look in 1_u64.. {
        tokio::select! {
            () = shared.stopped() => return,
            () = tokio::time::sleep(INTERVAL) => {}
        }
        let is_due = look.is_multiple_of(IDLE_LOOKS)
            || shared.feed.with_image(|image| image.mirrors().next().is_some());
        if is_due || !last.topics.is_empty() || !last.problems.is_empty() {
            match shared.controller.within(INTERVAL).describe_mirrors().await {
                Ok(found) => last = found,
                Err(error) => tracing::debug!(%error, "failed to look up the mirrors"),
            }
        }
        // Without an answer the last one is shown again, so that its recovery points go on ageing.
        shared.metrics.mirrors.show(&last, shared.clock.now());
    }
}
