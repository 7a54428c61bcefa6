//! Amounts with their units, for people to read.

use std::time::Duration;

/// Bytes with a decimal unit: `1.25 GB`.
pub fn bytes(count: u64) -> String {
    scaled(count, &["B", "kB", "MB", "GB", "TB", "PB"])
}

/// A count with a decimal unit: `3.10 M`; exact below a thousand.
pub fn count(count: u64) -> String {
    scaled(count, &["", "k", "M", "G", "T", "P"])
}

/// A length of time in its two largest units.
pub fn age(age_ms: Option<i64>) -> String {
    let Some(ms) = age_ms else { return "-".to_owned() };
    let seconds = ms / 1_000;
    match seconds {
        ..1 => format!("{ms}ms"),
        1..60 => format!("{}.{}s", seconds, ms % 1_000 / 100),
        60..3_600 => format!("{}m {}s", seconds / 60, seconds % 60),
        3_600..86_400 => format!("{}h {}m", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{}d {}h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}

/// `1 replica`, `3 replicas`.
pub fn counted(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// A share from 0 to 1: `42%`.
pub fn percent(share: f64) -> String {
    format!("{:.0}%", share * 100.0)
}

/// Amount for each second of `elapsed`.
#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rate for people; negative and overlarge values saturate"
)]
pub fn rate(amount: u64, elapsed: Duration) -> u64 {
    (amount as f64 / elapsed.as_secs_f64().max(1e-6)) as u64
}

#[expect(clippy::cast_precision_loss, reason = "three digits are shown")]
fn scaled(amount: u64, units: &[&str]) -> String {
    let mut value = amount as f64;
    let mut unit = units.iter();
    let mut name = unit.next().copied().unwrap_or_default();
    while value >= 1000.0 {
        let Some(larger) = unit.next() else { break };
        value /= 1000.0;
        name = larger;
    }
    let digits = if amount < 1000 { 0 } else { 2 };
    format!("{value:.digits$} {name}").trim_end().to_owned()
}

/// What a change of configs removes, as the object of a sentence.
pub fn data_loss(record_count: u64, uncounted_partition_count: u32) -> String {
    let known = format!("up to {}", counted(record_count, "record"));
    let partitions = counted(uncounted_partition_count, "partition");
    match (record_count, uncounted_partition_count) {
        (_, 0) => known,
        (0, _) => format!("an unknown number of records in {partitions}"),
        _ => format!("{known}, and an unknown number in {partitions}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_told_in_their_two_largest_units() {
        let cases = [
            (0, "0ms"),
            (999, "999ms"),
            (1_250, "1.2s"),
            (61_000, "1m 1s"),
            (3_660_000, "1h 1m"),
            (90_000_000, "1d 1h"),
        ];
        for (ms, expected) in cases {
            assert_eq!(age(Some(ms)), expected);
        }
        assert_eq!(age(None), "-");
    }

    #[test]
    fn amounts_are_shown_with_decimal_units() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(999), "999 B");
        assert_eq!(bytes(1_250_000_000), "1.25 GB");
        assert_eq!(count(12), "12");
        assert_eq!(count(3_100_000), "3.10 M");
        assert_eq!(rate(1000, Duration::from_millis(500)), 2000);
    }
}
