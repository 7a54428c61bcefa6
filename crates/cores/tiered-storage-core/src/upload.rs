//! What a leader writes: the names of its objects, `.records` objects, and the producers at their end.

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use thalweg_log_core::{Grace, OVERDUE_UNCOUNTED_MAX, ProducerStates};
use thalweg_record::{BatchError, BatchHeader, Batches, ControlRecord, verify_crc};
use thalweg_types::{
    AbortedRange, AgreedTime, ClusterId, LeaderEpoch, ObjectId, ObjectName, Offset, Timestamp,
};

use crate::entry::Entry;
use crate::footer::{Aborted, BLOCK_BYTES_MAX, Block, Footer};
use crate::format::Address;
use crate::time;

/// Generates the object names of one leader epoch. No name is used twice, even after a failed upload (O2).
#[derive(Debug)]
pub struct Names {
    next: ObjectId,
}

/// The sizes of what is written and read. Only tests change the defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// An object and a block end before the batch that would take them past these.
    pub object_bytes: usize,
    pub block_bytes: usize,
    /// The size of one range that is read ahead.
    pub range_bytes: usize,
    /// The number of entries in a page, which is also the most that a manifest lists directly.
    pub page_entries: usize,
}

/// Gathers the batches of one `.records` object, without copying them.
#[derive(Debug)]
pub struct ObjectWriter {
    sizes: Sizes,
    /// The first batch may begin below `next`, but not below this.
    floor: Offset,
    next: Offset,
    /// No batch may reach past this.
    limit: Offset,
    parts: Vec<Bytes>,
    bytes: usize,
    is_full: bool,
    blocks: Vec<Block>,
    /// The running checksum of the last block.
    digest: Digest,
    aborted: Vec<AbortedRange>,
    end_epoch: LeaderEpoch,
    appended_at: Timestamp,
}

/// A `.records` object that is ready for its PUT.
#[derive(Debug)]
pub struct Object {
    pub entry: Entry,
    pub end_epoch: LeaderEpoch,
    pub batches: Vec<Bytes>,
    pub footer: Bytes,
}

/// The log gave something that must not get into a remote log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UploadError {
    #[error("the batch at offset {offset} is damaged: {cause}")]
    Damaged { offset: Offset, cause: BatchError },
    #[error("the next batch must begin at offset {expected}, but begins at {found}")]
    NotDense { expected: Offset, found: Offset },
    #[error("a batch ends at offset {end}, past the upload's end {limit}")]
    PastLimit { end: Offset, limit: Offset },
    #[error("the log gave no batch at offset {0}")]
    Nothing(Offset),
}

// ---- Names ----

impl Names {
    pub fn new(cluster: ClusterId, epoch: LeaderEpoch, random: u64) -> Self {
        Self { next: ObjectId { cluster, name: ObjectName { epoch, number: 0, random } } }
    }

    pub fn cluster(&self) -> ClusterId {
        self.next.cluster
    }

    pub fn next_unused(&self) -> ObjectName {
        self.next.name
    }

    pub fn take(&mut self) -> ObjectId {
        let taken = self.next;
        self.next.name.number += 1;
        taken
    }

    /// O6: skips the names below `settled`, because garbage collection may delete them. An earlier leader in the same epoch may have set
    /// it.
    pub fn skip_to(&mut self, settled: ObjectName) {
        if self.next.name.epoch == settled.epoch && self.next.name < settled {
            self.next.name.number = settled.number.saturating_add(1);
        }
    }
}

impl Default for Sizes {
    fn default() -> Self {
        Self {
            object_bytes: 32 << 20,
            block_bytes: 256 << 10,
            range_bytes: 4 << 20,
            page_entries: 1024,
        }
    }
}

// ---- ObjectWriter ----

impl ObjectWriter {
    /// For the batches from the one that holds `from` up to `limit`. The remote log has the offsets below `floor` already.
    pub fn new(sizes: Sizes, floor: Offset, from: Offset, limit: Offset) -> Self {
        Self {
            sizes,
            floor,
            next: from,
            limit,
            parts: Vec::new(),
            bytes: 0,
            is_full: false,
            blocks: Vec::new(),
            digest: Digest::new(CrcAlgorithm::Crc32Iscsi),
            aborted: Vec::new(),
            end_epoch: LeaderEpoch::NONE,
            appended_at: Timestamp::NONE,
        }
    }

    /// The offset to read from and the bytes that there is room for. `None` when the object is full or has reached its limit.
    pub fn wanted(&self) -> Option<(Offset, usize)> {
        (!self.is_full && self.next < self.limit)
            .then(|| (self.next, self.sizes.object_bytes - self.bytes))
    }

    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Takes as much of one read as fits. After an error the writer must be dropped.
    pub fn push(
        &mut self,
        parts: Vec<Bytes>,
        aborted: Vec<AbortedRange>,
        appended_at: Timestamp,
    ) -> Result<(), UploadError> {
        if parts.iter().all(Bytes::is_empty) {
            return Err(UploadError::Nothing(self.next));
        }
        let (aborted, before) = (Aborted::new(aborted), self.bytes);
        for part in parts {
            let rest = self.split_first_hole(part)?;
            self.push_part(&rest, &aborted)?;
        }
        if self.bytes > before {
            self.appended_at = self.appended_at.max(appended_at);
        }
        Ok(())
    }

