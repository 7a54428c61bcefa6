//! One round of compaction on disk: the dirty segments are mapped, then all segments up to their end are rewritten in groups.
//!
//! Damage ends a round. It is neither copied nor dropped, and no tombstone after it is erased, because the damaged batch may hold a value
//! that the tombstone deletes.

use std::ops::Range;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use thalweg_log_core::compaction::{self, Fate, Mapping, Round, Terms};
use thalweg_panics::{Critical, contain, planted};
use thalweg_record::{BatchError, BatchHeader};
use thalweg_types::{BATCH_BYTES_MAX, Offset};

use super::RoundReport;
use crate::dir::Throttle;
use crate::error::RewriteError;
use crate::log::{Aborted, Claim, Log, Rewrite};
use crate::segment::{Miss, Patience, Reader, Source};

/// Offsets whose aborts are looked up together.
const ABORTS_WINDOW: i64 = 16 << 10;

/// A round in progress.
struct Work<'a> {
    log: &'a Log,
    claim: Arc<Claim>,
    throttle: Throttle,
    report: RoundReport,
    /// The last look-up of aborts.
    aborted: (Range<Offset>, Aborted),
}

/// Runs a round if one is due, and returns whether it was completed. `checkpoint` makes the log's segments and log start durable.
pub(super) fn run(log: &Arc<Log>, checkpoint: impl Fn() -> Result<(), RewriteError>) -> bool {
    let Ok(claim) = Claim::new(log) else { return false };
    let Ok(plan) = log.plan_round() else { return false };
    let (clock, log_start) = (&log.shared.clock, log.offsets().log_start());
    let began_ns = clock.monotonic_ns();
    let durable = log.checkpointed();
    let is_durable = log_start <= durable.start && plan.dirty.end <= durable.end;
    let mut work = Work {
        log,
        claim,
        throttle: throttle(log),
        report: RoundReport::default(),
        aborted: Default::default(),
    };
    let checkpoint = || {
        let _critical = Critical::enter("a checkpoint");
        checkpoint()
    };
    // A round reads clients' records. If one of them ended the node, it would end all replicas, and again after each restart.
    let outcome = if is_durable { Ok(()) } else { checkpoint() }
        .and_then(|()| contain(|| work.clean(plan.dirty, checkpoint))?);
    let is_complete = outcome.is_ok();
    match outcome {
        Ok(()) => {
            let duration = Duration::from_nanos(clock.monotonic_ns() - began_ns);
            announce(log, RoundReport { ended_at: clock.now(), duration, ..work.report });
        }
        Err(error) => log.note_failure(error),
    }
    log.cleaning.lock().progress = None;
    is_complete
}

