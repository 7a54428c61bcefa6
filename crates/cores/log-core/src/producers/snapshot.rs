//! A snapshot of the producer states as bytes, so that recovery need not replay a whole log.
//!
//! A snapshot is a cache: the code that writes it to a file adds a checksum, and recovery replays the log if it is unreadable. It has the
//! log end offset at which it was taken and all remembered batches of each producer, so duplicates are still detected after a restart.
//!
//! ```text
//! version 1 | log end offset 8 | producers 4 |
//!   producer id 8 | epoch 2 | last heard 8 | batches 1 |
//!     base sequence 4 | last sequence 4 | base offset 8 | last offset 8 | max timestamp 8      x batches
//!   * open transaction: first offset 8, or -1 | opened at 8 |
//!   * last marker: offset 8, or -1 | timestamp 8 | coordinator epoch 4                         x producers
//! * end of the committed markers 8 | uncommitted markers 2 |
//!   * first offset 8 | marker offset 8                                                         x uncommitted markers
//! ```
//!
//! All numbers are big-endian, producers in the order of their ids. Only version 2 has the lines with a star. States without a trace of
//! transactions are written as version 1, which release 0.1.0 reads.
//!
//! Request ids, if there are any, come before all that:
//!
//! ```text
//! version 3 | request ids 4 |
//!   hash 8 | base offset 8 | last offset delta 4 | expiry 4                                    x request ids, oldest first
//! ```

use std::collections::{BTreeMap, VecDeque};

