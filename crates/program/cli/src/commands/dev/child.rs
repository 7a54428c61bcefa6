//! The command that `thalweg dev -- COMMAND` runs.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, ExitCode};

use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use super::addresses::Addresses;
use super::stop::Stop;

// The exit codes of a shell.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;
const KILLED: i32 = 128;

/// Returns the command's exit code. A signal is passed on, and the server stays for the command's clean-up. A second signal kills the command.
pub(super) async fn run(
    program: &OsStr,
    arguments: &[OsString],
    addresses: &Addresses,
    stop: &mut Stop,
) -> io::Result<ExitCode> {
    let mut child_changed = signal(SignalKind::child())?;
    let spawned = Command::new(program)
        .args(arguments)
        .env("THALWEG_KAFKA", &addresses.kafka)
        .env("THALWEG_GRPC", &addresses.grpc)
        .env("THALWEG_HTTP", &addresses.http)
        .env("THALWEG_REGISTRY", &addresses.registry)
        // A `thalweg` command in a test must reach this server, and never the cluster of the user's profile.
        .env("THALWEG_BOOTSTRAP", &addresses.grpc)
        .env_remove("THALWEG_CLI_PROFILE")
        .spawn();
    let mut child = match spawned {
        Ok(child) => child,
        Err(error) => {
            eprintln!("thalweg: cannot run {}: {error}", program.display());
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            return Ok(if is_missing { NOT_FOUND } else { NOT_EXECUTABLE }.into());
        }
    };
    let mut was_signalled = false;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(match status.signal() {
                Some(signal) => killed_by(signal),
                None => exit_code(status.code().unwrap_or(1)),
            });
        }
        let signal = tokio::select! {
            _ = child_changed.recv() => continue,
            signal = stop.requested() => if was_signalled { Signal::KILL } else { signal },
        };
        was_signalled = true;
        // A terminal sends Ctrl-C to the command too, and many test runners skip their clean-up when they get it twice.
        if signal != Signal::INT || !io::stdin().is_terminal() {
            kill_process(Pid::from_child(&child), signal)?;
        }
    }
}

pub(super) fn killed_by(signal: i32) -> ExitCode {
    exit_code(KILLED + signal)
}

fn exit_code(code: i32) -> ExitCode {
    u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from)
}
