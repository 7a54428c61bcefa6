//! The signals that ask a long-running command to stop.

use std::{io, mem, ptr};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The exit code after SIGHUP, as a shell reports it. It is not 0, so that a supervisor starts the process again: the sender
/// usually wanted a reload.
pub const HANGUP_EXIT_CODE: u8 = 129;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopSignal {
    Terminate,
    Interrupt,
    Hangup,
}

#[derive(Debug)]
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
}

impl StopSignal {
    pub fn name(self) -> &'static str {
        match self {
            Self::Terminate => "SIGTERM",
            Self::Interrupt => "SIGINT",
            Self::Hangup => "SIGHUP",
        }
    }
}

impl StopSignals {
    /// From now on these signals no longer end the process. Under `nohup`, SIGHUP stays ignored, also in child processes.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: if is_hangup_ignored()? { None } else { Some(signal(SignalKind::hangup())?) },
        })
    }

    /// The next signal. Only the first SIGHUP counts, because a closing terminal and its shell each send one.
    pub async fn recv(&mut self) -> StopSignal {
        let hangup = &mut self.hangup;
        let received = tokio::select! {
            _ = self.terminate.recv() => StopSignal::Terminate,
            _ = self.interrupt.recv() => StopSignal::Interrupt,
            Some(()) = async { hangup.as_mut()?.recv().await } => StopSignal::Hangup,
        };
        if received == StopSignal::Hangup {
            // Tokio's handler stays installed.
            self.hangup = None;
        }
        received
    }
}

#[expect(unsafe_code, reason = "neither tokio nor rustix reads a signal's action")]
fn is_hangup_ignored() -> io::Result<bool> {
    // SAFETY: Zero is a valid value for each field of this C structure.
    let mut action: libc::sigaction = unsafe { mem::zeroed() };
    // SAFETY: Without a new action, the call only writes the current one to `action`.
    if unsafe { libc::sigaction(libc::SIGHUP, ptr::null(), &raw mut action) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(action.sa_sigaction == libc::SIG_IGN)
}
