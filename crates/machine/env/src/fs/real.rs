//! The operating system's file system.

mod direct;

pub use direct::free_idle_buffers;

use std::fs;
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{Access, AtFlags, CWD, FlockOperation};
use rustix::io::Errno;
use thalweg_types::Timestamp;

use super::{BLOCK_BYTES, DirEntry, DirLock, EntryKind, File, Fs, OpenMode, Space, Volume};
use crate::os;
use direct::DirectHandle;

/// Between two attempts to open a file while the process or the machine has no descriptor for it.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(50);

/// The operating system's file system.
#[derive(Debug, Default, Clone, Copy)]
pub struct RealFs;

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    direct: DirectHandle,
}

/// Holds the lock through its open descriptor.
#[derive(Debug)]
struct RealDirLock {
    _lock: fs::File,
    path: PathBuf,
    /// Kept open, so that no other directory gets its inode number.
    directory: fs::File,
}

impl DirLock for RealDirLock {
    fn check_in_place(&self) -> io::Result<()> {
        let locked = self.directory.metadata()?;
        match fs::metadata(&self.path) {
            Ok(found) if (found.dev(), found.ino()) == (locked.dev(), locked.ino()) => {}
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => return Err(super::removed(&self.path)),
        }
        match rustix::fs::accessat(CWD, &self.path, Access::WRITE_OK, AtFlags::EACCESS) {
            // Other errors say that the question cannot be asked here, as under some filters of system calls.
            Err(errno @ (Errno::ACCESS | Errno::ROFS)) => {
                Err(io::Error::new(errno.kind(), format!("not writable: {errno}")))
            }
            _ => Ok(()),
        }
    }
}

/// Waits out a lack of descriptors or of kernel memory. It says nothing about the disk, but the callers would take an error for a failed one.
fn patiently<T>(open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let is_shortage = |error: &io::Error| {
        matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
    };
    loop {
        match open() {
            Err(error) if is_shortage(&error) => std::thread::sleep(SHORTAGE_PAUSE),
            opened => return opened,
        }
    }
}

impl Fs for RealFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::ReadWrite => {
                options.write(true);
            }
            OpenMode::CreateNew => {
                options.write(true).create_new(true);
            }
            OpenMode::CreateOrTruncate => {
                options.write(true).create(true).truncate(true);
            }
        }
        Ok(Arc::new(RealFile {
            file: patiently(|| options.open(path))?,
            direct: DirectHandle::new(mode != OpenMode::Read),
        }))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in patiently(|| fs::read_dir(path))? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            let kind =
                if entry.file_type()?.is_dir() { EntryKind::Directory } else { EntryKind::File };
            entries.push(DirEntry { name, kind });
        }
        entries.sort();
        Ok(entries)
    }

    fn kind(&self, path: &Path) -> io::Result<Option<EntryKind>> {
        match fs::metadata(path) {
            Ok(found) if found.is_dir() => Ok(Some(EntryKind::Directory)),
            Ok(_) => Ok(Some(EntryKind::File)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn rename(&self, source: &Path, target: &Path) -> io::Result<()> {
        fs::rename(source, target)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        patiently(|| fs::File::open(path))?.sync_all()
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let system = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(system.f_frsize);
        Ok(Space { total_bytes: bytes(system.f_blocks), available_bytes: bytes(system.f_bavail) })
    }

    fn lock_dir(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        let file = fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path.join(".lock"))?;
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(Box::new(RealDirLock {
            _lock: file,
            path: path.to_owned(),
            directory: fs::File::open(path)?,
        }))
    }

    fn volume(&self, path: &Path) -> io::Result<Option<Box<dyn Volume>>> {
        os::volume(path)
    }
}

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buffer, position)
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        os::read_cached_at(&self.file, buffer, position)
    }

    fn cached_bytes(&self, positions: &Range<u64>) -> Option<u64> {
        os::cached_bytes(&self.file, positions)
    }

    fn start_loading(&self, positions: &Range<u64>) {
        os::start_loading(&self.file, positions);
    }

    fn write_all_vectored_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        write_all(&self.file, slices, position)
    }

    fn write_all_uncached_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.direct.write_all(&self.file, slices, position)
    }

    fn write_blocks_at(&self, blocks: &[u8], position: u64) -> io::Result<()> {
        self.direct.write_blocks(&self.file, blocks, position)
    }

    fn read_blocks_at(&self, blocks: &mut [u8], position: u64) -> io::Result<usize> {
        self.direct.read_blocks(&self.file, blocks, position)
    }

    fn start_writeback(&self) {
        os::start_writeback(&self.file);
    }

    fn await_writeback(&self) -> io::Result<()> {
        os::await_writeback(&self.file)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_and_forget(&self) -> io::Result<()> {
        self.file.sync_data()?;
        os::forget(&self.file, 0, None)
    }

    fn forget(&self, Range { start, end }: Range<u64>) {
        let whole_blocks = NonZeroU64::new((end - end % BLOCK_BYTES as u64).saturating_sub(start));
        if whole_blocks.is_some() {
            let _ = os::forget(&self.file, start, whole_blocks);
        }
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn modified(&self) -> Option<Timestamp> {
        let since = self.file.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        i64::try_from(since.as_millis()).ok().map(Timestamp)
    }

    fn set_modified(&self, time: Timestamp) {
        let since = u64::try_from(time.0).ok().map(Duration::from_millis);
        if let Some(time) = since.and_then(|since| UNIX_EPOCH.checked_add(since)) {
            // Only the file's owner may do this.
            let _ = self.file.set_modified(time);
        }
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes)
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        os::allocate(&self.file, bytes)
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }
}

fn write_all(file: &fs::File, mut slices: &mut [IoSlice<'_>], mut position: u64) -> io::Result<()> {
    IoSlice::advance_slices(&mut slices, 0);
    while !slices.is_empty() {
        // The kernel takes at most 1024 slices a call; giving it fewer is a short write like any other.
        let batch = slices.len().min(1024);
        match rustix::io::pwritev(file, &slices[..batch], position) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => {
                IoSlice::advance_slices(&mut slices, count);
                position += count as u64;
            }
            Err(Errno::INTR) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
    Ok(())
}
