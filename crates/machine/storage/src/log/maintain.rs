//! Deletes old records: retention, DeleteRecords, and deletion of the whole log.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;
use thalweg_env::fs::{check_present, is_out_of_space, remove_file_if_there};
use thalweg_log_core::retention::Plan;
use thalweg_log_core::{Grace, PartitionLog, SegmentFacts};
use thalweg_types::{AgreedTime, Offset};

use super::{Files, Log, State};
use crate::error::{AppendError, StorageError};
use crate::journal::EntryKind;
use crate::layout;
use crate::segment::Segment;

/// What retention did.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retained {
    pub segments_deleted: usize,
    /// Producers forgotten because they were not heard of for `producer.id.expiration.ms`.
    pub producers_expired: usize,
}

impl Log {
    /// As the leader: deletes the segments that retention no longer keeps, and ends the active one when it is past its age. May wait for the
    /// disk. Their files go after the next checkpoint.
    pub fn apply_retention(&self, now: AgreedTime) -> Result<Retained, StorageError> {
        self.apply_retention_keeping(now, Offset::MAX)
    }

    /// The same, but no record at or after `kept_from` is deleted for its age.
    pub fn apply_retention_keeping(
        &self,
        now: AgreedTime,
        kept_from: Offset,
    ) -> Result<Retained, StorageError> {
        self.usable()?;
        self.retain(&|core| core.plan_retention_keeping(now, kept_from), now)
    }

    /// The same on any other replica, which deletes only the segments below the log start (W5).
    pub fn apply_follower_retention(&self, now: AgreedTime) -> Result<Retained, StorageError> {
        self.retain(&|core| core.plan_follower_retention(now), now)
    }

    /// Forgets the producers that have been silent for `silence_ms`. Never waits for the disk.
    pub fn expire_producers(&self, silence_ms: i64, now: AgreedTime) {
        self.state.lock().core.expire_producers_after(silence_ms, now);
    }

    /// Forgets the overdue request ids that `grace` does not cover. Never waits for the disk.
    pub fn expire_requests(&self, now: AgreedTime, grace: Grace) {
        self.state.lock().core.expire_requests(now, grace);
    }

    fn retain(
        &self,
        plan: &dyn Fn(&PartitionLog) -> Plan,
        now: AgreedTime,
    ) -> Result<Retained, StorageError> {
        let mut files = self.usable_files()?;
        let mut done = Retained::default();
        let ending = {
            let core = &mut self.state.lock().core;
            done.producers_expired = core.expire_producers(now);
            core.redate_empty_segment(now);
            let plan = plan(core);
            if plan.is_empty() {
                return Ok(done);
            }
            plan.roll_active.then(|| request_roll(core))
        };
        // Files are deleted and begun at the end of what is written, so that should be everything.
        let is_full = match self.write_and_roll(&mut files, ending) {
            Ok(()) => false,
            Err(StorageError::NoSpace) => true,
            Err(error) => return Err(error),
        };
        let (mut state, now) = (self.state.lock(), self.shared.clock.now());
        let mut plan = plan(&state.core);
        let last_begun = state.segments.keys().next_back().copied();
        // An append may have come in between. The next run of retention decides about the segments that it has touched.
        plan.delete.retain(|expired| Some(expired.base_offset) < last_begun);
        plan.roll_active = false;
        if is_full {
            // Segments that are already in files can still be deleted, which is what frees space.
            plan.delete.retain(|expired| expired.base_offset < files.durable_active_base);
        }
        let Some(last) = plan.delete.last() else {
            state.core.apply_retention(&plan, now);
            return Ok(done);
        };
        let after_last = Offset(last.base_offset.0 + 1);
        let before = state.core.offsets().log_start();
        state.core.apply_retention(&plan, now);
        let to = state.core.offsets().log_start();
        if to > before {
            let end_offset = state.core.offsets().log_end();
            let noted =
                self.write_journal(&mut state, EntryKind::LogStart { to }, end_offset, false);
            match noted {
                Ok(_) => state.noted_log_start = Some(to),
                Err(error @ AppendError::Failed(_)) => return Err(append_error(error)),
                Err(_) => {}
            }
            // Without room in the journal it goes without a note: the files stay until a checkpoint has the new log start.
        }
        let kept = state.segments.split_off(&after_last);
        let doomed = std::mem::replace(&mut state.segments, kept);
        files.doomed.retain(|segment| segment.strong_count() > 0);
        files.doomed.extend(doomed.values().map(Arc::downgrade));
        state.tail.evict_below_offset(to, &self.shared.tail_budget);
        drop(state);
        done.segments_deleted = doomed.len();
        self.shared.doom(self.id, doomed.into_values());
        Ok(done)
    }

