//! Reading around the damage that the scrubber has found in a segment.
//!
//! A look-up walks from header to header, so one damaged header would hide all whole batches up to the next index entry.

use thalweg_types::Offset;

use super::{Located, Miss, Patience, Segment};
use crate::damage::DamagedRange;

impl Segment {
    pub(crate) fn damaged_ranges(&self) -> Vec<DamagedRange> {
        self.damaged.read().clone()
    }

    pub(crate) fn set_damaged_ranges(&self, ranges: Vec<DamagedRange>) {
        self.open_files.damages.checked(&self.path("log"), &ranges);
        *self.damaged.write() = ranges;
    }

    /// A position from which a walk reaches `offset` without meeting known damage. `None` if no damage is known.
    pub(super) fn start_around_damage(
        &self,
        offset: Offset,
        patience: Patience,
    ) -> Result<Option<u64>, Miss> {
        let whole_from = {
            let ranges = self.damaged.read();
            match ranges.iter().rfind(|range| range.offsets.start <= offset) {
                None if ranges.is_empty() => return Ok(None),
                None => 0,
                Some(range) if offset >= range.offsets.end => range.positions.end,
                Some(DamagedRange { offsets, positions, reason, .. }) => {
                    let reason =
                        format!("{reason}; the next whole batch is at offset {}", offsets.end);
                    return Err(self.corrupt(positions.start, reason).into());
                }
            }
        };
        Ok(Some(match self.index_entry(offset, patience)? {
            Some(entry)
                if u64::from(entry.position) > whole_from && self.is_right(entry, patience)? =>
            {
                entry.position.into()
            }
            _ => whole_from,
        }))
    }

    /// How far a read from `position` may go. A read that touches an unreadable block fails as a whole.
    pub(crate) fn whole_end(&self, position: u64) -> u64 {
        let next =
            self.damaged.read().iter().map(|it| it.positions.start).find(|it| *it >= position);
        next.unwrap_or(u64::MAX).min(self.written_bytes())
    }

    /// Whether the index has an entry for exactly this batch.
    pub(super) fn is_indexed(&self, located: &Located) -> bool {
        let last_offset = located.header.last_offset();
        self.index_entry(last_offset, Patience::Wait).ok().flatten().is_some_and(|entry| {
            u64::from(entry.position) == located.position
                && i64::from(entry.relative_offset) == last_offset.records_since(self.base_offset)
        })
    }
}
