//! The records of `__transaction_state`. They have Kafka's format, so that Kafka's tools can read them.
//!
//! ```text
//! key     i16  kind, 0               value   i16  version, 1; 0 is read too and has neither compact lengths nor tags
//!         text transactional id              i64  producer id
//!                                            i16  producer epoch
//! no value: the id is gone                   i32  timeout, in ms
//!                                            i8   state: its position in `State::ALL`
//!                                            list of (topic, list of i32 partitions); null in Empty
//!                                            i64  time of the last change
//!                                            i64  start of the last transaction
//!
//! tag     0     i64  previous producer id, if it is another one
//!         1     i64  next producer id
//!         2     i16  transaction version: 2, or absent
//!         1000  i16  previous epoch
//!         1001  i8   cause of an abort: 0 timeout, 1 InitProducerId, 2 operator
//! ```
//!
//! Tags from 1000 are Thalweg's own, and Kafka skips them. Unknown kinds and tags are skipped; unknown versions and states are refused.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bytes::Bytes;

use thalweg_client_core::codec::{self, Reader, Writer};
use thalweg_types::{
    PartitionIndex, ProducerEpoch, ProducerId, Timestamp, TopicName, TopicPartition,
    TransactionProtocol, TransactionalId,
};

use crate::transaction::{AbortCause, Producer, State, Transaction};

const KIND: i16 = 0;
const VERSION: i16 = 1;

const PREVIOUS_ID_TAG: u32 = 0;
const NEXT_ID_TAG: u32 = 1;
const PROTOCOL_TAG: u32 = 2;
const PREVIOUS_EPOCH_TAG: u32 = 1000;
const ABORT_CAUSE_TAG: u32 = 1001;

/// The transaction version that stands for [`TransactionProtocol::V2`].
const SECOND_PROTOCOL: i16 = 2;

/// In the order of their stored numbers.
const ABORT_CAUSES: [AbortCause; 3] =
    [AbortCause::Timeout, AbortCause::InitProducer, AbortCause::Operator];

/// A transactional id and its whole state, or `None` if it is gone.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Record {
    pub id: TransactionalId,
    pub transaction: Option<Transaction>,
}

/// The bytes are not a record of this topic.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error(transparent)]
    Malformed(#[from] codec::DecodeError),
    #[error("unknown transaction state {0}")]
    UnknownState(i8),
}

/// The record's key and value.
pub fn encode(record: &Record) -> (Bytes, Option<Bytes>) {
    let mut key = Writer::new(KIND);
    key.text(record.id.as_str());
    (key.finish(), record.transaction.as_ref().map(encode_value))
}

/// Reads a record back. `None`: a kind that is not known.
pub fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
    let mut reader = Reader::new(key);
    if reader.i16()? != KIND {
        return Ok(None);
    }
    let id = reader.id()?;
    reader.end()?;
    Ok(Some(Record { id, transaction: value.map(decode_value).transpose()? }))
}

/// An upper bound of the bytes that the partitions take in a value.
pub(crate) fn partitions_bytes(partitions: &BTreeSet<TopicPartition>) -> usize {
    /// Two lengths and the count of tags.
    const TOPIC_OVERHEAD_BYTES: usize = 8;
    let mut last = None;
    let topics = partitions.iter().map(|it| &it.topic).filter(|it| last.replace(*it) != Some(*it));
    let names: usize = topics.map(|topic| topic.as_str().len() + TOPIC_OVERHEAD_BYTES).sum();
    names + partitions.len() * size_of::<i32>()
}

fn encode_value(transaction: &Transaction) -> Bytes {
    let mut writer = Writer::flexible(VERSION);
    writer.i64(transaction.producer.id.0);
    writer.i16(transaction.producer.epoch.0);
    writer.i32(transaction.timeout_ms);
    writer.i8(number_of(transaction.state, &State::ALL));
    if transaction.state == State::Empty {
        writer.null();
    } else {
        let partitions: Vec<&TopicPartition> = transaction.partitions.iter().collect();
        let topics: Vec<_> = partitions.chunk_by(|a, b| a.topic == b.topic).collect();
        writer.list(&topics, |writer, partitions| {
            writer.text(partitions[0].topic.as_str());
            writer.list(partitions, |writer, it| writer.i32(it.partition.0));
            writer.no_tagged();
        });
    }
    writer.i64(transaction.updated_at.0);
    writer.i64(transaction.started_at.0);
    writer.tagged(tags(transaction));
    writer.finish()
}

