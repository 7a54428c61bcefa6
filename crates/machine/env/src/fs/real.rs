//! The operating system's file system.

mod direct;

use std::fs;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rustix::fs::{Access, Advice, AtFlags, CWD, FallocateFlags, FlockOperation};
use rustix::io::{Errno, ReadWriteFlags};
use thalweg_types::Timestamp;

use super::{DirEntry, DirLock, EntryKind, File, Fs, OpenMode, Space, Volume};
use direct::DirectHandle;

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

/// The first Linux version whose `syncfs` reports write errors. It reports an error once to each open file.
const SYNCFS_REPORTS_SINCE: (u32, u32) = (5, 8);

/// File systems whose `syncfs` waits for the disk and reports its failures, by the type in `statfs`: ext2 to ext4, xfs, btrfs. FUSE, overlays
/// and network file systems may return before anything is durable.
const SYNCFS_TRUSTED_TYPES: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// A directory of the file system, kept open so that no failure is missed between two syncs.
#[derive(Debug)]
struct RealVolume(fs::File);

impl Volume for RealVolume {
    fn sync_files(&self) -> io::Result<()> {
        self.sync_files_and_names()
    }

    fn sync_files_and_names(&self) -> io::Result<()> {
        rustix::fs::syncfs(&self.0)?;
        // ext4 without a journal writes inodes after it has flushed the disk's own cache: this flushes it again.
        self.0.sync_all()
    }
}

/// Major and minor number of the running kernel.
fn kernel_version() -> Option<(u32, u32)> {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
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
            file: options.open(path)?,
            direct: DirectHandle::new(path, mode != OpenMode::Read),
        }))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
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
        fs::File::open(path)?.sync_all()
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
        if kernel_version().is_none_or(|version| version < SYNCFS_REPORTS_SINCE) {
            return Ok(None);
        }
        let directory = fs::File::open(path)?;
        // The field's width differs between machines; the numbers have 32 bits.
        if !SYNCFS_TRUSTED_TYPES.contains(&(rustix::fs::fstatfs(&directory)?.f_type as u32)) {
            return Ok(None);
        }
        Ok(Some(Box::new(RealVolume(directory))))
    }
}

impl RealFile {
    fn sync_file_range(&self, flags: libc::c_uint) -> io::Result<()> {
        #[expect(unsafe_code, reason = "rustix lacks this call")]
        // SAFETY: the descriptor is open, and the call touches no memory of the process.
        let outcome = unsafe { libc::sync_file_range(self.file.as_raw_fd(), 0, 0, flags) };
        if outcome == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }
}

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buffer, position)
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        let slices = &mut [IoSliceMut::new(buffer)];
        match rustix::io::preadv2(&self.file, slices, position, ReadWriteFlags::NOWAIT) {
            Ok(count) => Ok(Some(count)),
            // Not in memory, or a file system that cannot tell: the caller reads the waiting way.
            Err(Errno::AGAIN | Errno::OPNOTSUPP | Errno::INTR) => Ok(None),
            Err(errno) => Err(errno.into()),
        }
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
        let _ = self.sync_file_range(libc::SYNC_FILE_RANGE_WRITE);
    }

    fn await_writeback(&self) -> io::Result<()> {
        match self.sync_file_range(libc::SYNC_FILE_RANGE_WAIT_BEFORE) {
            // A sandbox lacks the call, so the sync does all the waiting.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => {
                Ok(())
            }
            waited => waited,
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_and_forget(&self) -> io::Result<()> {
        self.file.sync_data()?;
        match rustix::fs::fadvise(&self.file, 0, None, Advice::DontNeed) {
            // A file system without it has no such memory, or keeps it.
            Ok(()) | Err(Errno::INVAL | Errno::NOSYS) => Ok(()),
            Err(errno) => Err(errno.into()),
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

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes)
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        match rustix::fs::fallocate(&self.file, FallocateFlags::empty(), 0, bytes) {
            // A file system without reservation: the caller's prewriting allocates the blocks.
            Err(Errno::OPNOTSUPP) => self.file.set_len(bytes.max(self.len()?)),
            Err(errno) => Err(errno.into()),
            Ok(()) => Ok(()),
        }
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