impl Work<'_> {
    fn clean(
        &mut self,
        dirty: Range<Offset>,
        checkpoint: impl Fn() -> Result<(), RewriteError>,
    ) -> Result<(), RewriteError> {
        planted("a round of compaction");
        let (log, shared, durable) = (self.log, &self.log.shared, self.log.checkpointed());
        let dirty_sources = log.sources(dirty.clone());
        let total_bytes =
            bytes_of(&dirty_sources) + bytes_of(&log.sources(Offset::ZERO..dirty.end));
        log.cleaning.lock().progress = Some((0, total_bytes));

        let limits = shared.cleaner.lock().map_for(log);
        let mut mapping = Mapping::new(dirty.start, limits, shared.random.next_u128());
        let (mut end, mut mapped) = (durable.end, Ok(true));
        for source in dirty_sources {
            mapped = self.map(&mut mapping, &source);
            match mapped {
                Ok(true) => continue,
                Ok(false) => {}
                // The segments before this one can still be cleaned.
                Err(RewriteError::Read(_) | RewriteError::Batch { .. })
                    if source.facts.base_offset > dirty.start =>
                {
                    end = source.facts.base_offset;
                }
                Err(error) => return Err(error),
            }
            break;
        }

        let producers = log.producers_before(mapping.batch_end())?;
        let terms =
            Terms { now: shared.clock.agreed(), log_start: durable.start, producers: &producers };
        // A copy, because sorting the map takes too long for the log's lock.
        let mut round = mapping.into_round(&log.inspect(Clone::clone), terms);
        if round.cleaned_end() > log.offsets().recovery_point().max(durable.end) {
            checkpoint()?;
        }
        self.rewrite_groups(&mut round, end)?;
        let filtered_to = if mapped.is_ok() { round.end() } else { end };
        self.claim.store(|state| round.state_after(state, filtered_to))?;
        self.report.keyless_count = round.keyless_count();
        mapped.map(drop)
    }

    /// Returns false if the map is full.
    fn map(&mut self, mapping: &mut Mapping, source: &Source) -> Result<bool, RewriteError> {
        let mut reader = Reader::new(source);
        while let Some((header, batch)) = reader.next(&mut self.throttle)? {
            let is_dirty = header.next_offset() > mapping.end();
            if is_dirty
                && !mapping
                    .add(batch, self.is_aborted(&header, source)?)
                    .map_err(batch_error(&header))?
            {
                return Ok(false);
            }
            self.advance(batch.len() as u64);
        }
        Ok(true)
    }

    /// Rewrites the segments that begin below both `end` and the end of the round.
    fn rewrite_groups(&mut self, round: &mut Round, end: Offset) -> Result<(), RewriteError> {
        let (log, mut from, end) = (self.log, Offset::ZERO, end.min(round.end()));
        loop {
            // Looked up for each group, because retention may delete segments meanwhile.
            let mut group = log.sources(from..end);
            // Until that is durable, a crash could bring them back uncleaned, with values whose tombstones this round erases (K4).
            let start = group.first().map_or(end, |first| first.facts.base_offset);
            if start > from.max(log.checkpointed().start) {
                return Err(RewriteError::Interrupted);
            }
            let facts: Vec<_> = group.iter().map(|source| source.facts).collect();
            log.shared.measure_space();
            group.truncate(compaction::next_group(
                &facts,
                &log.config(),
                log.shared.room.rewrite_bytes_max(),
            ));
            let Some(last) = group.last() else { return Ok(()) };
            from = last.facts.next_offset;
            round.allow_erasure(log.occasion().map_err(|_| RewriteError::Interrupted)?.erase_below);
            // A single segment is left alone if nothing in it changes.
            let mut rewrite = (group.len() > 1).then(|| Rewrite::new(&self.claim, &group));
            for source in &group {
                self.filter(round, source, &mut rewrite)?;
            }
            self.report.bytes_before += bytes_of(&group);
            self.report.bytes_after += match rewrite {
                Some(rewrite) => {
                    rewrite.swap(|state| round.state_after(state, from), &mut self.throttle)?
                }
                None => bytes_of(&group),
            };
            group.into_iter().for_each(|source| source.segment.reclaim(&mut self.throttle));
        }
    }

    /// Adds what remains of `source` to `rewrite`, which is begun at the first change if there is none yet.
    fn filter(
        &mut self,
        round: &mut Round,
        source: &Source,
        rewrite: &mut Option<Rewrite>,
    ) -> Result<(), RewriteError> {
        let offsets = source.facts.base_offset..source.facts.next_offset;
        if round.leaves_only_holes(&offsets) && source.epochs.epoch_at(offsets.start).is_some() {
            self.advance(source.facts.size_bytes);
            let rewrite =
                rewrite.get_or_insert_with(|| Rewrite::new(&self.claim, slice::from_ref(source)));
            return rewrite.push_holes(offsets, &mut self.throttle);
        }
        let mut reader = Reader::new(source);
        while let Some((header, batch)) = reader.next(&mut self.throttle)? {
            let is_aborted =
                header.base_offset < round.end() && self.is_aborted(&header, source)?;
            let fate = round.filter(&header, batch, is_aborted).map_err(batch_error(&header))?;
            self.advance(batch.len() as u64);
            let rewrite = match rewrite {
                Some(rewrite) => rewrite,
                None if fate == Fate::Unchanged => continue,
                None => rewrite.insert(self.copy_below(source, header.base_offset)?),
            };
            match fate {
                Fate::Unchanged => rewrite.push(&header, batch, &mut self.throttle)?,
                Fate::Emptied(empty) => {
                    rewrite.push(&empty, &empty.to_bytes(), &mut self.throttle)?
                }
                Fate::Rewritten(new) => {
                    let header = self.check_growth(&new, &header).map_err(batch_error(&header))?;
                    rewrite.push(&header, &new, &mut self.throttle)?;
                }
            }
        }
        Ok(())
    }

    fn is_aborted(&mut self, header: &BatchHeader, source: &Source) -> Result<bool, RewriteError> {
        if !header.attributes.awaits_marker() {
            return Ok(false);
        }
        let offset = header.base_offset;
        if !self.aborted.0.contains(&offset) {
            let window = offset
                ..Offset(offset.0.saturating_add(ABORTS_WINDOW)).min(source.facts.next_offset);
            let aborted = self.log.aborted_in(&window, Patience::Wait).map_err(Miss::into_error)?;
            self.aborted = (window, aborted);
        }
        Ok(self.aborted.1.holding(header.producer_id, offset).is_some())
    }

    /// A delete horizon or another compression level can enlarge a batch. Followers must still be able to take it.
    fn check_growth(&self, new: &[u8], old: &BatchHeader) -> Result<BatchHeader, BatchError> {
        let bytes_max = BATCH_BYTES_MAX.min(self.log.shared.journal().batch_bytes_max());
        if new.len() > bytes_max.max(old.size_bytes()) {
            return Err(BatchError::Full("it would grow too large for followers"));
        }
        BatchHeader::parse(new)
    }

    /// Begins the rewrite of one segment with its batches below `end`.
    fn copy_below(&mut self, source: &Source, end: Offset) -> Result<Rewrite, RewriteError> {
        let mut rewrite = Rewrite::new(&self.claim, slice::from_ref(source));
        let mut reader = Reader::new(source);
        while let Some((header, batch)) = reader.next(&mut self.throttle)?
            && header.base_offset < end
        {
            rewrite.push(&header, batch, &mut self.throttle)?;
        }
        Ok(rewrite)
    }

    fn advance(&self, bytes: u64) {
        if let Some((done_bytes, _)) = &mut self.log.cleaning.lock().progress {
            *done_bytes += bytes;
        }
    }
}

