//! Tells a frozen broker from one that takes long over a call.
//!
//! A leader may need seconds for a share group's call, because it waits for a coordinator. So a caller that has waited for a moment *probes*
//! the broker with an empty call. The broker is *silent* from the time that this is overdue, until it answers.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_metadata_feed::Feed;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_types::NodeId;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::nodes::Nodes;
use super::reads::{ANSWER_TIME_MAX, Reads};

/// A call that has taken so long starts a probe.
const PROBE_AFTER: Duration = Duration::from_millis(200);
const PATIENCE_MIN: Duration = Duration::from_millis(500);

/// For so long, a probe gets twice the time that the last one took. Otherwise nothing would be asked of a broker that is always slow.
const SLOWNESS_REMEMBERED: Duration = Duration::from_secs(5);

/// Of one broker.
#[derive(Debug, Default)]
pub(super) struct Pulse(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Of the probe under way.
    overdue_at: Option<Instant>,
    /// When the last probe was answered, and how long it took.
    last: Option<(Instant, Duration)>,
}

impl Pulse {
    pub(super) fn is_silent(&self) -> bool {
        self.0.lock().overdue_at.is_some_and(|at| at <= Instant::now())
    }

    /// Resolves when the broker has fallen silent. Poll it while a call is under way.
    pub(super) async fn silence(self: &Arc<Self>, reads: &Reads, node: NodeId) {
        while !self.is_silent() {
            sleep(PROBE_AFTER).await;
            sleep_until(self.probe(reads, node)).await;
        }
    }

    /// Starts a probe unless one is under way, and returns when it will be overdue.
    fn probe(self: &Arc<Self>, reads: &Reads, node: NodeId) -> Instant {
        let mut state = self.0.lock();
        let last = state.last.filter(|(at, _)| at.elapsed() < SLOWNESS_REMEMBERED);
        *state.overdue_at.get_or_insert_with(|| {
            let (pulse, feed) = (Arc::clone(self), reads.feed.clone());
            let nodes = Arc::downgrade(&reads.nodes);
            reads.nodes.runtime.spawn(async move {
                let last = answer_time(&nodes, &feed, node).await.map(|it| (Instant::now(), it));
                *pulse.0.lock() = State { overdue_at: None, last };
            });
            Instant::now() + last.map_or(PATIENCE_MIN, |(_, time)| PATIENCE_MIN.max(2 * time))
        })
    }
}

/// Asks until an answer or an error comes. `None` if the broker is fenced before that.
async fn answer_time(nodes: &Weak<Nodes>, feed: &Feed, node: NodeId) -> Option<Duration> {
    while feed.with_image(|image| image.is_live(node)) {
        let (mut client, began) =
            (nodes.upgrade()?.reads(&feed.image(), node).ok()?, Instant::now());
        if timeout(ANSWER_TIME_MAX, client.share(proto::ShareRequest::default())).await.is_ok() {
            return Some(began.elapsed());
        }
    }
    None
}
