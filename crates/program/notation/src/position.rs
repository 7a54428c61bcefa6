//! A position in a partition, as people write it.

use std::str::FromStr;

use jiff::Timestamp as Instant;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use thalweg_types::{Offset, Timestamp};

use crate::units::{MS_UNITS, scaled};

/// Where reading begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    Earliest,
    Latest,
    Offset(Offset),
    /// So many offsets before the end of each partition.
    BeforeEnd(i64),
    /// The first record at or after this time.
    Timestamp(Timestamp),
}

impl FromStr for StartAt {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(ms) = text.strip_prefix('@') {
            return match ms.parse() {
                Ok(ms @ 0..) => Ok(Self::Timestamp(Timestamp(ms))),
                _ => Err(format!("{text:?}: @ must be followed by milliseconds since 1970")),
            };
        }
        let word = text.trim().to_lowercase();
        match (word.as_str(), word.parse::<i64>()) {
            ("earliest" | "beginning", _) => Ok(Self::Earliest),
            ("latest" | "end", _) => Ok(Self::Latest),
            (_, Ok(count)) if word.starts_with('-') => Ok(Self::BeforeEnd(count.saturating_neg())),
            (_, Ok(offset)) => Ok(Self::Offset(Offset(offset))),
            _ => time(text.trim()).map(Self::Timestamp).ok_or_else(|| {
                format!(
                    "{text:?} is not a position: expected earliest, latest, an offset, -10 for the \
                     last ten, 1h for an hour ago, 2026-01-31, 2026-01-31T12:00:00Z, or @ followed \
                     by milliseconds"
                )
            }),
        }
    }
}

/// Parses a duration before now, or a date or time since 1970, which is in UTC unless it has an offset.
fn time(text: &str) -> Option<Timestamp> {
    let text = if text.eq_ignore_ascii_case("now") { "0s" } else { text };
    if let Some(ago_ms) = scaled(text.strip_prefix('-').unwrap_or(text), MS_UNITS) {
        return Some(Timestamp(
            Instant::now().as_millisecond().saturating_sub_unsigned(ago_ms).max(0),
        ));
    }
    // Pages and tables write times so.
    let text = text.strip_suffix(" UTC").unwrap_or(text);
    let instant = match text.parse::<Instant>() {
        Ok(instant) => instant,
        // The name of a zone would be ignored.
        Err(_) if text.contains('[') => return None,
        Err(_) => TimeZone::UTC.to_timestamp(text.parse::<DateTime>().ok()?).ok()?,
    };
    Some(Timestamp(instant.as_millisecond())).filter(|time| time.0 >= 0)
}
