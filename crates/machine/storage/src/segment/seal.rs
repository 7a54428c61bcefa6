//! The `.txnseal` file: the proof that a segment's `.txnindex` is complete.
//!
//! A missing entry would show aborted records to a reader, and Kafka's format cannot tell that one is missing. Nor does a missing file say
//! that there are no aborts. So an index counts only with a seal that fits both it and the segment. Big-endian:
//!
//! ```text
//! version 1 = 1 | bytes of the segment 8 | entries 8 | sum of their CRC-32Cs 4 | stable end 8 | CRC-32C of the above 4
//! ```
//!
//! A seal is written after the batches that it covers are durable. It is removed, durably, when they are truncated or replaced.

use std::io;
use std::path::Path;

use bytes::{Buf, BufMut};
use thalweg_env::fs::{self, Fs};
use thalweg_types::Offset;

use crate::layout;

const VERSION: u8 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seal {
    pub(crate) segment_bytes: u64,
    pub(crate) entry_count: u64,
    pub(crate) checksum: u32,
    /// No transaction that begins below this offset has its marker in a later segment.
    pub(crate) stable_end: Offset,
}

impl Seal {
    /// `None` if the file is missing or damaged.
    pub(crate) fn read(fs: &dyn Fs, path: &Path) -> io::Result<Option<Self>> {
        match fs::read_whole(fs, path, layout::TEXT_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Ok(None),
            bytes => Ok(bytes?.and_then(|bytes| Self::from_bytes(&bytes))),
        }
    }

    /// The checksum of entries, as the file has them, added to that of the ones before.
    pub(crate) fn add_to_checksum(checksum: u32, entry: &[u8]) -> u32 {
        checksum.wrapping_add(crc_fast::crc32_iscsi(entry))
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        bytes.put_u64(self.segment_bytes);
        bytes.put_u64(self.entry_count);
        bytes.put_u32(self.checksum);
        bytes.put_i64(self.stable_end.0);
        bytes.put_u32(crc_fast::crc32_iscsi(&bytes));
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut fields = bytes.strip_prefix(&[VERSION])?;
        let seal = Self {
            segment_bytes: fields.try_get_u64().ok()?,
            entry_count: fields.try_get_u64().ok()?,
            checksum: fields.try_get_u32().ok()?,
            stable_end: Offset(fields.try_get_i64().ok()?),
        };
        (seal.to_bytes() == bytes).then_some(seal)
    }
}
