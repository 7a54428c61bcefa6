//! Errors in decoding bytes from the wire, and in encoding values for it.

use thalweg_types::ErrorCode;

/// The bytes are not the message they claim to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("{needed} bytes expected, {remaining} left")]
    Truncated { needed: usize, remaining: usize },
    #[error("null where a value is required")]
    Null,
    #[error("an array of {count} elements cannot fit in the remaining {remaining} bytes")]
    TooManyElements { count: usize, remaining: usize },
    #[error("the decoded message would exceed the memory limit of {limit} bytes")]
    Expands { limit: usize },
    #[error("a varint is longer than 32 bits")]
    VarintTooLong,
    #[error("{0} unexpected bytes at the end of the message")]
    TrailingBytes(usize),
    #[error("version {version} is outside the supported range {min} to {max}")]
    UnsupportedVersion { version: i16, min: i16, max: i16 },
    #[error("no server of this project answers {0}")]
    NotServed(&'static str),
}

impl DecodeError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnsupportedVersion { .. } => ErrorCode::UnsupportedVersion,
            _ => ErrorCode::InvalidRequest,
        }
    }
}

/// The value cannot be encoded in that version. This is a bug in the program, not a fault of its peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    #[error("{field} is set but does not exist in version {version}")]
    NotInVersion { field: &'static str, version: i16 },
    #[error("null where this version requires a value")]
    Null,
    #[error("length {0} is too large for its length field")]
    TooLong(usize),
    #[error("version {version} is outside the supported range {min} to {max}")]
    UnsupportedVersion { version: i16, min: i16, max: i16 },
}
