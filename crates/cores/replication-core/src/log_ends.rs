//! The positions of the local log, as its owner reports them.

use thalweg_log_core::compaction::Marks;
use thalweg_log_core::{EpochIndex, LogOffsets, PartitionLog};
use thalweg_types::Offset;

/// The positions of the local log. All are exclusive ends; `log_start <= high_watermark <= log_end` and `flushed_end <= log_end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct LogEnds {
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// Everything below this offset is flushed here, whatever the topic's durability.
    pub flushed_end: Offset,
    /// Offset the next appended record will get.
    pub log_end: Offset,
    /// The records from here on would not outlive the process yet.
    pub unwritten_from: Option<Offset>,
}

impl LogEnds {
    /// What counts as durable on a `replicated` topic.
    pub(crate) fn written_end(&self) -> Offset {
        self.unwritten_from.unwrap_or(self.log_end)
    }
}

/// A read-only view of the local log.
#[derive(Debug, Clone, Copy, Hash)]
pub struct LogView<'a> {
    pub ends: LogEnds,
    /// Which leader wrote what.
    pub epochs: &'a EpochIndex,
    /// What compaction may have removed.
    pub marks: Marks,
}

impl<'a> LogView<'a> {
    /// A view of a log that was never compacted.
    pub fn new(ends: LogEnds, epochs: &'a EpochIndex) -> Self {
        Self { ends, epochs, marks: Marks::NONE }
    }
}

impl<'a> From<&'a PartitionLog> for LogView<'a> {
    fn from(log: &'a PartitionLog) -> Self {
        Self { ends: log.offsets().into(), epochs: log.epochs(), marks: log.compaction().marks }
    }
}

impl From<LogOffsets> for LogEnds {
    fn from(offsets: LogOffsets) -> Self {
        Self {
            log_start: offsets.log_start(),
            high_watermark: offsets.high_watermark(),
            flushed_end: offsets.recovery_point(),
            log_end: offsets.log_end(),
            unwritten_from: offsets.unwritten_from(),
        }
    }
}
