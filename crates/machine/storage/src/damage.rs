//! Records the places in segments that readers or the scrubber found damaged, and that cannot be served.
//!
//! A batch whose bytes on disk differ from those written is never served (D2), and its log is *suspect* from then on. Each place is logged
//! once, not once per reader, and counted in a metric. Whole batches before and after the place are still served, and appends continue: a
//! newly acknowledged batch is whole, durable and readable, and does not depend on older batches. Refusing it would add an outage to the
//! loss of a batch. If there are other replicas, the broker can have the range repaired, or resign.
//!
//! A reader knows only where damage begins. The scrubber then reads the segment to find the [`DamagedRange`]s.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use thalweg_types::Offset;

use crate::error::ReadError;

/// How many places are remembered. On a disk with more damage, the single places no longer matter.
const PLACES_MAX: usize = 1024;

/// A place that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    pub path: PathBuf,
    pub position: u64,
    pub reason: String,
}

/// Records of one segment that cannot be read. The batches before and after them are whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedRange {
    pub segment_base_offset: Offset,
    pub offsets: Range<Offset>,
    /// In the segment's file.
    pub positions: Range<u64>,
    pub reason: String,
}

/// What was met so far in one log dir.
#[derive(Debug, Default)]
pub(crate) struct Damages {
    places: Mutex<BTreeMap<(PathBuf, u64), String>>,
    /// Files with a new place, which the scrubber has not read since.
    pub(crate) unchecked: Mutex<BTreeSet<PathBuf>>,
}

impl Damages {
    /// Remembers what a reader met, and says so the first time.
    pub(crate) fn met(&self, error: &ReadError) {
        let path = match error {
            ReadError::Corrupt { path, position, reason } if self.add(path, *position, reason) => {
                path
            }
            ReadError::Io { path, .. } if error.is_unreadable() => path,
            _ => return,
        };
        self.unchecked.lock().insert(path.clone());
    }

    /// The scrubber has read the file and found these ranges.
    pub(crate) fn checked(&self, path: &Path, ranges: &[DamagedRange]) {
        if ranges.is_empty() {
            self.forget(path);
        }
        for range in ranges {
            self.add(path, range.positions.start, &range.reason);
        }
    }

    /// Returns whether the place is new.
    fn add(&self, path: &Path, position: u64, reason: &str) -> bool {
        let mut places = self.places.lock();
        let place = (path.to_owned(), position);
        if places.len() >= PLACES_MAX || places.contains_key(&place) {
            return false;
        }
        tracing::error!(
            path = %path.display(), position, %reason,
            "batch is damaged on disk and is not served; the batches before and after it are still \
             served; run `thalweg log verify` for details"
        );
        places.insert(place, reason.to_owned());
        true
    }

    /// The file is gone, and its damage with it.
    pub(crate) fn forget(&self, file: &Path) {
        self.places.lock().retain(|(path, _), _| path != file);
    }

    /// The folder is gone.
    pub(crate) fn forget_folder(&self, folder: &Path) {
        self.places.lock().retain(|(path, _), _| !path.starts_with(folder));
    }

    pub(crate) fn all(&self) -> Vec<Damage> {
        let places = self.places.lock();
        let damage = |((path, position), reason): (&(PathBuf, u64), &String)| Damage {
            path: path.clone(),
            position: *position,
            reason: reason.clone(),
        };
        places.iter().map(damage).collect()
    }
}
