//! Decides which segments are deleted: by age, by the log's size, or because the log start has passed them.
//!
//! Whole segments are deleted, oldest first, and never one that reaches above the last stable offset (I17). If the active segment is among
//! them, the plan rolls it first. The plan also rolls an active segment that is past its age, without waiting for an append.
//!
//! A segment's age counts from its newest timestamp or its last append, whichever is later. So a record stays for `retention.ms` after its
//! append, whatever its timestamp, and also if release 0.1.0 stored it under a header with a wrong one.
//!
//! A timestamp that only a wrong clock can have let in would keep its segment, and all later ones, until that time comes. Such a segment
//! counts from when it was written instead (W4).

use std::ops::Range;

use thalweg_types::{AgreedTime, Offset, Timestamp};

use crate::config::LogConfig;
use crate::offsets::LogOffsets;
use crate::segment::SegmentFacts;

/// What retention does now. Empty when there is nothing to do.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// The segments to delete, oldest first: a prefix of the log's.
    pub delete: Vec<Expired>,
    /// Whether a new segment must begin at the log end first: the active one is among those that go, or past its age.
    pub roll_active: bool,
}

/// A segment to delete, and the reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expired {
    pub base_offset: Offset,
    pub reason: Reason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// Its newest record and its last append are older than `retention.ms`.
    Age,
    /// The log without it still has `retention.bytes`.
    Size,
    /// All of it lies below the log start.
    BelowLogStart,
}

impl Plan {
    pub fn is_empty(&self) -> bool {
        self.delete.is_empty() && !self.roll_active
    }
}

/// Decides what retention does with a log of these segments, oldest first. No record at or after `kept_from` is deleted for its age (Q8).
pub fn plan(
    segments: &[SegmentFacts],
    offsets: &LogOffsets,
    config: &LogConfig,
    now: AgreedTime,
    kept_from: Offset,
) -> Plan {
    let mut plan = Plan::default();
    let mut size_bytes: u64 = segments.iter().map(|segment| segment.size_bytes).sum();
    for (position, segment) in segments.iter().enumerate() {
        let next = segments.get(position + 1);
        let end = next.map_or_else(|| offsets.log_end(), |next| next.base_offset);
        let is_active = next.is_none();
        if end > offsets.last_stable() || (is_active && segment.is_empty()) {
            break;
        }
        let reason = if end <= offsets.log_start() {
            Reason::BelowLogStart
        } else if end <= kept_from
            && is_expired(newest_time(&segments[position..], config, now), config, now)
        {
            Reason::Age
        } else if is_large_enough(size_bytes - segment.size_bytes, config) {
            Reason::Size
        } else {
            break;
        };
        plan.delete.push(Expired { base_offset: segment.base_offset, reason });
        plan.roll_active = is_active;
        size_bytes -= segment.size_bytes;
    }
    plan
}

/// The end of the records that are older than `retention_ms`, as far as whole segments show it. It includes a segment that only its
/// latest appends keep, because [`plan`] deletes that one as soon as its producers pause.
pub fn end_of_older(
    segments: &[SegmentFacts],
    config: &LogConfig,
    retention_ms: i64,
    now: AgreedTime,
) -> Offset {
    let is_older = |(position, segment): &(usize, &SegmentFacts)| {
        let begun = segment.newest_timestamp().max(segment.created_at);
        now.ms_since(begun.min(newest_time(&segments[*position..], config, now))) > retention_ms
    };
    let older = segments.iter().enumerate().take_while(is_older);
    older.last().map_or(Offset::ZERO, |(_, last)| last.next_offset)
}

/// The end of the oldest records that do not fit into `retention_bytes`. Each part of the log is given with its offsets and its size, and
/// its records are taken to be of one size.
pub fn end_of_excess(parts: &[(Range<Offset>, u64)], retention_bytes: u64) -> Offset {
    let size_bytes: u64 = parts.iter().map(|(_, bytes)| bytes).sum();
    let (mut excess, mut end) = (size_bytes.saturating_sub(retention_bytes), Offset::ZERO);
    for (offsets, bytes) in parts {
        let taken = excess.min(*bytes);
        if taken > 0 {
            let count = u128::from(offsets.end.0.abs_diff(offsets.start.0));
            let share = (count * u128::from(taken)).div_ceil(u128::from(*bytes));
            end = Offset(offsets.start.0 + share as i64);
        }
        excess -= taken;
    }
    end
}

fn is_expired(timestamp: Timestamp, config: &LogConfig, now: AgreedTime) -> bool {
    config.cleanup_policy.delete
        && config.retention_ms.is_some_and(|limit| now.ms_since(timestamp) > limit)
}

/// The time from which the age of the first of these segments counts. The others are all that follow it.
pub fn newest_time(segments: &[SegmentFacts], config: &LogConfig, now: AgreedTime) -> Timestamp {
    let (first, written_by) = (&segments[0], written_by(segments, now));
    let is_usable = |newest: &Timestamp| {
        !is_misdated(*newest, first.appended_at, config.timestamp_after_max_ms, now)
    };
    Some(first.newest_timestamp()).filter(is_usable).map_or(written_by, |it| it.max(written_by))
}

/// Whether a timestamp is in the future by the fault of a broker's clock, and not because the topic lets producers choose such times.
pub fn is_misdated(
    timestamp: Timestamp,
    appended_at: Timestamp,
    after_max_ms: i64,
    now: AgreedTime,
) -> bool {
    now.is_future(timestamp)
        && (now.is_future(appended_at) || now.is_future(timestamp.saturating_add_ms(-after_max_ms)))
}

/// When the first of these segments was last appended to, at the latest. If its own time is from the future, a later segment's is taken.
pub fn written_by(segments: &[SegmentFacts], now: AgreedTime) -> Timestamp {
    let later = segments[1..].iter().map(|it| it.created_at.min(it.appended_at));
    let own = segments[0].appended_at;
    [own].into_iter().chain(later).find(|time| !now.is_future(*time)).unwrap_or(own)
}

fn is_large_enough(log_bytes: u64, config: &LogConfig) -> bool {
    config.cleanup_policy.delete && config.retention_bytes.is_some_and(|limit| log_bytes >= limit)
}

#[cfg(test)]
mod tests;
