//! A process with its log file, and addresses for a server to listen on.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crate::error::Error;

/// A system that takes longer to start is broken.
pub(super) const START_SECONDS_MAX: u64 = 60;

/// A client that runs for longer hangs.
const RUN_MAX: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_millis(10);

/// Killed when dropped.
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Standard output and standard error both go to `log`.
    pub(crate) fn spawn(mut command: Command, log: PathBuf) -> Result<Self, Error> {
        let output = File::create(&log)?;
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let program = command.get_program().display().to_string();
        let child = command.spawn().map_err(|error| Error::NotStarted(program, error))?;
        Ok(Self { child, log })
    }

    /// Waits until it has ended well, and returns what it printed.
    pub(crate) fn finish(mut self) -> Result<String, Error> {
        let started = Instant::now();
        let cause = loop {
            match self.child.try_wait()? {
                Some(status) if status.success() => return Ok(fs::read_to_string(&self.log)?),
                Some(status) => break status.to_string(),
                None if started.elapsed() > RUN_MAX => break format!("no end after {RUN_MAX:?}"),
                None => thread::sleep(PAUSE),
            }
        };
        Err(Error::Failed("a client".to_owned(), format!("{cause}; see {}", self.log.display())))
    }

    pub(super) fn kill(&mut self) -> Result<(), Error> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    pub(super) fn check_running(&mut self) -> Result<(), Error> {
        match self.child.try_wait()? {
            Some(status) => Err(Error::Ended(status, self.log.display().to_string())),
            None => Ok(()),
        }
    }

    pub(super) fn not_ready(&self, name: &'static str) -> Error {
        Error::NotReady(name, START_SECONDS_MAX, self.log.display().to_string())
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // If this fails, there is nothing else to try.
        let _ = self.kill();
    }
}

/// Distinct addresses that are free at the moment. Two calls may return the same address.
pub(super) fn free_addresses<const COUNT: usize>() -> Result<[SocketAddr; COUNT], Error> {
    let mut addresses = [SocketAddr::from(([127, 0, 0, 1], 0)); COUNT];
    let mut held = Vec::new();
    for address in &mut addresses {
        let listener = TcpListener::bind(*address)?;
        *address = listener.local_addr()?;
        held.push(listener);
    }
    Ok(addresses)
}

/// `1@ADDRESS,2@ADDRESS,...`, as both systems write it.
pub(super) fn voter_list(voters: &[SocketAddr]) -> String {
    let voters: Vec<_> = (1..).zip(voters).map(|(id, address)| format!("{id}@{address}")).collect();
    voters.join(",")
}
