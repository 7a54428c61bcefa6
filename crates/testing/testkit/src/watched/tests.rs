//! Shell scripts stand in for processes that panic, crash and end.

use std::process::Command;

use super::Watched;
use crate::documents::Shell;
use crate::{finish, wait_until};

const PANICS: &str = "echo \"thread 'writer' panicked at a.rs:1:1:\" >&2";

fn start(script: &str) -> Watched {
    Watched::start(Command::new("sh").args(["-c", script]))
}

#[test]
fn ordered_and_awaited_ends_pass() {
    drop(start("exec sleep 600"));
    assert!(!start("exec sleep 600").terminate().success());
    assert_eq!(start("exit 1").wait_end().code(), Some(1));
    let mut process = start(&format!("{PANICS}; exit 70"));
    process.expect_panic();
    assert_eq!(process.wait_end().code(), Some(70));
}

#[test]
#[should_panic(expected = "has panicked:\nthread 'writer'")]
fn a_survived_panic_fails_however_much_is_logged_after_it() {
    let process = start(&format!("{PANICS}; seq 9999 >&2; exec sleep 600"));
    wait_until("all is logged", || process.log().contains("9999"));
}

#[test]
#[should_panic(expected = "ended unexpectedly (exit status: 0)")]
fn an_unordered_exit_fails_at_the_drop() {
    start("true").child.wait().unwrap();
}

#[test]
#[should_panic(expected = "ended unexpectedly (signal: 9")]
fn a_kill_by_somebody_else_fails() {
    start("kill -KILL $$").child.wait().unwrap();
}

#[test]
#[should_panic(expected = "ended before it was asked to")]
fn an_unordered_exit_is_not_taken_for_a_shutdown() {
    let mut process = start("true");
    process.child.wait().unwrap();
    process.terminate();
}

#[test]
#[should_panic(expected = "ended unexpectedly (exit status: 70)")]
fn a_crash_is_not_taken_for_an_awaited_exit() {
    start("exit 70").wait_end();
}

#[test]
#[should_panic(expected = "has panicked")]
fn a_panic_is_not_taken_for_a_commands_refusal() {
    finish(Command::new("sh").args(["-c", &format!("{PANICS}; exit 1")]), b"").expect_failure();
}

#[test]
fn a_scripts_background_job_may_neither_fail_unawaited_nor_log_a_panic() {
    let Some(shell) = Shell::open("background jobs") else { return };
    let passes = |script: &str| std::panic::catch_unwind(|| shell.run(script, &[])).is_ok();
    assert!(passes("sleep 600 &\nfalse &\nwait $! || true"));
    assert!(!passes("false &\nwhile kill -0 $!; do sleep 0.1; done"));
    assert!(!passes("printf 'panicked %s a.rs' at >broker.log"));
}
