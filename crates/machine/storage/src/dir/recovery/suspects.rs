//! Damaged partitions are remembered until somebody decides what becomes of them.
//!
//! A start sees damage because the checkpoint and the journal know of what the folder lacks. While the dir is used, both forget: the next
//! start would find a shorter log, and take it for a sound one. So before anything is served, the partition's folder gets, durably:
//!
//! ```text
//! <topic>-<partition>/
//!   suspect                                    why; as long as it is there, the partition is not served
//!   from-journal/00000000000000000042.log      the batches that only the journal had, named and laid out as a segment
//! ```
//!
//! and the dir's checkpoint keeps what it says of the partition. To get the whole log back, repair the folder, put the batches after its
//! last segment and remove `suspect`. Setting the folder aside takes all of it along.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_env::fs::{self, File, Fs, OpenMode};
use thalweg_log_core::SegmentFacts;
use thalweg_record::BatchHeader;
use thalweg_types::{Offset, TopicIdPartition, TopicPartition};

use super::Replay;
use super::folder::{self, FolderError};
use crate::checkpoint::LogCheckpoint;
use crate::cut;
use crate::dir::Shared;
use crate::error::OpenError;
use crate::journal::{self, EntryKind, FoundEntry};
use crate::layout;
use crate::segment::Window;

/// Why the partition of this folder was found damaged, at this start or an earlier one.
pub(super) fn noted_reason(fs: &dyn Fs, folder: &Path) -> io::Result<String> {
    let text = fs::read_whole(fs, &folder.join(layout::SUSPECT), layout::TEXT_BYTES_MAX)?;
    Ok(String::from_utf8_lossy(&text.unwrap_or_default()).trim_end().to_owned())
}

impl Replay {
    /// Marks the folders that this start found damaged, and saves the journal's batches for them.
    pub(super) fn note_suspects(&self, journal_dir: &Path) -> Result<(), OpenError> {
        let fs = &self.shared.fs;
        let mut new = Vec::new();
        let mut rescued = BTreeMap::new();
        for suspect in &self.suspects {
            let folder = suspect.folder.clone();
            let at = |source| io_error(&folder, source);
            if fs.kind(&folder.join(layout::SUSPECT)).map_err(at)?.is_some() {
                continue;
            }
            // Of two folders of one partition, the journal is about the one that is served.
            if let Some(id) = suspect.id.filter(|id| !self.logs.contains_key(id)) {
                let checkpoints = self.checkpoints.as_ref();
                let held = Held::find(&self.shared, checkpoints, &suspect.name, &folder);
                rescued.insert(id, Rescued::new(Arc::clone(fs), &folder, held.map_err(at)?));
            }
            new.push((folder, &suspect.reason));
        }
        if !rescued.is_empty() {
            journal::scan(&**fs, journal_dir, 0, |entry| match rescued.get_mut(&entry.entry.id) {
                Some(rescued) => {
                    rescued.take(entry).map_err(|source| io_error(&rescued.folder, source))
                }
                None => Ok(()),
            })?;
        }
        for rescued in rescued.values() {
            rescued.finish().map_err(|source| io_error(&rescued.folder, source))?;
        }
        for (folder, reason) in new {
            let text = format!("{reason}\n");
            fs::replace_whole(&**fs, &folder.join(layout::SUSPECT), text.as_bytes())
                .map_err(|source| io_error(&folder, source))?;
        }
        Ok(())
    }

    /// What the checkpoint says of damaged partitions, to be said by the next ones too.
    pub(super) fn suspect_checkpoints(&self) -> BTreeMap<TopicIdPartition, LogCheckpoint> {
        let ids = self.suspects.iter().filter_map(|suspect| suspect.id);
        let unserved = ids.filter(|id| !self.logs.contains_key(id));
        unserved.filter_map(|id| Some((id, self.checkpoints.as_ref()?.get(&id)?.clone()))).collect()
    }
}

fn io_error(folder: &Path, source: io::Error) -> OpenError {
    OpenError::Io { path: folder.to_owned(), operation: "mark a log as damaged", source }
}

/// Journal entries of a partition below either of these bounds are already in its folder, or precede its current history.
#[derive(Debug, Default)]
struct Held {
    position: u64,
    offset: Offset,
}

