//! Replacing ended segments by new ones, so that a crash at any point leaves either all old or all new ones (K6).
//!
//! 1. The new files are written and synced under their names with `.cleaned`.
//! 2. The decision is written to `compaction.swap`. From the moment it is durable, the new segments count.
//! 3. The new files take their names, and the other old segments are removed. So are the indexes of aborts: a compacted segment needs none,
//!    and any other is rebuilt when it is needed.
//! 4. `compaction.swap` is renamed to `compaction`, which needs no space.
//!
//! A start repeats steps 3 and 4 if it finds a decision. Otherwise it removes the `.cleaned` files. Both files have this text, whose
//! fields are those of [`State`]:
//!
//! ```text
//! version=1
//! clean_end=900
//! cleaned=4 900                   leader epoch and end offset
//! erased_to=120
//! rebased_in=-1
//! tombstone=350 1798000000000     offset and delete horizon; empty if there is none
//! segments=0 450 900              the bounds of the new segments; ignored in `compaction`
//! checksum=5d1c07aa               CRC-32C of the lines above
//! ```

use std::io;
use std::path::{Path, PathBuf};

use thalweg_env::fs::{self, Fs, remove_file_if_there};
use thalweg_invariants::{Mutant, mutant};
use thalweg_log_core::EpochEnd;
use thalweg_log_core::compaction::{Marks, State, Tombstone};
use thalweg_types::{LeaderEpoch, Offset, Timestamp};

use crate::cut::{self, CutSite};
use crate::layout;
use crate::log::failed_sync;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Decision {
    pub(crate) state: State,
    /// The base offset of each new segment, and then the end of the last.
    pub(crate) bounds: Vec<Offset>,
}

/// Where a file of a new segment is until the swap.
pub(crate) fn cleaned_path(folder: &Path, base_offset: Offset, extension: &str) -> PathBuf {
    folder.join(layout::file_name(base_offset, extension) + layout::CLEANED_FILE_SUFFIX)
}

/// Stores a state without replacing segments, durably on return.
pub(crate) fn store(place: CutSite<'_>, state: State) -> io::Result<()> {
    let text = Decision { state, bounds: Vec::new() }.to_text();
    cut::write(place, layout::COMPACTION, text.as_bytes())
}

/// Step 2. The new files and their names must be durable. A full disk is reported as such only if nothing is decided.
pub(crate) fn decide(place: CutSite<'_>, decision: &Decision) -> io::Result<()> {
    if mutant!(Mutant::M44) {
        remove_sources(place, decision)?;
    }
    cut::write(place, layout::SWAP, decision.to_text().as_bytes())
}

/// Steps 3 and 4, durably on return. May be repeated after an interruption.
pub(crate) fn carry_out(place: CutSite<'_>, decision: &Decision) -> io::Result<()> {
    let CutSite { fs, folder, .. } = place;
    remove_sources(place, decision)?;
    for base_offset in decision.bounds.iter().rev().skip(1) {
        for extension in layout::SEGMENT_EXTENSIONS {
            let source = cleaned_path(folder, *base_offset, extension);
            if fs.kind(&source)?.is_some() {
                fs.rename(&source, &folder.join(layout::file_name(*base_offset, extension)))?;
            }
        }
    }
    fs.sync_dir(folder).map_err(failed_sync)?;
    fs.rename(&folder.join(layout::SWAP), &folder.join(layout::COMPACTION))?;
    fs.sync_dir(folder).map_err(failed_sync)
}

/// At a start: completes or discards an interrupted swap, and returns the log's state. `None` if a file is damaged.
pub(crate) fn recover(place: CutSite<'_>, names: &[String]) -> io::Result<Option<State>> {
    let CutSite { fs, folder, .. } = place;
    // A killed process may have left a decision, or its end, in memory only.
    fs.sync_dir(folder)?;
    if names.iter().any(|name| name == layout::SWAP) {
        let Some(decision) = read(&**fs, &folder.join(layout::SWAP))? else { return Ok(None) };
        carry_out(place, &decision)?;
    }
    for name in names.iter().filter(|name| name.ends_with(layout::CLEANED_FILE_SUFFIX)) {
        remove_file_if_there(&**fs, &folder.join(name))?;
    }
    let path = folder.join(layout::COMPACTION);
    match fs.kind(&path)? {
        Some(_) => Ok(read(&**fs, &path)?.map(|decision| decision.state)),
        None => Ok(Some(State::default())),
    }
}

