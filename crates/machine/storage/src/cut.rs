//! Truncates a log on disk. The folder's intended state is written durably before anything is removed.
//!
//! That state is the log's future checkpoint, stored as one frame in the folder's `truncation` file. The truncation takes effect at the
//! moment when the file is durable. The file overrides the dir's checkpoint until that checkpoint covers more of the journal than the file
//! does:
//!
//! ```text
//!   journal   ... 20 21 22 | truncation to 10 | 10' 11' ...
//!                          |<- covered position of the file
//! ```
//!
//! Journal entries of this log below the file's covered position are ignored, or the truncated batches would come back. A start cuts the
//! segments back to the file's facts again. Bytes beyond them were either truncated and not removed yet, or appended later, and then the
//! journal keeps them until the dir's checkpoint covers them. Once it does, the file only says where in the journal the log's current
//! history begins. If the dir's checkpoint is lost, it is unknown whether that point was reached. The file is then *settled*: it is
//! replaced by one that only marks that journal position, and the segments are taken as they are.

use std::cmp::Ordering;
use std::io;
use std::path::Path;
use std::sync::Arc;

use thalweg_env::fs::{self, File, Fs, OpenMode, is_out_of_space, remove_file_if_there};
use thalweg_types::Offset;

use crate::checkpoint::{self, LogCheckpoint, ProducersAt};
use crate::layout;
use crate::log::failed_sync;
use crate::open_files::OpenFiles;
use crate::segment::Segment;

/// Where a folder is and what its segments need.
#[derive(Clone, Copy)]
pub(crate) struct CutSite<'a> {
    pub(crate) fs: &'a Arc<dyn Fs>,
    pub(crate) open_files: &'a Arc<OpenFiles>,
    pub(crate) folder: &'a Path,
}

/// What a folder's `truncation` file says.
#[derive(Debug)]
pub(crate) enum Found {
    Nothing,
    Cut { to: Box<LogCheckpoint>, is_settled: bool },
    Damaged,
}

/// Reads the folder's `truncation` file.
pub(crate) fn read(fs: &dyn Fs, folder: &Path) -> io::Result<Found> {
    let path = folder.join(layout::TRUNCATION);
    let Some(bytes) = fs::read_whole(fs, &path, layout::TEXT_BYTES_MAX)? else {
        return Ok(Found::Nothing);
    };
    let cut = checkpoint::decode_cut(&bytes);
    Ok(cut.map_or(Found::Damaged, |(to, is_settled)| Found::Cut { to: Box::new(to), is_settled }))
}

/// Commits the truncation to `to`, durably on return. A full disk is reported as such only if nothing was committed.
pub(crate) fn decide(place: CutSite<'_>, to: &LogCheckpoint) -> io::Result<()> {
    write(place, layout::TRUNCATION, &checkpoint::encode_cut(to, false))
}

/// Says, durably on return, that nothing is to be cut any more.
pub(crate) fn settle(place: CutSite<'_>, to: &LogCheckpoint) -> io::Result<()> {
    write(place, layout::TRUNCATION, &checkpoint::encode_cut(to, true))
}

/// Replaces a small file of the folder, durably on return. A full disk is reported as such only if the file is unchanged.
pub(crate) fn write(place: CutSite<'_>, name: &str, contents: &[u8]) -> io::Result<()> {
    let path = place.folder.join(name);
    let temporary = place.folder.join(format!("{name}.tmp"));
    let file = place.fs.open(&temporary, OpenMode::CreateOrTruncate)?;
    file.write_all_at(contents, 0)?;
    file.sync_all().map_err(failed_sync)?;
    place.fs.rename(&temporary, &path)?;
    place.fs.sync_dir(place.folder).map_err(failed_sync)
}

