//! The versions of a message.

use crate::codec::{DecodeError, EncodeError};

/// Versions `min..=max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct VersionRange {
    pub min: i16,
    pub max: i16,
}

impl VersionRange {
    pub const fn contains(self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }

    pub(crate) fn check_decode(self, version: i16) -> Result<(), DecodeError> {
        let Self { min, max } = self;
        if self.contains(version) {
            return Ok(());
        }
        Err(DecodeError::UnsupportedVersion { version, min, max })
    }

    pub(crate) fn check_encode(self, version: i16) -> Result<(), EncodeError> {
        let Self { min, max } = self;
        if self.contains(version) {
            return Ok(());
        }
        Err(EncodeError::UnsupportedVersion { version, min, max })
    }
}
