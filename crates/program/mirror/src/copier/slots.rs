//! The partitions of one worker. Each is compared with the other side before it is copied, and again after any error or change of leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_mirror_core::follow::is_overdue;
use thalweg_mirror_core::survey::Pair;
use thalweg_types::{Timestamp, TopicPartition};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::Copier;
use crate::Error;

/// After a failure, doubled each time. So of two copiers that compete for a partition, one soon leaves it to the other.
const PAUSE_FIRST: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// A partition that has been failing for this long is reported. A change of leader takes less.
const FAILING_REPORTED_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) pair: Pair,
    /// Of the side that the records come from.
    pub(super) tombstone_life_ms: Option<i64>,
    pub(super) current_at: Timestamp,
    pub(super) keeps_history: bool,
    /// Of the source's topic.
    pub(super) message_bytes_max: usize,
    pub(super) fetch_bytes_max: u32,
}

pub(super) struct Slots<S> {
    pub(super) copier: Arc<Copier>,
    name: String,
    jobs: watch::Receiver<Vec<Job>>,
    pub(super) all: BTreeMap<TopicPartition, Slot<S>>,
}

pub(super) struct Slot<S> {
    pub(super) job: Job,
    /// `None` until the two logs have been compared.
    pub(super) state: Option<S>,
    /// `None` once it has halted.
    retry_at: Option<Instant>,
    pause: Duration,
    failing: Option<(Instant, Error)>,
}

impl<S> Slots<S> {
    pub(super) fn new(copier: Arc<Copier>, name: String, jobs: watch::Receiver<Vec<Job>>) -> Self {
        Self { copier, name, jobs, all: BTreeMap::new() }
    }

    /// Takes the latest jobs, and publishes the problems. If no partition is being copied, it first waits a little for new jobs.
    pub(super) async fn update(&mut self) {
        let is_idle = self.all.values().all(|slot| slot.state.is_none());
        let has_changed = match is_idle {
            true => timeout(PAUSE_FIRST, self.jobs.changed()).await.is_ok(),
            false => self.jobs.has_changed().unwrap_or(false),
        };
        if has_changed {
            let (jobs, mut before) =
                (self.jobs.borrow_and_update().clone(), std::mem::take(&mut self.all));
            for job in jobs {
                let slot = match before.remove(&job.pair.at) {
                    Some(slot) if slot.job.pair == job.pair => Slot {
                        job: Job { current_at: job.current_at.max(slot.job.current_at), ..job },
                        ..slot
                    },
                    // A pause stands, because a request to the source may still be on its way.
                    old => Slot {
                        job,
                        state: None,
                        retry_at: old.and_then(|old| old.retry_at).or_else(|| Some(Instant::now())),
                        pause: PAUSE_FIRST,
                        failing: None,
                    },
                };
                self.all.insert(slot.job.pair.at.clone(), slot);
            }
        }
        let failing = self.all.iter().filter_map(|(at, slot)| {
            let (since, error) = slot.failing.as_ref()?;
            (error.is_final || since.elapsed() >= FAILING_REPORTED_AFTER)
                .then(|| format!("cannot copy {at}: {error}"))
        });
        self.copier.problems.set(&self.name, failing);
    }

    /// The partitions that are due for a comparison.
    pub(super) fn unchecked(&self) -> Vec<Pair> {
        let is_due = |slot: &&Slot<S>| {
            slot.state.is_none() && slot.retry_at.is_some_and(|at| at <= Instant::now())
        };
        self.all.values().filter(is_due).map(|slot| slot.job.pair.clone()).collect()
    }

    pub(super) fn get(&mut self, pair: &Pair) -> &mut Slot<S> {
        self.all.get_mut(&pair.at).expect("slots change only in `update`")
    }

    /// Halts the partition if the error asks for that. Otherwise it is compared again, after at least `pause_min`.
    pub(super) async fn fail(&mut self, pair: &Pair, error: Error, pause_min: Duration) {
        let halted = self.copier.clusters.halt_for(pair, &error).await;
        if !error.is_final || error.halt.is_some() {
            self.copier.resurvey.notify_one();
        }
        let slot = self.get(pair);
        slot.state = None;
        if matches!(halted, Ok(true)) {
            (slot.retry_at, slot.failing) = (None, None);
            return;
        }
        slot.retry_at = Some(Instant::now() + slot.pause.max(pause_min));
        slot.pause = (slot.pause * 2).min(PAUSE_MAX);
        let since = slot.failing.as_ref().map_or_else(Instant::now, |(since, _)| *since);
        slot.failing = Some((since, halted.err().unwrap_or(error)));
    }
}

impl<S> Slot<S> {
    pub(super) fn succeed(&mut self) {
        (self.pause, self.failing) = (PAUSE_FIRST, None);
    }

    pub(super) fn forget_failure(&mut self) {
        self.failing = None;
    }

    /// Another copier has appended first, which is no problem.
    pub(super) fn give_way(&mut self) {
        (self.state, self.failing) = (None, None);
        self.retry_at = Some(Instant::now() + PAUSE_MAX);
    }

    pub(super) fn is_overdue(&self, now: Timestamp) -> bool {
        is_overdue(self.job.tombstone_life_ms, self.job.current_at, now)
    }
}
