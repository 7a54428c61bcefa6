//! Examines a data directory and its file system: free space, kind, speed, and the node that it belongs to.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::StatFs;
use thalweg_controller::{VoterIdentity, voter_identity_at};
use thalweg_env::fs::RealFs;
use thalweg_settings::Service;
use thalweg_storage::{LogDir, StorageMeta};

use thalweg_node::{LOGS_DIR, METADATA_DIR};

/// Flushes that are measured.
const FLUSHES: usize = 32;

/// The bytes written before each flush: as much as a few small batches.
const FLUSHED_BYTES: usize = 16 * 1024;

/// Longest time that measuring takes, on a disk that is in trouble.
const MEASURED_FOR: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Disk {
    pub(super) path: PathBuf,
    /// Why it cannot be used at all.
    pub(super) problem: Option<String>,
    pub(super) total_bytes: u64,
    pub(super) usable_bytes: u64,
    /// The percentage of the file system's inodes that are free. `None` if it has no such limit.
    pub(super) files_left_percent: Option<u64>,
    pub(super) kind: Kind,
    pub(super) flush: Option<Flush>,
    /// The identity in the folder for logs. `None` if there is none yet, or no such folder.
    pub(super) logs: Option<StorageMeta>,
    /// The identity in the folder for the metadata log.
    pub(super) voter: Option<VoterIdentity>,
}

/// The kinds of file system that the checks distinguish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(target_os = "macos", expect(dead_code, reason = "some kinds exist only on Linux"))]
pub(super) enum Kind {
    /// Made for disks of this machine.
    Local(&'static str),
    /// In memory, so its data is lost at a reboot.
    Memory,
    /// The container's own layer: gone with the container.
    Layered,
    /// A remote file system, whose flushes and locks depend on its server.
    Remote(&'static str),
    Unknown,
}

/// How long a flush takes to make written data durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Flush {
    pub(super) median: Duration,
    pub(super) longest: Duration,
}

impl Disk {
    /// Waits for the disk.
    pub(super) fn examine(service: Service, path: &Path) -> Self {
        let mut disk = Self {
            path: path.to_owned(),
            problem: None,
            total_bytes: 0,
            usable_bytes: 0,
            files_left_percent: None,
            kind: Kind::Unknown,
            flush: None,
            logs: None,
            voter: None,
        };
        if let Err(problem) = disk.look(service) {
            disk.problem = Some(problem);
        }
        disk
    }

    fn look(&mut self, service: Service) -> Result<(), String> {
        // A path with the placeholder `{n}` is created when the node starts.
        let is_open = |path: &Path| path.to_str().is_some_and(|path| path.contains("{n}"));
        let there = self.path.ancestors().find(|path| !is_open(path) && path.exists());
        let there = match there {
            // The last ancestor of a relative path is empty, which means the current directory.
            None => Path::new("."),
            Some(path) if path.as_os_str().is_empty() => Path::new("."),
            Some(path) => path,
        };
        if !there.is_dir() {
            return Err(format!("{} is a file, not a directory", there.display()));
        }
        let system = rustix::fs::statvfs(there).map_err(io::Error::from);
        let system = system.map_err(|error| format!("{}: {error}", there.display()))?;
        self.total_bytes = system.f_blocks.saturating_mul(system.f_frsize);
        self.usable_bytes = system.f_bavail.saturating_mul(system.f_frsize);
        self.files_left_percent = (system.f_favail.saturating_mul(100)).checked_div(system.f_files);
        self.kind = rustix::fs::statfs(there).map_or(Kind::Unknown, |found| Kind::of(&found));
        let flush = measure(there)
            .map_err(|error| format!("cannot write to {}: {error}", there.display()))?;
        self.flush = Some(flush);
        self.identify(service)
    }

