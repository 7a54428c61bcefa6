//! Reading a batch a few records at a time, for readers that keep it between calls.

use std::borrow::Cow;

use bytes::Bytes;

use super::{Record, RecordsIter, records};
use crate::compression::DecompressLimits;
use crate::error::BatchError;
use crate::header::BatchHeader;

/// The uncompressed records of one batch, and how many of them were read.
#[derive(Debug, Clone)]
pub struct RecordsCursor {
    header: BatchHeader,
    buffer: Bytes,
    read_bytes: usize,
    index: i32,
    last_delta: i32,
}

impl RecordsCursor {
    /// Like [`records`]: decompresses once, and shares uncompressed records with `batch`.
    pub fn open(batch: &Bytes, limits: &DecompressLimits) -> Result<Self, BatchError> {
        let records = records(batch, limits)?;
        let buffer = match records.bytes {
            Cow::Borrowed(stored) => batch.slice_ref(stored),
            Cow::Owned(decompressed) => decompressed.into(),
        };
        Ok(Self { header: records.header, buffer, read_bytes: 0, index: 0, last_delta: -1 })
    }

    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Bytes of all records after decompression.
    pub fn size_bytes(&self) -> usize {
        self.buffer.len()
    }

    pub fn is_at_end(&self) -> bool {
        self.index >= self.header.record_count && self.read_bytes == self.buffer.len()
    }

    /// The next record, with the header and the buffer that it borrows from. An error does not move the cursor.
    pub fn read(&mut self) -> Result<Option<(&BatchHeader, &Bytes, Record<'_>)>, BatchError> {
        let mut iter = RecordsIter {
            header: self.header,
            rest: self.buffer.get(self.read_bytes..).unwrap_or_default(),
            index: self.index,
            last_delta: self.last_delta,
            failed: false,
        };
        let Some(record) = iter.next().transpose()? else { return Ok(None) };
        self.read_bytes = self.buffer.len() - iter.rest.len();
        (self.index, self.last_delta) = (iter.index, iter.last_delta);
        Ok(Some((&self.header, &self.buffer, record)))
    }
}
