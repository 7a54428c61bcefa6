//! Whether a log is being compacted or why not, and an operator's request to compact it now.

use std::time::Duration;

use thalweg_log_core::LogConfig;
use thalweg_log_core::compaction::{self, Backlog, Occasion, Plan, Wait};
use thalweg_types::{Offset, Timestamp};

use crate::error::{ReadError, RewriteError};
use crate::log::Log;

/// After a round met damage or a malformed batch. A repair, a request or a changed config ends the wait earlier.
const RETRY_WAIT_LONG: Duration = Duration::from_secs(3600);

/// After any other failure, such as a full disk.
const RETRY_WAIT: Duration = Duration::from_secs(30);

/// How far one replica is compacted.
#[derive(Debug, Clone)]
pub struct CompactionStatus {
    pub backlog: Backlog,
    pub activity: Activity,
    /// The last complete one since the dir was opened.
    pub last_round: Option<RoundReport>,
}

/// What the cleaner does with a log.
#[derive(Debug, Clone)]
pub enum Activity {
    /// The total counts dirty bytes twice, because they are mapped and then filtered.
    Running {
        done_bytes: u64,
        total_bytes: u64,
    },
    /// A round is due and waits for a thread.
    Due,
    Waiting(Wait),
    /// The cleaner is switched off, or the log is not compacted.
    Disabled,
    /// The last round failed. It is retried later.
    Failed(RewriteError),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RoundReport {
    pub ended_at: Timestamp,
    pub duration: Duration,
    /// Of the segments that the round covered.
    pub bytes_before: u64,
    pub bytes_after: u64,
    /// Records without a key, written before the topic was compacted. They are kept.
    pub keyless_count: u64,
}

/// What the cleaner remembers about one log. None of it is stored.
#[derive(Debug, Default)]
pub(crate) struct Cleaning {
    requested_to: Offset,
    /// Done and total bytes of the running round.
    pub(super) progress: Option<(u64, u64)>,
    pub(super) last_round: Option<RoundReport>,
    failure: Option<Box<Failure>>,
}

#[derive(Debug)]
struct Failure {
    error: RewriteError,
    retry_ns: u64,
    /// The log's config and start at the time. A change of either may have removed the cause.
    circumstances: (LogConfig, Offset),
}

impl Log {
    /// `None` if the log's policy does not include `compact`. Does not wait for the disk. The caller must not hold a lock that
    /// [`LogObserver::erase_limit`](crate::LogObserver::erase_limit) takes.
    pub fn compaction_status(&self) -> Option<CompactionStatus> {
        if !self.is_compacted() {
            return None;
        }
        let planned = self.plan_round();
        let backlog = self.inspect(Backlog::of);
        let Cleaning { progress, last_round, .. } = *self.cleaning.lock();
        let activity = match progress {
            Some((done_bytes, total_bytes)) => {
                Activity::Running { done_bytes: done_bytes.min(total_bytes), total_bytes }
            }
            None => planned.err().unwrap_or(Activity::Due),
        };
        Some(CompactionStatus { backlog, activity, last_round })
    }

    /// Has everything that is stable now compacted, including the active segment and whatever the dirty ratio. `min.compaction.lag.ms`
    /// still holds. Returns the offset that [`Backlog::dirty_start`] will reach. A restart forgets the request.
    pub fn request_compaction(&self) -> Offset {
        let requested_to = self.offsets().last_stable();
        self.cleaning.lock().requested_to = requested_to;
        self.retry_compaction();
        requested_to
    }

    /// Ends the wait after a failed round.
    pub(crate) fn retry_compaction(&self) {
        self.cleaning.lock().failure = None;
        self.shared.background.wake();
    }

    pub(super) fn is_compaction_requested(&self) -> bool {
        let requested_to = self.cleaning.lock().requested_to;
        requested_to > self.compaction().clean_end.max(self.offsets().log_start())
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.inspect(|core| core.config().cleanup_policy.compact) && !self.is_deleted()
    }

    pub(super) fn is_internal(&self) -> bool {
        self.topic_partition().topic.is_internal()
    }

    pub(super) fn plan_round(&self) -> Result<Plan, Activity> {
        let occasion = self.occasion()?;
        self.inspect(|core| compaction::plan(core, &occasion)).map_err(Activity::Waiting)
    }

    /// Fails if the cleaner must leave the log alone.
    pub(super) fn occasion(&self) -> Result<Occasion, Activity> {
        self.check_enabled()?;
        let erase_below = Some(self.shared.observer.erase_limit(self));
        let (circumstances, now_ns) = (self.circumstances(), self.shared.clock.monotonic_ns());
        let mut cleaning = self.cleaning.lock();
        cleaning.failure.take_if(|it| now_ns >= it.retry_ns || it.circumstances != circumstances);
        if let Some(failure) = &cleaning.failure {
            return Err(Activity::Failed(failure.error.clone()));
        }
        Ok(Occasion {
            now: self.shared.clock.agreed(),
            requested_to: cleaning.requested_to,
            erase_below,
        })
    }

    pub(super) fn check_enabled(&self) -> Result<(), Activity> {
        let is_enabled = self.shared.cleaner.lock().threads > 0;
        if is_enabled && self.is_compacted() { Ok(()) } else { Err(Activity::Disabled) }
    }

    pub(super) fn note_failure(&self, error: RewriteError) {
        let wait = match &error {
            RewriteError::Interrupted => return,
            RewriteError::Read(damage @ ReadError::Corrupt { .. }) => {
                self.shared.open_files.damages.met(damage);
                RETRY_WAIT_LONG
            }
            RewriteError::Batch { .. } | RewriteError::Panicked(_) => RETRY_WAIT_LONG,
            _ => RETRY_WAIT,
        };
        tracing::warn!(
            partition = %self.topic_partition(), %error, retry_in_s = wait.as_secs(),
            "cannot compact the log; will retry"
        );
        let retry_ns = self.shared.clock.monotonic_ns() + wait.as_nanos() as u64;
        let failure = Failure { error, retry_ns, circumstances: self.circumstances() };
        self.cleaning.lock().failure = Some(Box::new(failure));
    }

    fn circumstances(&self) -> (LogConfig, Offset) {
        self.inspect(|core| (core.config().clone(), core.offsets().log_start()))
    }
}
