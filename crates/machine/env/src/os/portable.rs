//! What macOS gets in place of Linux's own calls: every byte goes through the page cache, and each file is synced by itself.
//!
//! The syncs need nothing from here. On macOS, the standard library's use `F_FULLFSYNC`, which also flushes the disk's own cache.

use std::fs;
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::os::fd::BorrowedFd;
use std::path::Path;

use rustix::fs::{FallocateFlags, OFlags};
use rustix::io::Errno;
use rustix::mm::Advice;

use crate::fs::Volume;

pub(crate) const HUGE_PAGES: Option<Advice> = None;

pub(crate) const SMALL_PAGES: Option<Advice> = None;

pub(crate) const PROVIDE_PAGES: Option<Advice> = None;

/// Discardable memory relies on the exact rules of Linux's `MADV_FREE`, which another kernel need not follow.
pub(crate) const OFFER_PAGES: Option<Advice> = None;

pub(crate) const DISCARD_PAGES: Option<Advice> = None;

pub(crate) const DIRECT_IO: Option<OFlags> = None;

/// POSIX's `sync` may return before anything is durable, and reports no failure.
pub(crate) fn volume(_: &Path) -> io::Result<Option<Box<dyn Volume>>> {
    Ok(None)
}

/// Any read may wait for the disk.
pub(crate) fn read_cached_at(_: &fs::File, _: &mut [u8], _: u64) -> io::Result<Option<usize>> {
    Ok(None)
}

pub(crate) fn start_writeback(_: &fs::File) {}

/// The sync does all the waiting.
pub(crate) fn await_writeback(_: &fs::File) -> io::Result<()> {
    Ok(())
}

/// The page cache keeps what it has.
pub(crate) fn forget(_: &fs::File, _: Option<NonZeroU64>) -> io::Result<()> {
    Ok(())
}

pub(crate) fn allocate(file: &fs::File, bytes: u64) -> io::Result<()> {
    // On macOS the call sets the length, and so would cut a longer file.
    if file.metadata()?.len() >= bytes {
        return Ok(());
    }
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, bytes) {
        // A file system without reservation: the caller's prewriting allocates the blocks. Only Linux has one number for both errors.
        Err(errno) if [Errno::NOTSUP, Errno::OPNOTSUPP].contains(&errno) => file.set_len(bytes),
        reserved => Ok(reserved?),
    }
}

/// Whether [`send`] saves a copy of these bytes, which it never does here.
pub fn is_sendable(_: &[u8]) -> bool {
    false
}

/// Writes the start of `bytes` to a socket.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8], _has_more: bool) -> io::Result<usize> {
    Ok(rustix::io::write(socket, bytes)?)
}

/// Writes the start of `slices` to a socket.
pub fn send_before(socket: BorrowedFd<'_>, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    Ok(rustix::io::writev(socket, slices)?)
}
