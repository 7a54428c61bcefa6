//! R15.1: before a planned change ends its epoch, a leader stops appending and lets what it has appended commit.
//!
//! Otherwise the producers that are waiting would not learn the outcome of their writes (R4.3). Safety does not depend on a drain.

use thalweg_types::{Moment, Offset};

use super::Leader;

/// How long appends are refused if the new epoch does not come.
const REFUSAL_MS: u64 = 3_000;

/// The least time from one drain to the next. A change that is tried again and again, but never committed, must not keep producers out.
const INTERVAL_MS: u64 = 30_000;

/// The latest drain of a leader epoch.
#[derive(Debug, Clone, Copy, Hash)]
pub(super) struct Drain {
    began: Moment,
    /// The log end at that moment.
    end: Offset,
    is_over: bool,
}

impl Leader {
    /// See [`crate::Replica::handle_drain`].
    pub(crate) fn handle_drain(&mut self, now: Moment) -> bool {
        if self.drain.is_none_or(|last| now.ms_since(last.began) >= INTERVAL_MS) {
            self.drain = Some(Drain { began: now, end: self.ends.log_end, is_over: false });
        }
        // Below the minimum ISR nothing is committed, however long one waits.
        !self.partition.has_enough_in_sync()
            || self.drain.is_none_or(|drain| drain.is_over || self.ends.high_watermark >= drain.end)
    }

    /// When appends are accepted again; `None` unless the leader drains.
    pub(super) fn drain_deadline(&self) -> Option<Moment> {
        let drain = self.drain.filter(|drain| !drain.is_over)?;
        Some(drain.began.saturating_add_ms(REFUSAL_MS))
    }

    pub(super) fn end_overdue_drain(&mut self, now: Moment) {
        if let Some(drain) = &mut self.drain {
            drain.is_over |= now.ms_since(drain.began) >= REFUSAL_MS;
        }
    }
}
