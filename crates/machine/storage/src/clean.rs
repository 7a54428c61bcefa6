//! The cleaner: which logs of a dir are compacted when, and by which thread.
//!
//! `log-core` has the rules, and [`round`] applies them to one log. Internal topics have their own thread, so that a long round on
//! another log cannot let them grow: coordinators replay them at every takeover.

mod round;
mod status;

use std::cmp::Reverse;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use thalweg_env::fs::{self, BLOCK_BYTES};
use thalweg_log_core::compaction::{self, MapLimits};
use thalweg_types::Offset;

use crate::dir::{Inner, LogDir};
use crate::layout;
use crate::log::Log;
pub(crate) use status::Cleaning;
pub use status::{Activity, CompactionStatus, RoundReport};

/// More threads would only compete for the one disk.
const THREADS_MAX: usize = 16;

/// The longest pause of the thread for internal topics, and of any thread while an operator's request waits.
const PAUSE_SHORT: Duration = Duration::from_secs(1);

/// A backoff of zero must not make an idle thread spin.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Internal topics get one part in so many of the memory for offset maps.
const INTERNAL_MAP_SHARE: usize = 16;

/// A larger read or write would hold up a flush for too long.
const PIECE_BYTES_MAX: usize = 16 << 20;

/// The broker's `log.cleaner.*` configs. With the default, nothing is cleaned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanerConfig {
    /// For topics that are not internal. With 0, no log at all is cleaned.
    pub threads: usize,
    /// The pause when no log is due.
    pub backoff: Duration,
    /// For all threads together. It is capped at the size of the dir's tail, which follows the machine's memory.
    pub map: MapLimits,
    /// The size of one read or write.
    pub piece_bytes: usize,
    /// Read and written, shared evenly by `threads`. The thread for internal topics gets one more such share.
    pub bytes_per_second: u64,
}

impl LogDir {
    /// Takes over changed configs, and starts the threads that they need.
    pub fn configure_cleaner(&self, mut config: CleanerConfig) {
        let shared = &self.inner.shared;
        config.threads = config.threads.min(THREADS_MAX);
        config.map.bytes_max = (config.map.bytes_max as u64).min(shared.tail_bytes_max) as usize;
        config.piece_bytes = config.piece_bytes.clamp(BLOCK_BYTES, PIECE_BYTES_MAX);
        if std::mem::replace(&mut *shared.cleaner.lock(), config) != config {
            shared.background.wake();
        }
        for number in 0..=config.threads {
            let run = move |inner: &Inner| inner.clean_forever(number);
            if let Err(error) = self.start_thread(&format!("log-clean-{number}"), run) {
                tracing::error!(%error, "cannot start a compaction thread");
            }
        }
    }

    /// Gives every log that is due one round, as the cleaner's threads do. Returns whether one was completed.
    pub fn step_clean(&self) -> bool {
        let logs = self.inner.compacted_logs(|_| true);
        logs.iter().for_each(|log| roll_if_due(log));
        self.inner.clean(&logs)
    }
}

impl Inner {
    /// Thread 0 cleans the internal topics.
    fn clean_forever(&self, number: usize) {
        let shared = &self.shared;
        let (mut rolled_ns, mut seen_wake_count) = (0, None);
        loop {
            let (wake_count, config) = (shared.background.wake_count(), *shared.cleaner.lock());
            if shared.is_stopping() || shared.check_health().is_err() {
                return;
            }
            let logs = self.compacted_logs(|log| {
                number <= config.threads && log.is_internal() == (number == 0)
            });
            let mut pause = config.backoff.max(PAUSE_MIN);
            if number == 0 || logs.iter().any(|log| log.is_compaction_requested()) {
                pause = pause.min(PAUSE_SHORT);
            }
            // Not after every round, or a stream of overdue records would have its log rewritten without a break.
            let now_ns = shared.clock.monotonic_ns();
            let is_woken = seen_wake_count.replace(wake_count) != Some(wake_count);
            if is_woken || Duration::from_nanos(now_ns - rolled_ns) >= pause {
                logs.iter().for_each(|log| roll_if_due(log));
                rolled_ns = now_ns;
            }
            if !self.clean(&logs) {
                drop(logs);
                shared.background.sleep(wake_count, pause);
            }
        }
    }

    fn compacted_logs(&self, is_wanted: impl Fn(&Log) -> bool) -> Vec<Arc<Log>> {
        let mut logs: Vec<_> =
            self.logs.read().values().filter(|log| is_wanted(log)).cloned().collect();
        logs.retain(|log| log.is_compacted());
        logs
    }

    fn clean(&self, logs: &[Arc<Log>]) -> bool {
        let wake_count = self.shared.background.wake_count();
        let mut due: Vec<_> =
            logs.iter().filter_map(|log| Some((log.plan_round().ok()?.urgency, log))).collect();
        due.sort_by_key(|(urgency, _)| Reverse(*urgency));
        let ids: Vec<_> = due.iter().map(|(_, log)| log.id()).collect();
        let mut has_cleaned = false;
        for (index, (_, log)) in due.into_iter().enumerate() {
            // One checkpoint serves the following logs too.
            has_cleaned |= round::run(log, || Ok(self.checkpoint_logs(&ids[index..])?));
            if self.shared.background.wake_count() != wake_count {
                // A request may have made another log the most urgent.
                break;
            }
        }
        if has_cleaned {
            self.write_clean_ends();
        }
        has_cleaned
    }

    /// Kafka's `cleaner-offset-checkpoint`. Nothing reads it, so a failure does no harm.
    fn write_clean_ends(&self) {
        let _writing = self.clean_ends_file.lock();
        let (mut lines, mut count) = (String::new(), 0);
        for log in self.compacted_logs(|_| true) {
            let (name, clean_end) = (log.topic_partition(), log.compaction().clean_end);
            if clean_end > Offset::ZERO {
                let _ = writeln!(lines, "{} {} {clean_end}", name.topic, name.partition);
                count += 1;
            }
        }
        let (path, text) =
            (self.shared.path.join(layout::CLEANER_CHECKPOINT), format!("0\n{count}\n{lines}"));
        if let Err(error) = fs::replace_whole(&*self.shared.fs, &path, text.as_bytes()) {
            tracing::debug!(path = %path.display(), %error, "cannot write the clean ends");
        }
    }
}

fn roll_if_due(log: &Log) {
    let needs_roll = |occasion| log.inspect(|core| compaction::needs_roll(core, &occasion));
    if log.occasion().is_ok_and(needs_roll)
        && let Err(error) = log.roll()
    {
        log.note_failure(error.into());
    }
}

impl CleanerConfig {
    /// The share of one round.
    fn map_for(&self, log: &Log) -> MapLimits {
        let internal = self.map.bytes_max / INTERNAL_MAP_SHARE;
        let other = (self.map.bytes_max - internal) / self.threads.max(1);
        MapLimits { bytes_max: if log.is_internal() { internal } else { other }, ..self.map }
    }
}

impl Default for CleanerConfig {
    fn default() -> Self {
        Self {
            threads: 0,
            backoff: Duration::from_secs(15),
            map: MapLimits::default(),
            piece_bytes: 512 << 10,
            bytes_per_second: u64::MAX,
        }
    }
}
