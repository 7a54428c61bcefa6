//! A small disk runs full under producers, and has room again; and a server starts on a disk that is full.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use thalweg_testkit::cluster::get;
use thalweg_testkit::{FileSystem, Server, SmallDisk, finish, kcat};

const TEST: &str = "full disk";
const DISK_BYTES: u64 = 144 << 20;
/// Longest wait for the server to notice something. It looks every second.
const PATIENCE: Duration = Duration::from_secs(60);

/// Small files, so that a small disk holds many of them.
const SETTINGS: [(&str, &str); 5] = [
    ("broker.journal.file_bytes", "4194304"),
    ("broker.journal.space_bytes_max", "16777216"),
    ("broker.log.segment_bytes", "2097152"),
    ("broker.log.retention_check_interval_ms", "1000"),
    ("broker.disk_reserve_bytes", "25165824"),
];

struct Bench {
    server: Server,
    place: tempfile::TempDir,
    /// Files produced so far, whether or not they were acknowledged.
    rounds: usize,
}

impl Bench {
    fn on(disk: &SmallDisk, settings: &[(&str, &str)]) -> Option<Self> {
        let server = Server::start_in(TEST, disk.path().join("data"), settings)?;
        kcat(server.kafka(), TEST)?;
        Some(Self { server, place: tempfile::tempdir().expect("a temporary directory"), rounds: 0 })
    }

    /// Produces 2 MiB of lines that say which they are; `Err` with kcat's words when not all of it was acknowledged.
    fn produce(&mut self, topic: &str) -> Result<String, String> {
        self.rounds += 1;
        let mut lines = String::new();
        for line in 0..2048 {
            let number = self.rounds;
            lines.push_str(&format!("{number:06}-{line:04} {}\n", "x".repeat(1010)));
        }
        let file = self.place.path().join("lines");
        fs::write(&file, &lines).expect("the temporary directory is writable");
        let file = file.to_str().expect("the path is UTF-8");
        // In one batch after the other: what was acknowledged is a prefix.
        let settings = ["-X", "acks=all", "-X", "message.timeout.ms=4000", "-X", "max.in.flight=1"];
        let mut command = kcat(self.server.kafka(), TEST).expect("it was there before");
        command.args(["-P", "-t", topic, "-p", "0"]).args(settings).args(["-l", file]);
        let finished = finish(&mut command, &[]);
        if finished.status.success() { Ok(lines) } else { Err(finished.stderr) }
    }

    fn consume(&self, topic: &str) -> String {
        let mut command = kcat(self.server.kafka(), TEST).expect("it was there before");
        command.args(["-C", "-t", topic, "-p", "0", "-o", "beginning", "-e", "-q"]);
        finish(&mut command, &[]).expect_success()
    }

    fn topic(&self, arguments: &[&str]) -> Result<String, String> {
        let arguments: Vec<_> = ["topic"].into_iter().chain(arguments.iter().copied()).collect();
        let finished = finish(&mut self.server.command(&arguments), &[]);
        if finished.status.success() {
            Ok(String::from_utf8_lossy(&finished.stdout).into_owned())
        } else {
            Err(finished.stderr)
        }
    }

    fn metric(&self, name: &str) -> f64 {
        let metrics = get(self.server.http(), "/metrics").expect("the server answers");
        let line = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.and_then(|value| value.trim().parse().ok())
            .unwrap_or_else(|| panic!("no {name} in\n{metrics}"))
    }

    /// Produces until the server refuses. Every line that was acknowledged as a whole file is in the result.
    fn fill(&mut self, topic: &str, acknowledged: &mut String) {
        for _ in 0..100 {
            match self.produce(topic) {
                Ok(lines) => acknowledged.push_str(&lines),
                Err(_) => return,
            }
        }
        panic!("the disk never ran full");
    }

