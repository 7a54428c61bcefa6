//! W1 to W5 with real processes: a wrong clock deletes nothing, is named, and leaves nothing behind.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use thalweg_testkit::cluster::{get, post};
use thalweg_testkit::failover::Trickle;
use thalweg_testkit::members::Member;
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Client, Cluster, Library, MachineFaults, Operator, Rate, Server, Shape, assert_in_time, finish,
    wait_until,
};

const DAY: i64 = 86_400;
const TEN_YEARS: i64 = 3_650 * DAY;

const COORDINATED: &str = "thalweg_coordinator_partitions";
const RECORDS: usize = 12;

const SETTINGS: [(&str, &str); 4] = [
    ("broker.log.retention_check_interval_ms", "500"),
    ("broker.offsets_topic_partitions", "2"),
    ("broker.journal.file_bytes", "4194304"),
    ("coordinator.groups.initial_rebalance_delay_ms", "0"),
];

/// Retention, the trash and garbage collection all run within this time.
const CHECKS: Duration = Duration::from_secs(3);

struct Stage {
    producer: Trickle,
    groups: [Vec<Member>; 1],
    cluster: Cluster,
    faults: BTreeMap<Party, MachineFaults>,
    first_backup: serde_json::Value,
    written_count: usize,
    _bucket: TempDir,
}

impl Stage {
    fn new(test: &str) -> Option<Self> {
        let librdkafka = Client::find(Library::Librdkafka, test)?;
        let grpc = Client::find(Library::PythonGrpc, test)?;
        let bucket = tempfile::tempdir().expect("a folder can be made");
        let shape = Shape::new(3, 3, 1)
            .coordinators(2)
            .with("broker.session_timeout_ms", "9000")
            .with("bucket.url", bucket.path().to_str().expect("the path is text"));
        let shape = SETTINGS.iter().fold(shape, |shape, (key, value)| shape.with(key, value));
        let (mut cluster, mut faults) = (Cluster::prepare(test, &shape)?, BTreeMap::new());
        for party in cluster.parties() {
            faults.insert(
                party,
                MachineFaults::new(test, |name, value| cluster.set_variable(party, name, value))?,
            );
        }
        cluster.start_all();
        cluster.ok("topic create tiered --partitions 3 --config remote.storage.enable=true");
        for topic in ["orders", "kept", "mistake"] {
            cluster.ok(&format!("topic create {topic} --partitions 3"));
        }
        write_both(&cluster);
        cluster.ok("topic delete mistake");
        cluster.ok("backup now");
        let first_backup = cluster.json("backup list").remove(0);
        cluster.ok("backup now");
        cluster.ok("config set cluster thalweg.sweep.interval.ms=1s");
        let groups = [vec![Member::join(&grpc, cluster.grpc(1), "orders", "group", "consumer")]];
        let producer =
            Trickle::start(&librdkafka, cluster.bootstrap(), "orders", Rate::for_program());
        Some(Self {
            producer,
            groups,
            cluster,
            faults,
            first_backup,
            written_count: RECORDS,
            _bucket: bucket,
        })
    }

    fn each_role_jumps(&mut self, seconds: [i64; 4]) {
        let active = self.cluster.wait_active_controller(None);
        // This broker takes the backups.
        let first =
            (1..=3).min_by_key(|it| self.cluster.id_of_broker(*it)).expect("there are brokers");
        let parties = [
            Party::Broker(first),
            Party::Coordinator(1),
            Party::Gateway(1),
            Party::Controller(active),
        ];
        parties.into_iter().zip(seconds).for_each(|(party, seconds)| self.jumps(party, seconds));
        parties.into_iter().for_each(|party| self.cluster.wait_readiness(party, true, ""));
        let is_back = || self.cluster.metric(Party::Coordinator(1), COORDINATED) > 0.0;
        wait_until("the coordinator has partitions again", is_back);
        (0..3).for_each(|partition| self.cluster.wait_in_sync("kept", partition, 3));
        self.cluster.ok("cluster elect");
        self.assert_nothing_went();
    }

