//! How much memory this process may use: the least of the machine's and of the limits of its control groups, version 1 or 2.

use std::path::Path;

use crate::Service;

impl Service {
    /// A gateway's shares are of this part of the memory. In a standalone node, the broker needs the other half.
    pub fn gateway_parts(self) -> u64 {
        if self == Self::Standalone { 2 } else { 1 }
    }
}

/// In bytes; `None` where the system does not say.
pub fn memory_limit() -> Option<u64> {
    limit_under(Path::new("/"))
}

fn limit_under(root: &Path) -> Option<u64> {
    let memberships = read(&root.join("proc/self/cgroup"));
    let mounts = root.join("sys/fs/cgroup");
    let of_groups = memberships.lines().filter_map(|line| group_limit(&mounts, line));
    of_groups.chain(machine_bytes(&read(&root.join("proc/meminfo")))).min()
}

/// Of one line such as `0::/system.slice/thalweg.service` or `4:memory:/docker/3f2a`. Every group above limits it, too. In a container the
/// named path may not exist: its own group is then mounted as the topmost.
fn group_limit(mounts: &Path, membership: &str) -> Option<u64> {
    let (controllers, group) = membership.split_once(':')?.1.split_once(":/")?;
    let (mount, files) = match controllers {
        "" => (mounts.to_owned(), &["memory.max", "memory.high"][..]),
        _ if controllers.split(',').any(|name| name == "memory") => {
            (mounts.join("memory"), &["memory.limit_in_bytes"][..])
        }
        _ => return None,
    };
    let folders = Path::new(group).ancestors().map(|group| mount.join(group));
    let limits = folders.flat_map(|folder| files.iter().map(move |file| read(&folder.join(file))));
    // "max" is no number, and no limit.
    limits.filter_map(|limit| limit.trim().parse().ok()).min()
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(memberships: &str, groups: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/meminfo", "MemTotal:       8 kB");
        write("proc/self/cgroup", memberships);
        groups.iter().for_each(|(name, text)| write(&format!("sys/fs/cgroup/{name}"), text));
        limit_under(root.path())
    }

    #[test]
    fn the_least_of_the_machine_and_all_groups_above_counts() {
        assert_eq!(limit("0::/", &[("memory.max", "max")]), Some(8192));
        assert_eq!(limit("0::/", &[("memory.max", "500"), ("memory.high", "400")]), Some(400));
        assert_eq!(
            limit("0::/a/b", &[("a/b/memory.max", "max"), ("a/memory.max", "300")]),
            Some(300)
        );
        let version_1 = "5:cpu:/x\n4:memory:/docker/c\n0::/";
        let top = "memory/memory.limit_in_bytes";
        assert_eq!(limit(version_1, &[(top, "9223372036854771712")]), Some(8192));
        assert_eq!(limit(version_1, &[(top, "200")]), Some(200), "as a container sees it");
        assert_eq!(
            limit(version_1, &[("memory/docker/c/memory.limit_in_bytes", "100")]),
            Some(100)
        );
    }
}
