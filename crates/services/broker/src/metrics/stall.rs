//! Work on remote logs that keeps failing, as `thalweg doctor` shows it.

use thalweg_types::Timestamp;

/// A change of leader fails one step, which is no stall.
const STALL_MS_MIN: i64 = 3_000;

/// Since when one partition's steps have failed.
#[derive(Debug, Clone)]
pub(crate) struct Stall {
    pub(crate) since: Timestamp,
    /// The room on the disk at that time.
    pub(crate) usable_bytes: Option<i64>,
    /// The partition's name and its latest error.
    pub(crate) cause: String,
}

/// All stalls of a broker.
#[derive(Debug)]
pub(crate) struct Stalls {
    pub(crate) oldest: Stall,
    pub(crate) count: usize,
    pub(crate) waiting_bytes: u64,
}

impl Stalls {
    /// A sentence whose subject is the broker. `usable_bytes` is the room on its disk now.
    pub(crate) fn describe(&self, now: Timestamp, usable_bytes: Option<i64>) -> Option<String> {
        let stalled_ms = Some(now.ms_since(self.oldest.since)).filter(|ms| *ms >= STALL_MS_MIN)?;
        let shrunk = self.oldest.usable_bytes.zip(usable_bytes).filter(|(then, now)| then > now);
        let outlook = shrunk.map_or_else(String::new, |(then, now)| {
            let left_ms = i128::from(now) * i128::from(stalled_ms) / i128::from(then - now);
            format!(", and at this rate its disk is full in {} min", left_ms / 60_000)
        });
        Some(format!(
            "has failed to tier {} of its partitions for {} s, with {} MB not uploaded{outlook}: {}",
            self.count,
            stalled_ms / 1_000,
            self.waiting_bytes / 1_000_000,
            self.oldest.cause
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_stall_says_when_the_disk_is_full() {
        let cause = "orders-0: access denied".to_owned();
        let oldest = Stall { since: Timestamp(0), usable_bytes: Some(1_000), cause };
        let stalls = Stalls { oldest, count: 2, waiting_bytes: 100 };
        let after = |ms, usable_bytes| stalls.describe(Timestamp(ms), Some(usable_bytes));
        assert_eq!(after(1_000, 900), None);
        let filling = after(600_000, 900).unwrap();
        assert!(filling.ends_with("full in 90 min: orders-0: access denied"), "{filling}");
        assert!(!after(600_000, 1_100).unwrap().contains("full"));
    }
}
