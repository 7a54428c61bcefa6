//! Everything that can be wrong with the bytes of a batch, and the protocol's code for it.

use thalweg_types::{CompressionType, ErrorCode};

/// Why bytes were refused. Each variant is one condition; numbers are as they were found.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    #[error("the batch is truncated: expected {needed} bytes, got {have}")]
    Truncated { needed: usize, have: usize },
    #[error("the record batch is missing")]
    Empty,
    #[error("{0} bytes follow the batch: exactly one batch is allowed")]
    MoreThanOne(usize),
    #[error("batch length {0} is smaller than a batch header")]
    Length(i32),
    #[error("the batch is too large: {bytes} bytes, the limit is {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("record format {0} is not supported, only 2 is")]
    Magic(i8),
    #[error("checksum mismatch: stored {found:#010x}, computed {computed:#010x}")]
    Checksum { found: u32, computed: u32 },
    #[error("unknown compression codec {0}")]
    Codec(u8),
    #[error(
        "record count {record_count} is inconsistent with last offset delta {last_offset_delta}"
    )]
    Counts { record_count: i32, last_offset_delta: i32 },
    #[error("the base offset of a produced batch must be 0, got {0}")]
    BaseOffset(i64),
    #[error(
        "the batch's offsets are out of range: base offset {base_offset}, last offset delta \
         {last_offset_delta}"
    )]
    OffsetOverflow { base_offset: i64, last_offset_delta: i32 },
    #[error("a client may not write control records")]
    Control,
    #[error("the control batch is not a transaction marker: {0}")]
    ControlRecord(&'static str),
    #[error("a client may not set the delete horizon")]
    DeleteHorizon,
    #[error("producer id {producer_id}, epoch {producer_epoch}, sequence {base_sequence}: {rule}")]
    Producer {
        producer_id: i64,
        producer_epoch: i16,
        base_sequence: i32,
        /// The rule that is broken.
        rule: &'static str,
    },
    #[error("record {index}: {rule}")]
    Record {
        /// Position of the record in its batch, from 0.
        index: i32,
        rule: &'static str,
    },
    #[error("{0} unexpected bytes after the last record")]
    TrailingBytes(usize),
    #[error("invalid {codec} stream: {rule}")]
    Compressed { codec: CompressionType, rule: String },
    #[error("the decompressed {codec} stream exceeds the limit of {bytes_max} bytes")]
    Expansion { codec: CompressionType, bytes_max: usize },
    #[error("the batch is full: {0}")]
    Full(&'static str),
}

impl BatchError {
    /// The error code that a Kafka client receives.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Truncated { .. } | Self::Length(_) | Self::Checksum { .. } => {
                ErrorCode::CorruptMessage
            }
            Self::TooLarge { .. } | Self::Expansion { .. } | Self::Full(_) => {
                ErrorCode::MessageTooLarge
            }
            Self::Codec(_) => ErrorCode::UnsupportedCompressionType,
            Self::Empty
            | Self::MoreThanOne(_)
            | Self::Magic(_)
            | Self::Counts { .. }
            | Self::BaseOffset(_)
            | Self::OffsetOverflow { .. }
            | Self::Control
            | Self::ControlRecord(_)
            | Self::DeleteHorizon
            | Self::Producer { .. }
            | Self::Record { .. }
            | Self::TrailingBytes(_)
            | Self::Compressed { .. } => ErrorCode::InvalidRecord,
        }
    }
}
