//! Fetches that wait for records. Each share-partition wakes them one at a time, in order of arrival.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use thalweg_share_core::ShareConfig;
use thalweg_types::{GroupId, TopicIdPartition};
use tokio::time::sleep;

use super::ManagerInner;
use super::loaded::LoadedPartition;

/// How long records are reserved for a woken fetch. If it has not come for them by then, the next fetch is woken too.
const RESERVATION_MS: u64 = 10;

/// Returns at once if any of the share-partitions is not loaded, because only a fetch can load it or report why that fails.
pub(super) async fn wait_for_any(
    manager: &ManagerInner,
    group: &GroupId,
    partitions: &[TopicIdPartition],
) {
    let config = &manager.host.config(group);
    let loaded_partitions: Option<Vec<_>> =
        partitions.iter().map(|at| manager.loaded(group, *at, config)).collect();
    let Some(loaded_partitions) = loaded_partitions else { return };
    let mut waits: FuturesUnordered<_> =
        loaded_partitions.iter().map(|loaded| wait(manager, loaded, config)).collect();
    if waits.next().await.is_none() {
        pending().await
    }
}

async fn wait(manager: &ManagerInner, loaded: &LoadedPartition, config: &ShareConfig) {
    let _front = loaded.waiting_fetches.lock().await;
    loop {
        let changed = pin!(loaded.changed.notified());
        let Ok(view) = loaded.view(manager, config) else { return };
        let pause_ms = loaded.with(manager, config, |state, now| {
            state.used_at = now.moment;
            if !state.share_partition.has_work(view.end, config) {
                return Some(state.share_partition.next_deadline_ms(now).unwrap_or(u64::MAX));
            }
            if now.moment < state.reserved_until {
                return Some(state.reserved_until.ms_since(now.moment));
            }
            state.reserved_until = now.moment.saturating_add_ms(RESERVATION_MS);
            None
        });
        let Some(pause_ms) = pause_ms else { return };
        tokio::select! {
            biased;
            () = changed => {}
            () = manager.host.await_records(loaded.at, view.end, config.isolation) => {}
            () = sleep(Duration::from_millis(pause_ms)) => {}
        }
    }
}
