//! `thalweg log`: inspects the files of a log dir without a server.
//!
//! Nothing is locked or written, so it works on a copy and beside a running server. The exit code is 0 if the
//! files are sound, 1 if they are damaged or cannot be read, and 2 if the path holds no Thalweg files.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use thalweg_env::fs::RealFs;
use thalweg_storage::inspect::{self, Target};

use arguments::Log;

pub(crate) mod arguments;
mod dump;
mod verify;

/// Why a command ended early.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("{path}: no such file or directory")]
    Nowhere { path: PathBuf },
    #[error("{path}: {expected}")]
    Unknown { path: PathBuf, expected: &'static str },
    #[error("{path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Write(io::Error),
}

/// What the files turned out to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Sound,
    Damaged,
}

/// Runs a command to its end.
pub(crate) fn run(command: Log) -> ExitCode {
    let outcome = match command {
        Log::Dump(arguments) => dump::run(&arguments),
        Log::Verify(arguments) => verify::run(&arguments),
    };
    match outcome {
        Ok(Verdict::Sound) => ExitCode::SUCCESS,
        Ok(Verdict::Damaged) => ExitCode::FAILURE,
        Err(failure) => {
            eprintln!("thalweg: {failure}");
            ExitCode::from(failure.exit_code())
        }
    }
}

impl Failure {
    fn read(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Read { path, source }
    }

    fn exit_code(&self) -> u8 {
        match self {
            Self::Nowhere { .. } | Self::Unknown { .. } => 2,
            Self::Read { .. } | Self::Write(_) => 1,
        }
    }
}

/// Identifies what a path holds. If it holds no Thalweg files, the error says what was `expected`.
fn target(path: &Path, expected: &'static str) -> Result<Target, Failure> {
    let found = inspect::target(&RealFs, path).map_err(Failure::read(path))?;
    found.ok_or_else(|| {
        if path.exists() {
            Failure::Unknown { path: path.to_owned(), expected }
        } else {
            Failure::Nowhere { path: path.to_owned() }
        }
    })
}

/// For many lines.
fn buffered<W: Write>(out: W) -> io::BufWriter<W> {
    io::BufWriter::with_capacity(64 << 10, out)
}

fn flush(mut out: impl Write) -> Result<(), Failure> {
    out.flush().map_err(Failure::Write)
}
