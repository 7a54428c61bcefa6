//! A broker's whole life: its disk dies or is slow, it is replaced, it returns late, and the cluster remembers where records were left.

use std::fs;
use std::path::Path;

use serde_json::Value;
use thalweg_testkit::network::Party::{self, Broker};
use thalweg_testkit::{Cluster, Operator as _, Shape, finish, wait_until};

use super::alone;

const SECRET: &str = "the-secret-of-alice";
const CONTROLLER: Party = Party::Controller(1);

fn shape() -> Shape {
    let shape = Shape::new(1, 4, 1).short_sessions().returning_leaders();
    shape.with("controller.balance.repair_delay_ms", "1500")
}

/// Makes a topic that stays on these brokers until one of them is lost.
fn create_on(cluster: &Cluster, topic: &str, brokers: [usize; 3]) {
    cluster.ok(&format!("topic create {topic} --partitions 1 --config thalweg.balance=false"));
    let ids = brokers.map(|it| cluster.id_of_broker(it).to_string()).join(",");
    cluster.ok(&format!("cluster reassign {topic}:0={ids} --wait"));
}

fn write(cluster: &Cluster, topic: &str, lines: &str) {
    finish(&mut cluster.command(&["produce", topic]), lines.as_bytes()).expect_success();
}

fn is_repaired(cluster: &Cluster, topic: &str, lost: i64) -> bool {
    let partition = cluster.partition(topic, 0);
    let ids = |name: &str| partition[name].as_array().expect("a list").clone();
    !ids("replicas").contains(&lost.into()) && ids("in_sync_replicas").len() == 3
}

fn state_of(cluster: &Cluster, id: i64) -> Option<Value> {
    cluster
        .json("cluster nodes")
        .into_iter()
        .find(|it| it["node_id"] == id)
        .map(|it| it["state"].clone())
}

fn is_departed(cluster: &Cluster, id: i64) -> bool {
    let said = finish(&mut cluster.command_of("cluster nodes"), b"").stderr;
    said.lines().any(|it| it.contains(&format!("broker {id} (")) && it.contains("has departed"))
}

fn holds_secret(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(mut entries) => entries.any(|it| holds_secret(&it.expect("an entry").path())),
        Err(_) => {
            let bytes = fs::read(path).unwrap_or_default();
            bytes.split(|it| *it == 0).any(|it| String::from_utf8_lossy(it).contains(SECRET))
        }
    }
}

#[test]
fn a_broker_with_a_dead_disk_is_replaced_and_remembered_until_the_disk_is_gone() {
    let _alone = alone();
    let Some(mut cluster) = Cluster::start("a dead disk", &shape()) else { return };
    let dead = cluster.id_of_broker(4);
    create_on(&cluster, "t", [1, 2, 4]);

    let directory = cluster.data_directory(Broker(4));
    fs::rename(directory.join("logs"), directory.join("dead")).expect("it is there");

    wait_until("its replica is replaced", || {
        write(&cluster, "t", "record\n");
        is_repaired(&cluster, "t", dead)
    });
    assert_eq!(state_of(&cluster, dead), Some("disk dead".into()));
    let started =
        cluster.metric(CONTROLLER, "thalweg_balancer_moves_started_total{reason=\"broker lost\"}");
    assert!(started >= 1.0, "{}", cluster.metrics(CONTROLLER));

    let remedy = format!("cluster unregister-broker {dead} --disk-gone");
    let refuse_to_erase = |cluster: &Cluster| {
        let refused = finish(&mut cluster.command_of("erase --accept-data-loss"), b"");
        let said = format!("{}{}", String::from_utf8_lossy(&refused.stdout), refused.stderr);
        assert!(!refused.status.success() && said.contains(&remedy), "{said}");
    };
    refuse_to_erase(&cluster);
    cluster.terminate(Broker(4));
    wait_until("it has departed", || is_departed(&cluster, dead));
    refuse_to_erase(&cluster);
    cluster.ok(&remedy);
    assert!(!is_departed(&cluster, dead));
    cluster.ok("erase --accept-data-loss");
}

