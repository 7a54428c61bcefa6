//! Fewer brokers start on a shared disk than have stopped, as after Compose's `--scale`, `down` and `up`.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use tempfile::TempDir;
use thalweg_testkit::network::Party::{self, Broker};
use thalweg_testkit::{Cluster, Operator as _, Shape, assert_in_time, finish, wait_until};

use super::alone;

const DELAY: Duration = Duration::from_millis(300);

/// At first, broker N has the directory and the node id N, and the only replica of a partition of `solo`.
struct Scene {
    cluster: Cluster,
    disk: TempDir,
    count: usize,
    written: Vec<String>,
}

impl Scene {
    fn start(count: usize, replication_factor: usize) -> Option<Self> {
        let disk = tempfile::tempdir().expect("a directory");
        let shape = Shape::new(1, count, 1)
            .coordinators(1)
            .with("broker.data_dir", disk.path().join("broker-{n}").to_str().expect("UTF-8"))
            .with("broker.stand_in_after_ms", &DELAY.as_millis().to_string())
            .with("broker.turn_wait_ms", "60000");
        let mut cluster = Cluster::prepare("stand-ins", &shape)?;
        cluster.start_together(&[Party::Controller(1)]);
        (1..=count).for_each(|number| cluster.start_together(&[Broker(number)]));
        cluster.start_together(&[Party::Gateway(1), Party::Coordinator(1)]);
        for (topic, factor) in [("solo", 1), ("wide", replication_factor)] {
            let options = format!("--partitions {count} --replication-factor {factor}");
            cluster.ok(&format!("topic create {topic} {options}"));
        }
        let mut scene = Self { cluster, disk, count, written: Vec::new() };
        scene.write_when_ready();
        Some(scene)
    }

    /// Stops these brokers together, as Compose does.
    fn down(&mut self, brokers: &[usize]) {
        brokers.iter().for_each(|number| self.cluster.interrupt(Broker(*number)));
        brokers.iter().for_each(|it| assert!(self.cluster.wait_end(Broker(*it)).success()));
    }

    fn write_when_ready(&mut self) {
        self.cluster.ok("cluster wait");
        for partition in 0..self.count {
            let value = format!("{:03}", self.written.len());
            for topic in ["solo", "wide"] {
                let produce = format!("produce {topic} --partition {partition}");
                finish(&mut self.cluster.command_of(&produce), value.as_bytes()).expect_success();
            }
            self.written.push(value);
        }
    }

    fn assert_nothing_is_lost(&self) {
        for topic in ["solo", "wide"] {
            let read = self.cluster.ok(&format!("consume {topic} --from earliest"));
            let mut read: Vec<_> = read.lines().collect();
            read.sort_unstable();
            assert_eq!(read, self.written, "{topic}");
        }
    }

    fn states(&self) -> Vec<String> {
        let nodes = self.cluster.json("cluster nodes");
        let brokers = nodes.iter().filter(|node| node["role"] == "broker");
        brokers.map(|node| node["state"].as_str().expect("a word").to_owned()).collect()
    }

    fn logs(&self, number: usize) -> PathBuf {
        self.disk.path().join(format!("broker-{number}/logs"))
    }
}

#[test]
fn starting_with_fewer_brokers_scales_down_but_a_killed_broker_stays_dead() {
    let _alone = alone();
    let Some(mut scene) = Scene::start(4, 2) else { return };
    scene.down(&[1, 2, 3, 4]);

    scene.cluster.start_together(&[Broker(1), Broker(2)]);

    scene.write_when_ready();
    wait_until("the stand-ins are gone", || scene.states() == ["live", "live"]);
    wait_until("their logs are deleted", || {
        (1..=4).filter(|it| scene.logs(*it).exists()).count() == 2
    });
    scene.write_when_ready();
    scene.assert_nothing_is_lost();
    for party in scene.cluster.parties() {
        let log = scene.cluster.whole_log(party);
        assert!(!log.contains(" ERROR "), "{party}:\n{log}");
        // A starved node is right to warn of a slow disk or a late heartbeat.
        assert_in_time!(!log.contains(" WARN "), "{party}:\n{log}");
    }

    scene.cluster.kill(Broker(2));
    std::thread::sleep(DELAY * 5);
    assert!(scene.states().contains(&"gone".to_owned()), "{:?}", scene.states());
}

