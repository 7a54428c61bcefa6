//! The scrubber: reads all segments again and again, to find damage while other replicas can still repair it.
//!
//! Each step reads one segment. First come segments in which a reader met damage, then logs that an operator asked for, and last the
//! routine pass, which alone has a rate limit. The scrubber only reports: see [`Log::damaged_ranges`] and [`LogDir::begin_repair`].

mod progress;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::{Offset, Timestamp, TopicIdPartition};

use crate::dir::{Inner, LogDir, Shared, Throttle};
use crate::error::{ReadError, RewriteError, StorageError};
use crate::layout;
use crate::log::Log;
use crate::segment::{Reader, Source};
use progress::Progress;

/// Between two looks for work.
const PAUSE: Duration = Duration::from_millis(500);

/// After a start, replicas catch up and need the disk. The routine pass waits this long, or its interval if that is shorter.
const START_DELAY_MS: i64 = 600_000;

/// The routine pass. With the default there is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ScrubConfig {
    /// From the start of one pass to the start of the next.
    pub interval_ms: i64,
    /// 0 switches the routine pass off.
    pub bytes_per_second: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScrubStatus {
    /// Since the dir was opened.
    pub read_bytes: u64,
    /// When the last routine pass was completed.
    pub completed_at: Option<Timestamp>,
}

#[derive(Debug, Default)]
pub(crate) struct Scrubber {
    config: Mutex<ScrubConfig>,
    /// The offsets that remain of operators' requests.
    requests: Mutex<BTreeMap<TopicIdPartition, Range<Offset>>>,
    /// Held during a step. `None` before the first.
    progress: Mutex<Option<Progress>>,
    completed_at: Mutex<Option<Timestamp>>,
    read_bytes: AtomicU64,
}

impl LogDir {
    pub fn configure_scrubber(&self, config: ScrubConfig) {
        *self.inner.shared.scrubber.config.lock() = config;
    }

    pub fn scrub_status(&self) -> ScrubStatus {
        let scrubber = &self.inner.shared.scrubber;
        ScrubStatus {
            read_bytes: scrubber.read_bytes.load(Ordering::Relaxed),
            completed_at: *scrubber.completed_at.lock(),
        }
    }

    /// Reads one segment if any is due, as the scrubber's thread does. Returns whether there may be more to do.
    pub fn step_scrub(&self) -> bool {
        self.inner.step_scrub()
    }
}

impl Log {
    /// Has the whole log read now, without a rate limit. A restart forgets the request.
    pub fn request_scrub(&self) {
        let offsets = Offset::ZERO..self.offsets().log_end();
        self.shared.scrubber.requests.lock().insert(self.id(), offsets);
        self.shared.background.wake();
    }

    /// The size of the segments that a requested scrub has yet to read. `None` if no request is open.
    pub fn unscrubbed_bytes(&self) -> Option<u64> {
        let offsets = self.shared.scrubber.requests.lock().get(&self.id())?.clone();
        self.inspect(|core| {
            let left = core
                .segments()
                .iter()
                .filter(|it| it.next_offset > offsets.start && it.base_offset < offsets.end);
            Some(left.map(|segment| segment.size_bytes).sum())
        })
    }
}

impl Inner {
    pub(crate) fn scrub_forever(&self) {
        loop {
            let wake_count = self.shared.background.wake_count();
            if self.shared.is_stopping() || self.shared.check_health().is_err() {
                return;
            }
            if !self.step_scrub() {
                self.shared.background.sleep(wake_count, PAUSE);
            }
        }
    }

    fn step_scrub(&self) -> bool {
        let (shared, scrubber) = (&self.shared, &self.shared.scrubber);
        let mut progress = scrubber.progress.lock();
        let progress = progress.get_or_insert_with(|| Progress::load(shared));
        let unchecked = shared.open_files.damages.unchecked.lock().first().cloned();
        let request =
            scrubber.requests.lock().first_key_value().map(|(id, left)| (*id, left.clone()));
        let outcome = match (unchecked, request) {
            (Some(path), _) => self.scrub_file(&path).map(|()| true),
            (None, Some((id, offsets))) => self.scrub_requested(id, &offsets).map(|()| true),
            (None, None) => self.continue_pass(progress),
        };
        *scrubber.completed_at.lock() = progress.completed_at;
        progress.save_if_due(shared);
        // An interrupted step is repeated after a pause.
        outcome.unwrap_or(false)
    }

    fn scrub_file(&self, path: &Path) -> Result<(), RewriteError> {
        let log =
            self.logs.read().values().find(|log| path.parent() == Some(log.folder())).cloned();
        let base_offset =
            path.file_name().and_then(|name| layout::parse_file_name(name.to_str()?, "log"));
        let mut scrubbed = None;
        if let Some((log, base_offset)) = log.zip(base_offset) {
            self.write_out(&[log.id()])?;
            let offsets = base_offset..Offset(base_offset.0.saturating_add(1));
            scrubbed = scrub_first(&log, offsets, Throttle::unlimited(&self.shared))?;
        }
        let damages = &self.shared.open_files.damages;
        if scrubbed.is_none_or(|scrubbed| Some(scrubbed.start) != base_offset) {
            // The reader had a segment that is gone by now.
            damages.forget(path);
        }
        damages.unchecked.lock().remove(path);
        Ok(())
    }

