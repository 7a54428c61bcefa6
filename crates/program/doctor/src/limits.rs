//! The thresholds for findings, shared by the checks of a node that is to start and of one that runs.

/// A clock difference below this is harmless.
pub const CLOCK_MS_MAX: u64 = 1_000;

/// Free space in percent. Below the first limit, act soon. Below the second, act now, because brokers keep up to 5 % in reserve.
pub const SPACE_LITTLE_PERCENT: u64 = 12;
pub const SPACE_SCARCE_PERCENT: u64 = 6;

/// Files and connections at a time: segments of thousands of partitions, and thousands of clients.
pub const OPEN_FILES_ENOUGH: u64 = 65_536;

pub fn clock_words(whose: &str, ahead_ms: i64, than: &str) -> String {
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let (seconds, tenths) =
        (ahead_ms.unsigned_abs() / 1_000, ahead_ms.unsigned_abs() % 1_000 / 100);
    let by = match seconds {
        ..120 => format!("{seconds}.{tenths} s"),
        _ => thalweg_notation::amounts::age(Some(ahead_ms.saturating_abs())),
    };
    format!("the clock of {whose} is {by} {direction} that of {than}")
}

pub fn clock_advice() -> &'static str {
    "run a time service (chrony, systemd-timesyncd) on every machine: timestamps and retention \
     depend on these clocks"
}
