//! A control group that makes disks slow for some processes, so that a modest load saturates them.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::SmallDisk;

/// Drop it after its processes have ended. The limits go with it.
#[derive(Debug)]
pub struct Throttle {
    path: PathBuf,
    is_version_1: bool,
}

impl Throttle {
    /// # Errors
    /// If this user may not make a control group.
    pub fn new() -> io::Result<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup")?;
        let own = memberships.lines().find_map(|line| line.split_once(":blkio:"));
        // In version 2, a group with processes can have no limited children.
        let parent = own.map(|(_, own)| format!("blkio{own}")).unwrap_or_default();
        let name = format!("thalweg-test-drives-{}", std::process::id());
        let path = Path::new("/sys/fs/cgroup").join(parent).join(name);
        fs::create_dir(&path)?;
        Ok(Self { path, is_version_1: own.is_some() })
    }

    /// Puts the process into the group, which may write only so fast to the disk.
    ///
    /// # Errors
    /// If the kernel cannot limit disks.
    pub fn limit(
        &self,
        process_id: u32,
        disk: &SmallDisk,
        bytes_per_second: u64,
    ) -> io::Result<()> {
        let device = fs::metadata(disk.path())?.dev();
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let (file, key) = if self.is_version_1 {
            ("blkio.throttle.write_bps_device", "")
        } else {
            ("io.max", "wbps=")
        };
        fs::write(self.path.join(file), format!("{major}:{minor} {key}{bytes_per_second}"))?;
        fs::write(self.path.join("cgroup.procs"), process_id.to_string())
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.path);
    }
}
