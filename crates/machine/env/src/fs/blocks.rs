//! Memory for direct I/O, aligned as the disk's driver requires.
//!
//! Large buffers lie in memory of their own, in huge pages where the system has some: a write of a MiB from small pages costs twice as
//! much, because the kernel looks up and hands to the disk each of 256 pages.

use std::ops::{Deref, DerefMut};

use crate::mapping::{HUGE_PAGE_BYTES, Mapping};

/// Alignment of position, length and memory that every disk in use accepts for direct I/O.
pub const BLOCK_BYTES: usize = 4096;

/// Zeroed memory of whole blocks, aligned to blocks.
#[derive(Debug)]
pub struct BlockBuffer {
    /// Longer than needed: somewhere in it the aligned part begins.
    room: Backing,
    start: usize,
    bytes: usize,
}

#[derive(Debug)]
enum Backing {
    Allocated(Vec<u8>),
    Mapped(Mapping),
}

impl BlockBuffer {
    /// A buffer of at least `bytes` bytes, rounded up to whole blocks.
    pub fn new(bytes: usize) -> Self {
        let bytes = bytes.next_multiple_of(BLOCK_BYTES);
        if bytes >= HUGE_PAGE_BYTES
            && let Some(mapping) = Mapping::of_huge_pages(bytes)
        {
            return Self { room: Backing::Mapped(mapping), start: 0, bytes };
        }
        let room = vec![0; bytes + BLOCK_BYTES];
        let start = room.as_ptr().align_offset(BLOCK_BYTES).min(BLOCK_BYTES);
        Self { room: Backing::Allocated(room), start, bytes }
    }
}

impl Deref for Backing {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Allocated(bytes) => bytes,
            Self::Mapped(mapping) => mapping,
        }
    }
}

impl DerefMut for Backing {
    fn deref_mut(&mut self) -> &mut [u8] {
        match self {
            Self::Allocated(bytes) => bytes,
            Self::Mapped(mapping) => mapping,
        }
    }
}

impl Deref for BlockBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.room[self.start..self.start + self.bytes]
    }
}

impl DerefMut for BlockBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.room[self.start..self.start + self.bytes]
    }
}

impl AsRef<[u8]> for BlockBuffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_whole_aligned_blocks() {
        for bytes in [1, 4096, 4097, 1 << 20, 2 << 20, (5 << 20) + 1] {
            let mut buffer = BlockBuffer::new(bytes);
            assert!(buffer.len() >= bytes && buffer.len() < bytes + BLOCK_BYTES);
            assert_eq!(buffer.len() % BLOCK_BYTES, 0);
            assert_eq!(buffer.as_ptr().align_offset(BLOCK_BYTES), 0);
            assert!(buffer.iter().all(|byte| *byte == 0));
            buffer.fill(7);
            assert!(buffer.iter().all(|byte| *byte == 7));
        }
    }

    #[test]
    fn a_large_buffer_begins_where_a_huge_page_does_and_may_go_to_another_thread() {
        let mut buffer = BlockBuffer::new(4 << 20);
        assert!(matches!(buffer.room, Backing::Mapped(_)));
        assert_eq!(buffer.as_ptr().align_offset(HUGE_PAGE_BYTES), 0);
        buffer[0] = 1;
        let moved = std::thread::spawn(move || buffer[0]).join().unwrap();
        assert_eq!(moved, 1);
    }
}
