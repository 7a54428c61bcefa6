//! Errors of decoding.

use thalweg_types::InvalidTopicName;

/// The bytes are not the record they claim to be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("{needed} bytes expected, {remaining} left")]
    Truncated { needed: usize, remaining: usize },
    #[error("length {0} is negative")]
    NegativeLength(i64),
    #[error("null where a value is required")]
    Null,
    #[error("a string is not valid UTF-8")]
    NotText,
    #[error("{count} elements cannot fit into the {remaining} bytes that are left")]
    TooManyElements { count: usize, remaining: usize },
    #[error("a varint exceeds 32 bits")]
    VarintTooLong,
    #[error("tagged field {0} is duplicated or out of order")]
    TagOrder(u32),
    #[error("{0} unexpected trailing bytes")]
    TrailingBytes(usize),
    #[error("unknown version {version} of record type {kind}")]
    UnsupportedVersion { kind: i16, version: i16 },
    #[error("{0}")]
    Invalid(&'static str),
    #[error(transparent)]
    TopicName(InvalidTopicName),
}
