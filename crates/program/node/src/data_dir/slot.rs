//! One of several data directories on a shared disk.
//!
//! The containers of a scaled service share one volume, and differ only in their host names, which change whenever they are
//! recreated. So a path may contain a placeholder: `/var/lib/thalweg/broker-{n}` is the first of `broker-1`, `broker-2`, ... that
//! no other process has locked. A restarted process reuses an existing directory, and creates a new one only if all are taken.
//! It may then exchange it for one that the cluster [needs](super::needed) more.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::sleep;

use super::DataDirError;

/// The placeholder for the number.
const OPEN_NUMBER: &str = "{n}";

/// Held, with a lock, by the process that has the directory. The lock ends with the process, however it ends.
const LOCK_FILE: &str = "in-use";

/// More processes than anybody runs on one disk.
const NUMBER_MAX: u32 = 1000;

/// The pause between two attempts to get a lock.
const LOCK_PAUSE: Duration = Duration::from_millis(50);

/// A data directory that belongs to this process for as long as the value lives.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) path: PathBuf,
    lock: Option<File>,
}

impl Slot {
    /// Takes `path` itself if it has no placeholder. Otherwise takes the first free directory, and
    /// creates one if none is free. Blocks on the disk.
    pub(crate) fn claim(path: &Path) -> Result<Self, DataDirError> {
        let Some(paths) = numbered(path) else {
            return Ok(Self { path: path.to_owned(), lock: None });
        };
        for path in paths {
            if let Some(slot) = Self::try_claim(&path)? {
                return Ok(slot);
            }
        }
        Err(DataDirError::NoneFree { pattern: path.to_owned(), tried: NUMBER_MAX })
    }

    /// Takes one numbered directory, unless another process has it.
    pub(super) fn try_claim(path: &Path) -> Result<Option<Self>, DataDirError> {
        let lock = lock(path).map_err(|error| super::unusable(path, error))?;
        Ok(lock.map(|lock| Self { path: path.to_owned(), lock: Some(lock) }))
    }

    /// Whether this process has chosen the directory among several. A stand-in has not.
    pub(super) fn is_chosen(&self) -> bool {
        self.lock.is_some()
    }

    /// The directories that `pattern` stands for, free or not. There are none if it has no placeholder.
    pub(super) fn existing(pattern: &Path) -> impl Iterator<Item = PathBuf> {
        numbered(pattern).into_iter().flatten().filter(|path| path.is_dir())
    }
}

/// Lets the processes choose one at a time, until the result is dropped. Otherwise one could pass over a directory that another is
/// about to give up. Where directories cannot be locked, they choose without turns.
pub(super) async fn wait_for_turn(pattern: &Path) -> Option<File> {
    let first = File::open(Slot::existing(pattern).next()?).ok()?;
    wait_for_lock(&first).await;
    Some(first)
}

pub(super) async fn wait_for_lock(file: &File) {
    while matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
        sleep(LOCK_PAUSE).await;
    }
}

pub(super) fn is_pattern(path: &Path) -> bool {
    numbered(path).is_some()
}

fn numbered(pattern: &Path) -> Option<impl Iterator<Item = PathBuf>> {
    let pattern = pattern.to_str().filter(|pattern| pattern.contains(OPEN_NUMBER))?;
    Some((1..=NUMBER_MAX).map(|number| pattern.replace(OPEN_NUMBER, &number.to_string()).into()))
}

/// `None`: another process has it.
fn lock(path: &Path) -> io::Result<Option<File>> {
    std::fs::create_dir_all(path)?;
    let file =
        OpenOptions::new().create(true).truncate(false).write(true).open(path.join(LOCK_FILE))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_without_an_open_number_is_taken_as_it_is() {
        let slot = Slot::claim(Path::new("/nowhere/broker-1")).expect("claimed");
        assert_eq!(slot.path, Path::new("/nowhere/broker-1"));
    }

    #[test]
    fn whoever_comes_back_takes_up_what_was_left() {
        let dir = tempfile::tempdir().expect("a directory");
        let pattern = dir.path().join("broker-{n}");
        let claim = || Slot::claim(&pattern).expect("claimed");
        let (first, second, third) = (claim(), claim(), claim());
        let name = |slot: &Slot| slot.path.strip_prefix(dir.path()).expect("inside").to_owned();
        assert_eq!(
            [&first, &second, &third].map(name),
            ["broker-1", "broker-2", "broker-3"].map(PathBuf::from)
        );
        std::fs::write(second.path.join("mine"), "kept").expect("written");

        drop(second);
        let again = claim();
        assert_eq!(name(&again), Path::new("broker-2"));
        assert_eq!(std::fs::read_to_string(again.path.join("mine")).expect("there"), "kept");
        assert_eq!(name(&claim()), Path::new("broker-4"));
    }

    #[test]
    fn a_disk_that_cannot_be_written_is_said_so() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("broker-1"), "a file in the way").expect("written");
        let error = Slot::claim(&dir.path().join("broker-{n}")).expect_err("refused");
        assert!(error.to_string().contains("broker-1"), "{error}");
    }
}
