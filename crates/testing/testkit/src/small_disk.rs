//! A small file system of its own, for what happens when it is full, hangs or loses power.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::skip::skip;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSystem {
    Ext4,
    Xfs,
    /// Copies on write: overwriting needs free space.
    Btrfs,
}

/// A file system in a file, mounted; gone when dropped.
#[derive(Debug)]
pub struct SmallDisk {
    place: TempDir,
    image: PathBuf,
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
        Self::mount_on(test, kind, bytes, None)
    }

    /// The same, with its image on `medium` if there is one.
    pub(crate) fn mount_on(
        test: &str,
        kind: FileSystem,
        bytes: u64,
        medium: Option<&Self>,
    ) -> Option<Self> {
        let place = tempfile::tempdir().expect("a temporary directory");
        let image = medium.map_or_else(|| place.path().to_owned(), Self::path).join("image");
        let file = File::create(&image).expect("the temporary directory is writable");
        file.set_len(bytes).expect("the temporary directory is writable");
        let disk = Self { place, image };
        std::fs::create_dir(disk.path()).expect("the temporary directory is writable");
        let (mkfs, options): (_, &[_]) = match kind {
            FileSystem::Ext4 => ("mkfs.ext4", &["-q", "-F", "-m", "0"]),
            FileSystem::Xfs => ("mkfs.xfs", &["-q"]),
            // Else so small a disk, once full, has no block group left for metadata, and refuses every new file however much is deleted.
            FileSystem::Btrfs => ("mkfs.btrfs", &["-q", "-f", "--mixed"]),
        };
        let made = run(Command::new(mkfs).args(options).arg(disk.image()));
        if made && disk.attach() {
            return Some(disk);
        }
        skip(test, &format!("no small file system: needs root, {mkfs} and loop devices"));
        None
    }

    pub fn path(&self) -> PathBuf {
        self.place.path().join("mounted")
    }

    pub(crate) fn image(&self) -> &Path {
        &self.image
    }

    /// Mounts the image, and says whether that succeeded.
    pub(crate) fn attach(&self) -> bool {
        run(Command::new("mount").args(["-o", "loop"]).arg(&self.image).arg(self.path()))
    }

    /// It waits, because a loop device closes its image only a moment after its own file system is unmounted.
    #[cfg(target_os = "linux")]
    pub(crate) fn unmount(&self) {
        crate::wait_until("the disk is unmounted", || run(Command::new("umount").arg(self.path())));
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
