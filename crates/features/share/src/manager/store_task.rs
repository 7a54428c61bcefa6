//! The background task of one group on one leader. It stores the group's share-partitions at the coordinator, and maintains those that no
//! member is using.
//!
//! Only one store is in flight at a time. All changes that happen in the meantime go into the next store, whichever partition they belong
//! to.

use std::sync::Arc;
use std::time::Duration;

use thalweg_kafka::messages::StoreWindowsRequest;
use thalweg_panics::contain;
use thalweg_share_core::ShareConfig;
use thalweg_types::GroupId;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::loaded::{self, LoadedPartition};
use super::{Group, ManagerInner, dead_letters};

const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const IDLE_MS_MAX: u64 = 300_000;

/// Once a store has reached this size, the remaining share-partitions wait for the next one.
const STORE_BYTES_MAX: usize = 4 << 20;

pub(super) async fn run(manager: Arc<ManagerInner>, group: GroupId, wake: Arc<Notify>) {
    let mut maintain_at = Instant::now() + MAINTENANCE_INTERVAL;
    loop {
        let config = manager.host.config(&group);
        let loaded_partitions: Vec<_> = manager
            .groups
            .lock()
            .get(&group)
            .into_iter()
            .flat_map(Group::loaded_partitions)
            .collect();
        if Instant::now() >= maintain_at {
            maintain_at = Instant::now() + MAINTENANCE_INTERVAL;
            for loaded in &loaded_partitions {
                // This expires the members' locks and delays. As in their calls, a panic costs only a reload.
                contain(|| maintain(&manager, &group, loaded, &config))
                    .unwrap_or_else(|_| loaded.unload());
            }
            if !remove_unloaded(&manager, &group) {
                return;
            }
        }
        if !store(&manager, &group, loaded_partitions, &config).await {
            let _ = timeout_at(maintain_at, wake.notified()).await;
        }
    }
}

/// Stores the changes caused by expired locks and by retention, unloads the share-partition if it is idle, and retries its dead letters.
fn maintain(
    manager: &Arc<ManagerInner>,
    group: &GroupId,
    loaded: &Arc<LoadedPartition>,
    config: &ShareConfig,
) {
    let Ok(view) = loaded.view(manager, config) else { return };
    let (has_changes, is_idle) = loaded.with(manager, config, |state, now| {
        state.share_partition.follow_log_start(view.start);
        let counts = state.share_partition.counts();
        (
            state.share_partition.has_changes(),
            counts.acquired + counts.dead_lettering == 0
                && now.moment.ms_since(state.used_at) > IDLE_MS_MAX,
        )
    });
    if has_changes {
        loaded.store();
    } else if is_idle {
        loaded.unload();
    }
    dead_letters::begin(manager, group, loaded);
}

/// Returns whether the group has share-partitions left. If it has none, the group is removed, and the next call starts a new store task.
fn remove_unloaded(manager: &ManagerInner, id: &GroupId) -> bool {
    let mut groups = manager.groups.lock();
    let Some(group) = groups.get_mut(id) else { return false };
    group.slots.retain(|_, slot| {
        Arc::strong_count(slot) > 1 || slot.get().is_some_and(|loaded| !loaded.is_unloaded())
    });
    !group.slots.is_empty() || groups.remove(id).is_none()
}

/// Returns whether there was anything to store.
async fn store(
    manager: &Arc<ManagerInner>,
    group: &GroupId,
    loaded_partitions: Vec<Arc<LoadedPartition>>,
    config: &ShareConfig,
) -> bool {
    let mut request = StoreWindowsRequest { group_id: group.shared().into(), windows: Vec::new() };
    let (mut waiting, mut bytes) = (Vec::new(), 0);
    for loaded in loaded_partitions {
        if bytes < STORE_BYTES_MAX
            && let Some((ticket, entry)) = loaded.begin_store(config)
        {
            bytes += entry.blocks.iter().map(|block| block.runs.len()).sum::<usize>();
            request.windows.push(entry);
            waiting.push((loaded, ticket));
        }
    }
    if waiting.is_empty() {
        return false;
    }
    let began = Instant::now();
    // Retry with the same request. Its sequence numbers make a duplicate harmless.
    let codes = loop {
        match loaded::store(manager, group, request.clone()).await {
            Ok(codes) => break codes,
            Err(error) => {
                tracing::debug!(%group, error = error.message, "cannot store a share group's state; retrying")
            }
        }
        if !waiting.iter().any(|(loaded, _)| loaded.stays_loaded(manager, config)) {
            return true;
        }
        sleep(RETRY_PAUSE).await;
    };
    for ((loaded, ticket), code) in waiting.into_iter().zip(codes) {
        if code != 0 {
            loaded.unload();
            dead_letters::reload_after_reset(manager, group, &loaded);
            continue;
        }
        loaded.end_store(ticket);
        // If writing dead letters has failed, leave the retry to the next maintenance.
        if loaded.state.lock().dead_letter_failure.is_empty() {
            dead_letters::begin(manager, group, &loaded);
        }
    }
    let mut totals = manager.totals.lock();
    totals.stores += 1;
    totals.store_time += began.elapsed();
    true
}
