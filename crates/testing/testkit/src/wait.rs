//! Waiting for something that a server does in its own time.
//!
//! A failed wait is final, like any assertion, unless it is declared to depend on the machine's speed by ending in [`too_slow`]. Declare a
//! wait for a start or an election. Never declare one that lost data would also fail, such as "all records have arrived".

use std::fmt::Display;
use std::time::{Duration, Instant};

use crate::node::PATIENCE;

/// Fails the test in the only way that lets `scripts/dev/test` repeat it. The runner lists the first line of `what`.
///
/// # Panics
/// Always.
#[track_caller]
pub fn too_slow(what: impl Display) -> ! {
    // `xtask/src/test/outcome.rs` and `scripts/dev/test-containers` look for these words.
    panic!("the machine may be too slow: {what}")
}

/// Like `assert!`, for what a stalled machine can break too: a timer under test, or a bound of `make soak`. It fails through [`too_slow`].
#[macro_export]
macro_rules! assert_in_time {
    ($is_in_time:expr, $($what:tt)+) => {
        match $is_in_time {
            true => {}
            false => $crate::too_slow(format_args!($($what)+)),
        }
    };
}

/// # Panics
/// If `holds` stays false for a minute, which is final. `what` completes "timed out waiting until".
#[track_caller]
pub fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    assert!(comes_true(holds), "timed out waiting until {what}");
}

/// Like [`wait_until`], for a wait that depends on the machine's speed.
///
/// # Panics
/// Through [`too_slow`], if `holds` stays false for a minute.
#[track_caller]
pub fn wait_repeatable(what: &str, holds: impl FnMut() -> bool) {
    assert_in_time!(comes_true(holds), "timed out waiting until {what}");
}

fn comes_true(mut holds: impl FnMut() -> bool) -> bool {
    let begun = Instant::now();
    while !holds() {
        if begun.elapsed() >= PATIENCE {
            return false;
        }
        // Short at first, to notice brief states; longer later, because a check may start a process.
        std::thread::sleep((begun.elapsed() / 10).min(Duration::from_millis(100)));
    }
    true
}