impl Held {
    /// Nothing counts as held in a folder that is too damaged to say.
    fn find(
        shared: &Shared,
        checkpoints: Option<&HashMap<TopicIdPartition, LogCheckpoint>>,
        name: &TopicPartition,
        path: &Path,
    ) -> io::Result<Self> {
        let (id, created_position) = match folder::read_id(shared, name, path) {
            Ok(found) => found,
            Err(FolderError::Damaged { .. }) => return Ok(Self::default()),
            Err(FolderError::Io(error)) => return Err(error),
        };
        let checkpoint = checkpoints.and_then(|checkpoints| checkpoints.get(&id));
        let checkpointed = checkpoint.map_or(0, |checkpoint| checkpoint.covered_position);
        let cut = match cut::read(&*shared.fs, path)? {
            cut::Found::Cut { to, .. } => to.covered_position,
            cut::Found::Nothing | cut::Found::Damaged => 0,
        };
        // After a truncation that is newer than the checkpoint, the next start cuts the segments again.
        let checkpoint = checkpoint.filter(|_| checkpointed >= cut.max(created_position));
        let offset = checkpoint.map(|it| whole_end(&*shared.fs, path, &it.active)).transpose()?;
        Ok(Self {
            position: created_position.max(checkpointed).max(cut),
            offset: offset.unwrap_or_default(),
        })
    }
}

/// Where the whole batches of a folder's last segment end. They may go beyond `checkpointed`: the segment writer was interrupted, or the
/// log bypassed the journal.
fn whole_end(fs: &dyn Fs, folder: &Path, checkpointed: &SegmentFacts) -> io::Result<Offset> {
    let names: Vec<_> = fs.list(folder)?.into_iter().map(|entry| entry.name).collect();
    let (base_offset, mut position, mut end) = match layout::offsets_of(&names, "log").pop() {
        Some(last) if last > checkpointed.base_offset => (last, 0, last),
        Some(last) if last == checkpointed.base_offset => {
            (last, checkpointed.size_bytes, checkpointed.next_offset)
        }
        _ => return Ok(Offset::ZERO),
    };
    let file = fs.open(&folder.join(layout::file_name(base_offset, "log")), OpenMode::Read)?;
    let (mut window, file_bytes) = (Window::default(), file.len()?);
    while position < file_bytes
        && let Some((header, _)) = folder::whole_batch(&mut window, &*file, position, file_bytes)?
        && header.base_offset == end
    {
        position += header.size_bytes() as u64;
        end = header.next_offset();
    }
    Ok(end)
}

/// The batches of one partition that only the journal has, on their way to files of their own.
struct Rescued {
    fs: Arc<dyn Fs>,
    folder: PathBuf,
    held: Held,
    /// The file being written, and where its next batch goes.
    file: Option<(Arc<dyn File>, u64)>,
    next_offset: Offset,
}

impl Rescued {
    fn new(fs: Arc<dyn Fs>, partition: &Path, held: Held) -> Self {
        let folder = partition.join(layout::FROM_JOURNAL_DIR);
        Self { fs, folder, held, file: None, next_offset: Offset::NONE }
    }

    fn take(&mut self, found: &FoundEntry<'_>) -> io::Result<()> {
        let EntryKind::Batch { base_offset, batch, .. } = found.entry.kind else { return Ok(()) };
        if found.position < self.held.position || base_offset < self.held.offset {
            return Ok(());
        }
        let (file, position) = match self.file.take() {
            Some(open) if base_offset == self.next_offset => open,
            ended => {
                if let Some((file, _)) = ended {
                    file.sync_all()?;
                }
                fs::create_dir_all(&*self.fs, &self.folder)?;
                let path = self.folder.join(layout::file_name(base_offset, "log"));
                (self.fs.open(&path, OpenMode::CreateOrTruncate)?, 0)
            }
        };
        file.write_all_at(batch, position)?;
        self.file = Some((file, position + batch.len() as u64));
        self.next_offset = BatchHeader::parse(batch).map_err(io::Error::other)?.next_offset();
        Ok(())
    }

    fn finish(&self) -> io::Result<()> {
        let Some((file, _)) = &self.file else { return Ok(()) };
        file.sync_all()?;
        self.fs.sync_dir(&self.folder)
    }
}
