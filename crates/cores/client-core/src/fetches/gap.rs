//! What a reader learns when a log has changed under its position.

use std::fmt;

use thalweg_types::Offset;

/// Why a partition does not go on where it was. Reading continues at the first record that may be new.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Gap {
    /// The offsets from `position` up to `start` were deleted before they were read. Reading continues at `start`.
    Deleted { position: Offset, start: Offset },
    /// A new leader lacks the records that were read from `end` up to `position`. Reading continues at `end`, where it may have others.
    Replaced { position: Offset, end: Offset },
    /// The log ends before `position`, and nothing tells why. Reading continues at `next`, as `auto.offset.reset` says.
    BeyondEnd { position: Offset, next: Offset },
    /// The topic was deleted and created again. Reading continues at its first record.
    CreatedAgain,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Deleted { position, start } if start.records_since(position) == 1 => {
                write!(f, "1 record was deleted before it was read (offset {position})")
            }
            Self::Deleted { position, start } => write!(
                f,
                "{} records were deleted before they were read (offsets {position} to {})",
                start.records_since(position),
                start.0 - 1
            ),
            Self::Replaced { position, end } => write!(
                f,
                "an unclean election or a restore has replaced records that were read (offsets \
                 {end} to {})",
                position.0 - 1
            ),
            Self::BeyondEnd { position, .. } => {
                write!(f, "offset {position} is beyond the end of the log")
            }
            Self::CreatedAgain => f.write_str("the topic was deleted and created again"),
        }
    }
}
