//! The trace of slow acknowledgements and flushes (`thalweg.trace.slow.ms`).
//!
//! While it is on, each appended batch has a [`Timeline`]. A task logs the slowest acknowledgement and the slowest flush of each second, so
//! the log stays small and no producer waits for it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use thalweg_storage::TimedFlush;
use thalweg_types::{ErrorCode, NodeId, Offset, TopicPartition};
use tokio::sync::Notify;

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct SlowTrace {
    /// `None` while the trace is off.
    threshold: ArcSwapOption<Duration>,
    acknowledgements: Mutex<Option<Slowest<Acknowledgement>>>,
    flushes: Mutex<Option<Slowest<TimedFlush>>>,
    found: Notify,
}

/// The stages that one batch has reached, in order, each with the time since the broker began to check the batch.
#[derive(Debug)]
pub(crate) struct Timeline {
    partition: TopicPartition,
    bytes: usize,
    begun: Instant,
    stages: Mutex<Vec<(Stage, Duration)>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Validated, and recompressed if necessary.
    Checked,
    /// The batch got room in the journal and was appended.
    Appended,
    /// Handed to this follower's connection.
    Sent(NodeId),
    /// On this broker.
    Flushed,
    /// This follower has reported it durable.
    Replicated(NodeId),
    /// The partition has allowed the acknowledgement.
    Released,
}

#[derive(Debug)]
struct Acknowledgement {
    timeline: Arc<Timeline>,
    offset: Offset,
    code: ErrorCode,
}

/// The slowest of `count` slow things.
#[derive(Debug, PartialEq, Eq)]
struct Slowest<T> {
    took: Duration,
    it: T,
    count: u64,
}

impl SlowTrace {
    pub(crate) fn configure(&self, threshold_ms: Option<u64>) {
        self.threshold.store(threshold_ms.map(Duration::from_millis).map(Arc::new));
    }

    /// `None` while the trace is off.
    pub(crate) fn begin(&self, partition: &TopicPartition, bytes: usize) -> Option<Arc<Timeline>> {
        self.threshold.load().is_some().then(|| {
            let partition = partition.clone();
            Arc::new(Timeline { partition, bytes, begun: Instant::now(), stages: Mutex::default() })
        })
    }

    /// The producer of the batch at `offset` is about to get this code.
    pub(crate) fn end(&self, timeline: Arc<Timeline>, offset: Offset, code: ErrorCode) {
        let took = timeline.begun.elapsed();
        self.offer(&self.acknowledgements, took, Acknowledgement { timeline, offset, code });
    }

    pub(crate) fn flushed(&self, flush: TimedFlush) {
        self.offer(&self.flushes, flush.took, flush);
    }

    fn offer<T>(&self, slowest: &Mutex<Option<Slowest<T>>>, took: Duration, it: T) {
        if self.threshold.load().as_deref().is_none_or(|threshold| took < *threshold) {
            return;
        }
        match &mut *slowest.lock() {
            Some(slowest) if slowest.took >= took => slowest.count += 1,
            Some(slowest) => *slowest = Slowest { took, it, count: slowest.count + 1 },
            none => *none = Some(Slowest { took, it, count: 1 }),
        }
        self.found.notify_one();
    }

    pub(crate) async fn log_forever(self: Arc<Self>) {
        loop {
            self.found.notified().await;
            tokio::time::sleep(INTERVAL).await;
            self.log();
        }
    }

    fn log(&self) {
        let acknowledgement = self.acknowledgements.lock().take();
        if let Some(Slowest { took, it: Acknowledgement { timeline, offset, code }, count }) =
            acknowledgement
        {
            tracing::warn!(
                partition = %timeline.partition, %offset, bytes = timeline.bytes, ms = ms(took),
                stages = timeline.describe(), code = code.name(), slowest_of = count,
                "slow acknowledgement"
            );
        }
        let flush = self.flushes.lock().take();
        if let Some(Slowest { took, it: TimedFlush { bytes, beside_segment_writes, .. }, count }) =
            flush
        {
            tracing::warn!(
                bytes,
                ms = ms(took),
                beside_segment_writes,
                slowest_of = count,
                "slow journal flush"
            );
        }
    }
}

impl Timeline {
    /// Only the first time counts.
    pub(crate) fn reach(&self, stage: Stage) {
        let mut stages = self.stages.lock();
        if stages.iter().all(|(reached, _)| *reached != stage) {
            stages.push((stage, self.begun.elapsed()));
        }
    }

    fn describe(&self) -> String {
        let describe = |&(stage, after): &(Stage, Duration)| match (stage, ms(after)) {
            (Stage::Checked, ms) => format!("checked {ms}"),
            (Stage::Appended, ms) => format!("appended {ms}"),
            (Stage::Sent(node), ms) => format!("sent({node}) {ms}"),
            (Stage::Flushed, ms) => format!("flushed {ms}"),
            (Stage::Replicated(node), ms) => format!("replicated({node}) {ms}"),
            (Stage::Released, ms) => format!("released {ms}"),
        };
        self.stages.lock().iter().map(describe).collect::<Vec<_>>().join(", ")
    }
}

/// With two decimals.
fn ms(time: Duration) -> f64 {
    (time.as_micros() / 10) as f64 / 100.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flush(ms: u64) -> TimedFlush {
        TimedFlush { took: Duration::from_millis(ms), bytes: ms, beside_segment_writes: false }
    }

    #[test]
    fn the_slowest_is_kept_and_all_from_the_threshold_on_are_counted() {
        let trace = SlowTrace::default();
        trace.flushed(flush(1_000));
        trace.configure(Some(5));
        [4, 5, 9, 7].map(flush).into_iter().for_each(|flush| trace.flushed(flush));
        trace.configure(None);
        trace.flushed(flush(1_000));
        assert_eq!(
            *trace.flushes.lock(),
            Some(Slowest { took: flush(9).took, it: flush(9), count: 3 })
        );
    }
}
