//! Converts the fields of gRPC requests to checked types. Every error names the field and the value, and says that nothing was applied.

use thalweg_proto::admin::v1 as admin;
use thalweg_proto::common::v1 as common;
use thalweg_proto::producer::v1 as producer;
use thalweg_rpc::Error;
use thalweg_types::{
    Acks, CompressionType, ErrorCode, IsolationLevel, PartitionIndex, ProducerEpoch, ProducerId,
    TimestampType, TopicId, TopicName, TopicPartition,
};

/// Longest piece of a wrong text that is shown back.
const SHOWN_CHARS_MAX: usize = 64;

/// Longest name of a rack.
const RACK_BYTES_MAX: usize = 249;

const PAGE_SIZE_DEFAULT: usize = 1_000;
const PAGE_SIZE_MAX: u32 = 10_000;

pub(crate) fn topic_name(name: &str) -> Result<TopicName, Error> {
    TopicName::new(name).map_err(|rule| {
        Error::new(ErrorCode::InvalidTopicException, format!("topic {:?}: {rule}", shown(name)))
    })
}

pub(crate) fn topic_id(text: &str) -> Result<TopicId, Error> {
    text.parse().map_err(|_| {
        Error::invalid_request(format!(
            "topic_id {:?} is not 22 characters of URL-safe base64",
            shown(text)
        ))
    })
}

pub(crate) fn partition(index: i32) -> Result<PartitionIndex, Error> {
    if index < 0 {
        return Err(Error::invalid_request(format!("partition must not be negative: {index}")));
    }
    Ok(PartitionIndex(index))
}

pub(crate) fn producer(id: i64, epoch: i32) -> Result<(ProducerId, ProducerEpoch), Error> {
    match i16::try_from(epoch) {
        Ok(epoch) if id >= 0 && epoch >= 0 => Ok((ProducerId(id), ProducerEpoch(epoch))),
        _ => Err(Error::invalid_request(format!(
            "producer id {id} and epoch {epoch} must not be negative, and the epoch must be at \
             most 32767"
        ))),
    }
}

pub(crate) fn acks(value: i32) -> Result<Acks, Error> {
    match producer::Acks::try_from(value) {
        Ok(producer::Acks::Unspecified | producer::Acks::All) => Ok(Acks::All),
        Ok(producer::Acks::Leader) => Ok(Acks::Leader),
        Ok(producer::Acks::None) => Ok(Acks::None),
        Err(_) => Err(Error::new(ErrorCode::InvalidRequiredAcks, invalid("acks", value))),
    }
}

pub(crate) fn compression(value: i32) -> Result<CompressionType, Error> {
    match common::Compression::try_from(value) {
        Ok(common::Compression::Unspecified | common::Compression::None) => {
            Ok(CompressionType::None)
        }
        Ok(common::Compression::Gzip) => Ok(CompressionType::Gzip),
        Ok(common::Compression::Snappy) => Ok(CompressionType::Snappy),
        Ok(common::Compression::Lz4) => Ok(CompressionType::Lz4),
        Ok(common::Compression::Zstd) => Ok(CompressionType::Zstd),
        Err(_) => {
            Err(Error::new(ErrorCode::UnsupportedCompressionType, invalid("compression", value)))
        }
    }
}

pub(crate) fn isolation_level(value: i32) -> Result<IsolationLevel, Error> {
    match common::IsolationLevel::try_from(value) {
        Ok(common::IsolationLevel::Unspecified | common::IsolationLevel::ReadCommitted) => {
            Ok(IsolationLevel::ReadCommitted)
        }
        Ok(common::IsolationLevel::ReadUncommitted) => Ok(IsolationLevel::ReadUncommitted),
        Err(_) => Err(Error::invalid_request(invalid("isolation_level", value))),
    }
}

/// An enum's value, which must be specified.
pub(crate) fn known<T: TryFrom<i32>>(field: &str, value: i32) -> Result<T, Error> {
    let known = T::try_from(value).ok().filter(|_| value != 0);
    known.ok_or_else(|| Error::invalid_request(invalid(field, value)))
}

fn invalid(field: &str, value: i32) -> String {
    format!("invalid value {value} for {field}")
}

pub(crate) fn page_size(size: u32) -> Result<usize, Error> {
    let size = at_most("page_size", size, PAGE_SIZE_MAX)?;
    Ok(if size == 0 { PAGE_SIZE_DEFAULT } else { size as usize })
}

pub(crate) fn named_partition(topic: &str, index: i32) -> Result<TopicPartition, Error> {
    Ok(TopicPartition { topic: topic_name(topic)?, partition: partition(index)? })
}

pub(crate) fn listed_partition(at: &TopicPartition) -> Option<admin::TopicPartition> {
    Some(admin::TopicPartition { topic: at.topic.to_string(), partition: at.partition.0 })
}

pub(crate) fn timestamp_type(value: TimestampType) -> common::TimestampType {
    match value {
        TimestampType::CreateTime => common::TimestampType::CreateTime,
        TimestampType::LogAppendTime => common::TimestampType::LogAppendTime,
    }
}

/// Validates a reader's rack, which is empty if the reader gave none.
pub(crate) fn rack(rack: String) -> Result<String, Error> {
    at_most("the length of rack", rack.len(), RACK_BYTES_MAX)?;
    Ok(rack)
}

/// Refuses the request with `message`, unless it is valid.
pub(crate) fn ensure(is_valid: bool, message: impl std::fmt::Display) -> Result<(), Error> {
    if is_valid { Ok(()) } else { Err(Error::invalid_request(message.to_string())) }
}

/// `value`, unless it is above `max`.
pub(crate) fn at_most<T: PartialOrd + std::fmt::Display>(
    field: &str,
    value: T,
    max: T,
) -> Result<T, Error> {
    if value > max {
        return Err(Error::invalid_request(format!("{field} must be at most {max}: {value}")));
    }
    Ok(value)
}

/// `count`, if it is from 1 to `max`.
pub(crate) fn some_but_at_most(field: &str, count: usize, max: usize) -> Result<(), Error> {
    match count {
        0 => Err(Error::invalid_request(format!("{field} must not be empty"))),
        _ => at_most(&format!("the number of {field}"), count, max).map(|_| ()),
    }
}

/// The field `error` of an item's result.
pub(crate) fn detail<T>(result: Result<T, Error>) -> Option<common::ErrorDetail> {
    result.err().map(|error| error.to_detail())
}

/// The beginning of a text, for messages.
pub(crate) fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARS_MAX).collect()
}

/// A partition, by the names callers use.
pub(crate) type Name = (String, i32);

/// A key that is looked up, or written if it is unchanged.
pub(crate) fn indexed_key(key: &[u8]) -> Result<(), Error> {
    at_most("the length of a key", key.len(), 64 << 10).map(drop)
}
