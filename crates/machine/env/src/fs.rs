//! A file system abstraction: the few operations that a log needs, on the real disk or on a simulated one.
//!
//! The contract is POSIX's, not what one file system happens to do: written bytes are durable only after a successful
//! [`File::sync_data`] or [`File::sync_all`] on that file; a created, renamed or removed name only after a successful
//! [`Fs::sync_dir`] on its directory. After a failed sync nobody knows what is durable, and a second sync that succeeds proves
//! nothing: the pages may have been marked clean.

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use thalweg_types::Timestamp;

mod ballast;
mod blocks;
mod real;
mod sim;

pub use ballast::Ballast;
pub use blocks::{BLOCK_BYTES, BlockBuffer};
pub use real::{RealFs, free_idle_buffers};
pub use sim::{Fault, SimFs};

/// How [`Fs::open`] opens a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, for reading only.
    Read,
    /// An existing file.
    ReadWrite,
    /// A file that does not exist yet; its name is durable after `sync_dir`.
    CreateNew,
    /// A new empty file, or an existing one cut to nothing.
    CreateOrTruncate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntryKind {
    File,
    Directory,
}

/// One name in a directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// Names that are not UTF-8 are none of ours and are not listed.
    pub name: String,
    pub kind: EntryKind,
}

/// The size of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    pub total_bytes: u64,
    /// What this process may still write.
    pub available_bytes: u64,
}

/// A held directory lock; released when dropped or when the process dies.
pub trait DirLock: Debug + Send + Sync {
    /// Whether the locked directory is still at its path and may be written to. Open files go on taking writes when it is not.
    fn check_in_place(&self) -> io::Result<()> {
        Ok(())
    }
}

/// A file system. Paths are used as given; nothing is resolved against a current directory.
pub trait Fs: Debug + Send + Sync + 'static {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;

    /// Creates one directory; `AlreadyExists` when the name is taken.
    fn create_dir(&self, path: &Path) -> io::Result<()>;

    /// The entries of a directory, sorted by name.
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>>;

    /// What the name refers to, or `None` when there is nothing.
    fn kind(&self, path: &Path) -> io::Result<Option<EntryKind>>;

    /// Gives a file or directory another name, replacing a file of that name in one step.
    fn rename(&self, source: &Path, target: &Path) -> io::Result<()>;

    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Removes an empty directory.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in this directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;

    /// How large the file system that holds this path is, and how much of it may still be written.
    fn space(&self, path: &Path) -> io::Result<Space>;

    /// Locks a directory against other processes (and other opens in this one); `WouldBlock` when it is held.
    fn lock_dir(&self, path: &Path) -> io::Result<Box<dyn DirLock>>;

    /// The file system that holds this directory, to sync very many files at once; `None` where that would not wait for the disk or report
    /// every failure. It reports the failures that happen after this call.
    fn volume(&self, _path: &Path) -> io::Result<Option<Box<dyn Volume>>> {
        Ok(None)
    }
}

/// A whole file system.
pub trait Volume: Debug + Send + Sync {
    /// Makes the bytes of every file and the names in every directory durable. Waits for what other programs have written there, too.
    fn sync_files_and_names(&self) -> io::Result<()>;
}

/// An open file. Positions are absolute; there is no cursor, so that threads can share it. A file removed while open stays
/// readable through its handle.
pub trait File: Debug + Send + Sync {
    /// Reads up to `buffer.len()` bytes; 0 at or past the end.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;

    /// Like `read_at`, but `None` instead of waiting for a disk. May give fewer bytes than are cached.
    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>>;

    /// How many bytes from the start of `positions` on are in the page cache; `None` where that cannot be told. It starts no read.
    fn cached_bytes(&self, _positions: &Range<u64>) -> Option<u64> {
        None
    }

    /// Has exactly these bytes read into the page cache, without waiting. After an ordinary read, the kernel would read further.
    fn start_loading(&self, _positions: &Range<u64>) {}

    /// Writes all slices back to back at `position`.
    fn write_all_vectored_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()>;

