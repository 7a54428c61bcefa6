//! Decodes stored batches into the form that a reader asked for.
//!
//! Payloads of uncompressed batches are handed out as slices of the batch's own bytes. Those of compressed ones are slices of one
//! buffer per batch. [`Hidden`] batches are left out, unless markers are asked for, and the position moves past them.
//!
//! Records that only pass through to a consumer are not decoded into messages: the [`Transcoder`] writes their protobuf encoding.

mod matching;
mod transcode;

use bytes::{Bytes, BytesMut};
use thalweg_proto::common::v1::Header;
use thalweg_proto::consumer::v1 as proto;
use thalweg_record::{BatchError, BatchHeader, Batches, DecompressLimits, records};
use thalweg_rpc::Error;
use thalweg_types::{CompressionType, ErrorCode, LeaderEpoch, Offset};

use crate::convert;

pub(crate) use matching::{Matching, Purpose, SLICE_TIME, Scanned};
pub(crate) use thalweg_client_core::Hidden;
pub(crate) use transcode::{Limits, Transcoded, Transcoder};

/// The size of a record without its key, value and headers: tags, lengths and numbers, rounded up.
pub(crate) const RECORD_OVERHEAD_BYTES: usize = 32;

/// Up to here decompressing takes less time than handing the work to another thread is worth.
const DECOMPRESS_INLINE_BYTES_MAX: usize = 64 * 1024;

/// In which form records are answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Records,
    Batches,
    BatchesAndMarkers,
}

/// The result of decoding some batches.
#[derive(Debug, Default)]
pub(crate) struct Decoded {
    /// Batches do not say their partition, so a caller that passes these on must set `partition`.
    pub(crate) records: Vec<proto::Record>,
    pub(crate) batches: Vec<Bytes>,
    /// Size of the above, as budgets and credit count it.
    pub(crate) bytes: usize,
    /// The offset to continue from. `None` if the position has not moved.
    pub(crate) next_offset: Option<Offset>,
    /// For batches: of the one that ends there.
    pub(crate) last_epoch: Option<LeaderEpoch>,
    /// Where the last of `batches` ends.
    pub(crate) batches_end: Option<Offset>,
    /// The budget ended before the batches did.
    pub(crate) is_cut: bool,
}

impl Form {
    pub(crate) fn from_wire(value: i32) -> Result<Self, Error> {
        match proto::FetchFormat::try_from(value) {
            Ok(proto::FetchFormat::Unspecified | proto::FetchFormat::Records) => Ok(Self::Records),
            Ok(proto::FetchFormat::Batches) => Ok(Self::Batches),
            Ok(proto::FetchFormat::BatchesAndMarkers) => Ok(Self::BatchesAndMarkers),
            Err(_) => Err(Error::invalid_request(format!("invalid value {value} for format"))),
        }
    }
}

/// Turns batches into the form asked for, from the record at `from` on, until about `budget_bytes` are used up: the first record
/// (or, as batches, everything) is taken in any case.
pub(crate) async fn decode(
    form: Form,
    batches: Vec<Bytes>,
    hidden: &Hidden,
    from: Offset,
    budget_bytes: usize,
) -> Result<Decoded, Error> {
    let result = match form {
        Form::Batches => as_batches(&batches, |batch| hidden.covers(batch)),
        Form::BatchesAndMarkers => {
            as_batches(&batches, |batch| hidden.covers(batch) && !batch.attributes.is_control())
        }
        Form::Records if is_heavy(&batches) => {
            let hidden = hidden.clone();
            let work = move || as_records(&batches, &hidden, from, budget_bytes);
            tokio::task::spawn_blocking(work).await.map_err(|_| ErrorCode::UnknownServerError)?
        }
        Form::Records => as_records(&batches, hidden, from, budget_bytes),
    };
    result.map_err(|error| undecodable(from, &error))
}

fn undecodable(from: Offset, error: &BatchError) -> Error {
    let message = format!("cannot decode the stored batch at or after offset {from}: {error}");
    Error::new(error.code(), message)
}

