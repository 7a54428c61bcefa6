//! The waiters for a partition's positions, and how they are woken.
//!
//! There are two kinds, and neither polls. An *ack waiter* waits once for one position and receives a verdict. A *reader* is woken by any
//! change and then reads again. Nothing is woken under a partition's lock: the holder collects the waiters that are due, and wakes them
//! after releasing it.

use std::collections::VecDeque;
use std::sync::Arc;

use thalweg_types::{Acks, NodeId, Offset};
use tokio::sync::{Notify, oneshot};

use super::{Downstream, Partition};
use crate::error::AckError;
use crate::trace::{Stage, Timeline};

/// Which position must reach the end of the appended batch before its producer is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AckPosition {
    /// Flushed on this leader, or committed ([`Acks::Leader`]).
    DurableEnd,
    /// Committed on every in-sync replica (`acks=all`).
    HighWatermark,
    /// Committed, and this broker is sure that it still leads, so no other log goes further (a coordinator's check).
    Standing,
}

/// The current value of each position.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reached {
    pub(crate) durable_end: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) standing: Offset,
}

/// The result that an ack waiter receives.
pub(crate) type AckVerdict = Result<(), AckError>;

#[derive(Debug)]
struct AckWaiter {
    position: AckPosition,
    end: Offset,
    verdict: oneshot::Sender<AckVerdict>,
    timeline: Option<Arc<Timeline>>,
}

/// The producers waiting for one partition, in the order of the ends they wait for.
#[derive(Debug, Default)]
pub(crate) struct AckWaiters {
    waiting: VecDeque<AckWaiter>,
}

/// The waiters and queues to wake once the lock is released.
#[derive(Debug, Default)]
#[must_use = "dropping the due waiters unwoken loses their answers"]
pub(crate) struct Wakeups {
    acks: Vec<(oneshot::Sender<AckVerdict>, AckVerdict)>,
    /// Deletion waiters that should check again.
    deletions: Vec<oneshot::Sender<()>>,
    readers: Vec<Arc<Notify>>,
    /// Followers' streams for which the partition has a push.
    streams: Vec<Arc<dyn Downstream>>,
    /// Followers' streams for which it has a push that can be deferred.
    deferring_streams: Vec<Arc<dyn Downstream>>,
    /// The leader for which it has a handshake or a report.
    leader: Option<NodeId>,
    /// The replica waits for a cut.
    cut: bool,
    /// Its log start is to be flushed.
    log_start: bool,
}

impl AckWaiters {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn add(
        &mut self,
        position: AckPosition,
        end: Offset,
        timeline: Option<Arc<Timeline>>,
    ) -> oneshot::Receiver<AckVerdict> {
        let (verdict, receiver) = oneshot::channel();
        // New batches end last; only a duplicate waits for an older end, so the search from the back is short.
        let place =
            self.waiting.iter().rposition(|other| other.end <= end).map_or(0, |before| before + 1);
        self.waiting.insert(place, AckWaiter { position, end, verdict, timeline });
        receiver
    }

    /// The batches below `end` have reached a stage. Costs nothing while the trace is off.
    pub(crate) fn trace(&self, stage: Stage, end: impl FnOnce() -> Offset) {
        let outer = [self.waiting.front(), self.waiting.back()];
        if outer.iter().flatten().any(|waiter| waiter.timeline.is_some()) {
            let end = end();
            let reached = self.waiting.iter().take_while(|waiter| waiter.end <= end);
            reached.flat_map(|waiter| &waiter.timeline).for_each(|timeline| timeline.reach(stage));
        }
    }

    /// Releases every waiter whose position has reached its end offset.
    pub(crate) fn reached(&mut self, reached: Reached, due: &mut Wakeups) {
        let furthest = reached.durable_end.max(reached.high_watermark);
        let mut index = 0;
        while let Some(waiter) = self.waiting.get(index) {
            if waiter.end > furthest {
                break;
            }
            if waiter.end > reached.by(waiter.position) {
                index += 1;
                continue;
            }
            if let Some(waiter) = self.waiting.remove(index) {
                if let Some(timeline) = waiter.timeline {
                    timeline.reach(Stage::Released);
                }
                due.acks.push((waiter.verdict, Ok(())));
            }
        }
    }

    /// Fails the waiters that need other replicas.
    pub(crate) fn fail_replicated(&mut self, error: AckError, due: &mut Wakeups) {
        let (failed, waiting): (Vec<_>, _) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|waiter| waiter.position != AckPosition::DurableEnd);
        self.waiting = waiting.into();
        due.acks.extend(failed.into_iter().map(|waiter| (waiter.verdict, Err(error))));
    }

    /// Fails every waiter.
    pub(crate) fn fail_all(&mut self, error: AckError, due: &mut Wakeups) {
        due.acks.extend(self.waiting.drain(..).map(|waiter| (waiter.verdict, Err(error))));
    }
}