    fn wait_for_full(&self, expected: bool) {
        let begin = Instant::now();
        while (self.metric("thalweg_broker_disk_full") > 0.0) != expected {
            assert!(begin.elapsed() < PATIENCE, "disk_full never became {expected}");
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// Everything acknowledged is there, in order; between may be what was not acknowledged.
    fn check(&self, topic: &str, acknowledged: &str) {
        let read = self.consume(topic);
        let mut found = read.lines();
        for line in acknowledged.lines() {
            let is_there = found.any(|other| other == line);
            assert!(is_there, "{topic}: {} is lost", &line[..11]);
        }
    }

    /// What gRPC clients are told: definite, and for the right reason.
    fn refused_over_grpc(&self, topic: &str) {
        let mut command = self.server.command(&["produce", topic, "--delivery-timeout", "1s"]);
        let error = finish(&mut command, b"no room for this\n").expect_failure();
        assert!(error.contains("disk is full"), "{error}");
    }
}

#[test]
fn a_full_disk_refuses_definitely_reads_on_and_serves_again_when_space_is_freed() {
    let Some(disk) = SmallDisk::mount(TEST, FileSystem::Ext4, DISK_BYTES) else { return };
    let Some(mut bench) = Bench::on(&disk, &SETTINGS) else { return };
    let mut first = String::new();
    let mut second = String::new();
    for topic in ["first", "second"] {
        bench.topic(&["create", topic]).expect("there is room");
    }
    for _ in 0..8 {
        first.push_str(&bench.produce("first").expect("there is room"));
    }

    // 1. The reserve is reached. What was acknowledged is there, what is new is refused.
    bench.fill("second", &mut second);
    bench.wait_for_full(true);
    assert!(bench.metric("thalweg_broker_disk_available_bytes") > 8e6, "the reserve is kept");
    bench.check("first", &first);
    bench.check("second", &second);
    bench.refused_over_grpc("first");
    let refused = bench.topic(&["create", "third"]).expect_err("there is no room");
    assert!(refused.contains("full"), "{refused}");

    // 2. A deleted topic makes room.
    bench.topic(&["delete", "first"]).expect("deletions go on");
    bench.wait_for_full(false);
    second.push_str(&bench.produce("second").expect("there is room again"));
    bench.topic(&["create", "third"]).expect("there is room again");

    // 3. Another program takes everything, to the last block.
    let foreign = disk.path().join("foreign");
    disk.fill(&foreign);
    bench.wait_for_full(true);
    assert!(bench.produce("second").is_err());
    bench.refused_over_grpc("second");
    bench.check("second", &second);
    assert!(bench.topic(&["create", "fourth"]).is_err());
    let listed = bench.topic(&["list"]).expect("metadata is served");
    assert!(listed.contains("third") && !listed.contains("first"), "{listed}");

    // 4. It gives it back.
    fs::remove_file(&foreign).expect("it is there");
    bench.wait_for_full(false);
    second.push_str(&bench.produce("second").expect("there is room again"));
    bench.topic(&["create", "fourth"]).expect("there is room again");
    bench.check("second", &second);

    // 5. One line at each edge, no failure, and the next life finds everything.
    let log = bench.server.whole_log();
    let count = |text: &str| log.matches(text).count();
    assert_eq!(
        (count("the disk is full"), count("available again; accepting writes")),
        (2, 2),
        "{log}"
    );
    assert!(bench.server.is_running() && bench.metric("thalweg_broker_log_dir_failed") < 0.5);
    bench.server.kill();
    bench.server.restart();
    bench.check("second", &second);
    // Before the disk is unmounted.
    drop(bench);
}

#[test]
fn a_server_starts_on_a_full_disk_and_serves_reads_and_deletions() {
    starts_on_a_full(FileSystem::Ext4);
}

#[test]
#[ignore = "needs btrfs in the kernel and mkfs.btrfs; part of make soak"]
fn a_server_survives_and_starts_on_a_full_copy_on_write_disk() {
    starts_on_a_full(FileSystem::Btrfs);
}

fn starts_on_a_full(kind: FileSystem) {
    let Some(disk) = SmallDisk::mount(TEST, kind, DISK_BYTES) else { return };
    // Without a reserve, it is the writes that find the disk full.
    let settings = [&SETTINGS[..], &[("broker.disk_reserve_bytes", "0")]].concat();
    let Some(mut bench) = Bench::on(&disk, &settings) else { return };
    let mut kept = bench.produce("kept").expect("there is room");
    for _ in 0..16 {
        bench.produce("large").expect("there is room");
    }
    // Every start writes some blocks of metadata for these.
    bench.topic(&["create", "wide", "--partitions", "200"]).expect("there is room");
    let foreign = disk.path().join("foreign");
    disk.fill(&foreign);
    bench.fill("kept", &mut kept);
    assert!(bench.metric("thalweg_broker_log_dir_failed") < 0.5);

    for _ in 0..2 {
        bench.server.kill();
        disk.fill(&foreign);
        bench.server.restart();
        bench.check("kept", &kept);
    }
    if matches!(kind, FileSystem::Btrfs) {
        // There, a start leaves more room than it found.
        disk.fill(&foreign);
        bench.fill("kept", &mut kept);
    }
    bench.wait_for_full(true);
    assert!(bench.server.whole_log().contains("the disk is full"));
    disk.fill(&foreign);
    bench.topic(&["delete", "large"]).expect("deletions go on");
    bench.wait_for_full(false);
    for _ in 0..3 {
        let mut produced = bench.produce("kept");
        // Now and then btrfs accepts a write and refuses its flush. The manual then says to restart.
        let is_flush_refused = bench.server.whole_log().contains("sync: No space left on device");
        if produced.is_err() && is_flush_refused && matches!(kind, FileSystem::Btrfs) {
            fs::remove_file(&foreign).expect("this happens once");
            bench.server.kill();
            bench.server.restart();
            produced = bench.produce("kept");
        }
        kept.push_str(&produced.expect("there is room again"));
    }

    bench.server.kill();
    bench.server.restart();
    bench.check("kept", &kept);
    assert!(!bench.topic(&["list"]).expect("metadata is served").contains("large"));
}
