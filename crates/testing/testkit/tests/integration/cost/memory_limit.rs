//! A server under a container's memory limit, with a backlog cache that may grow far beyond that limit.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use thalweg_record::{Batches, verify_crc};
use thalweg_testkit::{Server, skip};

use super::reading::{ask, ask_for, records};
use super::{BATCH_BYTES, Producer, create_topic};
use crate::hostile::wire::Connection;

const LIMIT_BYTES: u64 = 1 << 30;

/// A control group of this test's own. Versions 1 and 2 name its files differently.
pub(crate) struct ControlGroup {
    path: PathBuf,
    usage_file: &'static str,
}

impl ControlGroup {
    pub(crate) fn with_limit(test: &str, bytes: u64) -> io::Result<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup")?;
        let (parent, limit_file, usage_file) =
            match memberships.lines().find_map(|line| line.split_once(":memory:")) {
                Some((_, own)) => {
                    (format!("memory{own}"), "memory.limit_in_bytes", "memory.usage_in_bytes")
                }
                // In version 2, a group with processes can have no limited children.
                None => (String::new(), "memory.max", "memory.current"),
            };
        let name = format!("thalweg-test-{}-{}", std::process::id(), test.replace(' ', "-"));
        let group = Self { path: Path::new("/sys/fs/cgroup").join(parent).join(name), usage_file };
        fs::create_dir(&group.path)?;
        fs::write(group.path.join(limit_file), bytes.to_string())?;
        Ok(group)
    }

    /// Writes a script that runs `program` in this group.
    pub(crate) fn wrap(&self, program: &Path, script: &Path) -> io::Result<()> {
        let (group, program) = (self.path.display(), program.display());
        let text =
            format!("#!/bin/sh\necho $$ >'{group}/cgroup.procs' && exec '{program}' \"$@\"\n");
        fs::write(script, text)?;
        fs::set_permissions(script, fs::Permissions::from_mode(0o755))
    }

    fn inactive_file_bytes(&self) -> Option<u64> {
        let counts = fs::read_to_string(self.path.join("memory.stat")).ok()?;
        counts.lines().find_map(|line| line.strip_prefix("inactive_file "))?.parse().ok()
    }

    /// What `docker stats` shows, and what Kubernetes evicts pods by.
    fn working_set_bytes(&self) -> Option<u64> {
        let usage = fs::read_to_string(self.path.join(self.usage_file)).ok()?;
        Some(usage.trim().parse::<u64>().ok()?.saturating_sub(self.inactive_file_bytes()?))
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.path);
    }
}

/// A server with its topic, in a group of its own. The group is dropped last, because it must be empty then.
fn limited(test: &str) -> Option<(ControlGroup, Server)> {
    let group = match ControlGroup::with_limit(test, LIMIT_BYTES) {
        Ok(group) => group,
        Err(error) => {
            skip(test, &format!("cannot make a control group: {error}"));
            return None;
        }
    };
    let mut server = Server::prepare(test, &[("broker.backlog_cache_bytes_max", "8589934592")])?;
    let script = server.data_directory().with_file_name("limited");
    group.wrap(server.program(), &script).expect("its folder is writable");
    server.set_program(script);
    server.restart();
    create_topic(&server);
    Some((group, server))
}

#[test]
#[ignore = "writes 2 GiB and needs root; `make soak` runs it"]
fn paused_readers_keep_from_the_kernel_only_what_they_were_sent() {
    const STEP_BYTES: usize = 4 << 20;
    const STEP: usize = STEP_BYTES / BATCH_BYTES;
    let Some((group, mut server)) = limited("paused readers in 1 GiB") else { return };
    let mut producer = Producer::connect(server.kafka());
    // The readers stay behind the tail.
    producer.produce(20 * STEP);
    let pause = |step| {
        producer.produce(STEP);
        let mut reader = Connection::open(server.kafka());
        ask_for(&mut reader, (step * STEP) as i64, 400_000);
        reader
    };
    let readers: Vec<_> = (0..2 * LIMIT_BYTES as usize / STEP_BYTES).map(pause).collect();
    assert!(server.is_running(), "{}", server.log());
    let working_set = group.working_set_bytes().unwrap();
    assert!(working_set < LIMIT_BYTES / 2, "the working set has {working_set} bytes");
    for (step, mut reader) in readers.into_iter().enumerate() {
        let records = records(&mut reader);
        let (header, batch) = Batches::new(&records).next().unwrap().unwrap();
        verify_crc(batch, &header).unwrap();
        assert_eq!(header.base_offset.0, (step * STEP) as i64);
    }
}

#[test]
#[ignore = "writes 3 GiB and needs root; `make soak` runs it"]
fn the_kernel_takes_the_backlog_cache_back_and_readers_still_get_every_batch() {
    const BATCHES: usize = 3 * LIMIT_BYTES as usize / BATCH_BYTES;
    let Some((group, mut server)) = limited("a server in 1 GiB") else { return };
    Producer::connect(server.kafka()).produce(BATCHES);
    assert!(group.inactive_file_bytes().unwrap() > LIMIT_BYTES / 4, "the cache is empty");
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
