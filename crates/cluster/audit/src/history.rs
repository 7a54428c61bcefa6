//! The cluster's own history. Every broker, coordinator and gateway derives it from the metadata, and the one that has served longest writes it.
//!
//! No controller could do that: it has no way to the brokers' logs, and is absent during the worst outages. The other nodes keep each event
//! for a while. If the writer dies, its successor writes them, so the last few may be stored twice.

mod observer;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use thalweg_metadata_core::access::AUDIT_TOPIC;
use thalweg_metadata_core::{HISTORY_LEVEL, Image, Partition, THALWEG_VERSION};
use thalweg_metadata_feed::Feed;
use thalweg_types::{NodeId, Timestamp};
use tokio::time::{sleep, timeout};

use crate::event::Kind;
use crate::record::Counted;
use crate::recorder::Recorder;
use observer::Observer;

/// Between two looks, each of which visits every partition if the metadata has changed.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Longer than it takes to fence a writer that has died.
const KEPT_MS: i64 = 12_000;

/// A new cluster gets the topic only after this time, or after its first outage. By then its brokers have joined.
const NEW_MS: i64 = 60_000;

/// While the log takes no writes, the oldest events give way.
const WAITING_MAX: usize = 1_000;

/// One node's part. No I/O, and time is an argument.
#[derive(Debug)]
struct History {
    me: NodeId,
    began: Timestamp,
    observer: Observer,
    writer: Option<NodeId>,
    /// Each event that this node has not written, and since when the writer could have written it.
    waiting: VecDeque<(Counted, Option<Timestamp>)>,
}

/// Runs until it is aborted.
pub(crate) async fn keep(
    me: NodeId,
    feed: Feed,
    recorder: Recorder,
    outage: impl Fn() -> Option<BTreeSet<NodeId>>,
) {
    let mut history = History::new(me, &feed.image(), recorder.now());
    let mut changed = feed.changed();
    loop {
        drop(timeout(PAUSE_MAX, changed.changed()).await);
        let image = feed.image();
        recorder.set_keeps_history(has_history(&image) && image.topic(AUDIT_TOPIC).is_some());
        let due = history.look(&image, outage(), recorder.now());
        due.into_iter().for_each(|counted| recorder.push(counted));
        sleep(PAUSE_MIN).await;
    }
}

impl History {
    fn new(me: NodeId, image: &Image, now: Timestamp) -> Self {
        let observer = Observer::new(image, now);
        Self { me, began: now, observer, writer: writer(image), waiting: VecDeque::new() }
    }

    /// Returns the events that this node must write now.
    fn look(
        &mut self,
        image: &Image,
        outage: Option<BTreeSet<NodeId>>,
        now: Timestamp,
    ) -> Vec<Counted> {
        let is_without_quorum = outage.is_some();
        let events = self.observer.look(image, outage, now);
        if !has_history(image) {
            return Vec::new();
        }
        let before = std::mem::replace(&mut self.writer, writer(image));
        let has_written_all = before != self.writer
            && before
                .and_then(|id| image.node(id))
                .is_some_and(|it| it.is_live() || it.shutting_down_at.is_some());
        self.waiting
            .retain(|(_, since)| since.is_none_or(|at| !has_written_all && now.0 - at.0 < KEPT_MS));
        self.waiting.extend(events.into_iter().map(|event| (event, None)));
        self.waiting.drain(..self.waiting.len().saturating_sub(WAITING_MAX));
        if self.waiting.is_empty() || is_without_quorum || !self.can_write(image, now) {
            return Vec::new();
        }
        if self.writer == Some(self.me) {
            return self.waiting.drain(..).map(|(event, _)| event).collect();
        }
        self.waiting.iter_mut().for_each(|(_, since)| *since = since.or(Some(now)));
        Vec::new()
    }

    /// The topic is not created during a fault, when it would get too few replicas.
    fn can_write(&self, image: &Image, now: Timestamp) -> bool {
        if let Some(topic) = image.topic(AUDIT_TOPIC) {
            return topic.partitions.values().all(Partition::takes_writes);
        }
        let has_outage = || self.waiting.iter().any(|(it, _)| it.event.is(Kind::Outage));
        self.observer.is_calm() && (now.0 - self.began.0 >= NEW_MS || has_outage())
    }
}

/// Nodes of release 0.6.0 keep no history, so it waits until none of them can be chosen to write it.
fn has_history(image: &Image) -> bool {
    image.feature_level(THALWEG_VERSION) >= HISTORY_LEVEL
}

fn writer(image: &Image) -> Option<NodeId> {
    let live = image.nodes().filter(|node| node.is_live());
    live.min_by_key(|node| (node.degraded.is_some(), node.broker_epoch)).map(|node| node.id)
}
