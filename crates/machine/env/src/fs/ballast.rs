//! Disk space that is reserved in advance, and released for the few writes that must succeed on a full disk.
//!
//! A node has to write a little in order to start and to delete anything. The ballast is a folder of files without content. They are many
//! and small, because other writers take whatever is freed beyond the need, and because btrfs frees nothing of a file that is only shortened.
//! Nothing depends on them: they may be missing or removed at any time.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::{Fs, OpenMode, create_dir_all, is_out_of_space};

/// It is taken only from a disk with this many times its size left.
const ROOM_FACTOR: u64 = 2;

#[derive(Debug)]
pub struct Ballast {
    fs: Arc<dyn Fs>,
    folder: PathBuf,
    piece_count: u64,
}

impl Ballast {
    /// What is given up at a time.
    pub const PIECE_BYTES: u64 = 256 << 10;

    /// Enough for some starts and some dozen deletions.
    pub const USUAL_BYTES: u64 = 32 * Self::PIECE_BYTES;

    /// Touches nothing yet. With 0 bytes there is no ballast.
    pub fn new(fs: Arc<dyn Fs>, folder: PathBuf, bytes: u64) -> Self {
        Self { fs, folder, piece_count: bytes.div_ceil(Self::PIECE_BYTES) }
    }

    /// Reserves the missing ballast if the disk has plenty of space. If none is missing, this costs one file name lookup.
    pub fn replenish(&self) {
        // The next call tries again, and those who write to a broken disk report it.
        let _ = self.try_replenish();
    }

    /// Repeats `write` while it finds no space and there is ballast to give up. It must be safe to repeat after such a failure.
    pub fn spend_on<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match write() {
                Err(error) if is_out_of_space(&error) && self.release_piece() => {}
                written => return written,
            }
        }
    }

    /// Piece 0 is the first to go and the last to come.
    fn try_replenish(&self) -> io::Result<()> {
        if self.piece_count == 0 || self.fs.kind(&self.piece(0))?.is_some() {
            return Ok(());
        }
        let parent = self.folder.parent().ok_or(io::ErrorKind::InvalidInput)?;
        if self.fs.space(parent)?.available_bytes
            < ROOM_FACTOR * self.piece_count * Self::PIECE_BYTES
        {
            return Ok(());
        }
        create_dir_all(&*self.fs, &self.folder)?;
        (0..self.piece_count).rev().try_for_each(|number| {
            self.fs
                .open(&self.piece(number), OpenMode::CreateOrTruncate)?
                .allocate(Self::PIECE_BYTES)
        })
    }

    fn release_piece(&self) -> bool {
        let is_released =
            (0..self.piece_count).any(|number| self.fs.remove_file(&self.piece(number)).is_ok());
        if is_released {
            // Freed blocks are handed out only once their removal is committed. If that fails, so does the write.
            let _ = self.fs.sync_dir(&self.folder);
        }
        is_released
    }

    fn piece(&self, number: u64) -> PathBuf {
        self.folder.join(number.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::fs::SimFs;

    #[test]
    fn as_much_is_given_up_as_a_write_needs_and_taken_again_when_there_is_room() {
        const PIECE: u64 = Ballast::PIECE_BYTES;
        let fs = SimFs::new(1);
        let ballast = Ballast::new(Arc::new(fs.clone()), "/ballast".into(), 3 * PIECE);
        let pieces = || fs.list(Path::new("/ballast")).unwrap().len();
        let file = fs.open(Path::new("/file"), OpenMode::CreateNew).unwrap();
        ballast.replenish();
        fs.set_capacity_bytes(3 * PIECE);

        ballast.spend_on(|| file.allocate(PIECE + 1)).unwrap();
        ballast.replenish();
        assert_eq!(pieces(), 1);
        assert!(is_out_of_space(&ballast.spend_on(|| file.allocate(4 * PIECE)).unwrap_err()));

        fs.set_capacity_bytes(10 * PIECE);
        ballast.replenish();
        assert_eq!(pieces(), 3);
    }
}