/// Follows the cleaner's configs, and ends the round if they or the topic's no longer allow it.
fn throttle(log: &Arc<Log>) -> Throttle {
    let cleaned = Arc::clone(log);
    Throttle::new(&log.shared, move || {
        cleaned.check_enabled().ok()?;
        let config = cleaned.shared.cleaner.lock();
        config.bytes_per_second.checked_div(config.threads as u64)
    })
}

fn announce(log: &Log, report: RoundReport) {
    let previous = log.cleaning.lock().last_round.replace(report);
    let RoundReport { bytes_before, bytes_after, keyless_count, .. } = report;
    let (partition, elapsed_ms) = (log.topic_partition(), report.duration.as_millis());
    // Internal topics are compacted every few seconds.
    if log.is_internal() {
        tracing::debug!(%partition, bytes_before, bytes_after, elapsed_ms, "log compacted");
    } else {
        tracing::info!(%partition, bytes_before, bytes_after, elapsed_ms, "log compacted");
    }
    if keyless_count > previous.map_or(0, |previous| previous.keyless_count) {
        tracing::warn!(%partition, keyless_count, "compacted log has records without a key; they are kept");
    }
}

fn batch_error(header: &BatchHeader) -> impl FnOnce(BatchError) -> RewriteError + use<> {
    let offset = header.base_offset;
    move |source| RewriteError::Batch { offset, source }
}

fn bytes_of(sources: &[Source]) -> u64 {
    sources.iter().map(|source| source.facts.size_bytes).sum()
}
