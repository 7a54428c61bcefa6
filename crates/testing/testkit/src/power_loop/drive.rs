//! A file system on a drive that has a volatile write cache, and whose power can be cut.
//!
//! The drive is an image file on a second file system, the *medium*. The medium's page cache plays the drive's cache: it holds a write until
//! the loop device is flushed. A shutdown of the upper file system alone would keep direct writes that were never flushed.

use std::fs::{self, File};
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{Advice, fadvise, major, minor};
use rustix::ioctl::{Opcode, Setter, ioctl, opcode};

use crate::Dice;
use crate::small_disk::{FileSystem, SmallDisk};

/// The images are sparse.
const DRIVE_BYTES: u64 = 2 << 30;

/// A cache that is partly lost keeps or loses pieces of this size.
const PIECE_BYTES: u64 = 64 << 10;

/// The request that shuts down XFS or ext4, and two of its arguments. Neither writes the data of files.
const SHUT_DOWN: Opcode = opcode::read::<u32>(b'X', 125);
const WRITE_METADATA: u32 = 1;
const WRITE_NOTHING: u32 = 2;

/// What becomes of the drive's cache. The file system's own memory is always lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cache {
    Lost,
    /// The seed chooses the pieces.
    PartlyLost(u64),
    /// As on a drive with a battery.
    Kept,
}

/// Gone when dropped.
#[derive(Debug)]
pub struct Drive {
    // It lies on the medium, so it is dropped first.
    disk: SmallDisk,
    medium: SmallDisk,
}

impl Drive {
    /// `None`, with a recorded skip of `test`, where this user cannot mount XFS or `kind`.
    pub fn mount(test: &str, kind: FileSystem) -> Option<Self> {
        let medium = SmallDisk::mount(test, FileSystem::Xfs, 2 * DRIVE_BYTES)?;
        let disk = SmallDisk::mount_on(test, kind, DRIVE_BYTES, Some(&medium))?;
        Some(Self { disk, medium })
    }

    pub fn path(&self) -> PathBuf {
        self.disk.path()
    }

    /// Makes an empty folder that survives a cut, and a link to it.
    pub(super) fn link_folder(&self, link: &Path) -> io::Result<()> {
        let folder = self.path().join("data");
        fs::create_dir(&folder)?;
        File::open(self.path())?.sync_all()?;
        std::os::unix::fs::symlink(folder, link)
    }

    /// Its device may be another one after a cut.
    pub(super) fn disk(&self) -> &SmallDisk {
        &self.disk
    }

    /// Every read and write fails from now on.
    ///
    /// # Errors
    /// If anything but the drive's own images is mounted at its paths. Nothing is shut down then.
    pub fn cut(&self, cache: Cache) -> io::Result<()> {
        let (disk, medium) = (OwnMount::open(&self.disk)?, OwnMount::open(&self.medium)?);
        match cache {
            Cache::Lost => medium.shut_down(WRITE_NOTHING),
            Cache::Kept => disk.shut_down(WRITE_NOTHING),
            Cache::PartlyLost(seed) => {
                // The upper file system stays up, because ext4 flushes its drive when it is shut down.
                self.write_back_some(seed)?;
                // A piece that filled a hole of the image counts only with the medium's metadata.
                medium.shut_down(WRITE_METADATA)
            }
        }
    }

    fn write_back_some(&self, seed: u64) -> io::Result<()> {
        let (image, mut dice) = (File::open(self.disk.image())?, Dice::new(seed));
        for piece in (0..DRIVE_BYTES / PIECE_BYTES).filter(|_| dice.below(2) == 0) {
            fadvise(&image, piece * PIECE_BYTES, NonZeroU64::new(PIECE_BYTES), Advice::DontNeed)?;
        }
        // The advice only starts the writes. One that takes longer is lost too.
        std::thread::sleep(Duration::from_millis(200));
        Ok(())
    }

    /// Mounts what the cut has left.
    ///
    /// # Panics
    /// If a process keeps a file open there, or the file system does not recover.
    pub fn power_on(&self) {
        self.disk.unmount();
        self.medium.unmount();
        assert!(self.medium.attach() && self.disk.attach(), "cannot mount {self:?} after a cut");
    }
}

/// An open folder that is proven to lie on a disk's own image. Without its mount, the same path is on the machine's file system.
struct OwnMount {
    root: File,
}

impl OwnMount {
    fn open(disk: &SmallDisk) -> io::Result<Self> {
        // The check and the shutdown use one descriptor, so no change of mounts can come between them.
        let root = File::open(disk.path())?;
        let number = root.metadata()?.dev();
        let device = format!("{}:{}", major(number), minor(number));
        let image = fs::canonicalize(disk.image())?;
        match fs::read_to_string(format!("/sys/dev/block/{device}/loop/backing_file")) {
            Ok(backing) if Path::new(backing.trim_end()) == image => Ok(Self { root }),
            _ => Err(io::Error::other(format!("{:?} is not on the image {image:?}", disk.path()))),
        }
    }

    #[expect(unsafe_code, reason = "rustix has no safe call for this request")]
    fn shut_down(&self, how: u32) -> io::Result<()> {
        // SAFETY: This request only reads one `u32` through its pointer.
        Ok(unsafe { ioctl(&self.root, Setter::<SHUT_DOWN, u32>::new(how)) }?)
    }
}
