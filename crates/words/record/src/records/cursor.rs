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
    place: CursorState,
}

/// The state of a [`RecordsIter`], without its borrow.
#[derive(Debug, Clone, Copy)]
struct CursorState {
    left_bytes: usize,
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
        let place = CursorState { left_bytes: buffer.len(), index: 0, last_delta: -1 };
        Ok(Self { header: records.header, buffer, place })
    }

    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Bytes of all records after decompression.
    pub fn size_bytes(&self) -> usize {
        self.buffer.len()
    }

    pub fn is_at_end(&self) -> bool {
        self.place.index >= self.header.record_count && self.place.left_bytes == 0
    }

    /// The next record, with the header and the buffer that it borrows from. An error does not move the cursor.
    pub fn read(&mut self) -> Result<Option<(&BatchHeader, &Bytes, Record<'_>)>, BatchError> {
        let mut iter = self.place.iter(self.header, &self.buffer);
        let Some(record) = iter.next().transpose()? else { return Ok(None) };
        self.place = CursorState::of(&iter);
        Ok(Some((&self.header, &self.buffer, record)))
    }

    /// Offers the next records to `take`. Stops before the first one that it declines, or that is malformed.
    pub fn read_while(
        &mut self,
        mut take: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<(), BatchError> {
        let mut iter = self.place.iter(self.header, &self.buffer);
        while iter.next().transpose()?.is_some_and(|record| take(&record)) {
            self.place = CursorState::of(&iter);
        }
        Ok(())
    }
}

impl CursorState {
    #[inline]
    fn of(iter: &RecordsIter<'_>) -> Self {
        Self { left_bytes: iter.rest.len(), index: iter.index, last_delta: iter.last_delta }
    }

    fn iter(self, header: BatchHeader, buffer: &[u8]) -> RecordsIter<'_> {
        let Self { left_bytes, index, last_delta } = self;
        let rest = buffer.get(buffer.len() - left_bytes..).unwrap_or_default();
        RecordsIter { header, rest, index, last_delta, failed: false }
    }
}
