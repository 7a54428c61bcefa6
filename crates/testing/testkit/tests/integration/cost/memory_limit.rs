//! A server under a container's memory limit, with a backlog cache that may grow far beyond that limit.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use thalweg_record::{Batches, verify_crc};
use thalweg_testkit::{Server, skip};

use super::reading::{ask, records};
use super::{BATCH_BYTES, Producer, create_topic};
use crate::hostile::wire::Connection;

const LIMIT_BYTES: u64 = 1 << 30;

/// A control group of this test's own. Versions 1 and 2 name its files differently.
struct ControlGroup {
    path: PathBuf,
    usage_file: &'static str,
}

impl ControlGroup {
    fn with_limit(bytes: u64) -> io::Result<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup")?;
        let (parent, limit_file, usage_file) =
            match memberships.lines().find_map(|line| line.split_once(":memory:")) {
                Some((_, own)) => {
                    (format!("memory{own}"), "memory.limit_in_bytes", "memory.usage_in_bytes")
                }
                // In version 2, a group with processes can have no limited children.
                None => (String::new(), "memory.max", "memory.current"),
            };
        let name = format!("thalweg-test-{}", std::process::id());
        let group = Self { path: Path::new("/sys/fs/cgroup").join(parent).join(name), usage_file };
        fs::create_dir(&group.path)?;
        fs::write(group.path.join(limit_file), bytes.to_string())?;
        Ok(group)
    }

    /// Writes a script that runs `program` in this group.
    fn wrap(&self, program: &Path, script: &Path) -> io::Result<()> {
        let (group, program) = (self.path.display(), program.display());
        let text =
            format!("#!/bin/sh\necho $$ >'{group}/cgroup.procs' && exec '{program}' \"$@\"\n");
        fs::write(script, text)?;
        fs::set_permissions(script, fs::Permissions::from_mode(0o755))
    }

    /// What `docker stats` shows, and what Kubernetes evicts pods by.
    fn working_set_bytes(&self) -> Option<u64> {
        let read = |name| fs::read_to_string(self.path.join(name)).ok();
        let (usage, counts) = (read(self.usage_file)?, read("memory.stat")?);
        let inactive = counts.lines().find_map(|line| line.strip_prefix("inactive_file "))?;
        Some(usage.trim().parse::<u64>().ok()?.saturating_sub(inactive.parse().ok()?))
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.path);
    }
}

#[test]
#[ignore = "writes 3 GiB and needs root; `make soak` runs it"]
fn the_kernel_takes_the_backlog_cache_back_and_readers_still_get_every_batch() {
    const TEST: &str = "a server in 1 GiB";
    const BATCHES: usize = 3 * LIMIT_BYTES as usize / BATCH_BYTES;
    let group = match ControlGroup::with_limit(LIMIT_BYTES) {
        Ok(group) => group,
        Err(error) => return skip(TEST, &format!("cannot make a control group: {error}")),
    };
    let settings = [("broker.backlog_cache_bytes_max", "8589934592")];
    let Some(mut server) = Server::prepare(TEST, &settings) else { return };
    let script = server.data_directory().with_file_name("limited");
    group.wrap(server.program(), &script).unwrap();
    server.set_program(script);
    server.restart();
    create_topic(&server);
    Producer::connect(server.kafka()).produce(BATCHES);
    assert!(server.discardable_bytes() > 0, "the cache is empty");
    let working_set = group.working_set_bytes().unwrap();
    assert!(working_set < LIMIT_BYTES / 2, "the working set has {working_set} bytes");

    // The newest batches come first, because the cache still has some of them.
    for mut offset in [BATCHES as i64 / 3 * 2, 0] {
        let mut reader = Connection::open(server.kafka());
        while offset < BATCHES as i64 {
            ask(&mut reader, offset);
            for batch in Batches::new(&records(&mut reader)) {
                let (header, batch) = batch.unwrap();
                verify_crc(batch, &header).unwrap();
                assert_eq!(header.base_offset.0, offset);
                offset = header.next_offset().0;
            }
        }
    }
    assert!(server.is_running(), "{}", server.log());
}
