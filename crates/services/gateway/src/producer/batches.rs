//! Records to batches: one for each partition they go to, or several where one would be too large.

use bytes::{Bytes, BytesMut};
use std::time::Duration;
use thalweg_client_core::partitioner;
use thalweg_record::{
    BatchBuilder, BatchError, BatchHeader, DecompressLimits, HEADER_BYTES, records,
};
use thalweg_rpc::Error;
use thalweg_types::{
    CompressionType, ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp,
};

use super::order::{Load, Order};
use super::request::{Entry, Records};
use super::token::TokenTurn;
use super::topics;
use crate::shared::Shared;

const HEADERS_MAX: u32 = 1_000;
const HEADER_KEY_BYTES_MAX: u32 = 32 * 1024;

const DOUBT_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Up to this size, compressing inline is cheaper than handing the work to another thread. Above it, compressing would delay the other
/// calls on this thread.
const COMPRESS_INLINE_BYTES_MAX: usize = 64 * 1024;

/// The most that a record takes in a batch besides its key, value and headers, and the same for each header.
const RECORD_OVERHEAD_BYTES_MAX: usize = 36;
const HEADER_OVERHEAD_BYTES_MAX: usize = 10;

/// A record's fields take about as much in a batch as in the request. This is for its length, its offset and its timestamp.
const RECORD_GROWTH_BYTES_LIKELY: usize = 16;

/// One batch of a request.
#[derive(Clone)]
pub(super) struct Part {
    pub(super) partition: PartitionIndex,
    pub(super) batch: BytesMut,
    pub(super) record_count: u32,
    /// Positions in the request; empty when all its records are here.
    pub(super) record_indexes: Vec<u32>,
}

impl Part {
    /// The positions of its records in the request.
    pub(super) fn indexes(&self) -> impl Iterator<Item = u32> {
        let all = if self.record_indexes.is_empty() { self.record_count } else { 0 };
        (0..all).chain(self.record_indexes.iter().copied())
    }
}

/// What decides a request's batches besides its records.
#[derive(Clone, Copy)]
pub(super) enum Route<'a> {
    Plain,
    Token(&'a TokenTurn),
    /// Of a request with an id. The records at the sorted indexes `stored` are left out.
    Id {
        keyless: PartitionIndex,
        stored: &'a [u32],
    },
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
    /// Sorted indexes of the records that go into no batch.
    left_out: Vec<u32>,
}

/// The batches of a request, in order of the partition.
pub(super) async fn build(
    shared: &Shared,
    order: &Order,
    load: Load,
    partition_count: u32,
    route: Route<'_>,
) -> Result<Vec<Part>, Error> {
    let records = match load {
        Load::Batch { partition, batch } => return Ok(vec![ready_made(partition, batch)?]),
        Load::Records(records) => records,
    };
    // With the wrong one of two times, the records would be refused, or deleted early (W1).
    while shared.clock.is_in_doubt() {
        tokio::time::sleep(DOUBT_CHECK_INTERVAL).await;
    }
    let mut recipe = Recipe::new(order, partition_count, shared.clock.now());
    match route {
        Route::Token(turn) => {
            let (id, epoch) = turn.token().producer();
            (recipe.producer, recipe.sequences) =
                (Some((id, epoch, Sequence::ZERO)), turn.sequences());
            (recipe.partition_count, recipe.keyless) = (turn.partition_count(), turn.keyless());
        }
        Route::Id { keyless, stored } => {
            (recipe.keyless, recipe.left_out) = (keyless, stored.to_vec())
        }
        // The rotation moves on only when it is needed, or keyed requests would make it uneven.
        Route::Plain
            if order.partition.is_none() && records.entries.iter().any(|it| it.key.is_none()) =>
        {
            recipe.keyless = shared.keyless_partition(&order.topic, partition_count);
        }
        Route::Plain => {}
    }
    let is_slow = recipe.compression != CompressionType::None
        && records.entries.iter().map(|it| it.payload_bytes).sum::<usize>()
            > COMPRESS_INLINE_BYTES_MAX;
    let (parts, recipe, records) =
        run(is_slow, move || Ok((pack(&recipe, &records)?, recipe, records))).await?;
    // A conditional append is all or nothing.
    let has_id = order.request_id.is_some();
    let divisible = parts.iter().filter(|part| part.record_count > 1);
    let largest = divisible.map(|part| size_of(part, &records, has_id)).max();
    let Some(largest) = largest.filter(|_| order.expected_offset.is_none()) else {
        return Ok(parts);
    };
    let limit = match topics::batch_limit_below(shared, &order.topic, largest).await {
        Ok(limit) => limit,
        // With a guess, a repeated request might be split differently, and the leader would not recognise its batches.
        Err(error) if recipe.producer.is_some() || has_id => return Err(error),
        Err(_) => Some(topics::likely_batch_limit(shared, &order.topic)),
    };
    let bytes_max = limit.unwrap_or(usize::MAX);
    if largest <= cut_at(bytes_max, has_id) {
        return Ok(parts);
    }
    run(is_slow, move || split(&recipe, &records, parts, bytes_max, has_id)).await
}