    /// Ends the active segment, unless it is empty. Waits for the disk.
    pub fn roll(&self) -> Result<(), StorageError> {
        let mut files = self.usable_files()?;
        let ending = request_roll(&mut self.state.lock().core);
        self.write_and_roll(&mut files, Some(ending))
    }

    /// Brings the folder up to the log end, and then ends the segment whose roll was requested. Appends go on meanwhile: the first one begins
    /// the same segment that is created here.
    fn write_and_roll(
        &self,
        files: &mut Files,
        ending: Option<SegmentFacts>,
    ) -> Result<(), StorageError> {
        self.write_behind_holding(files)?;
        let Some(ending) = ending.filter(|ending| !ending.is_empty()) else { return Ok(()) };
        let is_active = |state: &State| *state.core.active_segment() == ending;
        let beginning = {
            let state = self.state.lock();
            // On a busy log, an append has rolled it by now.
            if !is_active(&state) {
                return Ok(());
            }
            state.beginning()
        };
        // Without the last entry of its time index, the next start would read the whole segment. A start that finds the new segment does
        // not begin it again, so its producer states must be there first.
        self.end_segment(ending.base_offset, &[ending], &[])
            .and_then(|()| self.write_beginnings(beginning.as_slice(), files))
            .map_err(|error| self.classify(error))?;
        let segment = self.create_empty_segment(ending.next_offset)?;
        let mut state = self.state.lock();
        state.segments.insert(segment.base_offset, Arc::new(segment));
        if is_active(&state) {
            state.core.roll_active(self.shared.clock.now());
        }
        Ok(())
    }

    /// Moves the log start (Kafka's DeleteRecords); [`Offset::NONE`] asks for everything that is committed. Journaled; the segments below
    /// go with the next retention. Returns the new log start.
    pub fn delete_records(&self, to: Offset) -> Result<Offset, StorageError> {
        self.usable()?;
        let mut state = self.state.lock();
        let to = state.core.decide_log_start(to)?;
        if to > state.core.offsets().log_start() {
            let end_offset = state.core.offsets().log_end();
            self.write_journal(&mut state, EntryKind::LogStart { to }, end_offset, true)
                .map_err(append_error)?;
            state.noted_log_start = Some(to);
            state.core.move_log_start(to);
        }
        Ok(to)
    }

    /// Whether a deleted segment's files may go before a checkpoint says so: the journal remembers, durably, that the log begins behind
    /// it, and no start will look for it. The caller has flushed the journal.
    pub(crate) fn is_forgotten(&self, segment: &Segment) -> bool {
        let files = self.files.lock();
        let state = self.state.lock();
        segment.base_offset < files.durable_active_base
            && state.noted_log_start >= Some(state.core.offsets().log_start())
    }

    /// Removes the files of a segment that retention gave up, unless a new beginning has done so and may use their names again. Readers
    /// keep what they hold.
    pub(crate) fn remove_doomed(&self, segment: &Segment) -> io::Result<()> {
        let _files = self.files.lock();
        if segment.is_cut() {
            return Ok(());
        }
        let paths = segment.mark_deleted()?;
        paths.iter().try_for_each(|path| self.shared.fs.remove_file(path))
    }

