//! The disk under the servers: its traffic, and a slow one made for the occasion.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::fs::{major, minor};

use super::Stage;
use crate::error::Error;

/// What a cloud's usual network disk gives without a surcharge.
pub(super) const SLOW_BYTES_PER_SECOND: u64 = 125_000_000;
const SLOW_REQUESTS_PER_SECOND: u64 = 3_000;

/// The kernel counts in these, whatever the device's own sector is.
const SECTOR_BYTES: f64 = 512.0;

/// Bytes that a block device has moved, for all processes. Not numbers where the file system has no device.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Traffic {
    pub(super) read_bytes: f64,
    pub(super) written_bytes: f64,
}

impl Traffic {
    pub(super) fn so_far(directory: &Path) -> Self {
        let stat = fs::metadata(directory).and_then(|metadata| {
            let device = metadata.dev();
            fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device)))
        });
        Self::parse(&stat.unwrap_or_default())
    }

    fn parse(stat: &str) -> Self {
        let bytes = |index| {
            let sectors = stat.split_ascii_whitespace().nth(index);
            sectors.and_then(|sectors| sectors.parse().ok()).unwrap_or(f64::NAN) * SECTOR_BYTES
        };
        Self { read_bytes: bytes(2), written_bytes: bytes(6) }
    }

    pub(super) fn since(self, before: Self) -> Self {
        Self {
            read_bytes: self.read_bytes - before.read_bytes,
            written_bytes: self.written_bytes - before.written_bytes,
        }
    }
}

/// A file system on a throttled loop device. A shell keeps it until its input closes, so it goes away even if this process is killed.
pub(super) struct SlowDisk {
    keeper: Child,
    path: PathBuf,
}

impl SlowDisk {
    pub(super) fn make(
        path: PathBuf,
        stage: Stage,
        bytes: f64,
        file_system: &str,
    ) -> Result<Self, Error> {
        let is_model = matches!(stage, Stage::ModelVolume(_));
        let model = is_model.then(std::env::current_exe).transpose()?;
        let bytes = (bytes as u64).next_multiple_of(1 << 20);
        let mut command = Command::new("sh");
        command.args(["-c", include_str!("slow-disk.sh"), "slow-disk"]).arg(&path);
        command.args(
            [bytes, stage.bytes_per_second(), SLOW_REQUESTS_PER_SECOND]
                .map(|number| number.to_string()),
        );
        command.arg(file_system).args(model);
        // Out of reach of the terminal's Ctrl-C.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut disk = Self { keeper: command.spawn()?, path };
        let mut said = String::new();
        BufReader::new(disk.keeper.stdout.take().expect("it is piped")).read_line(&mut said)?;
        match said.trim_end() {
            "ready" => Ok(disk),
            cause => Err(Error::Failed("making it".to_owned(), cause.to_owned())),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        // Waiting closes the keeper's input. It reports its own failures.
        let _ = self.keeper.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_is_counted_in_sectors_and_unknown_without_a_device() {
        let before = Traffic::parse("  1 0  2 9  1 0  4 9 0 9 9\n");
        let after = Traffic::parse("  5 0 10 9  7 0 24 9 0 9 9\n");
        assert_eq!(after.since(before), Traffic { read_bytes: 4096.0, written_bytes: 10240.0 });
        assert!(Traffic::parse("").written_bytes.is_nan());
    }
}
