//! The task of one group at one leader: it stores the group's windows, and looks after those that nobody calls.
//!
//! It has one store under way. Changes that come meanwhile share the next one, whatever their partition.

use std::sync::Arc;
use std::time::Duration;

use thalweg_kafka::messages::StoreWindowsRequest;
use thalweg_share_core::ShareConfig;
use thalweg_types::GroupId;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::live::{self, Live};
use super::{Group, Shared, letters};

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const IDLE_MS_MAX: u64 = 300_000;

/// A store takes no further window beyond this size.
const STORE_BYTES_MAX: usize = 4 << 20;

pub(super) async fn keep(shared: Arc<Shared>, group: GroupId, wanted: Arc<Notify>) {
    let mut sweep_at = Instant::now() + SWEEP_INTERVAL;
    loop {
        let config = shared.host.config(&group);
        let lives: Vec<_> =
            shared.groups.lock().get(&group).into_iter().flat_map(Group::lives).collect();
        if Instant::now() >= sweep_at {
            sweep_at = Instant::now() + SWEEP_INTERVAL;
            lives.iter().for_each(|live| sweep(&shared, &group, live, &config));
            if !remove_lost(&shared, &group) {
                return;
            }
        }
        if !store(&shared, &group, lives, &config).await {
            let _ = timeout_at(sweep_at, wanted.notified()).await;
        }
    }
}

/// Stores what time and retention have changed, and drops an idle window.
fn sweep(shared: &Arc<Shared>, group: &GroupId, live: &Arc<Live>, config: &ShareConfig) {
    let Ok(view) = live.view(shared, config) else { return };
    let (has_changes, is_idle) = live.with(shared, config, |state, now| {
        state.window.follow_log_start(view.start);
        let figures = state.window.figures();
        (
            state.window.has_changes(),
            figures.held + figures.dying == 0 && now.moment.ms_since(state.used_at) > IDLE_MS_MAX,
        )
    });
    if has_changes {
        live.store();
    } else if is_idle {
        live.lose();
    }
    letters::begin(shared, group, live);
}

/// Returns whether the group has windows left. If not, it is gone, and the next call starts another keeper.
fn remove_lost(shared: &Shared, id: &GroupId) -> bool {
    let mut groups = shared.groups.lock();
    let Some(group) = groups.get_mut(id) else { return false };
    group.slots.retain(|_, slot| {
        Arc::strong_count(slot) > 1 || slot.get().is_some_and(|live| !live.is_lost())
    });
    !group.slots.is_empty() || groups.remove(id).is_none()
}

/// Returns whether there was anything to store.
async fn store(
    shared: &Arc<Shared>,
    group: &GroupId,
    lives: Vec<Arc<Live>>,
    config: &ShareConfig,
) -> bool {
    let mut request = StoreWindowsRequest { group_id: group.shared().into(), windows: Vec::new() };
    let (mut waiting, mut bytes) = (Vec::new(), 0);
    for live in lives {
        if bytes < STORE_BYTES_MAX
            && let Some((ticket, window)) = live.begin_store(config)
        {
            bytes += window.blocks.iter().map(|block| block.runs.len()).sum::<usize>();
            request.windows.push(window);
            waiting.push((live, ticket));
        }
    }
    if waiting.is_empty() {
        return false;
    }
    let began = Instant::now();
    // The same request again: its sequence numbers make a repetition harmless.
    let codes = loop {
        match live::store(shared, group, request.clone()).await {
            Ok(codes) => break codes,
            Err(refusal) => {
                tracing::debug!(%group, error = refusal.message, "cannot store a share group's windows; retrying")
            }
        }
        if waiting.iter().all(|(live, _)| live.view(shared, config).is_err()) {
            return true;
        }
        sleep(RETRY_PAUSE).await;
    };
    for ((live, ticket), code) in waiting.into_iter().zip(codes) {
        if code != 0 {
            live.lose();
            letters::outlast_reset(shared, group, &live);
            continue;
        }
        live.end_store(ticket);
        // After a failure, the next sweep tries again.
        if live.state.lock().letter_failure.is_empty() {
            letters::begin(shared, group, &live);
        }
    }
    let mut totals = shared.totals.lock();
    totals.stores += 1;
    totals.store_time += began.elapsed();
    true
}