    fn identify(&mut self, service: Service) -> Result<(), String> {
        let fs = RealFs;
        if matches!(service, Service::Standalone | Service::Broker) {
            let logs = LogDir::meta_at(&fs, &self.path.join(LOGS_DIR));
            self.logs = logs.map_err(|error| error.to_string())?;
        }
        if matches!(service, Service::Standalone | Service::Controller) {
            let voter = voter_identity_at(&fs, &self.path.join(METADATA_DIR));
            self.voter = voter.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

impl Kind {
    #[cfg(target_os = "macos")]
    fn of(system: &StatFs) -> Self {
        let name = system.f_fstypename.map(i8::cast_unsigned);
        match name.split(|byte| *byte == 0).next().unwrap_or_default() {
            b"apfs" => Self::Local("APFS"),
            b"hfs" => Self::Local("HFS+"),
            b"nfs" => Self::Remote("NFS"),
            b"smbfs" => Self::Remote("SMB"),
            _ => Self::Unknown,
        }
    }

    #[cfg(not(target_os = "macos"))]
    fn of(system: &StatFs) -> Self {
        match u64::try_from(system.f_type).unwrap_or_default() {
            0xef53 => Self::Local("ext4"),
            0x5846_5342 => Self::Local("xfs"),
            0x9123_683e => Self::Local("btrfs"),
            0x2fc1_2fc1 => Self::Local("zfs"),
            0xf2f5_2010 => Self::Local("f2fs"),
            0x0102_1994 | 0x8584_58f6 => Self::Memory,
            0x794c_7630 => Self::Layered,
            0x6969 => Self::Remote("NFS"),
            0xff53_4d42 | 0xfe53_4d42 | 0x517b => Self::Remote("SMB"),
            0x6573_5546 => Self::Remote("FUSE"),
            0x0102_1997 => Self::Remote("9p"),
            0x00c3_6400 => Self::Remote("Ceph"),
            _ => Self::Unknown,
        }
    }
}

/// Writes and flushes a file of its own, which is gone afterwards.
fn measure(dir: &Path) -> io::Result<Flush> {
    let path = dir.join(format!(".thalweg-doctor-{}", std::process::id()));
    let file = OpenOptions::new().write(true).create_new(true).open(&path)?;
    let measured = flushes(file);
    std::fs::remove_file(&path)?;
    measured
}

fn flushes(mut file: File) -> io::Result<Flush> {
    let piece = vec![0x5a; FLUSHED_BYTES];
    let began = Instant::now();
    let mut times = Vec::with_capacity(FLUSHES);
    while times.len() < FLUSHES && began.elapsed() < MEASURED_FOR {
        file.write_all(&piece)?;
        let flushing = Instant::now();
        file.sync_data()?;
        times.push(flushing.elapsed());
    }
    times.sort_unstable();
    let at = |place: usize| times.get(place).copied().unwrap_or(MEASURED_FOR);
    Ok(Flush { median: at(times.len() / 2), longest: at(times.len().saturating_sub(1)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_is_not_there_yet_is_looked_at_from_above_and_not_made() {
        let dir = tempfile::tempdir().unwrap();
        for path in ["a/b/c", "broker-{n}"] {
            let disk = Disk::examine(Service::Broker, &dir.path().join(path));
            assert_eq!(disk.problem, None);
            assert!(disk.total_bytes >= disk.usable_bytes && disk.total_bytes > 0);
            let flush = disk.flush.unwrap();
            assert!(flush.median <= flush.longest);
            assert_eq!(disk.logs, None);
        }
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "nothing is left behind");
    }

    #[test]
    fn a_file_in_the_way_is_told() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("data"), "x").unwrap();
        let disk = Disk::examine(Service::Broker, &dir.path().join("data").join("logs"));
        assert!(disk.problem.unwrap().contains("is a file"));
    }

    #[test]
    fn damaged_identities_are_told() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join(LOGS_DIR)).unwrap();
        std::fs::write(dir.path().join(LOGS_DIR).join("storage.meta"), "garbage").unwrap();
        assert!(Disk::examine(Service::Broker, dir.path()).problem.is_some());
        std::fs::create_dir(dir.path().join(METADATA_DIR)).unwrap();
        std::fs::write(dir.path().join(METADATA_DIR).join("quorum.meta"), "garbage").unwrap();
        assert!(Disk::examine(Service::Controller, dir.path()).problem.is_some());
    }
}
