//! Running a program to its end with bounded patience.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crate::crash::{first_panic, is_crash};
use crate::wait::too_slow;
use crate::watched::end_of;

/// Longest run of a client program. They give up by themselves before that.
pub(crate) const PATIENCE: Duration = Duration::from_secs(150);

/// How a program ended and what it wrote.
#[derive(Debug, Clone)]
pub struct Finished {
    pub status: ExitStatus,
    pub stdout: Vec<u8>,
    pub stderr: String,
}

impl Finished {
    /// Standard output of a program that succeeded.
    ///
    /// # Panics
    /// When it failed, with what it said.
    pub fn expect_success(self) -> String {
        let Self { status, stdout, stderr } = &self;
        assert!(status.success(), "{status}: {stderr}{}", end_of(&String::from_utf8_lossy(stdout)));
        String::from_utf8(self.stdout).expect("programs of the test kit write UTF-8")
    }

    /// What a program that failed said.
    ///
    /// # Panics
    /// When it succeeded.
    pub fn expect_failure(self) -> String {
        assert!(!self.status.success(), "succeeded: {}", String::from_utf8_lossy(&self.stdout));
        self.stderr
    }
}

/// A third party's program, which is killed when this is dropped. Thalweg's own processes are [`Watched`](crate::Watched).
#[derive(Debug)]
pub struct Running(pub Child);

impl Running {
    /// # Panics
    /// When it cannot be started.
    pub fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}")))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs `command` with `input` on its standard input.
///
/// # Panics
/// When it cannot be started, crashes, or does not end within two and a half minutes. That timeout is final, because a command such as
/// `consume --count` waits for ever for a lost record.
pub fn finish(command: &mut Command, input: &[u8]) -> Finished {
    finish_within(command, input, PATIENCE)
}

/// Like [`finish`], for a program that gives up by itself when records do not come. Only a slow machine makes it overrun the time limit.
///
/// # Panics
/// When it cannot be started or crashes, and through [`too_slow`] when it does not end in time.
pub fn finish_repeatable(command: &mut Command, input: &[u8]) -> Finished {
    run(command, input, PATIENCE).unwrap_or_else(|late| too_slow(late))
}

/// Runs `command`, which may take `patience`, with `input` on its standard input.
///
/// # Panics
/// When it cannot be started, crashes, or does not end in time.
pub fn finish_within(command: &mut Command, input: &[u8], patience: Duration) -> Finished {
    run(command, input, patience).unwrap_or_else(|late| panic!("{late}"))
}

/// Writes a script into `folder` that runs `program` with a limit on open files, and returns its path.
///
/// # Panics
/// When the script cannot be written.
pub fn with_open_files_max(program: &Path, files_max: usize, folder: &Path) -> PathBuf {
    let path = folder.join("limited");
    let script = format!("#!/bin/sh\nulimit -n {files_max}\nexec '{}' \"$@\"\n", program.display());
    fs::write(&path, script).expect("our own folder");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("our own file");
    path
}

/// The error says that it has not ended in time.
fn run(command: &mut Command, input: &[u8], patience: Duration) -> Result<Finished, String> {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let mut stdin = child.stdin.take().expect("standard input is piped");
    let stdout = child.stdout.take().expect("standard output is piped");
    let stderr = child.stderr.take().expect("standard error is piped");
    let (status, [stdout, stderr]) = thread::scope(|scope| {
        // A program that fails early closes its end; its status tells.
        scope.spawn(move || {
            let _ = stdin.write_all(input);
        });
        let stdout = scope.spawn(|| read_all(stdout));
        let stderr = scope.spawn(|| read_all(stderr));
        let status = wait(&mut child, patience);
        (status, [stdout, stderr].map(|reader| reader.join().expect("reading does not panic")))
    });
    let stderr = String::from_utf8_lossy(&stderr).into_owned();
    if let Some(panic) = first_panic(&stderr) {
        panic!("{command:?} has panicked:\n{panic}");
    }
    let said = end_of(&stderr);
    let status =
        status.ok_or_else(|| format!("{command:?} did not end within {patience:?}\n{said}"))?;
    // An exit code proves no crash here: grpcurl ends with 70 for ALREADY_EXISTS.
    assert!(
        status.code().is_some() || !is_crash(status),
        "{command:?} has crashed ({status}):\n{said}"
    );
    Ok(Finished { status, stdout, stderr })
}

fn read_all(mut source: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    // What came before a broken pipe is still worth showing.
    let _ = source.read_to_end(&mut bytes);
    bytes
}

/// Kills a child that has not ended in time, and returns `None` then.
pub(crate) fn wait(child: &mut Child, patience: Duration) -> Option<ExitStatus> {
    let deadline = Instant::now() + patience;
    loop {
        if let Some(status) = child.try_wait().expect("the child is ours to wait for") {
            return Some(status);
        }
        if Instant::now() > deadline {
            let _ = child.kill();
            let _ = child.wait();
            return None;
        }
        thread::sleep(Duration::from_millis(5));
    }
}
