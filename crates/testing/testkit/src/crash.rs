//! How a test recognises that a process has crashed, and how it then fails.

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::thread;

use rustix::process::Signal;

/// The exit codes of a node after a fatal panic, and of any Rust program whose main thread has panicked.
const PANIC_CODES: [i32; 2] = [70, 101];

const CRASH_SIGNALS: [Signal; 5] =
    [Signal::ABORT, Signal::BUS, Signal::FPE, Signal::ILL, Signal::SEGV];

/// Shells and container runtimes report a signal as this plus its number.
const SIGNAL_CODE_BASE: i32 = 128;

const PANIC_LINES_SHOWN: usize = 8;

/// The first panic in a process's standard error. Every release writes these words, whatever its log filter is.
pub(crate) fn first_panic(log: &str) -> Option<String> {
    let line_start = log[..log.find("panicked at")?].rfind('\n').map_or(0, |at| at + 1);
    Some(Vec::from_iter(log[line_start..].lines().take(PANIC_LINES_SHOWN)).join("\n"))
}

pub(crate) fn is_crash(status: ExitStatus) -> bool {
    status.code().or_else(|| Some(SIGNAL_CODE_BASE + status.signal()?)).is_some_and(is_crash_code)
}

pub(crate) fn is_crash_code(code: i32) -> bool {
    PANIC_CODES.contains(&code)
        || CRASH_SIGNALS.iter().any(|signal| code == SIGNAL_CODE_BASE + signal.as_raw())
}

/// Fails the test. It may be called in `drop`, also while the test is failing for another reason.
#[track_caller]
pub(crate) fn fail(fault: String) {
    assert!(thread::panicking(), "{fault}");
    // A crash often shows first as a timeout, and only a second panic keeps the runner from a repeat. On this thread it would abort.
    let _ = thread::spawn(move || panic!("{fault}")).join();
}
