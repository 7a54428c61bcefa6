//! Truncates and resets followers' logs. That waits for the disk, so it runs on blocking threads.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;

use crate::blocking::blocking;
use crate::partition::{Partition, PartitionHub};

/// Most cuts made at a time.
const CUTS_MAX: usize = 4;

/// Wait before a failed cut is retried.
const RETRY_WAIT: Duration = Duration::from_millis(500);

/// Makes the queued cuts, a few at a time. Retries each until it succeeds or is no longer due.
pub(crate) async fn make_cuts(hub: Arc<PartitionHub>) {
    loop {
        let waiting = futures_util::stream::iter(hub.cuts.take().await);
        let failed: Vec<_> = waiting
            .map(make_cut)
            .buffer_unordered(CUTS_MAX)
            .filter_map(std::future::ready)
            .collect()
            .await;
        if !failed.is_empty() {
            tokio::time::sleep(RETRY_WAIT).await;
            failed.into_iter().for_each(|partition| hub.cuts.put(partition));
        }
    }
}

/// Returns the partition if its cut must be retried.
async fn make_cut(partition: Arc<Partition>) -> Option<Arc<Partition>> {
    let cutting = Arc::clone(&partition);
    match blocking(move || cutting.make_cut()).await {
        Ok(()) => None,
        Err(error) => {
            tracing::warn!(
                partition = %partition.name(), %error,
                "cannot truncate the log; will retry"
            );
            Some(partition)
        }
    }
}
