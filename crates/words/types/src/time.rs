//! Wall-clock time for records, and monotonic time for timeouts and deadlines.

/// Milliseconds since the Unix epoch. Whether one is old enough to delete is decided by [`AgreedTime`](crate::AgreedTime).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, derive_more::Display,
)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// "No timestamp" on the wire and in a batch without records.
    pub const NONE: Self = Self(-1);

    /// This moment moved by `ms`, saturating on overflow.
    #[must_use]
    pub fn saturating_add_ms(self, ms: i64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Milliseconds from `earlier` to here; negative when `earlier` is later.
    #[must_use]
    pub fn ms_since(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Whether two clocks that show these times disagree.
    pub fn is_far_from(self, other: Self) -> bool {
        self.0.abs_diff(other.0) > crate::CLOCK_SKEW_MS_MAX
    }
}

/// Milliseconds since an arbitrary start on a clock that never goes back: for measuring and for deadlines within one process. Means
/// nothing to any other process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Moment(pub u64);

impl Moment {
    /// This moment moved by `ms`, saturating on overflow.
    #[must_use]
    pub fn saturating_add_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Milliseconds from `earlier` to here; 0 when `earlier` is later.
    #[must_use]
    pub fn ms_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}
