//! A controller that is killed while its disk is slow starts again, although it has applied entries that its log never got (C9).

use std::thread::sleep;
use std::time::{Duration, Instant};

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Dice, MachineFaults, Operator as _, Shape, finish};

use crate::cluster::alone;
use crate::releases::unpack_program;

/// A start says this if it finds the state ahead of the log.
const AHEAD: &str = "the node ended after it had applied";

/// Kills within which the state must have been ahead once. The store writes at its own pace, so no single kill is sure to meet that.
const KILLS_TO_MEET: usize = 10;

struct Stage {
    cluster: Cluster,
    /// Of the controllers.
    faults: Vec<MachineFaults>,
    /// The topics whose creation was acknowledged.
    created: Vec<String>,
    asked_count: usize,
}

impl Stage {
    fn prepare(test: &str) -> Option<Self> {
        let shape = Shape::new(3, 1, 1).with("controller.snapshot_after_entries", "100");
        let mut cluster = Cluster::prepare(test, &shape)?;
        let faults_of = |it| {
            MachineFaults::new(test, |name, value| {
                cluster.set_variable(Party::Controller(it), name, value)
            })
        };
        let faults = (1..=3).map(faults_of).collect::<Option<_>>()?;
        Some(Self { cluster, faults, created: Vec::new(), asked_count: 0 })
    }

    /// Slows a controller's flushes, changes the metadata for `time`, and kills it.
    fn kill_while_slow(&mut self, controller: usize, flush_ms: i64, time: Duration) {
        self.faults[controller - 1].set_flushes(flush_ms, 0);
        let began = Instant::now();
        while began.elapsed() < time {
            self.asked_count += 1;
            let topic = format!("topic-{}", self.asked_count);
            let mut create =
                self.cluster.command_of(&format!("topic create {topic} --partitions 1"));
            if finish(&mut create, b"").status.success() {
                self.created.push(topic);
            }
            sleep(Duration::from_millis(200));
        }
        self.cluster.kill(Party::Controller(controller));
        self.faults[controller - 1].set_flushes(0, 0);
    }

    /// Says whether its state was ahead of its log.
    fn restart(&mut self, controller: usize) -> bool {
        self.cluster.restart(Party::Controller(controller));
        self.cluster.log(Party::Controller(controller)).contains(AHEAD)
    }

    /// Without one of the others, nothing is committed that `controller` does not have.
    fn expect_whole(&mut self, controller: usize) {
        let other = controller % 3 + 1;
        self.cluster.kill(Party::Controller(other));
        self.cluster.wait_active_controller(Some(other));
        self.cluster.ok("topic create last --partitions 1");
        let listed = self.cluster.ok("topic list");
        let is_listed = |topic: &&String| listed.split_whitespace().any(|word| word == *topic);
        let lost: Vec<_> = self.created.iter().filter(|topic| !is_listed(topic)).collect();
        assert!(lost.is_empty() && !self.created.is_empty(), "{lost:?} of {}", self.created.len());
    }
}

#[test]
#[ignore = "needs the program of an older release than the last; part of make soak"]
fn a_directory_that_release_0_5_0_left_ahead_of_its_log_starts() {
    let _alone = alone();
    let place = tempfile::tempdir().expect("a folder");
    let Some(old) = unpack_program("0.5.0", place.path()) else { return };
    for _ in 0..KILLS_TO_MEET {
        let Some(mut stage) = Stage::prepare("a state of 0.5.0 ahead of its log") else { return };
        let new = stage.cluster.bare_command(Party::Gateway(1)).get_program().to_owned();
        let parties = stage.cluster.parties();
        parties.iter().for_each(|it| stage.cluster.set_program(*it, old.clone()));
        stage.cluster.start_all();
        let active = stage.cluster.wait_active_controller(None);
        stage.kill_while_slow(active, 60_000, Duration::from_secs(2));
        for party in parties {
            if party != Party::Controller(active) {
                stage.cluster.kill(party);
            }
            stage.cluster.set_program(party, new.clone().into());
        }
        stage.cluster.start_all();
        if stage.cluster.log(Party::Controller(active)).contains(AHEAD) {
            return stage.expect_whole(active);
        }
    }
    panic!("no kill left the state ahead of the log");
}

#[test]
#[ignore = "takes several minutes; part of make soak"]
fn controllers_start_again_after_each_of_a_hundred_kills_with_slow_flushes() {
    let _alone = alone();
    let Some(mut stage) = Stage::prepare("a hundred kills of slow controllers") else { return };
    stage.cluster.start_all();
    let seed = std::env::var("THALWEG_CLUSTER_SEED").map_or(1, |it| it.parse().expect("a number"));
    let mut dice = Dice::new(seed);

    let (mut controller, mut ahead_count) = (1, 0);
    for _ in 0..100 {
        controller = 1 + dice.below(3) as usize;
        let (flush_ms, time_ms) = (500 + dice.below(2_500), 1_000 + dice.below(2_000));
        stage.kill_while_slow(controller, flush_ms as i64, Duration::from_millis(time_ms));
        ahead_count += usize::from(stage.restart(controller));
    }

    println!("seed {seed}: {ahead_count} of 100 kills left the state ahead of the log");
    assert!(
        ahead_count >= 100 / KILLS_TO_MEET,
        "seed {seed}: only {ahead_count} kills met the fault"
    );
    stage.expect_whole(controller);
}
