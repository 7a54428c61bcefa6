//! A reader's terminal: an empty directory outside the checkout, in which the documents' commands run.
//!
//! The documents name fixed ports. Each shell replaces 127.0.0.1 with a loopback address of its own, so tests can run side by side.

use std::ffi::OsStr;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;
use std::{env, fs, process};

use tempfile::TempDir;

use crate::node::{program, variable};
use crate::process::finish_within;
use crate::skip::skip;

/// Ends the servers that a script has left in the background. It fails the script if one of them has failed and was not awaited.
/// The logs that the script has redirected are searched too, so that a panic in them reaches standard error. The brackets keep
/// the trace of this command from looking like one.
const CLEAN_UP: &str = r#"trap '
    set +ex
    LC_ALL=C jobs >"$0.jobs"
    jobs -p | xargs -r kill -KILL
    grep -s -A 3 "panicked[ ]at" ./*.log >&2
    if grep -E "^\S+ +Exit" "$0.jobs" >&2; then exit 1; fi
' EXIT"#;

const DEFAULT_PORTS: [(&str, u16); 3] =
    [("broker.kafka.address", 9092), ("gateway.grpc.address", 50051), ("operations.address", 8080)];

#[derive(Debug)]
pub struct Shell {
    directory: TempDir,
    host: Ipv4Addr,
    program: PathBuf,
    patience: Duration,
}

impl Shell {
    /// `None`, with a recorded skip of `test`, if the program was not built.
    pub fn open(test: &str) -> Option<Self> {
        static COUNT: AtomicU8 = AtomicU8::new(2);
        let Some(program) = program() else {
            skip(test, "no thalweg program: cargo build -p thalweg, or set THALWEG_BIN");
            return None;
        };
        let [.., high, low] = process::id().to_be_bytes();
        Some(Self {
            directory: TempDir::new().expect("a temporary directory"),
            host: Ipv4Addr::new(127, high, low, COUNT.fetch_add(1, Ordering::Relaxed)),
            program,
            patience: Duration::from_secs(150),
        })
    }

    /// Sets how long one script may run.
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The `thalweg` under test, which scripts find in `PATH`.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// Runs `script` with further environment `variables` and returns its standard output.
    ///
    /// # Panics
    /// If a command fails or the time runs out.
    pub fn run(&self, script: &str, variables: &[(&str, &OsStr)]) -> String {
        let host = self.host.to_string();
        let programs = self.program.parent().expect("a program is in a folder");
        // With `-c`, Bash would forget the jobs that have ended.
        let place = TempDir::new().expect("a temporary directory");
        let file = place.path().join("script");
        fs::write(&file, format!("{CLEAN_UP}\n{}", script.replace("127.0.0.1", &host)))
            .expect("it is writable");
        // `timeout` ends the whole process group, so no server keeps the pipes open.
        let mut command = Command::new("timeout");
        command
            .arg(self.patience.as_secs().to_string())
            .args(["bash", "-euxo", "pipefail"])
            .arg(file)
            .current_dir(self.directory())
            .env("PATH", format!("{}:{}", programs.display(), env::var("PATH").unwrap_or_default()))
            .env("THALWEG_BOOTSTRAP", format!("{host}:50051"))
            .envs(DEFAULT_PORTS.map(|(key, port)| (variable(key), format!("{host}:{port}"))))
            .envs(variables.iter().copied());
        finish_within(&mut command, b"", 2 * self.patience).expect_success()
    }
}