impl AckPosition {
    /// `None` for `acks=0`.
    pub(crate) fn of(acks: Acks) -> Option<Self> {
        match acks {
            Acks::None => None,
            Acks::Leader => Some(Self::DurableEnd),
            Acks::All => Some(Self::HighWatermark),
        }
    }
}

impl Reached {
    pub(crate) fn by(self, position: AckPosition) -> Offset {
        match position {
            AckPosition::DurableEnd => self.durable_end,
            AckPosition::HighWatermark => self.high_watermark,
            AckPosition::Standing => self.standing,
        }
    }
}

impl Wakeups {
    pub(crate) fn readers(&mut self, readers: &[Arc<Notify>]) {
        self.readers.extend(readers.iter().cloned());
    }

    pub(crate) fn stream(&mut self, stream: &Arc<dyn Downstream>) {
        self.streams.push(Arc::clone(stream));
    }

    pub(crate) fn deferring_stream(&mut self, stream: &Arc<dyn Downstream>) {
        self.deferring_streams.push(Arc::clone(stream));
    }

    pub(crate) fn leader(&mut self, leader: NodeId) {
        self.leader = Some(leader);
    }

    pub(crate) fn cut(&mut self) {
        self.cut = true;
    }

    pub(crate) fn log_start(&mut self) {
        self.log_start = true;
    }

    pub(crate) fn deletions(&mut self, waiters: impl Iterator<Item = oneshot::Sender<()>>) {
        self.deletions.extend(waiters);
    }

    /// Wakes everything that is due. Call without holding any lock.
    pub(super) fn wake(self, partition: &Partition) {
        let has_streams = !self.streams.is_empty() || !self.deferring_streams.is_empty();
        if self.cut || self.log_start || self.leader.is_some() || has_streams {
            self.wake_replicas(partition);
        }
        for (waiter, verdict) in self.acks {
            // The producer may have stopped waiting.
            let _ = waiter.send(verdict);
        }
        for waiter in self.deletions {
            let _ = waiter.send(());
        }
        for reader in self.readers {
            reader.notify_one();
        }
    }

    fn wake_replicas(&self, partition: &Partition) {
        // A partition that is being dropped has nothing more to send.
        let Some(itself) = partition.this.upgrade() else { return };
        for stream in &self.streams {
            stream.list(Arc::clone(&itself));
        }
        for stream in &self.deferring_streams {
            stream.defer(Arc::clone(&itself));
        }
        if let Some(leader) = self.leader {
            partition.hub.upstreams.get(leader).outbox.put(Arc::clone(&itself));
        }
        if self.log_start {
            partition.hub.log_starts.put(Arc::clone(&itself));
        }
        if self.cut {
            partition.hub.cuts.put(itself);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received(receiver: &mut oneshot::Receiver<AckVerdict>) -> Option<AckVerdict> {
        receiver.try_recv().ok()
    }

    fn reached(durable_end: i64, high_watermark: i64) -> Reached {
        let [durable_end, high_watermark] = [durable_end, high_watermark].map(Offset);
        Reached { durable_end, high_watermark, standing: high_watermark }
    }

    fn wake(due: Wakeups) {
        let fixture = crate::fixture::Fixture::stepped();
        due.wake(&fixture.partition());
    }

    #[test]
    fn each_waiter_is_told_when_its_own_position_reaches_its_end() {
        let mut waiters = AckWaiters::default();
        let mut committed = waiters.add(AckPosition::HighWatermark, Offset(5), None);
        let mut durable = waiters.add(AckPosition::DurableEnd, Offset(7), None);

        let mut due = Wakeups::default();
        waiters.reached(reached(7, 4), &mut due);
        wake(due);

        assert_eq!(received(&mut committed), None);
        assert_eq!(received(&mut durable), Some(Ok(())));

        let mut due = Wakeups::default();
        waiters.reached(reached(7, 5), &mut due);
        wake(due);
        assert_eq!(received(&mut committed), Some(Ok(())));
    }

    #[test]
    fn a_duplicate_waits_for_the_original_end_among_later_ones() {
        let mut waiters = AckWaiters::default();
        let mut later = waiters.add(AckPosition::HighWatermark, Offset(20), None);
        let mut duplicate = waiters.add(AckPosition::HighWatermark, Offset(10), None);

        let mut due = Wakeups::default();
        waiters.reached(reached(15, 15), &mut due);
        wake(due);

        assert_eq!(received(&mut duplicate), Some(Ok(())));
        assert_eq!(received(&mut later), None);
    }

    #[test]
    fn a_failure_reaches_everyone_still_waiting() {
        let mut waiters = AckWaiters::default();
        let mut waiting = waiters.add(AckPosition::HighWatermark, Offset(1), None);

        let mut due = Wakeups::default();
        waiters.fail_all(AckError::LeadershipLost, &mut due);
        wake(due);

        assert_eq!(received(&mut waiting), Some(Err(AckError::LeadershipLost)));
    }
}