    fn scrub_requested(
        &self,
        id: TopicIdPartition,
        offsets: &Range<Offset>,
    ) -> Result<(), RewriteError> {
        let requests = &self.shared.scrubber.requests;
        let log = self.logs.read().get(&id).cloned();
        let mut scrubbed = None;
        if let Some(log) = log.filter(|_| !offsets.is_empty()) {
            if log.sources(Offset(offsets.end.0 - 1)..offsets.end).is_empty() {
                let ids: Vec<_> = requests.lock().keys().copied().collect();
                self.write_out(&ids)?;
            }
            scrubbed = scrub_first(&log, offsets.clone(), Throttle::unlimited(&self.shared))?;
        }
        let mut requests = requests.lock();
        // A new request may have replaced this one.
        if requests.get(&id) == Some(offsets) {
            requests.remove(&id);
            requests.extend(scrubbed.map(|scrubbed| (id, scrubbed.end..offsets.end)));
        }
        Ok(())
    }

    /// Brings the newest batches of these logs into their segments. On a full disk the older ones can still be read.
    fn write_out(&self, ids: &[TopicIdPartition]) -> Result<(), RewriteError> {
        match self.checkpoint_logs(ids) {
            Ok(()) | Err(StorageError::NoSpace) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn continue_pass(&self, progress: &mut Progress) -> Result<bool, RewriteError> {
        let (config, now) = (*self.shared.scrubber.config.lock(), self.shared.clock.now());
        // A clock that was set back must not postpone the pass.
        let has_passed = |since: Timestamp, ms: i64| !(0..ms).contains(&now.ms_since(since));
        if config.bytes_per_second == 0
            || !has_passed(progress.loaded_at, START_DELAY_MS.min(config.interval_ms))
        {
            return Ok(false);
        }
        if progress.next.is_none() && has_passed(progress.began_at, config.interval_ms) {
            progress.began_at = now;
            progress.next = self.logs.read().keys().next().map(|id| (*id, Offset::ZERO));
        }
        let Some((id, from)) = progress.next else { return Ok(false) };
        let log = self.logs.read().get(&id).cloned();
        // A log can grow faster than the scrubber reads. Segments begun meanwhile wait for the next pass.
        let scrub = |log: Arc<Log>| {
            let end = *progress.log_end.get_or_insert_with(|| log.offsets().log_end());
            scrub_first(&log, from..end, routine_throttle(&self.shared))
        };
        if let Some(scrubbed) = log.map_or(Ok(None), scrub)? {
            progress.next = Some((id, scrubbed.end));
            return Ok(true);
        }
        let next = self.logs.read().range(id..).map(|(id, _)| *id).find(|other| *other != id);
        (progress.next, progress.log_end) = (next.map(|id| (id, Offset::ZERO)), None);
        if next.is_none() {
            progress.completed_at = Some(now);
        }
        Ok(next.is_some())
    }
}

/// Gives way to urgent work, because one segment can take minutes at the routine rate.
fn routine_throttle(shared: &Arc<Shared>) -> Throttle {
    let watched = Arc::clone(shared);
    Throttle::new(shared, move || {
        let has_unchecked = !watched.open_files.damages.unchecked.lock().is_empty();
        let has_requests = !watched.scrubber.requests.lock().is_empty();
        let rate = watched.scrubber.config.lock().bytes_per_second;
        (rate > 0 && !has_unchecked && !has_requests).then_some(rate)
    })
}

/// Reads the first segment that overlaps `offsets`, and returns the offsets of that segment.
fn scrub_first(
    log: &Log,
    offsets: Range<Offset>,
    mut throttle: Throttle,
) -> Result<Option<Range<Offset>>, RewriteError> {
    let Some(source) = log.sources(offsets).into_iter().next() else { return Ok(None) };
    let outcome = scrub(log, &source, &mut throttle);
    // A pass opens every file, and would otherwise crowd out those that readers use.
    source.segment.close_log_file();
    match outcome {
        // One file that cannot be opened must not keep the scrubber from all others.
        Err(RewriteError::Read(error)) => tracing::error!(%error, "cannot scrub a segment"),
        outcome => outcome?,
    }
    Ok(Some(source.facts.base_offset..source.facts.next_offset))
}

fn scrub(log: &Log, source: &Source, throttle: &mut Throttle) -> Result<(), RewriteError> {
    let (mut reader, mut damaged) = (Reader::new(source), Vec::new());
    let (mut has_transactions, settled_to) = (false, log.compaction().settled_to());
    loop {
        match reader.next(throttle) {
            Ok(Some((header, batch))) => {
                has_transactions |=
                    header.attributes.is_transactional() && header.base_offset >= settled_to;
                log.shared.scrubber.read_bytes.fetch_add(batch.len() as u64, Ordering::Relaxed);
            }
            Ok(None) => break,
            Err(RewriteError::Read(ReadError::Corrupt { reason, .. })) => {
                damaged.push(reader.skip_damage(reason, throttle)?);
            }
            Err(error) => return Err(error),
        }
    }
    let is_whole = damaged.is_empty();
    log.report_damage(source, damaged);
    // While the batches are whole, the index of their aborts can still be rebuilt.
    if is_whole && (has_transactions || source.segment.is_sealed()) {
        log.check_aborts(&source.segment)?;
    }
    Ok(())
}