/// Whether the records fit into one batch of the topic even without compression, and are few enough to be compressed inline.
pub(super) fn is_small(shared: &Shared, order: &Order, records: &Records) -> bool {
    let bytes = HEADER_BYTES + records.entries.iter().map(bytes_in_batch_max).sum::<usize>();
    bytes <= COMPRESS_INLINE_BYTES_MAX.min(topics::likely_batch_limit(shared, &order.topic))
}

/// A batch that this gateway has built, with the compression that it was built without.
pub(super) fn compressed(batch: BytesMut, compression: CompressionType) -> Result<BytesMut, Error> {
    if compression == CompressionType::None {
        return Ok(batch);
    }
    let records = records(&batch, &DecompressLimits::default());
    let batch = records.and_then(|it| it.recompressed(compression, None));
    batch.map_err(|error| refused(&error).not_applied())
}

/// The size by which a part is split. A request with an id goes by its records alone, so that a repeat may be compressed differently.
fn size_of(part: &Part, records: &Records, has_id: bool) -> usize {
    if !has_id {
        return part.batch.len();
    }
    let entries = part.indexes().map(|index| &records.entries[index as usize]);
    HEADER_BYTES + entries.map(bytes_in_batch_max).sum::<usize>()
}

/// The size of the pieces. For a request with an id it stays the same when an operator raises the topic's limit above the default.
fn cut_at(bytes_max: usize, has_id: bool) -> usize {
    if has_id { bytes_max.min(topics::BATCH_LIMIT_DEFAULT) } else { bytes_max }
}

async fn run<T: Send + 'static>(
    is_slow: bool,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    if !is_slow {
        return work();
    }
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|_| {
        Err(Error::new(ErrorCode::UnknownServerError, "failed to build batches from the records"))
    })
}

