//! Logs and counts the panics of a process, and ends it.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt;
use std::io::{Write as _, stderr};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Once, PoisonError};

/// `EX_SOFTWARE` of sysexits.h: an internal error.
const EXIT_STATUS: i32 = 70;

/// A message can quote a whole request.
const MESSAGE_BYTES_MAX: usize = 4096;

static INSTALLED: Once = Once::new();
static COUNT: AtomicU64 = AtomicU64::new(0);

/// The report of the latest panic. It is not kept for each thread, because a panic can be resumed on another one.
static LATEST: Mutex<String> = Mutex::new(String::new());

/// Makes this process a node: its panics go to the log, and the fatal ones end it.
pub fn install() {
    INSTALLED.call_once(|| std::panic::set_hook(Box::new(on_panic)));
}

/// The number of panics since [`install`].
pub fn count() -> u64 {
    COUNT.load(Ordering::Relaxed)
}

pub(crate) fn is_installed() -> bool {
    INSTALLED.is_completed()
}

fn on_panic(panic: &PanicHookInfo<'_>) {
    COUNT.fetch_add(1, Ordering::Relaxed);
    let message = panic.payload_as_str().unwrap_or_default();
    let report = format!(
        "thread {} panicked at {}: {:?}",
        std::thread::current().name().unwrap_or("without a name"),
        panic.location().map(ToString::to_string).unwrap_or_default(),
        &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)],
    );
    let backtrace = Backtrace::capture();
    match backtrace.status() {
        BacktraceStatus::Captured => log(format_args!("{report}\n{backtrace}")),
        _ => log(format_args!("{report}")),
    }
    *LATEST.lock().unwrap_or_else(PoisonError::into_inner) = report;
    if thalweg_invariants::is_broken() {
        exit(format_args!("an invariant is broken"));
    }
}

/// Ends the process as a crash would. An orderly shutdown would store what the panic has left half changed, and mark it as clean.
pub(crate) fn exit(reason: fmt::Arguments<'_>) -> ! {
    let latest = LATEST.lock().unwrap_or_else(PoisonError::into_inner).clone();
    exit_saying(format_args!("{reason}; this is a bug in Thalweg: {latest}"))
}

/// Ends the process at once, for a cause that is no bug and that the operator must remove. `reason` completes "process is exiting because".
///
/// # Panics
///
/// In a process that has not called [`install`].
pub fn give_up(reason: fmt::Arguments<'_>) -> ! {
    assert!(is_installed(), "{reason}");
    exit_saying(reason)
}

fn exit_saying(reason: fmt::Arguments<'_>) -> ! {
    // Other threads cannot write behind the last message.
    let _stderr = stderr().lock();
    log(format_args!("process is exiting because {reason}"));
    std::process::exit(EXIT_STATUS)
}

/// No log filter hides a panic.
fn log(line: fmt::Arguments<'_>) {
    if tracing::event_enabled!(tracing::Level::ERROR) {
        tracing::error!("{line}");
    } else {
        writeln!(stderr(), "thalweg: {line}").ok();
    }
}