/// Whether decoding would hold up the other calls of a thread.
fn is_heavy(batches: &[Bytes]) -> bool {
    let is_compressed = |bytes: &Bytes| {
        BatchHeader::parse(bytes)
            .is_ok_and(|header| header.attributes.compression() != Some(CompressionType::None))
    };
    batches.iter().map(Bytes::len).sum::<usize>() > DECOMPRESS_INLINE_BYTES_MAX
        && batches.iter().any(is_compressed)
}

/// The slices between the hidden batches.
fn as_batches(
    batches: &[Bytes],
    is_hidden: impl Fn(&BatchHeader) -> bool,
) -> Result<Decoded, BatchError> {
    let mut decoded = Decoded::default();
    for bytes in batches {
        let (mut start, mut end) = (0, 0);
        for batch in Batches::new(bytes) {
            let (header, batch) = batch?;
            decoded.next_offset = Some(header.next_offset());
            decoded.last_epoch = Some(header.leader_epoch);
            if is_hidden(&header) {
                decoded.batches.extend((start < end).then(|| bytes.slice(start..end)));
                start = end + batch.len();
            } else {
                decoded.batches_end = decoded.next_offset;
                decoded.bytes += batch.len();
            }
            end += batch.len();
        }
        decoded.batches.extend((start < end).then(|| bytes.slice(start..end)));
    }
    Ok(decoded)
}

pub(crate) fn as_records(
    batches: &[Bytes],
    hidden: &Hidden,
    from: Offset,
    budget_bytes: usize,
) -> Result<Decoded, BatchError> {
    let mut decoded = Decoded::default();
    for bytes in batches {
        for batch in Batches::new(bytes) {
            let (header, batch) = batch?;
            if header.next_offset() <= from {
                continue;
            }
            if !hidden.covers(&header) {
                take_batch(&mut decoded, &bytes.slice_ref(batch), from, budget_bytes)?;
                if decoded.is_cut {
                    return Ok(decoded);
                }
            }
            // Behind the whole batch, also where compaction has removed its last records.
            decoded.next_offset = Some(header.next_offset());
        }
    }
    Ok(decoded)
}

fn take_batch(
    decoded: &mut Decoded,
    batch: &Bytes,
    from: Offset,
    budget_bytes: usize,
) -> Result<(), BatchError> {
    let records = records(batch, &DecompressLimits::default())?;
    let header = records.header();
    // Decompressed payloads lie in a buffer that is about to go, so they are copied into one that is large enough for all of them.
    let is_compressed = header.attributes.compression() != Some(CompressionType::None);
    let mut copies = is_compressed.then(|| BytesMut::with_capacity(records.size_bytes()));
    let mut take = |field: &[u8]| match &mut copies {
        None => batch.slice_ref(field),
        Some(buffer) => {
            buffer.extend_from_slice(field);
            buffer.split().freeze()
        }
    };
    let timestamp_type = convert::timestamp_type(header.attributes.timestamp_type()).into();
    for record in &records {
        let record = record?;
        if record.offset < from {
            continue;
        }
        let next_offset = record.offset.checked_add(1);
        let headers = record.headers.map(|header| Header {
            // Kafka's clients write UTF-8 here, but nothing stops others.
            key: String::from_utf8_lossy(header.key).into_owned(),
            value: header.value.map(&mut take),
        });
        let record = proto::Record {
            offset: record.offset.0,
            timestamp_ms: record.timestamp.0,
            timestamp_type,
            leader_epoch: header.leader_epoch.0,
            partition: 0,
            headers: headers.collect(),
            key: record.key.map(&mut take),
            value: record.value.map(&mut take),
        };
        let bytes = charged_bytes(&record);
        if !decoded.records.is_empty() && decoded.bytes.saturating_add(bytes) > budget_bytes {
            decoded.is_cut = true;
            return Ok(());
        }
        decoded.bytes += bytes;
        decoded.next_offset = next_offset;
        decoded.records.push(record);
    }
    Ok(())
}

/// The size of a record as budgets and credit count it.
pub(crate) fn charged_bytes(record: &proto::Record) -> usize {
    let length = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|header| header.key.len() + length(&header.value));
    RECORD_OVERHEAD_BYTES + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

#[cfg(test)]
mod tests;
