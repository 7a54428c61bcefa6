//! Linux's calls that look into the page cache, fill it, and send from it.

use std::fs;
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd as _, BorrowedFd};

use memmap2::{Mmap, MmapOptions};
use rustix::fs::Advice;
use rustix::net::{SendFlags, sendmsg};

/// Linux may cut a longer request to load pages.
const LOAD_BYTES_MAX: u64 = 128 << 10;

pub(crate) fn map(file: BorrowedFd<'_>, positions: &Range<u64>) -> Option<Mmap> {
    let bytes = usize::try_from(positions.end.checked_sub(positions.start)?).ok()?;
    #[expect(unsafe_code, reason = "the file can change under its mapping")]
    // SAFETY: the process only passes the address to the kernel, and never reads the bytes.
    unsafe {
        MmapOptions::new().offset(positions.start).len(bytes).map(&file).ok()
    }
}

/// Unlike `cachestat`, `mincore` exists before Linux 6.5 and on overlays, and does not count pages that are still being read.
pub(crate) fn cached_bytes(file: &fs::File, positions: &Range<u64>) -> Option<u64> {
    let mapping = map(file.as_fd(), positions)?;
    #[expect(unsafe_code, reason = "rustix lacks this call")]
    // SAFETY: the pages are those of the mapping, and the kernel writes one byte for each into `pages`.
    unsafe {
        let page_bytes = usize::try_from(libc::sysconf(libc::_SC_PAGESIZE)).ok()?;
        let before = mapping.as_ptr().addr() % page_bytes;
        let (start, bytes) = (mapping.as_ptr().wrapping_sub(before), before + mapping.len());
        let mut pages = vec![0; bytes.div_ceil(page_bytes)];
        let outcome = libc::mincore(start.cast_mut().cast(), bytes, pages.as_mut_ptr());
        let cached = pages.iter().take_while(|page| *page & 1 == 1).count() * page_bytes;
        (outcome == 0).then_some(cached.min(bytes).saturating_sub(before) as u64)
    }
}

pub(crate) fn start_loading(file: &fs::File, positions: &Range<u64>) {
    for start in positions.clone().step_by(LOAD_BYTES_MAX as usize) {
        let bytes = NonZeroU64::new(LOAD_BYTES_MAX.min(positions.end - start));
        let _ = rustix::fs::fadvise(file, start, bytes, Advice::WillNeed);
    }
}

pub(crate) fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    mut position: u64,
    bytes: usize,
) -> rustix::io::Result<usize> {
    rustix::fs::sendfile(socket, file, Some(&mut position), bytes)
}

/// Copies what comes before lent bytes, so that it leaves in one packet with them.
pub fn send_before(socket: BorrowedFd<'_>, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    Ok(sendmsg(socket, slices, &mut Default::default(), SendFlags::MORE | SendFlags::NOSIGNAL)?)
}
