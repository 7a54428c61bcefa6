//! Records to batches: one for each partition they go to, or several where one would be too large.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use thalweg_client_core::partitioner;
use thalweg_proto::common::v1::Header;
use thalweg_proto::producer::v1 as proto;
use thalweg_record::{BatchBuilder, BatchError, BatchHeader, HEADER_BYTES, RecordHeader};
use thalweg_rpc::Error;
use thalweg_types::{
    CompressionType, ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp,
};

use super::order::{Load, Order};
use super::token::Turn;
use super::topics;
use crate::shared::Shared;

const HEADERS_MAX: usize = 1_000;
const HEADER_KEY_BYTES_MAX: usize = 32 * 1024;

/// Up to this size, compressing inline is cheaper than handing the work to another thread. Above it, compressing would delay the other
/// calls on this thread.
const COMPRESS_INLINE_BYTES_MAX: usize = 64 * 1024;

/// The most that a record takes in a batch besides its key, value and headers, and the same for each header.
const RECORD_OVERHEAD_BYTES_MAX: usize = 36;
const HEADER_OVERHEAD_BYTES_MAX: usize = 10;

/// One batch of a request.
pub(super) struct Part {
    pub(super) partition: PartitionIndex,
    pub(super) batch: BytesMut,
    pub(super) record_count: u32,
    /// Positions in the request; empty when all its records are here.
    pub(super) record_indexes: Vec<u32>,
}

/// Everything needed to turn records into batches, so that another thread can do the work.
struct Recipe {
    /// The partition for all records, if the request names one.
    partition: Option<PartitionIndex>,
    partition_count: u32,
    /// Where records without a key go.
    keyless: PartitionIndex,
    now: Timestamp,
    compression: CompressionType,
    /// The producer's id and epoch, and the sequence for partitions that are beyond the end of `sequences`.
    producer: Option<(ProducerId, ProducerEpoch, Sequence)>,
    sequences: Vec<Sequence>,
    is_transactional: bool,
}

/// The batches of a request, in order of the partition.
pub(super) async fn build(
    shared: &Shared,
    order: &Order,
    load: Load,
    partition_count: u32,
    turn: Option<&Turn>,
) -> Result<Vec<Part>, Error> {
    let records = match load {
        Load::Batch { partition, batch } => return Ok(vec![ready_made(partition, batch)?]),
        Load::Records(records) => records,
    };
    let mut recipe = Recipe::new(order, partition_count, shared.clock.now());
    if let Some(turn) = turn {
        let (id, epoch) = turn.token().producer();
        (recipe.producer, recipe.sequences) = (Some((id, epoch, Sequence::ZERO)), turn.sequences());
        (recipe.partition_count, recipe.keyless) = (turn.partition_count(), turn.keyless());
    } else if order.partition.is_none() && records.iter().any(|record| record.key.is_none()) {
        // The rotation moves on only when it is needed, or keyed requests would make it uneven.
        recipe.keyless = shared.rotation.next(partition_count);
    }
    let is_slow = recipe.compression != CompressionType::None
        && records.iter().map(payload_bytes).sum::<usize>() > COMPRESS_INLINE_BYTES_MAX;
    let work = Arc::new((recipe, records));
    let packed = Arc::clone(&work);
    let parts = run(is_slow, move || pack(&packed.0, &packed.1)).await?;
    // A conditional append is all or nothing.
    let divisible = parts.iter().filter(|part| part.record_count > 1);
    let largest = divisible.map(|part| part.batch.len()).max();
    let Some(largest) = largest.filter(|_| order.expected_offset.is_none()) else {
        return Ok(parts);
    };
    match topics::batch_limit_below(shared, &order.topic, largest).await {
        None => Ok(parts),
        Some(bytes_max) => run(is_slow, move || split(&work.0, &work.1, parts, bytes_max)).await,
    }
}

