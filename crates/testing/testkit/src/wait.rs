//! Waiting for something that a server does in its own time.

use std::time::{Duration, Instant};

use crate::node::PATIENCE;

/// # Panics
/// If `holds` stays false for a minute. `what` completes "timed out waiting until".
#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < PATIENCE, "timed out waiting until {what}");
        // Short at first, to notice brief states; longer later, because a check may start a process.
        std::thread::sleep((begun.elapsed() / 10).min(Duration::from_millis(100)));
    }
}