fn tags(transaction: &Transaction) -> Vec<(usize, Bytes)> {
    let mut tags = Vec::new();
    let mut put = |tag: u32, bytes: &[u8]| tags.push((tag as usize, Bytes::copy_from_slice(bytes)));
    if let Some(previous) = transaction.previous.filter(|it| it.id != transaction.producer.id) {
        put(PREVIOUS_ID_TAG, &previous.id.0.to_be_bytes());
    }
    if let Some(next) = transaction.next_producer_id {
        put(NEXT_ID_TAG, &next.0.to_be_bytes());
    }
    if transaction.protocol == TransactionProtocol::V2 {
        put(PROTOCOL_TAG, &SECOND_PROTOCOL.to_be_bytes());
    }
    if let Some(previous) = transaction.previous {
        put(PREVIOUS_EPOCH_TAG, &previous.epoch.0.to_be_bytes());
    }
    if let Some(cause) = transaction.abort_cause {
        put(ABORT_CAUSE_TAG, &number_of(cause, &ABORT_CAUSES).to_be_bytes());
    }
    tags
}

fn decode_value(value: &Bytes) -> Result<Transaction, DecodeError> {
    let mut reader = Reader::new(value);
    let version = reader.i16()?;
    if !(0..=VERSION).contains(&version) {
        return Err(codec::DecodeError::UnsupportedVersion { kind: KIND, version }.into());
    }
    reader.set_flexible(version >= 1);
    let producer = Producer { id: ProducerId(reader.i64()?), epoch: ProducerEpoch(reader.i16()?) };
    let timeout_ms = reader.i32()?;
    let state = reader.i8()?;
    let mut transaction = Transaction {
        producer,
        previous: None,
        next_producer_id: None,
        timeout_ms,
        state: by_number(state, &State::ALL).ok_or(DecodeError::UnknownState(state))?,
        partitions: decode_partitions(&mut reader)?,
        protocol: TransactionProtocol::V1,
        abort_cause: None,
        updated_at: Timestamp(reader.i64()?),
        started_at: Timestamp(reader.i64()?),
    };
    decode_tags(&mut reader, &mut transaction)?;
    reader.end()?;
    if transaction.state.is_idle() {
        transaction.partitions.clear();
    }
    Ok(transaction)
}

fn decode_partitions(reader: &mut Reader) -> Result<BTreeSet<TopicPartition>, codec::DecodeError> {
    let mut partitions = BTreeSet::new();
    reader.nullable_list(3, |reader| {
        let topic = TopicName::new(&reader.text()?).map_err(codec::DecodeError::TopicName)?;
        for partition in reader.list(size_of::<i32>(), Reader::i32)? {
            let partition = PartitionIndex(partition);
            partitions.insert(TopicPartition { topic: topic.clone(), partition });
        }
        reader.no_tagged()
    })?;
    Ok(partitions)
}

fn decode_tags(reader: &mut Reader, into: &mut Transaction) -> Result<(), codec::DecodeError> {
    let some_id = |id: i64| Some(ProducerId(id)).filter(|id| *id != ProducerId::NONE);
    // Tags come in rising order, so the previous id is known before its epoch.
    let mut previous_id = None;
    reader.tagged(|tag, field| {
        match tag {
            PREVIOUS_ID_TAG => previous_id = some_id(field.i64()?),
            NEXT_ID_TAG => into.next_producer_id = some_id(field.i64()?),
            PROTOCOL_TAG => {
                let is_second = field.i16()? >= SECOND_PROTOCOL;
                into.protocol =
                    if is_second { TransactionProtocol::V2 } else { TransactionProtocol::V1 };
            }
            PREVIOUS_EPOCH_TAG => {
                let id = previous_id.unwrap_or(into.producer.id);
                into.previous = Some(Producer { id, epoch: ProducerEpoch(field.i16()?) });
            }
            ABORT_CAUSE_TAG => into.abort_cause = by_number(field.i8()?, &ABORT_CAUSES),
            _ => return Ok(false),
        }
        Ok(true)
    })
}

fn number_of<T: PartialEq>(value: T, all: &[T]) -> i8 {
    let position = all.iter().position(|other| *other == value).expect("the list has every value");
    i8::try_from(position).expect("the list is short")
}

fn by_number<T: Copy>(number: i8, all: &[T]) -> Option<T> {
    all.get(usize::try_from(number).ok()?).copied()
}
