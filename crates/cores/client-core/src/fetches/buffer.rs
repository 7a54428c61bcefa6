//! The positions of one partition, and the batches between them.

use std::collections::VecDeque;

use bytes::Bytes;
use thalweg_kafka_codec::messages::fetch::AbortedTransaction;
use thalweg_record::{
    BatchError, BatchHeader, Batches, DecompressLimits, HEADER_BYTES, Record, RecordsCursor,
    verify_crc,
};
use thalweg_types::{LeaderEpoch, Offset, ProducerId};

use super::{Cursor, Failure};
use crate::hidden::Hidden;

#[derive(Debug)]
pub(super) struct Buffer {
    pub(super) handed: Cursor,
    pub(super) fetched: Cursor,
    /// The latest leader epoch in which `fetched` was known to be in the leader's log.
    pub(super) validated_in: LeaderEpoch,
    /// The last poll that took records, and `handed` before it.
    before_poll: Option<(u64, Cursor)>,
    /// The batch that is being handed out.
    open: Option<RecordsCursor>,
    /// Whole batches as they arrived, without the hidden ones.
    batches: VecDeque<Bytes>,
    batches_bytes: usize,
    /// How many of the last batches are still slices of a response.
    shared_count: usize,
}

impl Buffer {
    pub(super) fn at(cursor: Cursor) -> Self {
        Self {
            handed: cursor,
            fetched: cursor,
            validated_in: LeaderEpoch::NONE,
            before_poll: None,
            open: None,
            batches: VecDeque::new(),
            batches_bytes: 0,
            shared_count: 0,
        }
    }

    /// Takes one partition's part of a response. A cut batch at the end is normal, and is fetched again.
    pub(super) fn fill(
        &mut self,
        pieces: &[Bytes],
        aborted: &[AbortedTransaction],
    ) -> Result<(), Failure> {
        let batches =
            || pieces.iter().flat_map(|piece| Batches::new(piece).map(move |batch| (piece, batch)));
        let hidden = Hidden::from_first_offsets(
            aborted.iter().map(|one| (ProducerId(one.producer_id), Offset(one.first_offset))),
            batches().filter_map(|(_, batch)| Some(batch.ok()?.0)),
        );
        let before = self.fetched;
        for (piece, batch) in batches() {
            match batch {
                Ok((header, _)) if header.next_offset() <= self.fetched.offset => {}
                Ok((header, bytes)) => {
                    self.fetched = Cursor::behind(&header);
                    if header.record_count > 0 && !hidden.covers(&header) {
                        self.batches.push_back(piece.slice_ref(bytes));
                        self.batches_bytes += bytes.len();
                        self.shared_count += 1;
                    }
                }
                Err(BatchError::Truncated { .. }) => break,
                // The records before it come first.
                Err(_) if self.fetched != before || self.size_bytes() > 0 => break,
                Err(cause) => return Err(Failure::Corrupt { at: self.fetched.offset, cause }),
            }
        }
        self.skip_hidden();
        Ok(())
    }

    /// Hands out records of one batch, and counts `wanted` down. Returns the size of the batch if this call opened it.
    pub(super) fn read(
        &mut self,
        wanted: &mut usize,
        checks_crc: bool,
        hand: impl FnMut(&BatchHeader, &Bytes, &Record<'_>),
    ) -> Result<usize, Failure> {
        let opened = self.open_next(checks_crc);
        opened.and_then(|bytes| self.read_open(wanted, hand).map(|()| bytes)).map_err(|cause| {
            self.rewind();
            Failure::Corrupt { at: self.handed.offset, cause }
        })
    }

    fn open_next(&mut self, checks_crc: bool) -> Result<usize, BatchError> {
        if self.open.is_some() {
            return Ok(0);
        }
        let Some(batch) = self.batches.pop_front() else { return Ok(0) };
        self.batches_bytes -= batch.len();
        self.shared_count = self.shared_count.min(self.batches.len());
        if checks_crc {
            verify_crc(&batch, &BatchHeader::parse(&batch)?)?;
        }
        Ok(self
            .open
            .insert(RecordsCursor::open(&batch, &DecompressLimits::default())?)
            .size_bytes())
    }

    fn read_open(
        &mut self,
        wanted: &mut usize,
        mut hand: impl FnMut(&BatchHeader, &Bytes, &Record<'_>),
    ) -> Result<(), BatchError> {
        let Some(open) = &mut self.open else { return Ok(()) };
        while *wanted > 0 {
            let Some((header, bytes, record)) = open.read()? else { break };
            // A fetch begins with the whole batch that holds the position.
            if record.offset >= self.handed.offset {
                hand(header, bytes, &record);
                let offset = Offset(record.offset.0.saturating_add(1));
                self.handed = Cursor { offset, epoch: header.leader_epoch };
                *wanted -= 1;
            }
        }
        if open.is_at_end() {
            self.handed = Cursor::behind(open.header());
            self.open = None;
            self.skip_hidden();
        }
        Ok(())
    }

    fn skip_hidden(&mut self) {
        if self.size_bytes() == 0 {
            self.handed = self.fetched;
        }
    }

    /// Drops all batches, so that they are fetched again.
    pub(super) fn rewind(&mut self) {
        *self = Self { before_poll: self.before_poll, ..Self::at(self.handed) };
    }

    /// Copies the batches out of their responses. A partition that waits must not keep other partitions' bytes in memory.
    pub(super) fn detach(&mut self) {
        for batch in self.batches.iter_mut().rev().take(std::mem::take(&mut self.shared_count)) {
            *batch = Bytes::copy_from_slice(batch);
        }
    }

    pub(super) fn note_poll(&mut self, poll: u64) {
        self.before_poll = Some((poll, self.finished(poll)));
    }

    pub(super) fn finished(&self, poll: u64) -> Cursor {
        self.before_poll.filter(|(last, _)| *last == poll).map_or(self.handed, |(_, before)| before)
    }

    pub(super) fn has_open_batch(&self) -> bool {
        self.open.is_some()
    }

    /// Zero only if there is no batch.
    pub(super) fn size_bytes(&self) -> usize {
        self.batches_bytes + self.open.as_ref().map_or(0, |open| HEADER_BYTES + open.size_bytes())
    }
}

impl Cursor {
    fn behind(batch: &BatchHeader) -> Self {
        Self { offset: batch.next_offset(), epoch: batch.leader_epoch }
    }
}
