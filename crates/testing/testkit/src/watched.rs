//! A process that fails its test if it panics, or if it ends without the test's order.

#[cfg(test)]
mod tests;

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::thread;

use rustix::process::{Pid, Signal, kill_process};

use crate::crash::{fail, first_panic, is_crash};
use crate::wait::{wait_repeatable, wait_until};

/// How much of a log is shown when something has failed.
const LOG_SHOWN_BYTES: usize = 4096;

/// Dropping it kills the process, and then judges its standard error and its exit status.
#[derive(Debug)]
pub struct Watched {
    pub child: Child,
    name: String,
    log: File,
    may_end: bool,
    may_panic: bool,
}

impl Watched {
    /// # Panics
    /// When it cannot be started.
    pub fn start(command: &mut Command) -> Self {
        let log = tempfile::NamedTempFile::new().expect("a temporary file");
        Self::start_logged(&format!("{command:?}"), command, log.path())
    }

    /// Appends its standard error to the file `log`.
    ///
    /// # Panics
    /// When it cannot be started.
    pub fn start_logged(name: &str, command: &mut Command, log: &Path) -> Self {
        let log = File::options().create(true).read(true).append(true).open(log);
        let log = log.expect("the log's folder is writable");
        let child = command.stderr(log.try_clone().expect("a second handle")).spawn();
        let child = child.unwrap_or_else(|error| panic!("{command:?}: {error}"));
        Self { child, name: name.to_owned(), log, may_end: false, may_panic: false }
    }

    /// Lets it end by itself. A crash still fails the test.
    pub fn allow_exit(&mut self) {
        self.may_end = true;
    }

    pub(crate) fn expect_panic(&mut self) {
        self.may_panic = true;
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// # Panics
    /// When the process is gone.
    pub fn signal(&self, signal: Signal) {
        let sent = kill_process(Pid::from_child(&self.child), signal);
        sent.unwrap_or_else(|error| panic!("{}: {error}", self.name));
    }

    /// Asks it to end (SIGTERM) and waits until it has.
    ///
    /// # Panics
    /// When it had ended before, or does not end.
    #[track_caller]
    pub fn terminate(&mut self) -> ExitStatus {
        assert!(self.is_running(), "{} ended before it was asked to", self.name);
        self.allow_exit();
        self.signal(Signal::TERM);
        wait_repeatable(&format!("{} has shut down", self.name), || !self.is_running());
        self.wait_end()
    }

    /// Waits for an exit that the test expects. Standard input stays open meanwhile, unlike in `Child::wait`.
    ///
    /// # Panics
    /// When it does not end. That is final, because a node that should refuse to run may be running.
    #[track_caller]
    pub fn wait_end(&mut self) -> ExitStatus {
        self.allow_exit();
        wait_until(&format!("{} has ended", self.name), || !self.is_running());
        self.child.wait().expect("the process is ours")
    }

    /// Its standard error so far.
    ///
    /// # Panics
    /// When the log cannot be read.
    pub fn log(&self) -> String {
        let mut bytes = vec![0; self.log.metadata().expect("the log is open").len() as usize];
        self.log.read_exact_at(&mut bytes, 0).expect("the log only grows");
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        let was_running = self.is_running();
        let _ = self.child.kill();
        let status = self.child.wait().expect("the process is ours");
        let is_killed = was_running && status.signal() == Some(Signal::KILL.as_raw());
        let is_expected = self.may_end && (self.may_panic || !is_crash(status));
        let (name, log) = (&self.name, self.log());
        if let Some(panic) = first_panic(&log).filter(|_| !self.may_panic) {
            fail(format!("{name} has panicked:\n{panic}"));
        } else if !is_killed && !is_expected {
            fail(format!("{name} ended unexpectedly ({status}):\n{}", end_of(&log)));
        } else if thread::panicking() {
            eprintln!("--- the log of {name} ends with\n{}", end_of(&log));
        }
    }
}

/// The part of a log that is shown with a failure.
pub(crate) fn end_of(log: &str) -> &str {
    &log[log.floor_char_boundary(log.len().saturating_sub(LOG_SHOWN_BYTES))..]
}
