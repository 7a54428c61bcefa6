//! The process of a stand-in: this program again, with the same arguments and one more variable.
//!
//! In a process of its own, a stand-in that fails does not end the broker that runs it, and one that ends gives all its memory back.

use std::env;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{self, ChildStdin, Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use thalweg_settings::Settings;
use tokio::time::sleep;

/// Names the data directory. The broker that sets it holds the directory's lock.
const DIRECTORY_VARIABLE: &str = "THALWEG_STAND_IN_FOR";

/// The limit on each of a stand-in's caches, because the settings budget the container's memory for one broker.
const CACHE_BYTES_MAX: u64 = 64 << 20;

const EXIT_LOOK_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Child {
    process: Mutex<process::Child>,
    /// The stand-in exits when this pipe closes, which it also does if this process is killed.
    _lifeline: Option<ChildStdin>,
}

impl Child {
    pub(super) fn start(directory: &Path) -> io::Result<Self> {
        let mut process = Command::new(env::current_exe()?)
            .args(env::args_os().skip(1))
            .env(DIRECTORY_VARIABLE, directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            // Otherwise it would get a terminal's Ctrl-C twice, and not wait for the moves.
            .process_group(0)
            .spawn()?;
        Ok(Self { _lifeline: process.stdin.take(), process: Mutex::new(process) })
    }

    pub(super) fn signal(&self, signal: Signal) {
        let mut process = self.process.lock();
        // Once it has been waited for, its id may be another process's.
        if matches!(process.try_wait(), Ok(None)) {
            kill_process(Pid::from_child(&process), signal).ok();
        }
    }

    pub(super) async fn ended(&self) -> io::Result<ExitStatus> {
        loop {
            let status = self.process.lock().try_wait()?;
            match status {
                Some(status) => return Ok(status),
                None => sleep(EXIT_LOOK_PAUSE).await,
            }
        }
    }
}

/// If this process is a stand-in, gives it its directory, free ports and small caches, and makes it end with the broker that runs it.
pub(crate) fn adapt_if_stand_in(settings: &mut Settings) -> io::Result<()> {
    let Some(directory) = env::var_os(DIRECTORY_VARIABLE) else { return Ok(()) };
    settings.free_broker_ports();
    let broker = &mut settings.broker;
    broker.data_dir = directory.into();
    for bytes in [
        &mut broker.tail_bytes_max,
        &mut broker.read_cache_bytes_max,
        &mut broker.backlog_cache_bytes_max,
    ] {
        *bytes = CACHE_BYTES_MAX.min(*bytes);
    }
    thread::Builder::new().name("lifeline".to_owned()).spawn(|| {
        io::copy(&mut io::stdin(), &mut io::sink()).ok();
        // The directory's lock is gone, so another process may want the logs at any moment.
        kill_process(rustix::process::getpid(), Signal::KILL).ok();
    })?;
    Ok(())
}