#[test]
fn a_broker_that_returns_after_its_replacement_joins_again_and_leaves_no_record_when_it_is_removed()
{
    let _alone = alone();
    let shape = shape()
        .with("broker.journal.file_bytes", "4194304")
        .with("broker.journal.space_bytes_max", "16777216");
    let Some(mut cluster) = Cluster::start("a late broker", &shape) else { return };
    let (late, process) = (cluster.id_of_broker(4), cluster.process_id(Broker(4)));
    create_on(&cluster, "t", [1, 2, 4]);

    cluster.pause(Broker(4));
    wait_until("it has departed", || is_departed(&cluster, late));
    assert!(is_repaired(&cluster, "t", late));
    cluster.resume(Broker(4));

    wait_until("it is back", || state_of(&cluster, late) == Some("live".into()));
    assert!(!is_departed(&cluster, late) && cluster.process_id(Broker(4)) == process);
    create_on(&cluster, "later", [4, 1, 2]);
    write(&cluster, "later", SECRET);
    assert!(holds_secret(&cluster.data_directory(Broker(4))));

    // If it saw the moves only after its new start, it has a stray. That goes with an erasure.
    cluster.ok("erase --accept-data-loss");
    cluster.ok(&format!("cluster decommission {late} --wait"));
    assert!(cluster.wait_end(Broker(4)).success());
    assert!(!is_departed(&cluster, late) && !holds_secret(&cluster.data_directory(Broker(4))));
    assert_eq!(cluster.ok("consume later --from earliest").trim_end(), SECRET);
}

#[test]
#[ignore = "waits for a sweep of the shared disk; part of make soak"]
fn a_broker_that_is_lost_on_a_shared_disk_is_forgotten_once_its_files_are_deleted() {
    let (_alone, disk) = (alone(), tempfile::tempdir().expect("a folder"));
    let pattern = disk.path().join("broker-{n}");
    let shape = shape().with("broker.data_dir", pattern.to_str().expect("UTF-8"));
    let Some(mut cluster) = Cluster::prepare("a lost broker on a shared disk", &shape) else {
        return;
    };
    // One by one, so that broker N has the id N.
    for party in [CONTROLLER, Broker(1), Broker(2), Broker(3), Broker(4), Party::Gateway(1)] {
        cluster.start_together(&[party]);
    }
    let lost = 4;
    cluster.ok("topic create t --partitions 1 --config thalweg.balance=false");
    cluster.ok("cluster reassign t:0=1,2,4 --wait");
    write(&cluster, "t", "record\n");

    cluster.kill(Broker(4));

    wait_until("it is forgotten", || cluster.log(CONTROLLER).contains("disk_gone=true"));
    let dirs =
        fs::read_dir(disk.path()).expect("it is there").map(|it| it.expect("an entry").path());
    assert_eq!(dirs.filter(|it| it.join("logs").exists()).count(), 3);
    assert!(is_repaired(&cluster, "t", lost) && !is_departed(&cluster, lost));
}

#[test]
#[ignore = "scales six brokers down twice; part of make soak"]
fn after_a_scaling_from_six_to_three_erase_names_the_directories_or_leaves_the_value_in_no_file() {
    let _alone = alone();
    for is_killed in [true, false] {
        let disk = tempfile::tempdir().expect("a folder");
        let shape = Shape::new(1, 6, 1)
            .short_sessions()
            .with("broker.data_dir", disk.path().join("broker-{n}").to_str().expect("UTF-8"))
            .with("broker.journal.file_bytes", "4194304")
            .with("broker.journal.space_bytes_max", "16777216");
        let Some(mut cluster) = Cluster::prepare("erase after a scaling", &shape) else { return };
        let parties = [CONTROLLER].into_iter().chain((1..=6).map(Broker));
        parties.chain([Party::Gateway(1)]).for_each(|party| cluster.start_together(&[party]));
        // Each partition keeps enough replicas to be written after the scaling.
        cluster.ok("topic create t --partitions 3 --config cleanup.policy=compact");
        cluster.ok("cluster reassign t:0=1,2,4 t:1=2,3,5 t:2=3,1,6 --wait");
        for partition in 0..3 {
            let mut produce = cluster.command_of(&format!("produce t -p {partition} -k alice"));
            finish(&mut produce, SECRET.as_bytes()).expect_success();
        }
        let holders = || {
            let all = (1..=6).map(|number| disk.path().join(format!("broker-{number}")));
            Vec::from_iter(all.filter(|it| holds_secret(it)))
        };
        assert_eq!(holders().len(), 6);
        // Returns whether it has succeeded. A directory that still has the value afterwards had it all along.
        let erase = |cluster: &Cluster, keys: &str| {
            let line = format!("erase --topic t {keys} --accept-data-loss --timeout 1m");
            let finished = finish(&mut cluster.command_of(&line), b"");
            let said = format!("{}{}", String::from_utf8_lossy(&finished.stdout), finished.stderr);
            for directory in holders() {
                let is_named = said.contains(&format!("the directory {}:", directory.display()));
                assert!(!finished.status.success() && is_named, "{directory:?}: {said}");
            }
            finished.status.success()
        };

        if is_killed {
            (4..=6).for_each(|number| cluster.kill(Broker(number)));
            wait_until("they are gone", || {
                (4..=6).all(|id| state_of(&cluster, id) == Some("gone".into()))
            });
            assert!(!erase(&cluster, "--record-key alice"));
            assert_eq!(holders().len(), 3);
            cluster.ok("cluster decommission 4 5 6 --wait");
            wait_until("the erasure succeeds", || erase(&cluster, ""));
        } else {
            cluster.ok("cluster decommission 4 5 6 --wait");
            (4..=6).for_each(|number| assert!(cluster.wait_end(Broker(number)).success()));
            assert!(erase(&cluster, "--record-key alice"));
        }
        assert!(!holds_secret(disk.path()));
    }
}