/// Packs a request for a topic of `partition_count` partitions, with the current time fixed at 0.
#[cfg(any(test, feature = "fuzzing"))]
pub(super) fn pack_at(order: &Order, load: Load, partition_count: u32) -> Result<Vec<Part>, Error> {
    const BATCH_BYTES_MAX: usize = 500;
    let records = match load {
        Load::Batch { partition, batch } => return Ok(vec![ready_made(partition, batch)?]),
        Load::Records(records) => records,
    };
    let recipe = Recipe::new(order, partition_count, Timestamp(0));
    split(&recipe, &records, pack(&recipe, &records)?, BATCH_BYTES_MAX, order.request_id.is_some())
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

fn pack(recipe: &Recipe, records: &Records) -> Result<Vec<Part>, Error> {
    let entries = (0u32..).zip(&records.entries);
    for (index, entry) in entries.clone() {
        check(entry, recipe.now).map_err(|error| Error {
            message: format!("record {index}: {}", error.message),
            ..error
        })?;
    }
    let mut placed = Vec::with_capacity(records.entries.len());
    let entries = entries.filter(|(index, _)| recipe.left_out.binary_search(index).is_err());
    placed.extend(
        entries.map(|(index, entry)| (recipe.partition_of(records.field(entry.key)), index)),
    );
    // The sort is stable, so each partition's records keep their order.
    placed.sort_by_key(|(partition, _)| *partition);
    let part = |own: &[(PartitionIndex, u32)]| {
        let (partition, indexes) = (own[0].0, own.iter().map(|(_, index)| *index));
        Ok(Part {
            partition,
            batch: recipe.batch(partition, 0, records, indexes.clone())?,
            record_count: own.len() as u32,
            record_indexes: if own.len() < records.entries.len() {
                indexes.collect()
            } else {
                Vec::new()
            },
        })
    };
    placed.chunk_by(|one, next| one.0 == next.0).map(part).collect()
}

/// Replaces the parts above `bytes_max` by smaller ones. If one of a partition's records is too large by itself, its part stays whole, so
/// that the leader refuses all of it.
fn split(
    recipe: &Recipe,
    records: &Records,
    parts: Vec<Part>,
    bytes_max: usize,
    has_id: bool,
) -> Result<Vec<Part>, Error> {
    let (mut all, cut) = (Vec::new(), cut_at(bytes_max, has_id));
    for part in parts {
        if size_of(&part, records, has_id) > cut {
            let pieces = pieces_of(recipe, records, &part, cut)?;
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
    records: &Records,
    whole: &Part,
    bytes_max: usize,
) -> Result<Vec<Part>, Error> {
    let partition = whole.partition;
    let indexes: Vec<_> = whole.indexes().collect();
    // A codec makes random bytes a little longer.
    let room = (bytes_max - bytes_max / 64).saturating_sub(HEADER_BYTES);
    let (mut pieces, mut rest, mut earlier) = (Vec::new(), &indexes[..], 0);
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|index| {
            bytes += bytes_in_batch_max(&records.entries[**index as usize]);
            bytes <= room
        });
        let (own, later) = rest.split_at(fitting.count().max(1));
        pieces.push(Part {
            partition,
            batch: recipe.batch(partition, earlier, records, own.iter().copied())?,
            record_count: own.len() as u32,
            record_indexes: own.to_vec(),
        });
        (rest, earlier) = (later, earlier + own.len() as i32);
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
            left_out: Vec::new(),
        }
    }

    fn partition_of(&self, key: Option<&[u8]>) -> PartitionIndex {
        match (self.partition, key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partitioner::partition_of(key, self.partition_count),
            (None, None) => self.keyless,
        }
    }

    /// The batch of the records at `indexes`, which follows `earlier` records of this request in the partition.
    fn batch(
        &self,
        partition: PartitionIndex,
        earlier: i32,
        records: &Records,
        indexes: impl Iterator<Item = u32> + Clone,
    ) -> Result<BytesMut, Error> {
        let entries = indexes.map(|index| &records.entries[index as usize]);
        let bytes = HEADER_BYTES + entries.clone().map(bytes_in_batch_likely).sum::<usize>();
        let (mut builder, mut headers) = (self.builder(partition, earlier, bytes), Vec::new());
        for entry in entries {
            records.headers(entry, &mut headers);
            let timestamp = entry.timestamp_ms.map_or(self.now, Timestamp);
            let (key, value) = (records.field(entry.key), records.field(entry.value));
            builder.push(timestamp, key, value, &headers).map_err(|error| refused(&error))?;
        }
        builder.finish().map_err(|error| refused(&error))
    }

    fn builder(&self, partition: PartitionIndex, earlier: i32, bytes: usize) -> BatchBuilder {
        let builder = BatchBuilder::in_buffer(self.compression, BytesMut::with_capacity(bytes));
        let builder = if self.is_transactional { builder.transactional() } else { builder };
        let Some((id, epoch, otherwise)) = self.producer else { return builder };
        let first = self.sequences.get(partition.0.unsigned_abs() as usize).unwrap_or(&otherwise);
        builder.producer(id, epoch, first.advanced_by(earlier))
    }
}

fn check(record: &Entry, now: Timestamp) -> Result<(), Error> {
    let timestamp = record.timestamp_ms.map_or(now, Timestamp);
    if timestamp.0 < 0 {
        let message = format!("timestamp_ms must not be negative: {timestamp}");
        return Err(Error::new(ErrorCode::InvalidTimestamp, message));
    }
    if record.header_count > HEADERS_MAX {
        let message =
            format!("too many headers: {}, the limit is {HEADERS_MAX}", record.header_count);
        return Err(Error::new(ErrorCode::InvalidRecord, message));
    }
    if record.longest_header_key > HEADER_KEY_BYTES_MAX {
        let message = format!("a header key exceeds the limit of {HEADER_KEY_BYTES_MAX} bytes");
        return Err(Error::new(ErrorCode::InvalidRecord, message));
    }
    Ok(())
}

fn bytes_in_batch_max(record: &Entry) -> usize {
    record.payload_bytes
        + RECORD_OVERHEAD_BYTES_MAX
        + record.header_count as usize * HEADER_OVERHEAD_BYTES_MAX
}

/// Sizes a batch's buffer. The upper bound would take several times the request's memory if it has many empty headers.
fn bytes_in_batch_likely(record: &Entry) -> usize {
    record.wire_bytes() + RECORD_GROWTH_BYTES_LIKELY
}

fn refused(error: &BatchError) -> Error {
    Error::new(error.code(), error.to_string())
}