    /// Like [`File::write_all_vectored_at`], but past the page cache where the file system lets us: for large amounts that are written once
    /// and not read soon. The bytes are readable at once, but durable only after a sync.
    fn write_all_uncached_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.write_all_vectored_at(slices, position)
    }

    /// Writes whole blocks past the page cache where the file system lets us: `position`, the length of `blocks` and its address are
    /// multiples of [`BLOCK_BYTES`]. The bytes are readable at once, but durable only after a sync.
    fn write_blocks_at(&self, blocks: &[u8], position: u64) -> io::Result<()> {
        self.write_all_at(blocks, position)
    }

    /// Fills whole blocks past the page cache where the file system lets us, as far as the file reaches, and says how many bytes that
    /// was. Alignment as for [`File::write_blocks_at`].
    fn read_blocks_at(&self, blocks: &mut [u8], position: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < blocks.len() {
            match self.read_at(&mut blocks[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    /// Starts writeback without waiting for it, so that several files can be written in parallel before each is synced. The sync reports
    /// any failure.
    fn start_writeback(&self) {}

    /// Waits for the writes that have begun. One commit of the file system then covers all files that were waited for. Nothing is durable
    /// yet. An error counts as a failed sync, because the sync will not report it again.
    fn await_writeback(&self) -> io::Result<()> {
        Ok(())
    }

    /// Makes the bytes, and a length that is needed to read them, durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Like [`File::sync_data`], and then forgets what is in memory, where the file system lets us: later reads tell what the disk has. A
    /// sync that failed may have left bytes in memory which the disk lacks, and which no later sync writes.
    fn sync_and_forget(&self) -> io::Result<()> {
        self.sync_data()
    }

    /// Frees the page cache's synced blocks in `positions`. An unfinished block stays, or the next append would have to read it.
    fn forget(&self, _positions: Range<u64>) {}

    /// Makes bytes and all attributes durable.
    fn sync_all(&self) -> io::Result<()>;

    fn len(&self) -> io::Result<u64>;

    /// When the file was last written; `None` where that is not kept.
    fn modified(&self) -> Option<Timestamp> {
        None
    }

    /// Changes what [`File::modified`] returns until the next write. Where that is not possible, the time of the last write stays.
    fn set_modified(&self, _time: Timestamp) {}

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Cuts or extends (with zeros) the file.
    fn set_len(&self, bytes: u64) -> io::Result<()>;

    /// Reserves blocks for the first `bytes` bytes and extends the file to them. Writing there can still run out of space on a
    /// copy-on-write file system (btrfs, ZFS, or after a snapshot), which needs new blocks for every write.
    fn allocate(&self, bytes: u64) -> io::Result<()>;

    /// The descriptor behind a real file; `None` for a simulated one.
    fn descriptor(&self) -> Option<BorrowedFd<'_>>;

    /// Writes one slice at `position`.
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_all_vectored_at(&mut [IoSlice::new(bytes)], position)
    }

    /// Fills the buffer; `UnexpectedEof` when the file ends before that.
    fn read_exact_at(&self, mut buffer: &mut [u8], mut position: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            match self.read_at(buffer, position) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => {
                    buffer = &mut buffer[count..];
                    position += count as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Reads a whole file of at most `bytes_max` bytes; `None` when there is no such file, `FileTooLarge` when it is longer.
pub fn read_whole(fs: &dyn Fs, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
    let file = match fs.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let bytes = file.len()?;
    if bytes > bytes_max {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut contents = vec![0; usize::try_from(bytes).map_err(|_| io::ErrorKind::FileTooLarge)?];
    file.read_exact_at(&mut contents, 0)?;
    Ok(Some(contents))
}

/// Replaces a file so that a crash at any point leaves the old or the new contents, whole: writes `<path>.tmp`, syncs it, renames
/// it over `path`, syncs the directory. Durable on return.
pub fn replace_whole(fs: &dyn Fs, path: &Path, contents: &[u8]) -> io::Result<()> {
    let parent = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    let file = fs.open(temporary, OpenMode::CreateOrTruncate)?;
    file.write_all_at(contents, 0)?;
    file.sync_all()?;
    fs.rename(temporary, path)?;
    fs.sync_dir(parent)
}

/// Creates a directory and every missing one above it, each durable on return.
pub fn create_dir_all(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    if fs.kind(path)? == Some(EntryKind::Directory) {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    if let Some(parent) = parent {
        create_dir_all(fs, parent)?;
    }
    match fs.create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    fs.sync_dir(parent.unwrap_or_else(|| Path::new(".")))
}

/// Fails, naming the path, when nothing has this name any more.
pub fn check_present(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    fs.kind(path)?.map(drop).ok_or_else(|| removed(path))
}

fn removed(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("{} was removed or replaced", path.display()))
}

/// Whether an operation failed only because the file system, or this user's share of it, is full.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Removes a file, or does nothing when there is none.
pub fn remove_file_if_there(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    match fs.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

/// Removes a directory and everything in it. Not durable until the parent is synced.
pub fn remove_dir_all(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    for entry in fs.list(path)? {
        let child = path.join(&entry.name);
        match entry.kind {
            EntryKind::File => fs.remove_file(&child)?,
            EntryKind::Directory => remove_dir_all(fs, &child)?,
        }
    }
    fs.remove_dir(path)
}

#[cfg(test)]
mod tests;
