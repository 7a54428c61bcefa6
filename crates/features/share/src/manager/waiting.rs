//! Fetches that wait for records. Each window wakes them one at a time, in order of arrival.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use thalweg_share_core::ShareConfig;
use thalweg_types::{GroupId, TopicIdPartition};
use tokio::time::sleep;

use super::Shared;
use super::live::Live;

/// How long a woken fetch has to come for the records, before the next one is woken too.
const PROMISE_MS: u64 = 10;

/// A window that is not live ends the wait: a call has to load it, or to learn why it cannot.
pub(super) async fn wait_for_any(
    shared: &Shared,
    group: &GroupId,
    partitions: &[TopicIdPartition],
) {
    let config = &shared.host.config(group);
    let lives: Option<Vec<_>> =
        partitions.iter().map(|at| shared.live(group, *at, config)).collect();
    let Some(lives) = lives else { return };
    let mut waits: FuturesUnordered<_> =
        lives.iter().map(|live| wait(shared, live, config)).collect();
    if waits.next().await.is_none() {
        pending().await
    }
}

async fn wait(shared: &Shared, live: &Live, config: &ShareConfig) {
    let _front = live.line.lock().await;
    loop {
        let changed = pin!(live.changed.notified());
        let Ok(view) = live.view(shared, config) else { return };
        let pause_ms = live.with(shared, config, |state, now| {
            state.used_at = now.moment;
            if !state.window.has_work(view.end, config) {
                return Some(state.window.next_deadline_ms(now).unwrap_or(u64::MAX));
            }
            if now.moment < state.promised_until {
                return Some(state.promised_until.ms_since(now.moment));
            }
            state.promised_until = now.moment.saturating_add_ms(PROMISE_MS);
            None
        });
        let Some(pause_ms) = pause_ms else { return };
        tokio::select! {
            biased;
            () = changed => {}
            () = shared.host.await_records(live.at, view.end, config.isolation) => {}
            () = sleep(Duration::from_millis(pause_ms)) => {}
        }
    }
}
