//! Tracks whether this controller is in contact with its quorum. Without contact, its metadata goes stale unnoticed.
//!
//! The controller keeps serving watchers for a while, because an election takes time. After that it ends their streams, so that they move
//! to another controller.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use thalweg_raft::{Leadership, Quorum};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Longer than an election takes, even on a busy machine.
const ALONE_TIME_MAX: Duration = Duration::from_secs(5);

/// How often to check that a majority still follows, or that the leader is still heard from.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Publishes in `in_touch` whether the quorum has had a confirmed leader within [`ALONE_TIME_MAX`]. Ends when the quorum member stops or
/// all receivers are dropped.
pub(crate) async fn observe(quorum: Weak<Quorum>, in_touch: watch::Sender<bool>) {
    let Some(mut leadership) = quorum.upgrade().map(|quorum| quorum.leadership()) else { return };
    let mut alone_since = None;
    let mut silent = SilentMembers::default();
    loop {
        if let Some(quorum) = quorum.upgrade() {
            silent.log_changes(&quorum);
        }
        if *leadership.borrow_and_update() == Leadership::Stopped {
            return;
        }
        let is_led = quorum.upgrade().is_some_and(|quorum| quorum.is_led());
        alone_since = if is_led { None } else { Some(alone_since.unwrap_or_else(Instant::now)) };
        let is_old = alone_since.is_some_and(|since| since.elapsed() >= ALONE_TIME_MAX);
        in_touch.send_if_modified(|published| {
            let changes = *published == is_old;
            if changes && is_old {
                tracing::warn!(
                    "controller lost contact with the quorum; redirecting metadata watchers to \
                     other controllers"
                );
            }
            *published = !is_old;
            changes
        });
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            () = sleep(CHECK_INTERVAL) => {}
            () = in_touch.closed() => return,
        }
    }
}

/// The members that do not respond to this controller while it leads. openraft's own warnings about them come ten times a second, so the default
/// log filter hides those.
#[derive(Default)]
struct SilentMembers {
    leading_since: Option<Instant>,
    ids: BTreeSet<u64>,
}

impl SilentMembers {
    fn log_changes(&mut self, quorum: &Quorum) {
        if !matches!(*quorum.leadership().borrow(), Leadership::Leading { .. }) {
            *self = Self::default();
            return;
        }
        let leading_time = self.leading_since.get_or_insert_with(Instant::now).elapsed();
        for state in quorum.describe().members {
            let (controller_id, endpoint) = (state.member.node_id, state.member.peer.endpoint);
            let is_silent = state.last_heard.unwrap_or(leading_time) >= ALONE_TIME_MAX;
            if is_silent && self.ids.insert(controller_id) {
                tracing::warn!(controller_id, endpoint, "another controller is not responding");
            } else if !is_silent && self.ids.remove(&controller_id) {
                tracing::info!(controller_id, endpoint, "another controller is responding again");
            }
        }
    }
}
