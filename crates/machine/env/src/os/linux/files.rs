//! Linux's own calls for files. The traits in [`crate::fs`] say what each must do.

use std::fs;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::path::Path;

use rustix::fs::{Advice, FallocateFlags, OFlags};
use rustix::io::{Errno, ReadWriteFlags};

use crate::fs::Volume;

/// Opens a file past the page cache.
pub(crate) const DIRECT_IO: Option<OFlags> = Some(OFlags::DIRECT);

/// The first Linux version whose `syncfs` reports write errors. It reports an error once to each open file.
const SYNCFS_REPORTS_SINCE: (u32, u32) = (5, 8);

/// File systems whose `syncfs` waits for the disk and reports its failures, by the type in `statfs`: ext2 to ext4, xfs, btrfs. FUSE, overlays
/// and network file systems may return before anything is durable.
const SYNCFS_TRUSTED_TYPES: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// A directory of the file system, kept open so that no failure is missed between two syncs.
#[derive(Debug)]
struct RealVolume(fs::File);

impl Volume for RealVolume {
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

pub(crate) fn volume(path: &Path) -> io::Result<Option<Box<dyn Volume>>> {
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

pub(crate) fn read_cached_at(
    file: &fs::File,
    buffer: &mut [u8],
    position: u64,
) -> io::Result<Option<usize>> {
    let slices = &mut [IoSliceMut::new(buffer)];
    match rustix::io::preadv2(file, slices, position, ReadWriteFlags::NOWAIT) {
        // Linux 5.9 and 5.10 may say this before the file's end. A read that waits can tell.
        Ok(0) => Ok(None),
        Ok(count) => Ok(Some(count)),
        // Not in memory, or a file system that cannot tell: the caller reads the waiting way.
        Err(Errno::AGAIN | Errno::OPNOTSUPP | Errno::INTR) => Ok(None),
        Err(errno) => Err(errno.into()),
    }
}

pub(crate) fn start_writeback(file: &fs::File) {
    let _ = sync_file_range(file, libc::SYNC_FILE_RANGE_WRITE);
}

pub(crate) fn await_writeback(file: &fs::File) -> io::Result<()> {
    match sync_file_range(file, libc::SYNC_FILE_RANGE_WAIT_BEFORE) {
        // A sandbox lacks the call, so the sync does all the waiting.
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => Ok(()),
        waited => waited,
    }
}

fn sync_file_range(file: &fs::File, flags: libc::c_uint) -> io::Result<()> {
    #[expect(unsafe_code, reason = "rustix lacks this call")]
    // SAFETY: the descriptor is open, and the call touches no memory of the process.
    let outcome = unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) };
    if outcome == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Drops the file's clean pages from the page cache: so many `bytes` from `position` on, or all from there on.
pub(crate) fn forget(file: &fs::File, position: u64, bytes: Option<NonZeroU64>) -> io::Result<()> {
    match rustix::fs::fadvise(file, position, bytes, Advice::DontNeed) {
        // A file system without it has no such memory, or keeps it.
        Ok(()) | Err(Errno::INVAL | Errno::NOSYS) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

pub(crate) fn allocate(file: &fs::File, bytes: u64) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, bytes) {
        // A file system without reservation: the caller's prewriting allocates the blocks.
        Err(Errno::OPNOTSUPP) => file.set_len(bytes.max(file.metadata()?.len())),
        Err(errno) => Err(errno.into()),
        Ok(()) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

    use super::*;

    #[test]
    fn a_read_that_gives_nothing_without_waiting_is_not_taken_for_the_end_of_the_file() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"records").unwrap();
        // The filter holds for its thread alone, where the call then returns 0.
        let filtered = std::thread::spawn(move || {
            let (calls, machine) = ([(libc::SYS_preadv2, Vec::new())], std::env::consts::ARCH);
            let (others, nothing) = (SeccompAction::Allow, SeccompAction::Errno(0));
            let filter =
                SeccompFilter::new(calls.into(), others, nothing, machine.try_into().unwrap());
            seccompiler::apply_filter(&BpfProgram::try_from(filter.unwrap()).unwrap()).unwrap();
            read_cached_at(&file, &mut [0; 7], 0).unwrap()
        });
        assert_eq!(filtered.join().unwrap(), None);
    }
}
