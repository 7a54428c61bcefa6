//! Group commit: one flush makes all gathered frames durable.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use thalweg_env::fs::{Ballast, File, is_out_of_space};
use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Offset, TopicIdPartition};

use super::entry::MARK;
use super::stage::Piece;
use super::{Inner, Journal};
use crate::frame;
use crate::log::failed_sync;

/// What a flush would cover.
#[derive(Debug, Default)]
pub(super) struct Gathering {
    /// The end offset of each log's last frame in the group.
    covered: BTreeMap<TopicIdPartition, Offset>,
    files: Vec<Arc<dyn File>>,
    /// Whether somebody waits for the flush, or too much is unflushed.
    wanted: bool,
}

/// A group of frames to be flushed together.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) covered: BTreeMap<TopicIdPartition, Offset>,
    /// To be synced; none if there is nothing but a mark to write.
    files: Vec<Arc<dyn File>>,
    sync_dir: bool,
    /// Stream position that the group reaches to.
    pub(crate) position: u64,
    /// Of the stream, since the last flush.
    pub(crate) bytes: u64,
}

impl Gathering {
    pub(super) fn add_file(&mut self, file: &Arc<dyn File>) {
        if !holds(&self.files, file) {
            self.files.push(Arc::clone(file));
        }
    }
}

fn holds(files: &[Arc<dyn File>], file: &Arc<dyn File>) -> bool {
    files.iter().any(|known| Arc::ptr_eq(known, file))
}

impl Inner {
    pub(super) fn gather(&mut self, id: TopicIdPartition, covers: Offset, wanted: bool) {
        self.gathering.add_file(&self.active.slot.file);
        self.gathering.covered.insert(id, covers);
        self.gathering.wanted |= wanted;
    }

    /// Whether frames of the file wait for a flush, or are being flushed.
    pub(super) fn is_unflushed(&self, file: &Arc<dyn File>) -> bool {
        holds(&self.gathering.files, file) || holds(&self.syncing, file)
    }
}

impl Journal {
    /// What has gathered can no longer wait.
    pub(crate) fn want_flush(&self) {
        self.inner.lock().gathering.wanted = true;
    }

    /// Takes what has gathered since the last flush began; `None` when there is nothing, or, with `only_wanted`, it can wait. A group
    /// must be synced before the next is begun.
    pub(crate) fn begin_flush(&self, only_wanted: bool) -> Option<Group> {
        let mut inner = self.inner.lock();
        let has_mark = inner.stage.has_news();
        let is_empty = inner.gathering.files.is_empty() && !has_mark;
        if is_empty && !only_wanted {
            inner.stage.free_large_spares();
        }
        if is_empty || (only_wanted && !inner.gathering.wanted) {
            return None;
        }
        let gathered = std::mem::take(&mut inner.gathering);
        inner.syncing.clone_from(&gathered.files);
        if inner.syncing.is_empty() {
            let active = Arc::clone(&inner.active.slot.file);
            inner.syncing.push(active);
        }
        Some(Group {
            covered: gathered.covered,
            files: gathered.files,
            sync_dir: std::mem::take(&mut inner.dir_unsynced),
            position: inner.position,
            bytes: inner.position - inner.durable_position,
        })
    }

    /// Makes a group durable. A group that finds no space is gathered again, to be part of the next one. After any other error nothing in
    /// this journal may be relied on.
    pub(crate) fn sync(&self, group: &Group) -> io::Result<()> {
        let synced = self.write_and_sync(group);
        let mut inner = self.inner.lock();
        inner.syncing.clear();
        if synced.as_ref().is_err_and(is_out_of_space) {
            inner.gather_again(group);
        }
        synced?;
        if group.files.is_empty() {
            return Ok(());
        }
        inner.durable_position = inner.durable_position.max(group.position);
        inner.mark();
        Ok(())
    }

    /// Writes the batches that wait for no flush. Returns the end offset that this covers in each of their logs, and the stream position.
    /// After an error, they wait for the next flush.
    pub(crate) fn write_unflushed(&self) -> io::Result<(BTreeMap<TopicIdPartition, Offset>, u64)> {
        let (covered, position) = {
            let mut inner = self.inner.lock();
            (std::mem::take(&mut inner.unwritten), inner.position)
        };
        if !covered.is_empty() {
            self.write_staged().inspect_err(|_| self.inner.lock().gathering.wanted = true)?;
        }
        Ok((covered, position))
    }

    /// On success, the files have every frame that was appended before the call.
    fn write_staged(&self) -> io::Result<()> {
        let _writing = self.writing.lock();
        let (mut pieces, is_cached) = {
            let mut inner = self.inner.lock();
            (inner.stage.take(), inner.is_cached())
        };
        // Deletions and new epochs are small. Records would use the ballast up.
        let is_small =
            pieces.iter().map(Piece::bytes).sum::<usize>() as u64 <= Ballast::PIECE_BYTES;
        let mut write = || pieces.iter_mut().try_for_each(|piece| piece.write(is_cached));
        let written = if is_small { self.ballast.spend_on(write) } else { write() };
        let stage = &mut self.inner.lock().stage;
        // After any error they stay, or the other caller would take them for written.
        if written.is_ok() {
            stage.bring_back(pieces)
        } else {
            stage.put_back(pieces)
        }
        written
    }

    fn write_and_sync(&self, group: &Group) -> io::Result<()> {
        self.write_staged()?;
        if mutant!(Mutant::M36) {
            return Ok(());
        }
        group.files.iter().try_for_each(|file| file.sync_data()).map_err(failed_sync)?;
        if group.sync_dir { self.fs.sync_dir(&self.dir).map_err(failed_sync) } else { Ok(()) }
    }
}

impl Inner {
    fn gather_again(&mut self, group: &Group) {
        for (id, covers) in &group.covered {
            // If the log has appended since, its newer offset stays.
            self.gathering.covered.entry(*id).or_insert(*covers);
        }
        group.files.iter().for_each(|file| self.gathering.add_file(file));
        self.gathering.wanted = true;
        self.dir_unsynced |= group.sync_dir;
    }

    /// Notes how far the stream is durable, unless frames that are under way do. Without it, damage to the last flushed frames would look
    /// like the torn end of a write. Nobody waits for the mark itself to be durable.
    fn mark(&mut self) {
        let bytes = frame::frame_bytes(0, 0);
        if !self.gathering.files.is_empty() || self.active_left() < bytes {
            return;
        }
        let (position, durable) = (self.position, self.durable_position);
        let mut mark = bytes::BytesMut::new();
        frame::encode(&mut mark, MARK, self.active.key, position, durable, &[]);
        self.put(&[&mark]);
    }
}
