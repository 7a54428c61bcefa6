//! The finished offsets of a partition, and their form in the metadata of a commit.
//!
//! ```text
//!   metadata = "thalweg.1:" base64url( committed offset, then for each run: unfinished offsets before it, finished offsets in it )
//! ```
//!
//! All numbers are unsigned varints. The committed offset is repeated because tools that move an offset may keep its metadata.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use thalweg_types::Offset;

const MARK: &str = "thalweg.1:";

/// The default of the brokers' `offset.metadata.max.bytes`.
pub(super) const METADATA_BYTES_MAX: usize = 4_096;

/// Above this, no new work begins. The rest is for the work that is under way.
pub(super) const CROWDED_BYTES: usize = 3_072;

const VARINT_BYTES_MAX: usize = 10;

#[derive(Debug)]
pub(super) struct Finished {
    /// Everything below is finished.
    prefix_end: i64,
    /// Start and end of the runs ahead of the prefix. No two touch.
    runs: BTreeMap<i64, i64>,
}

impl Finished {
    pub(super) fn decode(committed: Offset, metadata: &str) -> Self {
        Self {
            prefix_end: committed.0,
            runs: decode_runs(committed.0, metadata).unwrap_or_default(),
        }
    }

    /// Leaves out the last runs if there are too many. Their records would then run again, each key still in order.
    pub(super) fn encode(&self) -> String {
        if self.runs.is_empty() {
            return String::new();
        }
        let mut bytes = Vec::new();
        put_varint(&mut bytes, self.prefix_end.unsigned_abs());
        for (gap, length) in self.lengths() {
            if text_bytes(bytes.len() + 2 * VARINT_BYTES_MAX) > METADATA_BYTES_MAX {
                break;
            }
            put_varint(&mut bytes, gap);
            put_varint(&mut bytes, length);
        }
        format!("{MARK}{}", URL_SAFE_NO_PAD.encode(bytes))
    }

    pub(super) fn insert(&mut self, start: Offset, end: Offset) {
        let (mut start, mut end) = (start.0, end.0);
        while let Some((&first, &last)) = self.runs.range(..=end).next_back()
            && last >= start
        {
            self.runs.remove(&first);
            (start, end) = (start.min(first), end.max(last));
        }
        if start <= self.prefix_end {
            self.prefix_end = self.prefix_end.max(end);
        } else {
            self.runs.insert(start, end);
        }
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        offset.0 < self.prefix_end
            || self.runs.range(..=offset.0).next_back().is_some_and(|(_, end)| offset.0 < *end)
    }

    pub(super) fn prefix_end(&self) -> Offset {
        Offset(self.prefix_end)
    }

    pub(super) fn is_crowded(&self) -> bool {
        let is_over = |runs_bytes| text_bytes(VARINT_BYTES_MAX + runs_bytes) > CROWDED_BYTES;
        // No length exceeds the whole span. That settles most calls without a walk.
        let span = self.runs.last_key_value().map_or(0, |(_, end)| end.abs_diff(self.prefix_end));
        is_over(self.runs.len() * 2 * varint_bytes(span))
            && is_over(
                self.lengths().map(|(gap, length)| varint_bytes(gap) + varint_bytes(length)).sum(),
            )
    }

    fn lengths(&self) -> impl Iterator<Item = (u64, u64)> {
        self.runs.iter().scan(self.prefix_end, |before, (start, end)| {
            Some((start.abs_diff(std::mem::replace(before, *end)), end.abs_diff(*start)))
        })
    }
}

fn decode_runs(committed: i64, metadata: &str) -> Option<BTreeMap<i64, i64>> {
    let bytes = URL_SAFE_NO_PAD.decode(metadata.strip_prefix(MARK)?).ok()?;
    let mut rest = bytes.as_slice();
    let mut end = take_varint(&mut rest).filter(|base| *base == committed)?;
    let mut runs = BTreeMap::new();
    while !rest.is_empty() {
        let start = end.checked_add(take_varint(&mut rest).filter(|gap| *gap > 0)?)?;
        end = start.checked_add(take_varint(&mut rest).filter(|length| *length > 0)?)?;
        runs.insert(start, end);
    }
    Some(runs)
}

fn text_bytes(raw_bytes: usize) -> usize {
    MARK.len() + (raw_bytes * 4).div_ceil(3)
}

fn varint_bytes(value: u64) -> usize {
    (u64::BITS - value.leading_zeros()).div_ceil(7).max(1) as usize
}

fn put_varint(bytes: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}

fn take_varint(rest: &mut &[u8]) -> Option<i64> {
    let mut value = 0;
    for shift in (0..63).step_by(7) {
        let byte = rest.split_off_first()?;
        value |= i64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}
