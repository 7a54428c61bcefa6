//! What the cluster keeps of a password (RFC 5802).

use std::fmt;
use std::ops::RangeInclusive;

/// The rounds of PBKDF2 that a credential may have, as in Kafka.
pub const SCRAM_ITERATIONS: RangeInclusive<u32> = 4096..=16_384;

/// The hash of a SCRAM credential, with Kafka's number (KIP-554).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[repr(i8)]
#[display("{}", self.name())]
pub enum ScramMechanism {
    Sha256 = 1,
    Sha512 = 2,
}

/// Enough to check a password, but not to authenticate. Its `Debug` text hides the keys (S8).
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub iterations: u32,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl ScramMechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    pub const fn code(self) -> i8 {
        self as i8
    }

    /// As SASL names it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The length of a salted password and of each key.
    pub const fn key_bytes(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha512 => 64,
        }
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = formatter.debug_struct("ScramCredential");
        fields.field("iterations", &self.iterations).finish_non_exhaustive()
    }
}
