//! Tests that cannot run here, on the record.

use std::io::Write as _;

/// Records that the running test, or a part of it, cannot run. `scripts/dev/test` then counts the test as skipped and not as passed.
///
/// # Panics
/// With `CI=true` nothing may be skipped, so this fails the test.
pub fn skip(what: &str, reason: &str) {
    assert!(
        std::env::var("CI").as_deref() != Ok("true"),
        "{what} cannot run, and with CI=true nothing may be skipped: {reason}"
    );
    // The harness names a thread after its test. `xtask/src/test/outcome.rs` reads this line.
    let line = format!("\nskipped: {}: {reason}\n", std::thread::current().name().unwrap_or(what));
    // Not `eprintln`, whose output the harness hides when a test passes.
    std::io::stderr().write_all(line.as_bytes()).expect("standard error is writable");
}
