//! A leader that is alive but cannot do its job: default clients go on, operators are told why, and the broker returns by itself.

use std::fs;
use std::os::unix::fs::symlink;
use std::thread::sleep;
use std::time::Duration;

use thalweg_testkit::cluster::get;
use thalweg_testkit::failover::Trickle;
use thalweg_testkit::members::Member;
use thalweg_testkit::network::{Fault, Party};
use thalweg_testkit::{
    Client, Cluster, FileSystem, Library, Operator as _, Rate, Shape, SmallDisk, assert_in_time,
    finish, wait_until,
};

const PARTITIONS: usize = 3;
const SICK: Party = Party::Broker(1);

/// Each broker leads one partition of `orders`. A producer talks to the brokers, and a group reads through the gateway.
struct Stage {
    producer: Trickle,
    groups: [Vec<Member>; 1],
    session_timeout: Duration,
    cluster: Cluster,
    /// Of the broker that will be sick. It is unmounted last.
    disk: SmallDisk,
}

impl Stage {
    fn new(test: &str, controllers: usize, session_timeout: Duration) -> Option<Self> {
        let librdkafka = Client::find(Library::Librdkafka, test)?;
        let grpc = Client::find(Library::PythonGrpc, test)?;
        let disk = SmallDisk::mount(test, FileSystem::Ext4, 144 << 20)?;
        let shape = Shape::new(controllers, 3, 1)
            .with("broker.session_timeout_ms", &session_timeout.as_millis().to_string())
            .coordinators(1)
            .with("coordinator.groups.initial_rebalance_delay_ms", "0")
            .with("broker.offsets_topic_partitions", "1")
            .with("broker.journal.file_bytes", "4194304")
            .with("broker.journal.space_bytes_max", "16777216");
        let mut cluster = Cluster::prepare(test, &shape)?;
        fs::create_dir(disk.path().join("data")).expect("the disk is empty");
        symlink(disk.path().join("data"), cluster.data_directory(SICK)).expect("the name is free");
        cluster.start_all();
        cluster.ok("topic create orders --partitions 3");
        let groups = [vec![Member::join(&grpc, cluster.grpc(1), "orders", "group", "consumer")]];
        let producer =
            Trickle::start(&librdkafka, cluster.bootstrap(), "orders", Rate::for_program());
        Some(Self { producer, groups, session_timeout, cluster, disk })
    }

    /// The fault lasts while the clients go on.
    fn goes_on(&self, what: &str, seconds_max: u64, fault: impl FnOnce()) {
        let (waited, _) = self.producer.through(PARTITIONS, &self.groups, || {
            fault();
            // A broker may go on for a while before the fault bites.
            sleep(self.session_timeout);
        });
        println!("{what}: the producer waited {waited:.1?}");
        assert_in_time!(waited < Duration::from_secs(seconds_max), "{what}: {waited:?}");
    }

    fn names(&self, cause: &str) {
        let cluster = &self.cluster;
        cluster.wait_readiness(SICK, false, &format!("degraded: {cause}"));
        let id = cluster.id_of_broker(1);
        let doctor = finish(&mut cluster.command_of("doctor"), b"");
        let said = String::from_utf8_lossy(&doctor.stdout);
        assert!(said.contains(&format!("broker {id} is degraded: {cause}")), "{said}");
        let metric = format!("thalweg_broker_degraded{{cause=\"{cause}\"}} 1");
        wait_until("the metric names it", || cluster.metrics(SICK).contains(&metric));
        assert!(cluster.ok("cluster nodes").contains(cause));
        let page = || get(cluster.http(Party::Gateway(1)), "/").expect("the console answers");
        wait_until("the console names it", || page().contains(cause));
    }

    /// Then every broker leads its partition again.
    fn recovers(&self) {
        self.cluster.wait_readiness(SICK, true, "");
        (0..3).for_each(|partition| self.cluster.wait_in_sync("orders", partition, 3));
        self.cluster.ok("cluster elect");
    }

    fn cut(&self, one: Party, is_other: impl Fn(&Party) -> bool) {
        for other in self.cluster.parties().into_iter().filter(|it| *it != one && is_other(it)) {
            self.cluster.network().set_between(one, other, Fault::Hold);
        }
    }

    fn outlives_a_full_disk(&self, seconds_max: u64) {
        let filler = self.disk.path().join("filler");
        self.goes_on("a full disk", seconds_max, || self.disk.fill(&filler));
        self.names("disk full");
        fs::remove_file(filler).expect("it was written");
        self.recovers();
    }
}

#[test]
fn a_leader_with_a_full_disk_hands_over_and_returns() {
    let _alone = super::alone();
    let Some(stage) = Stage::new("degraded::full", 1, Duration::from_secs(3)) else {
        return;
    };
    // Unoptimised programs on a busy machine may miss the five seconds that `make soak` checks.
    stage.outlives_a_full_disk(20);
    stage.producer.finish(&stage.groups);
}

#[test]
#[ignore = "waits out the default timeouts; part of make soak"]
fn writing_goes_on_within_seconds_of_every_lasting_fault() {
    let _alone = super::alone();
    let Some(mut stage) = Stage::new("degraded::all", 3, Duration::from_secs(9)) else { return };
    stage.outlives_a_full_disk(5);

    let mut frozen = None;
    stage.goes_on("a hanging disk", 15, || frozen = Some(stage.disk.freeze()));
    stage.cluster.wait_readiness(SICK, false, "");
    drop(frozen);
    stage.recovers();

    let is_broker = |party: &Party| matches!(party, Party::Broker(_));
    stage.goes_on("a cut from the brokers", 15, || stage.cut(SICK, is_broker));
    stage.names("cut off");
    stage.cluster.network().heal();
    stage.recovers();

    let is_controller = |party: &Party| matches!(party, Party::Controller(_));
    stage.goes_on("a cut from the controllers", 15, || stage.cut(SICK, is_controller));
    stage.cluster.network().heal();
    stage.recovers();

    let active = Party::Controller(stage.cluster.wait_active_controller(None));
    stage.goes_on("an unreachable controller", 15, || stage.cut(active, |it| !is_controller(it)));
    stage.cluster.network().heal();
    stage.producer.finish(&stage.groups);
}
