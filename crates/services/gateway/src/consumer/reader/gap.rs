//! A change of a log under its reader.

use std::fmt;

use thalweg_routes::Position;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Offset};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) struct Gap {
    pub(in crate::consumer) cause: Cause,
    /// Where the reader was.
    pub(in crate::consumer) from: Offset,
    /// The first record that it may not have seen.
    pub(in crate::consumer) resume: Position,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Cause {
    /// The log starts after the position.
    Deleted,
    /// An unclean election or a restore has removed records that were read.
    Replaced,
    /// Compaction has erased a tombstone that the reader has not seen.
    Erased,
    /// The log ends here, before the position, and nothing tells why.
    BeyondEnd(Offset),
}

impl Gap {
    /// How many offsets the reader skips, or reads again.
    pub(in crate::consumer) fn count(&self) -> u64 {
        self.from.0.abs_diff(self.resume.offset.0)
    }

    /// `subject` names the partition, and `advice` continues the text.
    pub(in crate::consumer) fn error(&self, subject: impl fmt::Display, advice: &str) -> Error {
        Error::new(ErrorCode::OffsetOutOfRange, format!("{subject}: {self}{advice}")).not_applied()
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, Offset(from), Offset(to)) = (self.count(), self.from, self.resume.offset);
        match self.cause {
            Cause::Deleted if count == 1 => {
                write!(f, "1 record was deleted before it was read (offset {from})")
            }
            Cause::Deleted => {
                write!(
                    f,
                    "{count} records were deleted before they were read (offsets {from} to {})",
                    to - 1
                )
            }
            Cause::Replaced => write!(
                f,
                "up to {count} records that were read have been replaced, by an unclean election or \
                 a restore (offsets {to} to {})",
                from - 1
            ),
            Cause::Erased => write!(
                f,
                "compaction has erased tombstones up to offset {}, and the reader is at {from}, so \
                 it may keep keys that were deleted",
                self.resume.erased_to
            ),
            Cause::BeyondEnd(end) => write!(
                f,
                "the reader is at offset {from}, but the log ends at {end}. Either that offset is \
                 from elsewhere, or the log has lost records that were read"
            ),
        }
    }
}