    /// A file for the segment that begins at the log end, durable before the ones before it go: its name remembers the log end.
    fn create_empty_segment(&self, base_offset: Offset) -> Result<Segment, StorageError> {
        let segment = self.new_segment(base_offset);
        let created = segment.create_log().and_then(|()| self.shared.fs.sync_dir(&self.folder));
        if let Err(source) = created {
            if !is_out_of_space(&source) {
                return Err(self.shared.fail("create a segment", source).into());
            }
            // A file that stays would be taken for the next segment at a start, while records go on into the present one.
            let fs = &*self.shared.fs;
            let removed = layout::SEGMENT_EXTENSIONS
                .iter()
                .try_for_each(|extension| remove_file_if_there(fs, &segment.path(extension)))
                .and_then(|()| fs.sync_dir(&self.folder));
            removed
                .map_err(|error| self.shared.fail("remove a partially created segment", error))?;
            return Err(StorageError::NoSpace);
        }
        Ok(segment)
    }

    /// From now on nothing is appended, and readers find nothing. Returns the segments that it had.
    pub(crate) fn delete(&self) -> Result<Vec<Arc<Segment>>, StorageError> {
        let _files = self.files.lock();
        let mut state = self.state.lock();
        if self.deleted.swap(true, Ordering::AcqRel) {
            return Err(StorageError::Unknown(self.id));
        }
        state.tail.clear(&self.shared.tail_budget);
        self.shared.note_erasure();
        let segments = std::mem::take(&mut state.segments).into_values();
        Ok(segments.inspect(|segment| segment.abandon()).collect())
    }

    /// Fails when the newest segment, or the folder of a log without any, has lost its name.
    pub(crate) fn check_present(&self) -> io::Result<()> {
        // While its files are being changed, the next look will do.
        let Some(_files) = self.files.try_lock() else { return Ok(()) };
        let newest =
            self.state.lock().segments.values().next_back().map(|segment| segment.path("log"));
        check_present(&*self.shared.fs, newest.as_deref().unwrap_or(&self.folder))
    }

    pub(crate) fn folder(&self) -> &std::path::Path {
        &self.folder
    }

    /// Lets go of memory when the log object is given up in recovery.
    pub(crate) fn forget(&self) {
        self.state.lock().tail.clear(&self.shared.tail_budget);
    }

    /// Checks under the lock, because the log may be deleted while the caller waits for it. Its folder may then be another log's.
    pub(super) fn usable_files(&self) -> Result<MutexGuard<'_, Files>, StorageError> {
        let files = self.files.lock();
        self.usable()?;
        Ok(files)
    }

    pub(super) fn usable(&self) -> Result<(), StorageError> {
        if self.is_deleted() {
            return Err(StorageError::Unknown(self.id));
        }
        Ok(self.shared.check_health()?)
    }
}

/// Returns the segment that the next append will end.
fn request_roll(core: &mut PartitionLog) -> SegmentFacts {
    core.request_roll();
    *core.active_segment()
}

pub(super) fn append_error(error: AppendError) -> StorageError {
    match error {
        AppendError::Failed(failed) => StorageError::Failed(failed),
        // The core does not check this frame and it is small, so the only possible cause is a lack of room.
        _ => StorageError::Throttled,
    }
}

#[cfg(test)]
mod tests {
    use std::thread;
    use std::time::Duration;

    use super::*;
    use crate::dir::tests::{Bench, append, batch, new_log};

    #[test]
    fn a_change_is_refused_if_its_log_is_deleted_while_it_waits() {
        type Change = fn(&Log) -> Result<(), StorageError>;
        let changes: [Change; 3] = [
            |log| log.truncate(Offset::ZERO, true).map(drop),
            |log| log.restart(Offset(9)),
            |log| log.apply_retention(AgreedTime::UNKNOWN).map(drop),
        ];
        for change in changes {
            let dir = Bench::new(1).open();
            let log = new_log(&dir, 0);
            append(&log, batch(&[b"value"], 1_000_000, None)).unwrap();
            let outcome = thread::scope(|scope| {
                // This holds the deletion up after it has locked the files, and before it marks the log.
                let state = log.state.lock();
                scope.spawn(|| log.delete().map(drop).unwrap());
                while !log.files.is_locked() {
                    thread::yield_now();
                }
                let changing = scope.spawn(|| change(&log));
                thread::sleep(Duration::from_millis(50));
                drop(state);
                changing.join().unwrap()
            });
            assert!(matches!(outcome, Err(StorageError::Unknown(_))), "{outcome:?}");
        }
    }
}
