//! A leader that is alive but cannot do its job: default clients go on, operators are told why, and the broker returns by itself.

use std::fs;
use std::os::unix::fs::symlink;
use std::thread::sleep;
use std::time::{Duration, Instant};

use thalweg_testkit::cluster::get;
use thalweg_testkit::failover::Trickle;
use thalweg_testkit::members::Member;
use thalweg_testkit::network::{Fault, Party};
use thalweg_testkit::{
    Client, Cluster, FileSystem, Folder, Library, MachineFaults, Operator as _, Rate, Running,
    Shape, SmallDisk, assert_in_time, finish, kcat, wait_until,
};

const PARTITIONS: usize = 3;
const SICK: Party = Party::Broker(1);

/// Each broker leads one partition of `orders`. A producer talks to the brokers, and a group reads through the gateway.
struct Stage {
    producer: Trickle,
    groups: [Vec<Member>; 1],
    session_timeout: Duration,
    cluster: Cluster,
    /// Of the brokers, the sick one first.
    faults: Vec<MachineFaults>,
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
        let faults_of = |it| {
            MachineFaults::new(test, |name, value| {
                cluster.set_variable(Party::Broker(it), name, value)
            })
        };
        let faults = (1..=3).map(faults_of).collect::<Option<_>>()?;
        cluster.start_all();
        cluster.ok("topic create orders --partitions 3");
        let groups = [vec![Member::join(&grpc, cluster.grpc(1), "orders", "group", "consumer")]];
        let producer =
            Trickle::start(&librdkafka, cluster.bootstrap(), "orders", Rate::for_program());
        Some(Self { producer, groups, session_timeout, cluster, faults, disk })
    }

    /// The fault lasts while the clients go on. Only `make soak` bounds their wait.
    fn goes_on(&self, what: &str, seconds_max: Option<u64>, fault: impl FnOnce()) {
        let (waited, _) = self.producer.through(PARTITIONS, &self.groups, || {
            fault();
            // A broker may go on for a while before the fault bites.
            sleep(self.session_timeout);
        });
        println!("{what}: the producer waited {waited:.1?}");
        assert_in_time!(seconds_max.is_none_or(|max| waited.as_secs() < max), "{what}: {waited:?}");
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

    fn outlives_a_full_disk(&self, seconds_max: Option<u64>) {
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
    stage.outlives_a_full_disk(None);
    stage.producer.finish(&stage.groups);
}

#[test]
fn a_lower_retention_soon_frees_a_full_broker_that_leads_nothing() {
    let _alone = super::alone();
    let Some(stage) = Stage::new("degraded::retention", 1, Duration::from_secs(3)) else { return };
    let cluster = &stage.cluster;
    cluster.ok("topic create large --partitions 1 --config segment.bytes=2097152");
    let write = |count| {
        let lines = format!("{}\n", "x".repeat(500_000)).repeat(count);
        finish(&mut cluster.command_of("produce large"), lines.as_bytes()).expect_success();
    };
    write(24);
    let segment_count =
        || Folder::new(&cluster.data_directory(SICK), "large", 0).files(".log").len();
    wait_until("the segments are written", || segment_count() > 3);
    stage.disk.fill(&stage.disk.path().join("filler"));
    cluster.wait_readiness(SICK, false, "degraded: disk full");
    // The leader's log will start beyond the end of this follower's.
    write(2);
    cluster.ok("config set topic large retention.ms=1 --accept-data-loss");
    wait_until("its segments are deleted", || segment_count() <= 1);
}

#[test]
#[ignore = "waits out the default timeouts; part of make soak"]
fn writing_goes_on_within_seconds_of_every_lasting_fault() {
    let _alone = super::alone();
    let Some(mut stage) = Stage::new("degraded::all", 3, Duration::from_secs(9)) else { return };
    stage.outlives_a_full_disk(Some(5));

    // Its appends go through the page cache, which hangs too.
    stage.cluster.ok("topic create events --partitions 3 --config thalweg.durability=replicated");
    let librdkafka = Client::find(Library::Librdkafka, "degraded::all").expect("the stage has it");
    let beside =
        Trickle::start(&librdkafka, stage.cluster.bootstrap(), "events", Rate::for_program());
    beside.through(PARTITIONS, &[], || {});
    let mut frozen = None;
    stage.goes_on("a hanging disk", Some(15), || frozen = Some(stage.disk.freeze()));
    stage.names("disk hangs");
    beside.finish(&[]);
    drop(frozen);
    stage.recovers();

    let is_broker = |party: &Party| matches!(party, Party::Broker(_));
    stage.goes_on("a cut from the brokers", Some(15), || stage.cut(SICK, is_broker));
    stage.names("cut off");
    stage.cluster.network().heal();
    stage.recovers();

    let is_controller = |party: &Party| matches!(party, Party::Controller(_));
    stage.goes_on("a cut from the controllers", Some(15), || stage.cut(SICK, is_controller));
    stage.cluster.network().heal();
    stage.recovers();

    let active = Party::Controller(stage.cluster.wait_active_controller(None));
    stage.goes_on("an unreachable controller", Some(15), || {
        stage.cut(active, |it| !is_controller(it))
    });
    stage.cluster.network().heal();
    stage.producer.finish(&stage.groups);
}

#[test]
#[ignore = "waits out the default timeouts; part of make soak"]
fn writes_take_their_usual_time_again_however_one_disk_stalls() {
    let _alone = super::alone();
    let steady = [1_000, 3_000, 7_000, 20_000, i64::MAX].map(|ms| (ms, 0));
    for (ms, period_ms) in
        steady.into_iter().chain([(6_000, 7_000), (1_000, 3_000), (3_000, 10_000)])
    {
        let Some(stage) = Stage::new("degraded::stalls", 1, Duration::from_secs(9)) else { return };
        let mut began = Instant::now();
        stage.producer.through(PARTITIONS, &stage.groups, || {
            began = Instant::now();
            stage.faults[0].set_flushes(ms, period_ms);
            stage.cluster.wait_readiness(SICK, false, "degraded: disk");
        });
        let period = Duration::from_millis(period_ms.max(2_000).unsigned_abs());
        // The records that have queued up in the producer are late too.
        loop {
            let took = began.elapsed();
            assert_in_time!(took.as_secs() < 30, "{ms} ms in {period_ms}");
            let (waited, _) = stage.producer.through(PARTITIONS, &stage.groups, || sleep(period));
            if waited.as_millis() < 500 {
                println!(
                    "{ms} ms in {period_ms}: after {took:.1?}, the longest write takes {waited:.1?}"
                );
                break;
            }
        }
        stage.faults[0].set_flushes(0, 0);
        stage.producer.finish(&stage.groups);
    }
}

#[test]
#[ignore = "waits out the default timeouts; part of make soak"]
fn equally_slow_disks_move_no_leader() {
    let _alone = super::alone();
    let Some(stage) = Stage::new("degraded::equal", 1, Duration::from_secs(9)) else { return };
    let leaders =
        || [0, 1, 2].map(|it| stage.cluster.partition("orders", it)["leader"].as_i64().unwrap());
    let before = leaders();
    for (ms, period_ms) in [(1_000, 0), (7_000, 0), (6_000, 7_000), (0, 0)] {
        stage.faults.iter().for_each(|it| it.set_flushes(ms, period_ms));
        sleep(Duration::from_secs(30));
        assert_eq!(leaders(), before, "{ms} ms in {period_ms}");
    }
    stage.producer.finish(&stage.groups);
}

#[test]
#[ignore = "outlasts a consumer's default session; part of make soak"]
fn a_group_reads_on_soon_after_a_pause_of_all_servers() {
    let _alone = super::alone();
    let Some(cluster) = Cluster::start("degraded::pause", &Shape::new(1, 1, 1).coordinators(1))
    else {
        return;
    };
    let Some(mut kcat) = kcat(cluster.kafka(1), "degraded::pause") else { return };
    cluster.ok("topic create orders --partitions 1");
    let options =
        "-q -X auto.offset.reset=earliest -X auto.commit.interval.ms=100 -G paused orders";
    let _member = Running::start(kcat.args(options.split(' ')));
    let reads = |count: usize| {
        finish(&mut cluster.command_of("produce orders"), b"record").expect_success();
        let committed = || finish(&mut cluster.command_of("group offsets paused"), b"").stdout;
        wait_until("the group has read it", || {
            committed().ends_with(format!(",{count}\n").as_bytes())
        });
    };
    reads(1);
    cluster.parties().into_iter().for_each(|party| cluster.pause(party));
    sleep(Duration::from_secs(50));
    cluster.parties().into_iter().for_each(|party| cluster.resume(party));
    let resumed = Instant::now();
    reads(2);
    println!("the group read on after {:.1?}", resumed.elapsed());
    assert_in_time!(resumed.elapsed().as_secs() < 15, "{:?}", resumed.elapsed());
}