/// Makes the folder match the committed truncation, durably on return. It is safe to repeat after an interruption. Returns the new active
/// segment, if it has a file.
pub(crate) fn carry_out(
    place: CutSite<'_>,
    to: &LogCheckpoint,
) -> io::Result<Option<Arc<Segment>>> {
    let active_base = to.active.base_offset;
    let names: Vec<String> =
        place.fs.list(place.folder)?.into_iter().map(|entry| entry.name).collect();
    let bases = layout::offsets_of(&names, "log");
    // Newest first, so that what is left is one piece at any time.
    for base_offset in bases.iter().rev().filter(|base| **base > active_base) {
        remove_segment(place, *base_offset)?;
    }
    // A log that restarts empty keeps no earlier segments.
    let is_anew = is_anew(to);
    for base_offset in bases.iter().filter(|base| is_anew && **base < active_base) {
        remove_segment(place, *base_offset)?;
    }
    for snapshot in layout::offsets_of(&names, "snapshot") {
        if !keeps_snapshot(to, snapshot) {
            let path = place.folder.join(layout::file_name(snapshot, "snapshot"));
            remove_file_if_there(&**place.fs, &path)?;
        }
    }
    remove_abort_files(place, to, &names)?;
    let segment = Segment::new(
        Arc::clone(place.fs),
        Arc::clone(place.open_files),
        place.folder.to_owned(),
        active_base,
        0,
    );
    let has_file = match bases.contains(&active_base) {
        true => cut_segment(&segment, to).map(|()| true)?,
        false if to.active.is_empty() => begin_segment(place, &segment)?,
        // Recovery judges this case when it opens the folder.
        false => false,
    };
    place.fs.sync_dir(place.folder).map_err(failed_sync)?;
    Ok(has_file.then(|| Arc::new(segment)))
}

/// Whether a producer snapshot is of the history that is left.
pub(crate) fn keeps_snapshot(to: &LogCheckpoint, snapshot: Offset) -> bool {
    if is_anew(to) {
        to.producers == ProducersAt::snapshot_of(snapshot)
    } else {
        snapshot <= to.active.next_offset
    }
}

fn is_anew(to: &LogCheckpoint) -> bool {
    to.active.is_empty() && to.log_start == to.active.base_offset
}

/// The segment that is cut keeps its entries but loses their seal, which a new history of the same size would fit.
fn remove_abort_files(place: CutSite<'_>, to: &LogCheckpoint, names: &[String]) -> io::Result<()> {
    for extension in layout::ABORT_EXTENSIONS {
        let keeps_active = extension == layout::ABORT_INDEX && !to.active.is_empty();
        let stays = |base: &Offset| match base.cmp(&to.active.base_offset) {
            Ordering::Less => !is_anew(to),
            Ordering::Equal => keeps_active,
            Ordering::Greater => false,
        };
        for base_offset in layout::offsets_of(names, extension).into_iter().filter(|it| !stays(it))
        {
            let path = place.folder.join(layout::file_name(base_offset, extension));
            remove_file_if_there(&**place.fs, &path)?;
        }
    }
    Ok(())
}

fn remove_segment(place: CutSite<'_>, base_offset: Offset) -> io::Result<()> {
    layout::SEGMENT_EXTENSIONS.iter().try_for_each(|extension| {
        let path = place.folder.join(layout::file_name(base_offset, extension));
        remove_file_if_there(&**place.fs, &path)
    })
}

/// Cuts the active segment's file and indexes to its facts. A file that is too short stays as it is, for the opening to judge.
fn cut_segment(segment: &Segment, to: &LogCheckpoint) -> io::Result<()> {
    let file = segment.log_file()?;
    let (found, bytes) = (file.len()?, to.active.size_bytes);
    if found < bytes {
        return Ok(());
    }
    if bytes == 0 {
        segment.create_log()?;
        return sync(segment, &*segment.log_file()?);
    }
    segment.set_written_bytes(found);
    segment.cut_indexes(bytes, to.active.next_offset)?;
    segment.set_written_bytes(bytes);
    file.set_len(bytes)?;
    sync(segment, &*file)
}

fn sync(segment: &Segment, file: &dyn File) -> io::Result<()> {
    segment.sync_indexes().and_then(|()| file.sync_all()).map_err(failed_sync)
}

/// An empty file whose name remembers the log end. Says whether there was room for it: if not, the first batch brings it.
fn begin_segment(place: CutSite<'_>, segment: &Segment) -> io::Result<bool> {
    match segment.create_log() {
        Ok(()) => sync(segment, &*segment.log_file()?).map(|()| true),
        Err(error) if is_out_of_space(&error) => {
            segment.close();
            remove_segment(place, segment.base_offset).map(|()| false)
        }
        Err(error) => Err(error),
    }
}
