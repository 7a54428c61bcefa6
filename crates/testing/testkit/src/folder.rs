//! A partition's folder, as an operator sees it while the server runs.

use std::fs;
use std::path::{Path, PathBuf};

use crate::wait::wait_repeatable;

/// The folder of one replica. It need not exist yet.
#[derive(Debug, Clone)]
pub struct Folder(PathBuf);

impl Folder {
    pub fn new(data_directory: &Path, topic: &str, partition: i32) -> Self {
        Self(data_directory.join(format!("logs/{topic}-{partition}")))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The offset below which the log is compacted; 0 before the first round.
    pub fn clean_end(&self) -> i64 {
        self.compaction("clean_end=")
    }

    /// The offset behind the last tombstone that was erased; 0 if there is none.
    pub fn erased_to(&self) -> i64 {
        self.compaction("erased_to=")
    }

    /// # Panics
    /// If the log is not compacted up to `offset` in time.
    pub fn wait_clean_to(&self, offset: i64) {
        let what = format!("{} is compacted up to offset {offset}", self.0.display());
        wait_repeatable(&what, || self.clean_end() >= offset);
    }

    /// The files whose names end with `suffix`, sorted.
    pub fn files(&self, suffix: &str) -> Vec<PathBuf> {
        let paths = fs::read_dir(&self.0).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut files: Vec<_> =
            paths.filter(|path| path.to_string_lossy().ends_with(suffix)).collect();
        files.sort();
        files
    }

    /// The size of all files, including indexes and those that the cleaner is writing.
    pub fn size_bytes(&self) -> u64 {
        self.files("").iter().filter_map(|file| Some(file.metadata().ok()?.len())).sum()
    }

    fn compaction(&self, prefix: &str) -> i64 {
        let Ok(text) = fs::read_to_string(self.0.join("compaction")) else { return 0 };
        let offset = text.lines().find_map(|line| line.strip_prefix(prefix)?.parse().ok());
        offset.unwrap_or_else(|| panic!("no {prefix} in {text:?}"))
    }
}