    /// Replicas join holes differently, so a new leader's first hole may overlap the remote log. Writes only the hole's upper part, and
    /// returns the rest of `part`.
    fn split_first_hole(&mut self, part: Bytes) -> Result<Bytes, UploadError> {
        if let Some(Ok((first, bytes))) = Batches::new(&part).next()
            && first.is_hole()
            && first.base_offset < self.next
            && let Some(hole) =
                BatchHeader::hole(self.next..first.next_offset(), first.leader_epoch)
        {
            self.push_part(&Bytes::copy_from_slice(&hole.to_bytes()), &Aborted::default())?;
            return Ok(part.slice(bytes.len()..));
        }
        Ok(part)
    }

    fn push_part(&mut self, part: &Bytes, aborted: &Aborted) -> Result<(), UploadError> {
        let before = self.bytes;
        for batch in Batches::new(part) {
            let offset = self.next;
            let damaged = |cause| UploadError::Damaged { offset, cause };
            let (header, batch) = batch.map_err(damaged)?;
            self.is_full |= self.bytes > 0 && self.bytes + batch.len() > self.sizes.object_bytes;
            if self.is_full {
                break;
            }
            verify_crc(batch, &header).map_err(damaged)?;
            if batch.len() > BLOCK_BYTES_MAX {
                return Err(damaged(BatchError::Full("it is too large for a block")));
            }
            self.check_place(&header)?;
            self.push_batch(&header, batch);
            self.aborted.extend(aborted.of(&header));
        }
        if self.bytes > before {
            self.parts.push(part.slice(..self.bytes - before));
        }
        Ok(())
    }

    /// O3: each batch must continue the previous one, and end within the limit. Only the first batch may begin earlier, down to `floor`.
    fn check_place(&self, header: &BatchHeader) -> Result<(), UploadError> {
        let (found, end) = (header.base_offset, header.next_offset());
        let floor = if self.blocks.is_empty() { self.floor } else { self.next };
        if !(floor..=self.next).contains(&found) || end <= self.next {
            return Err(UploadError::NotDense { expected: self.next, found });
        }
        if end > self.limit {
            return Err(UploadError::PastLimit { end, limit: self.limit });
        }
        Ok(())
    }

    fn push_batch(&mut self, header: &BatchHeader, batch: &[u8]) {
        let open = self.blocks.pop_if(|last| last.bytes + batch.len() <= self.sizes.block_bytes);
        let mut block = open.unwrap_or_else(|| {
            self.digest.reset();
            let (start, position) = (header.base_offset, self.bytes as u64);
            Block { start, end: start, position, bytes: 0, max_timestamp: Timestamp::NONE, crc: 0 }
        });
        self.digest.update(batch);
        block.crc = self.digest.finalize() as u32;
        block.end = header.next_offset();
        block.bytes += batch.len();
        block.max_timestamp = block.max_timestamp.max(time::largest_of_batch(header, batch));
        self.blocks.push(block);
        (self.next, self.end_epoch) = (block.end, header.leader_epoch);
        self.bytes += batch.len();
        self.is_full = self.bytes >= self.sizes.object_bytes;
    }

    /// `None` without batches.
    pub fn finish(self, address: Address) -> Option<Object> {
        let start = self.blocks.first()?.start;
        let max_timestamp = self.blocks.iter().map(|block| block.max_timestamp).max()?;
        let footer = Footer { blocks: self.blocks, aborted: Aborted::new(self.aborted) };
        let footer = footer.encode(address);
        let entry = Entry {
            object: address.object,
            start,
            end: self.next,
            bytes: self.bytes as u64,
            index_bytes: u32::try_from(footer.len()).expect("a footer is small"),
            max_timestamp,
            appended_at: self.appended_at,
        };
        Some(Object { entry, end_epoch: self.end_epoch, batches: self.parts, footer })
    }
}

// ---- Producers ----

impl Object {
    /// Advances `producers` from offset `end` to this object's end. If there is a gap, they are reset, because their sequences would be
    /// wrong.
    pub fn carry(&self, producers: &mut ProducerStates, end: Offset, now: Timestamp) {
        if self.entry.start != end {
            *producers = ProducerStates::default();
        }
        for (header, batch) in self.batches.iter().flat_map(|part| Batches::new(part).flatten()) {
            // A snapshot cannot hold a batch without a sequence.
            let is_known = header.attributes.is_control() || header.base_sequence.0 >= 0;
            if header.has_producer() && is_known {
                let control = ControlRecord::parse(&header, batch).ok().flatten();
                producers.apply_with(&header, control, now);
            }
        }
    }
}

/// The snapshot for a manifest that ends at `end`, without the producers that have been silent for `expiration_ms`.
pub fn snapshot(
    mut producers: ProducerStates,
    end: Offset,
    now: AgreedTime,
    expiration_ms: i64,
) -> Bytes {
    // A marker that was lost in a restore never comes, and its transaction would stay for ever. No replica takes over open ones (O5).
    let is_stale = |opened_at| now.ms_since(opened_at) >= expiration_ms;
    if producers.open_transactions().any(|(_, open)| is_stale(open.opened_at)) {
        producers.forget_open_transactions();
    }
    producers.commit(end);
    producers.expire(now, expiration_ms, end);
    // Every upload writes the manifest again, and every replica holds it in memory.
    producers.expire_requests(now, Grace { count_max: OVERDUE_UNCOUNTED_MAX, ..Grace::MAX });
    producers.snapshot(end).into()
}
