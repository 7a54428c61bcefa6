//! The events that ask `thalweg dev` to end.

use std::sync::Arc;
use std::{io, thread};

use rustix::process::Signal;
use thalweg_node::signals::{StopSignal, StopSignals};
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::Notify;

pub(super) struct Stop {
    signals: StopSignals,
    quit: unix::Signal,
    stdin_closed: Arc<Notify>,
}

impl Stop {
    /// From now on these signals no longer end the process, so that it can remove its directory.
    pub(super) fn listen(until_stdin_closes: bool) -> io::Result<Self> {
        let stdin_closed = Arc::new(Notify::new());
        if until_stdin_closes {
            let closed = Arc::clone(&stdin_closed);
            // The runtime would wait for this read when it stops, so it has a thread of its own.
            thread::Builder::new().name("stdin".to_owned()).spawn(move || {
                // An error ends the input too.
                io::copy(&mut io::stdin(), &mut io::sink()).ok();
                closed.notify_one();
            })?;
        }
        Ok(Self {
            signals: StopSignals::listen()?,
            quit: unix::signal(SignalKind::quit())?,
            stdin_closed,
        })
    }

    /// The next signal. The end of standard input counts as a hangup.
    pub(super) async fn requested(&mut self) -> Signal {
        tokio::select! {
            signal = self.signals.recv() => match signal {
                StopSignal::Terminate => Signal::TERM,
                StopSignal::Interrupt => Signal::INT,
                StopSignal::Hangup => Signal::HUP,
            },
            _ = self.quit.recv() => Signal::QUIT,
            () = self.stdin_closed.notified() => Signal::HUP,
        }
    }
}