/// Whether [`recover`] has to look at a file of this name.
pub(crate) fn owns(name: &str) -> bool {
    matches!(name, layout::COMPACTION | layout::SWAP) || name.ends_with(layout::CLEANED_FILE_SUFFIX)
}

/// `None` if the file is damaged or missing.
pub(crate) fn read(fs: &dyn Fs, path: &Path) -> io::Result<Option<Decision>> {
    let bytes = fs::read_whole(fs, path, layout::TEXT_BYTES_MAX)?.unwrap_or_default();
    Ok(str::from_utf8(&bytes).ok().and_then(Decision::from_text))
}

/// Removes the old segments whose names no new one takes, and the aborts of all old ones.
fn remove_sources(place: CutSite<'_>, decision: &Decision) -> io::Result<()> {
    let is_source =
        |base: Offset| decision.bounds.windows(2).any(|new| new[0] < base && base < new[1]);
    let is_replaced = |base| decision.bounds.windows(2).any(|new| (new[0]..new[1]).contains(&base));
    for entry in place.fs.list(place.folder)? {
        let parse = |extension| layout::parse_file_name(&entry.name, extension);
        if layout::SEGMENT_EXTENSIONS.into_iter().find_map(parse).is_some_and(is_source)
            || layout::ABORT_EXTENSIONS.into_iter().find_map(parse).is_some_and(is_replaced)
        {
            remove_file_if_there(&**place.fs, &place.folder.join(&entry.name))?;
        }
    }
    Ok(())
}

impl Decision {
    fn to_text(&self) -> String {
        let State { marks, clean_end, tombstone } = self.state;
        let Marks { cleaned: EpochEnd { epoch, end_offset }, erased_to, rebased_in } = marks;
        let tombstone =
            tombstone.map_or_else(String::new, |it| format!("{} {}", it.offset, it.horizon.0));
        let bounds = self.bounds.iter().map(Offset::to_string).collect::<Vec<_>>().join(" ");
        layout::with_checksum(format!(
            "version=1\nclean_end={clean_end}\ncleaned={epoch} {end_offset}\n\
             erased_to={erased_to}\nrebased_in={rebased_in}\ntombstone={tombstone}\n\
             segments={bounds}\n"
        ))
    }

    pub(crate) fn from_text(text: &str) -> Option<Self> {
        let mut lines = layout::without_checksum(text)?.lines();
        let mut numbers = |prefix: &str| -> Option<Vec<i64>> {
            let words = lines.next()?.strip_prefix(prefix)?.split_whitespace();
            words.map(|word| word.parse().ok()).collect()
        };
        let [1] = numbers("version=")?[..] else { return None };
        let [clean_end] = numbers("clean_end=")?[..] else { return None };
        let [epoch, end_offset] = numbers("cleaned=")?[..] else { return None };
        let [erased_to] = numbers("erased_to=")?[..] else { return None };
        let [rebased_in] = numbers("rebased_in=")?[..] else { return None };
        let tombstone = match numbers("tombstone=")?[..] {
            [] => None,
            [offset, horizon] => {
                Some(Tombstone { offset: Offset(offset), horizon: Timestamp(horizon) })
            }
            _ => return None,
        };
        let marks = Marks {
            cleaned: EpochEnd {
                epoch: LeaderEpoch(epoch.try_into().ok()?),
                end_offset: Offset(end_offset),
            },
            erased_to: Offset(erased_to),
            rebased_in: LeaderEpoch(rebased_in.try_into().ok()?),
        };
        let bounds = numbers("segments=")?.into_iter().map(Offset).collect();
        Some(Self { state: State { marks, clean_end: Offset(clean_end), tombstone }, bounds })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_text_is_read_back_and_no_damaged_one_is() {
        let lines = "version=1\nclean_end=899\ncleaned=4 900\nerased_to=120\nrebased_in=-1\n\
                     tombstone=350 1798000000000\nsegments=0 450 900\n";
        let text = layout::with_checksum(lines.to_owned());
        let decision = Decision::from_text(&text).unwrap();
        assert_eq!(decision.state.marks.erased_to, Offset(120));
        assert_eq!(decision.to_text(), text);
        assert_eq!(Decision::from_text(&text.replace("120", "121")), None);
    }
}