#[test]
#[ignore = "measures time on throttled disks; part of make soak"]
#[cfg(target_os = "linux")]
fn on_slow_disks_a_repair_takes_at_most_twice_the_time_of_its_bytes() {
    use std::time::{Duration, Instant};

    use thalweg_testkit::{FileSystem, SmallDisk, Throttle, assert_in_time};

    const BYTES_PER_SECOND: u32 = 8_000_000;
    const RECORD_BYTES: u32 = 100_000;
    const RECORDS: u32 = 800;

    let (_alone, test) = (alone(), "a repair on slow disks");
    let disks = (1..=4).map(|_| SmallDisk::mount(test, FileSystem::Ext4, 2 << 30));
    let Some(disks) = disks.collect::<Option<Vec<_>>>() else { return };
    let throttle = Throttle::new().expect("root may make a control group");
    // With the default session timeout, on which the judging of disks depends.
    let shape = shape().direct().with("broker.session_timeout_ms", "9000");
    let shape = shape.with("broker.journal.space_bytes_max", "536870912");
    let Some(mut cluster) = Cluster::prepare(test, &shape) else { return };
    for (broker, disk) in (1..).map(Broker).zip(&disks) {
        fs::create_dir(disk.path().join("data")).expect("the disk is empty");
        std::os::unix::fs::symlink(disk.path().join("data"), cluster.data_directory(broker))
            .expect("the name is free");
    }
    cluster.start_all();
    let lines = format!("{}\n", "x".repeat(RECORD_BYTES as usize)).repeat(RECORDS as usize);
    for (topic, brokers) in [("a", [1, 2, 3]), ("b", [2, 1, 3])] {
        create_on(&cluster, topic, brokers);
        cluster.ok(&format!("config set topic {topic} compression.type=uncompressed"));
        write(&cluster, topic, &lines);
    }
    create_on(&cluster, "live", [4, 1, 2]);
    // The brokers write their segments before the disks become slow.
    std::thread::sleep(Duration::from_secs(5));
    for (broker, disk) in (1..).map(Broker).zip(&disks) {
        let limited = throttle.limit(cluster.process_id(broker), disk, BYTES_PER_SECOND.into());
        limited.expect("the kernel can limit disks");
    }

    let lost = cluster.id_of_broker(3);
    cluster.kill(Broker(3));
    let (began, mut slowest) = (Instant::now(), Duration::ZERO);
    let needed = Duration::from_secs(1) * (2 * RECORDS * RECORD_BYTES / BYTES_PER_SECOND);
    while !["a", "b"].iter().all(|it| is_repaired(&cluster, it, lost))
        && began.elapsed() < 5 * needed
    {
        let asked = Instant::now();
        write(&cluster, "live", "record\n");
        slowest = slowest.max(asked.elapsed());
    }

    let (took, log) = (began.elapsed(), cluster.log(CONTROLLER));
    println!(
        "the bytes need {needed:?}, the repair took {took:.1?}, a live write at most {slowest:.1?}"
    );
    assert!(!log.contains("degraded") && !log.contains("cancelled"), "{log}");
    assert!(took >= needed / 10 * 9, "the disks were not slow: {took:?}");
    assert_in_time!(took <= 2 * needed && slowest < Duration::from_secs(2), "{took:?} {slowest:?}");
}
