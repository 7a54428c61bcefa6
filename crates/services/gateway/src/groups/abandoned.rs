//! The note with which a gateway commits an offset when its subscriber has gone without finishing
//! the records there. The next member and `group diagnose` read it.

use std::fmt;

const PREFIX: &str = "thalweg: abandoned ";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Abandoned {
    /// Of the streams in a row that have ended among these records.
    pub(crate) count: u32,
    /// The first unfinished record, and the offset after the last.
    pub(crate) first: i64,
    pub(crate) end: i64,
    /// The last stream held no other record, of any partition.
    pub(crate) is_alone: bool,
}

impl Abandoned {
    /// `None` for any other metadata.
    pub(crate) fn parse(metadata: &str) -> Option<Self> {
        let mut words = metadata.strip_prefix(PREFIX)?.split(' ');
        let count = words.next()?.parse().ok()?;
        let (first, end) = words.nth(2)?.split_once("..")?;
        let (first, end) = (first.parse().ok()?, end.parse().ok()?);
        Some(Self { count, first, end, is_alone: words.next() == Some("alone") })
    }
}

/// Such as `thalweg: abandoned 3 times in 37..53 alone`.
impl fmt::Display for Abandoned {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, first, end, is_alone } = self;
        write!(
            out,
            "{PREFIX}{count} times in {first}..{end}{}",
            if *is_alone { " alone" } else { "" }
        )
    }
}
