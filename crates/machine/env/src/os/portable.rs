//! What macOS gets in place of Linux's own calls: every byte goes through the page cache, and each file is synced by itself.
//!
//! The syncs need nothing from here. On macOS, the standard library's use `F_FULLFSYNC`, which also flushes the disk's own cache.

use std::fs;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::path::Path;

use rustix::fs::{FallocateFlags, OFlags};
use rustix::io::Errno;
use rustix::mm::Advice;

use crate::fs::Volume;

pub(crate) const HUGE_PAGES: Option<Advice> = None;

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
pub(crate) fn forget(_: &fs::File, _: u64, _: Option<NonZeroU64>) -> io::Result<()> {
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

pub(crate) fn cached_bytes(_: &fs::File, _: &Range<u64>) -> Option<u64> {
    None
}

pub(crate) fn start_loading(_: &fs::File, _: &Range<u64>) {}