    fn jumps(&mut self, party: Party, seconds: i64) {
        let Self { cluster, faults, .. } = self;
        let (waited, silences) = self.producer.through(3, &self.groups, || {
            faults[&party].set_clock(seconds);
            write_both(cluster);
            cluster.wait_readiness(party, false, "the cluster's time");
            match party {
                Party::Broker(number) => {
                    let id = cluster.id_of_broker(number);
                    wait_until("it leads nothing", || {
                        (0..3).all(|it| cluster.partition("kept", it)["leader"] != id)
                    });
                }
                Party::Coordinator(_) => {
                    wait_until("it has no partitions", || cluster.metric(party, COORDINATED) < 1.0)
                }
                Party::Controller(number) => drop(cluster.wait_active_controller(Some(number))),
                _ => wait_until("it is degraded", || {
                    cluster
                        .ok("cluster nodes")
                        .lines()
                        .any(|it| it.contains("gateway") && it.contains("clock wrong"))
                }),
            }
        });
        println!(
            "{party} by {seconds} s: the producer waited {waited:.1?}, the group {silences:.1?}"
        );
        // Only `make soak` has the optimised server, and bounds the pause.
        let is_short = waited.max(silences[0]).as_secs() < 15;
        assert_in_time!(
            is_short || Rate::for_program() == Rate::Tenth,
            "{party}: {waited:?}, {silences:?}"
        );
        let named =
            format!("clock of {}", party.to_string().split('-').next().expect("it has a role"));
        wait_until("doctor names it", || doctor(cluster).contains(&named));
        wait_until("the console names it", || {
            get(cluster.http(Party::Gateway(1)), "/").expect("the console answers").contains(&named)
        });
        assert!(
            (cluster.metric(party, "thalweg_clock_ahead_seconds") - seconds as f64).abs() < 10.0
        );
        self.written_count += RECORDS;
        self.assert_nothing_went();
        self.faults[&party].set_clock(0);
    }

    fn assert_nothing_went(&self) {
        // A record with a wrong timestamp would be missed here too.
        let counts =
            ["kept", "tiered"].map(|topic| count(&self.cluster, &format!("{topic} --from 1d")));
        assert_eq!(counts, [self.written_count; 2]);
        assert!(self.cluster.ok("topic list --deleted").contains("mistake"));
        assert!(self.cluster.json("backup list").contains(&self.first_backup));
    }

    /// With right clocks, everything expires as before.
    fn finish(self) {
        let cluster = &self.cluster;
        self.producer.finish(&self.groups);
        cluster.ok("config set cluster log.retention.ms=1s thalweg.backup.keep.ms=1s thalweg.delete.grace.ms=1s --accept-data-loss");
        wait_until("the records expire", || is_empty(cluster, "kept"));
        wait_until("the trash is emptied", || {
            !cluster.ok("topic list --deleted").contains("mistake")
        });
        wait_until("old backups go", || cluster.json("backup list").len() == 1);
    }
}

/// The keys spread the records over all partitions. The server gives them their timestamps.
fn write(http: SocketAddr, topic: &str) {
    let records = (0..RECORDS).map(|key| serde_json::json!({"key": key, "value": "v"}));
    let json = serde_json::Value::from_iter(records).to_string();
    let (status, body) =
        post(http, &format!("/v1/topics/{topic}/records"), &json).expect("it answers");
    assert_eq!(status, 200, "{body}");
}

fn write_both(cluster: &Cluster) {
    ["kept", "tiered"].into_iter().for_each(|it| write(cluster.http(Party::Gateway(1)), it));
}

fn count(operator: &impl Operator, what: &str) -> usize {
    operator.ok(&format!("consume {what}")).lines().count()
}

/// A read fails if its records expire meanwhile.
fn is_empty(operator: &impl Operator, topic: &str) -> bool {
    let read = finish(&mut operator.command_of(&format!("consume {topic}")), b"");
    read.status.success() && read.stdout.is_empty()
}

fn doctor(operator: &impl Operator) -> String {
    String::from_utf8_lossy(&finish(&mut operator.command_of("doctor"), b"").stdout).into_owned()
}

#[test]
fn each_role_in_turn_gives_up_its_work_and_deletes_nothing() {
    let _alone = super::alone();
    let Some(mut stage) = Stage::new("clocks::roles") else { return };
    stage.each_role_jumps([TEN_YEARS, TEN_YEARS, -8 * DAY, TEN_YEARS]);
    stage.finish();
}