use thalweg_record::Expiry;
use thalweg_types::{CoordinatorEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::unstable::{ENDED_MAX, Ended, Unstable};
use super::{
    BATCHES_KEPT, LastMarker, OpenTransaction, ProducerBatch, ProducerState, ProducerStates,
    Request, Requests,
};

const PLAIN_VERSION: u8 = 1;
const TRANSACTIONAL_VERSION: u8 = 2;
const REQUESTS_VERSION: u8 = 3;

const REQUEST_BYTES: usize = 24;
const PRODUCER_BYTES_LIKELY: usize = 64;

/// The bytes are not a snapshot that this version wrote, or not all of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("corrupt producer snapshot: {0}")]
pub struct CorruptSnapshot(&'static str);

impl ProducerStates {
    /// About how large a snapshot would be.
    pub fn snapshot_bytes_likely(&self) -> u64 {
        (self.producers.len() * PRODUCER_BYTES_LIKELY + self.requests.len() * REQUEST_BYTES) as u64
    }

    /// The states as bytes, as they are when the log ends at `log_end`.
    pub fn snapshot(&self, log_end: Offset) -> Vec<u8> {
        let has_transactions = self.unstable != Unstable::default()
            || self.producers.values().any(|state| state.last_marker.is_some());
        let mut bytes = Vec::with_capacity(self.snapshot_bytes_likely() as usize);
        write_requests(&mut bytes, &self.requests);
        bytes.push(if has_transactions { TRANSACTIONAL_VERSION } else { PLAIN_VERSION });
        bytes.extend_from_slice(&log_end.0.to_be_bytes());
        let count = u32::try_from(self.producers.len()).expect("producers fit in memory");
        bytes.extend_from_slice(&count.to_be_bytes());
        for (producer_id, state) in &self.producers {
            bytes.extend_from_slice(&producer_id.0.to_be_bytes());
            bytes.extend_from_slice(&state.epoch.0.to_be_bytes());
            bytes.extend_from_slice(&state.last_heard.0.to_be_bytes());
            bytes.push(u8::try_from(state.batches.len()).expect("five batches at most"));
            for batch in &state.batches {
                write_batch(&mut bytes, batch);
            }
            if has_transactions {
                write_transaction(&mut bytes, state);
            }
        }
        if has_transactions {
            bytes.extend_from_slice(&self.unstable.committed_to.0.to_be_bytes());
            write_ended(&mut bytes, &self.unstable.ended);
        }
        bytes
    }

    /// The states and the log end offset that a snapshot holds.
    pub fn restore(bytes: &[u8]) -> Result<(Self, Offset), CorruptSnapshot> {
        let mut reader = Reader { rest: bytes };
        let requests = read_requests(&mut reader)?;
        let has_transactions = match reader.take()? {
            [PLAIN_VERSION] => false,
            [TRANSACTIONAL_VERSION] => true,
            _ => return Err(CorruptSnapshot("unknown version")),
        };
        let log_end = Offset(reader.i64()?);
        if requests.since(log_end).len() > 0 {
            return Err(CorruptSnapshot("a request lies outside the log"));
        }
        let count = u32::from_be_bytes(reader.take()?);
        let (mut producers, mut unstable) = (BTreeMap::new(), Unstable::default());
        for _ in 0..count {
            let producer_id = ProducerId(reader.i64()?);
            let mut state = read_state(&mut reader, log_end)?;
            if has_transactions {
                read_transaction(&mut reader, &mut state, log_end)?;
            }
            if state.batches.is_empty() && state.last_marker.is_none() {
                return Err(CorruptSnapshot("a producer has neither batches nor a marker"));
            }
            if let Some(open) = state.open
                && unstable.open.insert(open.first_offset, producer_id).is_some()
            {
                return Err(CorruptSnapshot("two transactions begin at one offset"));
            }
            if producers.last_key_value().is_some_and(|(last, _)| *last >= producer_id) {
                return Err(CorruptSnapshot("producers out of order"));
            }
            producers.insert(producer_id, state);
        }
        if has_transactions {
            unstable.committed_to =
                Offset(reader.i64()?).clamp(Offset::ZERO, log_end.max(Offset::ZERO));
            unstable.ended = read_ended(&mut reader, log_end)?;
        }
        if !reader.rest.is_empty() {
            return Err(CorruptSnapshot("unexpected bytes after the last producer"));
        }
        let states = Self { producers, unstable, requests };
        if has_transactions && states.snapshot(log_end) != bytes {
            return Err(CorruptSnapshot("a field of a transaction has an impossible value"));
        }
        Ok((states, log_end))
    }
}

fn write_requests(bytes: &mut Vec<u8>, requests: &Requests) {
    if requests.is_empty() {
        return;
    }
    bytes.push(REQUESTS_VERSION);
    let count = u32::try_from(requests.len()).expect("request ids fit in memory");
    bytes.extend_from_slice(&count.to_be_bytes());
    for request in requests.iter() {
        bytes.extend_from_slice(&request.hash.to_be_bytes());
        bytes.extend_from_slice(&request.base_offset.0.to_be_bytes());
        bytes.extend_from_slice(&request.last_offset_delta.to_be_bytes());
        bytes.extend_from_slice(&request.expiry.0.to_be_bytes());
    }
}

fn read_requests(reader: &mut Reader<'_>) -> Result<Requests, CorruptSnapshot> {
    let mut requests = Requests::default();
    let Some(rest) = reader.rest.strip_prefix(&[REQUESTS_VERSION]) else { return Ok(requests) };
    reader.rest = rest;
    let (mut end, mut expiry) = (Offset::ZERO, Expiry(0));
    let count = u32::from_be_bytes(reader.take()?) as usize;
    requests.reserve(count.min(reader.rest.len() / REQUEST_BYTES));
    for _ in 0..count {
        let request = Request {
            hash: reader.i64()?,
            base_offset: Offset(reader.i64()?),
            last_offset_delta: reader.i32()?,
            expiry: Expiry(reader.i32()?),
        };
        let follows = request.base_offset >= end
            && request.last_offset_delta >= 0
            && request.expiry >= expiry;
        let next = request.base_offset.checked_add(i64::from(request.last_offset_delta) + 1);
        end = next.filter(|_| follows).ok_or(CorruptSnapshot("requests out of order"))?;
        expiry = request.expiry;
        requests.push(request);
    }
    if requests.is_empty() { Err(CorruptSnapshot("no request ids")) } else { Ok(requests) }
}

fn write_batch(bytes: &mut Vec<u8>, batch: &ProducerBatch) {
    bytes.extend_from_slice(&batch.base_sequence.0.to_be_bytes());
    bytes.extend_from_slice(&batch.last_sequence.0.to_be_bytes());
    bytes.extend_from_slice(&batch.base_offset.0.to_be_bytes());
    bytes.extend_from_slice(&batch.last_offset.0.to_be_bytes());
    bytes.extend_from_slice(&batch.max_timestamp.0.to_be_bytes());
}

fn read_state(reader: &mut Reader<'_>, log_end: Offset) -> Result<ProducerState, CorruptSnapshot> {
    let epoch = ProducerEpoch(i16::from_be_bytes(reader.take()?));
    let last_heard = Timestamp(reader.i64()?);
    let [count] = reader.take::<1>()?;
    if usize::from(count) > BATCHES_KEPT {
        return Err(CorruptSnapshot("invalid number of batches"));
    }
    let mut batches: VecDeque<ProducerBatch> = VecDeque::with_capacity(usize::from(count));
    for _ in 0..count {
        let batch = ProducerBatch {
            base_sequence: Sequence(reader.i32()?),
            last_sequence: Sequence(reader.i32()?),
            base_offset: Offset(reader.i64()?),
            last_offset: Offset(reader.i64()?),
            max_timestamp: Timestamp(reader.i64()?),
        };
        let follows = batches.back().is_none_or(|last| last.last_offset < batch.base_offset);
        if !follows || batch.base_offset > batch.last_offset || batch.last_offset >= log_end {
            return Err(CorruptSnapshot("batch offsets out of order"));
        }
        // A mirror stores a batch that has a producer and no sequence, as Kafka does for any writer but a client.
        let sequences = [batch.base_sequence, batch.last_sequence];
        if sequences != [Sequence::NONE; 2] && sequences.iter().any(|it| it.0 < 0) {
            return Err(CorruptSnapshot("negative sequence"));
        }
        batches.push_back(batch);
    }
    Ok(ProducerState { epoch, batches, open: None, last_marker: None, last_heard })
}

fn write_transaction(bytes: &mut Vec<u8>, state: &ProducerState) {
    let open = state.open.map_or([-1; 2], |open| [open.first_offset.0, open.opened_at.0]);
    let marker = state.last_marker.map_or([-1; 2], |marker| [marker.offset.0, marker.timestamp.0]);
    bytes.extend(open.into_iter().chain(marker).flat_map(i64::to_be_bytes));
    bytes.extend_from_slice(&state.coordinator_epoch().0.to_be_bytes());
}

fn read_transaction(
    reader: &mut Reader<'_>,
    state: &mut ProducerState,
    log_end: Offset,
) -> Result<(), CorruptSnapshot> {
    let (first_offset, opened_at) = (reader.offset_below(log_end)?, Timestamp(reader.i64()?));
    state.open = first_offset.map(|first_offset| OpenTransaction { first_offset, opened_at });
    let (offset, timestamp) = (reader.offset_below(log_end)?, Timestamp(reader.i64()?));
    let coordinator_epoch = CoordinatorEpoch(reader.i32()?);
    state.last_marker = offset.map(|offset| LastMarker { offset, timestamp, coordinator_epoch });
    Ok(())
}

fn write_ended(bytes: &mut Vec<u8>, ended: &VecDeque<Ended>) {
    let count = u16::try_from(ended.len()).expect("no more than ENDED_MAX");
    bytes.extend_from_slice(&count.to_be_bytes());
    let offsets = ended.iter().flat_map(|it| [it.first_offset.0, it.marker_offset.0]);
    bytes.extend(offsets.flat_map(i64::to_be_bytes));
}

fn read_ended(
    reader: &mut Reader<'_>,
    log_end: Offset,
) -> Result<VecDeque<Ended>, CorruptSnapshot> {
    let count = usize::from(u16::from_be_bytes(reader.take()?));
    if count > ENDED_MAX {
        return Err(CorruptSnapshot("too many uncommitted markers"));
    }
    let mut ended: VecDeque<Ended> = VecDeque::new();
    for _ in 0..count {
        let offsets = reader.offset_below(log_end)?.zip(reader.offset_below(log_end)?);
        let follows = |(first, marker): &(Offset, Offset)| {
            first < marker
                && ended
                    .back()
                    .is_none_or(|it| it.first_offset < *first && it.marker_offset < *marker)
        };
        let (first_offset, marker_offset) =
            offsets.filter(follows).ok_or(CorruptSnapshot("uncommitted markers out of order"))?;
        ended.push_back(Ended { first_offset, marker_offset });
    }
    Ok(ended)
}

/// Takes fixed-size fields off the front of the bytes.
struct Reader<'a> {
    rest: &'a [u8],
}

impl Reader<'_> {
    fn take<const COUNT: usize>(&mut self) -> Result<[u8; COUNT], CorruptSnapshot> {
        let (field, rest) = self.rest.split_first_chunk().ok_or(CorruptSnapshot("too short"))?;
        self.rest = rest;
        Ok(*field)
    }

    /// `None` for -1.
    fn offset_below(&mut self, log_end: Offset) -> Result<Option<Offset>, CorruptSnapshot> {
        match Offset(self.i64()?) {
            Offset::NONE => Ok(None),
            offset if (Offset::ZERO..log_end).contains(&offset) => Ok(Some(offset)),
            _ => Err(CorruptSnapshot("a transaction lies outside the log")),
        }
    }

    fn i32(&mut self) -> Result<i32, CorruptSnapshot> {
        self.take().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> Result<i64, CorruptSnapshot> {
        self.take().map(i64::from_be_bytes)
    }
}
