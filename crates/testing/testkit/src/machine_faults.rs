//! Gives one real process a wrong wall clock or slow flushes, through a preloaded library.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::process::Command;

use tempfile::TempDir;

use crate::{finish, skip};

const SOURCE: &str = include_str!("machine_faults.c");

/// The faults of the processes that have its variables. They outlast a restart.
#[derive(Debug)]
pub struct MachineFaults {
    /// Holds `struct faults` of the library.
    file: File,
    _folder: TempDir,
}

impl MachineFaults {
    /// Calls `set_variable` for each variable that the process needs. `None` if the test is skipped.
    ///
    /// # Panics
    /// If the library cannot be compiled.
    pub fn new(test: &str, mut set_variable: impl FnMut(&str, Option<&str>)) -> Option<Self> {
        if !cfg!(target_os = "linux") {
            skip(test, "it needs Linux");
            return None;
        }
        let folder = tempfile::tempdir().expect("a temporary folder can be made");
        let [library, path] = ["faults.so", "faults"].map(|name| folder.path().join(name));
        let options = "-std=c23 -Wall -Wextra -Werror -shared -fPIC -xc - -ldl -o".split(' ');
        finish(Command::new("cc").args(options).arg(&library), SOURCE.as_bytes()).expect_success();
        set_variable("LD_PRELOAD", library.to_str());
        set_variable("MACHINE_FAULTS", path.to_str());
        let faults = Self { file: File::create(path).expect("the folder is new"), _folder: folder };
        faults.set_flushes(0, 0);
        Some(faults)
    }

    pub fn set_clock(&self, ahead_seconds: i64) {
        self.set(0, ahead_seconds);
    }

    /// Each flush takes `ms`. With a period that is not 0, the disk stalls for `ms` once in each period instead.
    pub fn set_flushes(&self, ms: i64, period_ms: i64) {
        self.set(2, period_ms);
        self.set(1, ms);
    }

    fn set(&self, field: u64, value: i64) {
        self.file.write_all_at(&value.to_ne_bytes(), 8 * field).expect("the file is writable");
    }
}
