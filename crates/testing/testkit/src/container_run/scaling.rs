//! Compose's own `--scale` is all that it takes to add and remove brokers, under the load of `thalweg cluster test` and skewed topics.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::compose::CLI;
use crate::assert_in_time;
use crate::containers::Checkout;
use crate::scaling::{Moves, Spread, Traffic, seed};
use crate::wait::wait_repeatable;

const PROJECT: &str = "thalweg-test-scaling";
const BYTES_PER_SECOND: u64 = 400_000;

/// In multiples of the new brokers' share.
const COPIED_MAX: f64 = 1.3;

/// Far less than a broker's wait for its turn.
const STOP_TIME_MAX: Duration = Duration::from_secs(90);

struct Trial {
    clone: Checkout,
    grpc: SocketAddr,
}

/// # Panics
/// When a write fails, a record is lost, the load stays uneven, or replicas move without a reason.
pub fn scaling(image: &str) {
    let clone = Checkout::new(PROJECT, image);
    let ports = Checkout::other_ports();
    ports.iter().for_each(|(name, port)| clone.choose(name, port));
    let grpc = format!("127.0.0.1:{}", ports[1].1).parse().expect("an address");
    let trial = Trial { clone, grpc };
    trial.scale(3);
    trial
        .clone
        .run(&format!("{CLI} topic create kept --partitions 20; seq 2000 | {CLI} produce kept"));

    trial.grow_and_shrink_under_load();
    trial.stop_moves_nothing("down", 3);
    trial.scale(6);
    Spread::wait_at_rest(grpc, 6);
    for command in ["restart", "stop", "down"] {
        trial.stop_moves_nothing(command, 6);
    }
    trial.start_too_few();
    trial.stop_right_after_shrinking();
    trial.clone.run("docker compose run --rm test");
}

impl Trial {
    fn scale(&self, count: usize) {
        self.timed(&format!("docker compose up --detach --wait --scale broker={count}"));
    }

    fn timed(&self, command: &str) -> Duration {
        let begun = Instant::now();
        self.clone.run(command);
        eprintln!("{command}: {:.1?}", begun.elapsed());
        begun.elapsed()
    }

    fn grow_and_shrink_under_load(&self) {
        let Self { clone, grpc } = self;
        let traffic = Traffic::skewed(*grpc, seed(), BYTES_PER_SECOND);
        let test = format!("{PROJECT}-load");
        clone.run(&format!(
            "docker compose run --detach -T --name {test} test --for 30m --output json"
        ));
        wait_repeatable("the load has begun", || {
            clone.run(&format!("docker logs {test} 2>&1")).contains("the load has begun")
        });

        let (moves, begun) = (Moves::watch(*grpc), Instant::now());
        self.scale(6);
        wait_repeatable("a replica moves", || !moves.added().is_empty());
        let first = begun.elapsed();
        assert_in_time!(first < Duration::from_mins(1), "the first move began after {first:?}");
        let spread = Spread::wait_even(*grpc, 6);
        let copied = moves.copied_part() / 0.5;
        eprintln!("first move after {first:.0?}, even after {:.0?}: {spread}", begun.elapsed());
        eprintln!("copied {copied:.2} of the new brokers' share");
        assert!(copied <= COPIED_MAX);

        let begun = Instant::now();
        self.scale(3);
        let spread = Spread::wait_even(*grpc, 3);
        eprintln!("three brokers are even after {:.0?}: {spread}", begun.elapsed());

        let report = clone.run(&format!(
            "{{ docker kill --signal INT {test}; docker wait {test}; }} >&2
             docker logs {test}; docker rm {test} >&2"
        ));
        let report: Value = serde_json::from_str(&report).expect("the report is JSON");
        eprintln!("the checked load: {}", report["load"]);
        assert!(report["passed"] == true && report["load"]["failed"] == 0, "{report}");
        traffic.stop();
    }

    fn stop_moves_nothing(&self, command: &str, count: usize) {
        Spread::wait_at_rest(self.grpc, count);
        let moves = Moves::watch(self.grpc);
        let took = self.timed(&format!("docker compose {command}"));
        assert_in_time!(took < STOP_TIME_MAX, "`{command}` took {took:?}");
        self.scale(count);
        Spread::wait_at_rest(self.grpc, count);
        assert_eq!(moves.added(), [], "`{command}` has moved replicas");
        self.assert_records_are_kept();
    }

    /// Compose forgets `--scale`, so a plain `up` starts three of the six, whose stand-ins hand over the rest.
    fn start_too_few(&self) {
        self.clone.run("docker compose down; docker compose up --detach --wait");
        self.assert_records_are_kept();
        self.clone.run("docker compose run --rm test");
        Spread::wait_at_rest(self.grpc, 3);
        self.scale(6);
        Spread::wait_at_rest(self.grpc, 6);
        self.assert_records_are_kept();
    }

    /// The removed brokers still have replicas assigned then, so the directories differ only in which are up to date.
    fn stop_right_after_shrinking(&self) {
        self.scale(3);
        self.clone.run("docker compose down; docker compose up --detach --wait");
        self.assert_records_are_kept();
        Spread::wait_at_rest(self.grpc, 3);
    }

    fn assert_records_are_kept(&self) {
        self.clone.run(&format!("{CLI} consume kept | sort -n | cmp - <(seq 2000)"));
    }
}
