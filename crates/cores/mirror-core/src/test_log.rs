//! Batches and bounds for the tests of this crate.

use bytes::Bytes;
use thalweg_record::{BatchBuilder, control_batch, stamp};
use thalweg_types::{
    CompressionType, CoordinatorEpoch, LeaderEpoch, Marker, Offset, ProducerEpoch, ProducerId,
    Sequence, Timestamp, TransactionProtocol, TransactionResult,
};

use crate::{Bounds, Entry, entries};

pub(crate) fn bounds(start: i64, end: i64) -> Bounds {
    Bounds { start: Offset(start), stable: Offset(end), end: Offset(end) }
}

/// Each record is `KEY=VALUE`, or `KEY` for a tombstone.
pub(crate) fn data(base: i64, records: &[&str]) -> Bytes {
    build(BatchBuilder::new(CompressionType::None), base, records)
}

pub(crate) fn transactional(base: i64, producer: i64, records: &[&str]) -> Bytes {
    let builder = BatchBuilder::new(CompressionType::None)
        .producer(ProducerId(producer), ProducerEpoch(0), Sequence(0))
        .transactional();
    build(builder, base, records)
}

pub(crate) fn marker(offset: i64, producer: i64, result: TransactionResult) -> Bytes {
    let marker = Marker {
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(0),
        coordinator_epoch: CoordinatorEpoch(0),
        result,
        protocol: TransactionProtocol::V1,
    };
    let mut batch = control_batch(&marker, Timestamp(1));
    stamp(&mut batch, Offset(offset), LeaderEpoch(0));
    batch.freeze()
}

pub(crate) fn joined<'a>(batches: impl IntoIterator<Item = &'a Bytes>) -> Bytes {
    batches.into_iter().flat_map(|batch| batch.iter().copied()).collect()
}

pub(crate) fn read(batches: &[Bytes]) -> Vec<Entry> {
    entries(&joined(batches), Offset::ZERO..Offset::MAX).expect("the batches are whole").0
}

fn build(mut builder: BatchBuilder, base: i64, records: &[&str]) -> Bytes {
    for record in records {
        let (key, value) =
            record.split_once('=').map_or((*record, None), |(key, it)| (key, Some(it)));
        let pushed =
            builder.push(Timestamp(1), Some(key.as_bytes()), value.map(str::as_bytes), &[]);
        pushed.expect("the record is small");
    }
    let mut batch = builder.finish().expect("it has records");
    stamp(&mut batch, Offset(base), LeaderEpoch(0));
    batch.freeze()
}
