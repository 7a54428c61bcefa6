//! The directory of a server that keeps no data.
//!
//! A server that is killed with SIGKILL cannot remove its directory, so the next server does. A lock shows which directories are in use.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, io, thread};

use thalweg_env::{OsRandom, Random as _};

use crate::client::Failure;

const PREFIX: &str = "thalweg-dev-";
const RANDOM_DIGITS: usize = 16;

/// The data directory within. It is made after the lock is taken, so a directory without it may be about to be locked.
const DATA: &str = "data";

/// Threads of a server that did not stop in order may still create files.
const REMOVAL_ATTEMPTS: usize = 20;
const REMOVAL_PAUSE: Duration = Duration::from_millis(50);

/// Dropping it removes the directory, if it was created.
pub(super) struct TemporaryDir {
    path: PathBuf,
    lock: Option<File>,
}

impl TemporaryDir {
    /// Touches nothing yet, because the settings may name another directory.
    pub(super) fn choose() -> Self {
        let name = format!("{PREFIX}{:0RANDOM_DIGITS$x}", OsRandom.next_u64());
        Self { path: env::temp_dir().join(name), lock: None }
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.path.join(DATA)
    }

    pub(super) fn create(&mut self) -> Result<(), Failure> {
        let created =
            DirBuilder::new().mode(0o700).create(&self.path).and_then(|()| File::open(&self.path));
        let lock = created.map_err(|error| {
            Failure::Incomplete(format!(
                "cannot create {}: {error}; set TMPDIR, or use --data-dir",
                self.path.display()
            ))
        })?;
        // On a file system without locks, no other server can take the lock either.
        lock.lock().ok();
        self.lock = Some(lock);
        for entry in fs::read_dir(env::temp_dir()).into_iter().flatten().flatten() {
            // What cannot be examined or removed is left to the system's own cleaning.
            remove_if_abandoned(&entry.path()).ok();
        }
        Ok(())
    }
}

impl Drop for TemporaryDir {
    fn drop(&mut self) {
        if self.lock.is_none() {
            return;
        }
        for attempt in 1..=REMOVAL_ATTEMPTS {
            match fs::remove_dir_all(&self.path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return,
                Err(error) if attempt == REMOVAL_ATTEMPTS => {
                    eprintln!("thalweg: cannot remove {}: {error}", self.path.display())
                }
                Err(_) => thread::sleep(REMOVAL_PAUSE),
                Ok(()) => return,
            }
        }
    }
}

fn remove_if_abandoned(path: &Path) -> io::Result<()> {
    let digits = path.file_name().and_then(|name| name.to_str()?.strip_prefix(PREFIX));
    if !digits.is_some_and(|it| {
        it.len() == RANDOM_DIGITS && it.bytes().all(|digit| digit.is_ascii_hexdigit())
    }) {
        return Ok(());
    }
    let metadata = fs::symlink_metadata(path)?;
    if !metadata.is_dir()
        || metadata.uid() != rustix::process::geteuid().as_raw()
        || !path.join(DATA).exists()
    {
        return Ok(());
    }
    let lock = File::open(path)?;
    lock.try_lock()?;
    fs::remove_dir_all(path)
}