async fn run(
    is_slow: bool,
    work: impl FnOnce() -> Result<Vec<Part>, Error> + Send + 'static,
) -> Result<Vec<Part>, Error> {
    if !is_slow {
        return work();
    }
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|_| {
        Err(Error::new(ErrorCode::UnknownServerError, "failed to build batches from the records"))
    })
}

/// Packs a request for a topic of `partition_count` partitions, with the current time fixed at 0.
#[cfg(feature = "fuzzing")]
pub(super) fn pack_at(order: &Order, load: Load, partition_count: u32) -> Result<Vec<Part>, Error> {
    const BATCH_BYTES_MAX: usize = 500;
    let records = match load {
        Load::Batch { partition, batch } => return Ok(vec![ready_made(partition, batch)?]),
        Load::Records(records) => records,
    };
    let recipe = Recipe::new(order, partition_count, Timestamp(0));
    split(&recipe, &records, pack(&recipe, &records)?, BATCH_BYTES_MAX)
}

/// Checks that a batch built by the client is exactly one whole batch. The log makes the other checks.
fn ready_made(partition: PartitionIndex, batch: Bytes) -> Result<Part, Error> {
    let header = BatchHeader::parse(&batch).map_err(|error| refused(&error))?;
    let (needed, have) = (header.size_bytes(), batch.len());
    if needed > have {
        return Err(refused(&BatchError::Truncated { needed, have }));
    }
    if needed < have {
        return Err(refused(&BatchError::MoreThanOne(have - needed)));
    }
    let record_count = u32::try_from(header.record_count)
        .map_err(|_| Error::new(ErrorCode::InvalidRecord, "the record count is negative"))?;
    // The log writes into the batch in place. If the received frame is still shared, the batch is copied here.
    let batch = batch.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    Ok(Part { partition, batch, record_count, record_indexes: Vec::new() })
}

fn pack(recipe: &Recipe, records: &[proto::Record]) -> Result<Vec<Part>, Error> {
    let mut builders: BTreeMap<PartitionIndex, (BatchBuilder, Vec<u32>)> = BTreeMap::new();
    for (index, record) in (0u32..).zip(records) {
        let partition = recipe.partition_of(record);
        let (builder, indexes) =
            builders.entry(partition).or_insert_with(|| (recipe.builder(partition, 0), Vec::new()));
        push(builder, record, recipe.now).map_err(|error| Error {
            message: format!("record {index}: {}", error.message),
            ..error
        })?;
        indexes.push(index);
    }
    let is_split = builders.len() > 1;
    builders
        .into_iter()
        .map(|(partition, (builder, indexes))| {
            Ok(Part {
                partition,
                batch: builder.finish().map_err(|error| refused(&error))?,
                record_count: u32::try_from(indexes.len()).unwrap_or(u32::MAX),
                record_indexes: if is_split { indexes } else { Vec::new() },
            })
        })
        .collect()
}

/// Replaces the parts above `bytes_max` by smaller ones. If one of a partition's records is too large by itself, its part stays whole, so
/// that the leader refuses all of it.
fn split(
    recipe: &Recipe,
    records: &[proto::Record],
    parts: Vec<Part>,
    bytes_max: usize,
) -> Result<Vec<Part>, Error> {
    let mut all = Vec::new();
    for part in parts {
        if part.batch.len() > bytes_max {
            let pieces = pieces_of(recipe, records, &part, bytes_max)?;
            if pieces.iter().all(|piece| piece.batch.len() <= bytes_max) {
                all.extend(pieces);
                continue;
            }
        }
        all.push(part);
    }
    Ok(all)
}

