//! A control group that makes drives slow for some processes, so that a modest load saturates them.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::drive::Drive;

const BYTES_PER_SECOND: u64 = 10_000_000;

/// Drop it after its processes have ended. The limits go with it.
pub(super) struct Throttle {
    path: PathBuf,
    is_version_1: bool,
}

impl Throttle {
    pub(super) fn new() -> io::Result<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup")?;
        let own = memberships.lines().find_map(|line| line.split_once(":blkio:"));
        // In version 2, a group with processes can have no limited children.
        let parent = own.map(|(_, own)| format!("blkio{own}")).unwrap_or_default();
        let name = format!("thalweg-test-drives-{}", std::process::id());
        let path = Path::new("/sys/fs/cgroup").join(parent).join(name);
        fs::create_dir(&path)?;
        Ok(Self { path, is_version_1: own.is_some() })
    }

    pub(super) fn limit(&self, process_id: u32, drive: &Drive) -> io::Result<()> {
        let (file, key) = if self.is_version_1 {
            ("blkio.throttle.write_bps_device", "")
        } else {
            ("io.max", "wbps=")
        };
        fs::write(self.path.join(file), format!("{} {key}{BYTES_PER_SECOND}", drive.device()?))?;
        fs::write(self.path.join("cgroup.procs"), process_id.to_string())
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.path);
    }
}