#[test]
fn stand_ins_serve_while_brokers_are_too_few_and_yield_to_those_that_start() {
    let _alone = alone();
    let Some(mut scene) = Scene::start(3, 3) else { return };
    scene.down(&[1, 2, 3]);

    scene.cluster.start_together(&[Broker(1)]);

    scene.write_when_ready();
    wait_until("the log says how many brokers to start", || {
        scene.cluster.whole_log(Broker(1)).contains("start 2 more brokers")
    });
    scene.cluster.start_together(&[Broker(2)]);
    scene.write_when_ready();

    // The last stand-in dies with the broker that runs it, and only that broker stays down.
    scene.cluster.kill(Broker(1));
    wait_until("broker 2 runs the stand-in", || {
        scene.cluster.whole_log(Broker(2)).contains("stand-in started")
            && scene.states() == ["gone", "live", "live"]
    });
    scene.cluster.start_together(&[Broker(1), Broker(3)]);
    scene.write_when_ready();
    assert_eq!(scene.states(), ["live"; 3]);
    assert!(!scene.logs(4).exists());
    scene.assert_nothing_is_lost();
}

#[test]
#[ignore = "waits for the brokers' look at the missing ones; part of make soak"]
fn the_advice_on_how_many_brokers_to_run_counts_no_stand_in() {
    let _alone = alone();
    let Some(mut scene) = Scene::start(3, 3) else { return };
    scene.down(&[1, 2, 3]);
    scene.cluster.start_together(&[Broker(1), Broker(2)]);
    scene.write_when_ready();

    scene.cluster.kill(Broker(1));

    wait_until("the log counts the one process that was started", || {
        scene.cluster.whole_log(Broker(2)).contains("run 2 brokers instead of 1")
    });
}

#[test]
#[ignore = "waits for turns to stop; part of make soak"]
fn a_broker_that_starts_late_cancels_the_decommission_and_restarts_keep_the_stand_in() {
    let _alone = alone();
    let Some(mut scene) = Scene::start(3, 2) else { return };
    // Nothing can be copied, so the stand-in stays half way.
    let large = "x".repeat(500_000) + "\n";
    for partition in 0..3 {
        scene.cluster.ok(&format!("topic create large-{partition} --replication-factor 1"));
        let mut produce = scene.cluster.command_of(&format!("produce large-{partition}"));
        finish(&mut produce, large.repeat(8).as_bytes()).expect_success();
    }
    scene.cluster.ok("config set cluster leader.replication.throttled.rate=1000");
    scene.down(&[1, 2, 3]);
    scene.cluster.start_together(&[Broker(1), Broker(2)]);
    wait_until("the stand-in is leaving", || scene.states().iter().any(|it| it == "cordoned"));

    for number in [1, 2] {
        assert!(scene.cluster.terminate(Broker(number)).success());
        scene.cluster.restart(Broker(number));
        scene.write_when_ready();
    }
    scene.cluster.start_together(&[Broker(3)]);

    wait_until("the cordon is lifted", || scene.states() == ["live"; 3]);
    assert!(!scene.logs(4).exists());
    scene.write_when_ready();
    scene.assert_nothing_is_lost();
}

#[test]
#[ignore = "waits for two sweeps; part of make soak"]
fn logs_are_kept_if_they_may_have_the_only_copy_or_are_of_another_cluster() {
    let _alone = alone();
    let Some(mut scene) = Scene::start(4, 2) else { return };
    assert!(scene.cluster.terminate(Broker(4)).success());
    scene.cluster.ok("cluster decommission 4");
    wait_until("the records of broker 4 are given up", || {
        let elect = "cluster elect --unclean --accept-data-loss --all";
        finish(&mut scene.cluster.command_of(elect), b"");
        let nodes = scene.cluster.json("cluster nodes");
        nodes.iter().any(|node| node["node_id"] == 4 && node["replicas"] == 0)
    });
    scene.cluster.ok("cluster unregister-broker 4");
    // This copy is redundant in all but its cluster.
    scene.cluster.ok("cluster decommission 3 --wait --keep-running");
    assert!(scene.cluster.terminate(Broker(3)).success());
    let foreign = scene.disk.path().join("broker-9");
    let mut copy = std::process::Command::new("cp");
    finish(copy.arg("-r").arg(scene.disk.path().join("broker-3")).arg(&foreign), b"")
        .expect_success();
    let meta = fs::read_to_string(scene.logs(9).join("storage.meta")).unwrap();
    let own = meta.lines().find_map(|line| line.strip_prefix("cluster.id=")).unwrap();
    fs::write(scene.logs(9).join("storage.meta"), meta.replace(own, "QJ_2hm8BSo-FiNKfwCk5tw"))
        .unwrap();

    scene.cluster.ok("cluster unregister-broker 3");

    wait_until("the emptied broker's logs are deleted", || !scene.logs(3).exists());
    std::thread::sleep(Duration::from_secs(6));
    assert!(scene.logs(4).exists() && scene.logs(9).exists());
}
