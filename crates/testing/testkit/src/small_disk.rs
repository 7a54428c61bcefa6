//! A small file system of its own, for what happens when it is full.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::skip::skip;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSystem {
    Ext4,
    /// Copies on write: overwriting needs free space.
    Btrfs,
}

/// A file system in a file, mounted; gone when dropped.
#[derive(Debug)]
pub struct SmallDisk {
    place: TempDir,
}

/// Thaws its file system when it is dropped.
#[derive(Debug)]
pub struct Frozen(PathBuf);

impl SmallDisk {
    /// `None`, with a recorded skip of `test`, where this user may not mount anything.
    ///
    /// # Panics
    /// When the temporary directory cannot be written.
    pub fn mount(test: &str, kind: FileSystem, bytes: u64) -> Option<Self> {
        let place = tempfile::tempdir().expect("a temporary directory");
        let image = place.path().join("image");
        let file = File::create(&image).expect("the temporary directory is writable");
        file.set_len(bytes).expect("the temporary directory is writable");
        let disk = Self { place };
        std::fs::create_dir(disk.path()).expect("the temporary directory is writable");
        let (mkfs, options): (_, &[_]) = match kind {
            FileSystem::Ext4 => ("mkfs.ext4", &["-q", "-F", "-m", "0"]),
            // Else so small a disk, once full, has no block group left for metadata, and refuses every new file however much is deleted.
            FileSystem::Btrfs => ("mkfs.btrfs", &["-q", "-f", "--mixed"]),
        };
        let made = run(Command::new(mkfs).args(options).arg(&image));
        let mounted =
            || run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(disk.path()));
        if made && mounted() {
            return Some(disk);
        }
        skip(test, &format!("no small file system: needs root, {mkfs} and loop devices"));
        None
    }

    pub fn path(&self) -> PathBuf {
        self.place.path().join("mounted")
    }

    /// Every write to it hangs from now on.
    ///
    /// # Panics
    /// Without the program `fsfreeze`.
    pub fn freeze(&self) -> Frozen {
        assert!(run(Command::new("fsfreeze").arg("--freeze").arg(self.path())), "cannot freeze");
        Frozen(self.path())
    }

    /// Takes all that is left, as another program would; given back when the file is removed.
    ///
    /// # Panics
    /// When that fails for any reason but a full disk.
    pub fn fill(&self, file: &Path) {
        let mut file =
            File::options().create(true).append(true).open(file).expect("a file can be created");
        for bytes in [1 << 20, 1 << 10] {
            let zeros = vec![0; bytes];
            let full = loop {
                if let Err(error) = file.write_all(&zeros) {
                    break error;
                }
            };
            assert_eq!(full.kind(), ErrorKind::StorageFull, "{full}");
        }
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        run(Command::new("fsfreeze").arg("--unfreeze").arg(&self.0));
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Nothing to do about it when a process still has a file open there but to let go of the name.
        run(Command::new("umount").arg("-l").arg(self.path()));
    }
}

/// Whether a command succeeded.
fn run(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}