/// The split depends on neither the time nor the compression, so every attempt at a request builds the same batches.
fn pieces_of(
    recipe: &Recipe,
    records: &[proto::Record],
    whole: &Part,
    bytes_max: usize,
) -> Result<Vec<Part>, Error> {
    let partition = whole.partition;
    let indexes = if whole.record_indexes.is_empty() {
        (0..whole.record_count).collect()
    } else {
        whole.record_indexes.clone()
    };
    // A codec makes random bytes a little longer.
    let room = (bytes_max - bytes_max / 64).saturating_sub(HEADER_BYTES);
    let (mut pieces, mut rest, mut earlier) = (Vec::new(), &indexes[..], 0);
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|index| {
            bytes += bytes_in_batch_max(&records[**index as usize]);
            bytes <= room
        });
        let (own, later) = rest.split_at(fitting.count().max(1));
        let mut builder = recipe.builder(partition, earlier);
        own.iter()
            .try_for_each(|index| push(&mut builder, &records[*index as usize], recipe.now))?;
        let record_count = builder.record_count();
        pieces.push(Part {
            partition,
            batch: builder.finish().map_err(|error| refused(&error))?,
            record_count: record_count.cast_unsigned(),
            record_indexes: own.to_vec(),
        });
        (rest, earlier) = (later, earlier + record_count);
    }
    Ok(pieces)
}

impl Recipe {
    fn new(order: &Order, partition_count: u32, now: Timestamp) -> Self {
        Self {
            partition: order.partition,
            partition_count,
            keyless: PartitionIndex(0),
            now,
            compression: order.compression,
            producer: order.producer,
            sequences: Vec::new(),
            is_transactional: order.transaction.is_some(),
        }
    }

    fn partition_of(&self, record: &proto::Record) -> PartitionIndex {
        match (self.partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partitioner::partition_of(key, self.partition_count),
            (None, None) => self.keyless,
        }
    }

    /// For the batch that follows `earlier` records of this request in the partition.
    fn builder(&self, partition: PartitionIndex, earlier: i32) -> BatchBuilder {
        let builder = BatchBuilder::new(self.compression);
        let builder = if self.is_transactional { builder.transactional() } else { builder };
        let Some((id, epoch, otherwise)) = self.producer else { return builder };
        let first = self.sequences.get(partition.0.unsigned_abs() as usize).unwrap_or(&otherwise);
        builder.producer(id, epoch, first.advanced_by(earlier))
    }
}

fn push(builder: &mut BatchBuilder, record: &proto::Record, now: Timestamp) -> Result<(), Error> {
    let timestamp = record.timestamp_ms.map_or(now, Timestamp);
    if timestamp.0 < 0 {
        let message = format!("timestamp_ms must not be negative: {timestamp}");
        return Err(Error::new(ErrorCode::InvalidTimestamp, message));
    }
    if record.headers.len() > HEADERS_MAX {
        let message =
            format!("too many headers: {}, the limit is {HEADERS_MAX}", record.headers.len());
        return Err(Error::new(ErrorCode::InvalidRecord, message));
    }
    let headers = record.headers.iter().map(header).collect::<Result<Vec<_>, _>>()?;
    builder
        .push(timestamp, record.key.as_deref(), record.value.as_deref(), &headers)
        .map_err(|error| refused(&error))
}

fn header(header: &Header) -> Result<RecordHeader<'_>, Error> {
    if header.key.len() > HEADER_KEY_BYTES_MAX {
        let message = format!("a header key exceeds the limit of {HEADER_KEY_BYTES_MAX} bytes");
        return Err(Error::new(ErrorCode::InvalidRecord, message));
    }
    Ok(RecordHeader { key: header.key.as_bytes(), value: header.value.as_deref() })
}

fn payload_bytes(record: &proto::Record) -> usize {
    let length = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|header| header.key.len() + length(&header.value));
    length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

fn bytes_in_batch_max(record: &proto::Record) -> usize {
    payload_bytes(record)
        + RECORD_OVERHEAD_BYTES_MAX
        + record.headers.len() * HEADER_OVERHEAD_BYTES_MAX
}

fn refused(error: &BatchError) -> Error {
    Error::new(error.code(), error.to_string())
}