#[test]
#[ignore = "waits out several probations; part of make soak"]
fn jumps_of_any_size_starts_with_a_wrong_clock_and_a_jump_of_all_clocks_delete_nothing() {
    let _alone = super::alone();
    let Some(mut stage) = Stage::new("clocks::all") else { return };
    stage.each_role_jumps([-TEN_YEARS, -TEN_YEARS, TEN_YEARS, -TEN_YEARS]);
    stage.each_role_jumps([60, -60, 60, -60]);
    for party in [Party::Broker(2), Party::Controller(2), Party::Coordinator(2)] {
        stage.cluster.terminate(party);
        stage.faults[&party].set_clock(TEN_YEARS);
        stage.cluster.spawn(party);
        stage.cluster.wait_readiness(party, false, "the cluster's time");
        sleep(CHECKS);
        stage.faults[&party].set_clock(0);
        stage.cluster.wait_readiness(party, true, "");
        stage.assert_nothing_went();
    }

    stage.producer.through(3, &stage.groups, || {
        stage.faults.values().for_each(|it| it.set_clock(40 * DAY));
        write_both(&stage.cluster);
        sleep(2 * CHECKS);
    });
    assert!(stage.cluster.parties().into_iter().all(|party| stage.cluster.readiness(party).0));
    assert!(doctor(&stage.cluster).contains("all clocks have jumped ahead"));
    stage.written_count += RECORDS;
    stage.assert_nothing_went();
    stage.faults.values().for_each(|it| it.set_clock(0));
    stage.cluster.ok("backup now");
    stage.cluster.ok("backup now");
    stage.finish();
}

#[test]
fn a_single_node_serves_on_after_a_jump_and_waits_before_it_deletes() {
    let bucket = tempfile::tempdir().unwrap();
    let own = [
        ("coordinator.groups.offsets_retention_ms", "5000"),
        ("coordinator.groups.idle_max", "0"),
        ("bucket.url", bucket.path().to_str().unwrap()),
    ];
    let settings = [&SETTINGS[..], &own].concat();
    let Some(mut server) = Server::prepare("clocks::alone", &settings) else { return };
    let Some(faults) =
        MachineFaults::new("clocks::alone", |name, value| server.set_variable(name, value))
    else {
        return;
    };
    server.restart();
    ["old", "new", "mistake"]
        .into_iter()
        .for_each(|topic| drop(server.ok(&format!("topic create {topic}"))));
    write(server.http(), "old");
    server.ok("topic delete mistake");
    wait_until("the time is stored", || server.data_directory().join("metadata/time").exists());

    // The coordinator looks for expired offsets every five seconds from its first group on, and must do so soon after the jump.
    server.ok("group reset idle --topic old --to earliest");
    sleep(CHECKS);
    let committed = Instant::now();
    server.ok("group reset idle --topic old --to latest");
    faults.set_clock(365 * DAY);
    write(server.http(), "new");
    wait_until("the offsets expire", || !server.ok("group list").contains("idle"));
    assert!(committed.elapsed() >= Duration::from_secs(5), "the offsets have expired early");
    for is_restarted in [false, true] {
        if is_restarted {
            server.terminate();
            server.restart();
        }
        sleep(CHECKS);
        assert_eq!([count(&server, "old"), count(&server, "new")], [RECORDS; 2]);
        assert!(server.ok("topic list --deleted").contains("mistake"));
        assert!(doctor(&server).contains("all clocks have jumped ahead"));
    }
    server.ok("config set cluster thalweg.clock.jump.grace.ms=0");
    wait_until("the old records expire", || is_empty(&server, "old"));
    assert_eq!(count(&server, "new"), RECORDS);

    // What was stored meanwhile is from the future now.
    server.ok("topic delete old");
    server.ok("topic create tiered --config remote.storage.enable=true");
    write(server.http(), "tiered");
    server.ok("backup now");
    server.ok("group reset idle --topic new --to latest");
    faults.set_clock(0);
    server
        .ok("config set cluster log.retention.ms=1s thalweg.delete.grace.ms=1s --accept-data-loss");
    wait_until("the new records expire", || {
        is_empty(&server, "new") && is_empty(&server, "tiered")
    });
    server.ok("config set cluster thalweg.backup.keep.ms=1s thalweg.sweep.interval.ms=1s");
    server.ok("backup now");
    wait_until("the backups from the future go", || server.json("backup list").len() == 1);
    wait_until("the trash is emptied", || server.json("topic list --deleted").is_empty());
    wait_until("the offsets expire", || !server.ok("group list").contains("idle"));
}
