//! An operator types a seeded sequence of commands. After each, "ready" was true, no record is missing, and all replicas get in sync.

use serde_json::Value;

use super::compose::CLI;
use crate::Dice;
use crate::containers::Checkout;
use crate::wait_until;

const PARTITIONS: u32 = 6;

/// With their replication factors. A partition with one replica is offline as soon as its broker is missing.
const TOPICS: [(&str, u32); 2] = [("orders", 3), ("solo", 1)];

/// Commands that return when the cluster is ready. The last one is for after a command that has only started the containers.
const STARTS: [&str; 3] = [
    "docker compose up --detach --wait",
    "make up",
    "docker compose up --detach; docker compose run --rm cli cluster wait",
];

/// A broker that Compose has removed stays registered until its replicas are replaced.
const UNTIL_NONE_IS_GONE: &str =
    "while scripts/thalweg cluster nodes | grep 'broker  *gone'; do sleep 2; done";

/// # Panics
/// When a command fails, or one of the three promises is broken.
pub fn sequences(image: &str, seed: u64, steps: u64) {
    eprintln!(
        "to repeat: THALWEG_CLUSTER_SEED={seed} THALWEG_COMPOSE_STEPS={steps} scripts/dev/test-containers sequences"
    );
    let clone = Checkout::new("thalweg-test-sequences", image);
    let ports = Checkout::other_ports();
    ports.iter().for_each(|(name, port)| clone.choose(name, port));
    clone.run(STARTS[0]);
    for (topic, replication_factor) in TOPICS {
        let options =
            format!("--partitions {PARTITIONS} --replication-factor {replication_factor}");
        clone.run(&format!("{CLI} topic create {topic} {options}"));
    }

    let mut records = Records { clone: &clone, http_port: &ports[2].1, written: Vec::new() };
    let (mut dice, mut brokers) = (Dice::new(seed), 3);
    for step in 0..steps {
        match dice.below(13) {
            11 => start_fewer(&mut records, &mut dice, brokers, step),
            12 => pause_a_broker(&mut records, &mut dice, brokers, step),
            kind => type_in(&clone, step, &choose(kind, &mut dice, &mut brokers)),
        }
        records.write_to_every_partition();
        assert_eq!(broker_states(&clone), vec!["live"; brokers]);
        records.assert_all_are_kept();
        wait_until("all replicas are in sync", || {
            json(&clone, "cluster status")["under_replicated"] == 0
        });
    }
    clone.run("docker compose run --rm test");
}

/// Compose forgets `--scale`, so the plain start has `brokers` again.
fn start_fewer(records: &mut Records<'_>, dice: &mut Dice, brokers: usize, step: u64) {
    let (clone, more) = (records.clone, brokers + pick(dice, &[1, 3]));
    let grow = format!("{} --scale broker={more}; {CLI} cluster rebalance --execute", STARTS[0]);
    type_in(clone, step, &format!("{grow}; docker compose down; {}", pick(dice, &STARTS)));
    records.write_to_every_partition();
    wait_until("the stand-ins have left", || broker_states(clone).len() == brokers);
}

/// A check may fail meanwhile, but one that passes must be right.
fn pause_a_broker(records: &mut Records<'_>, dice: &mut Dice, brokers: usize, step: u64) {
    let clone = records.clone;
    let paused = clone.run(&format!("echo {}", any_broker(dice, brokers)));
    type_in(clone, step, &format!("docker pause {paused}"));
    let wait = format!("{CLI} cluster wait --timeout 5s");
    for check in [STARTS[0], &wait, "docker compose run --rm test --timeout 5s"] {
        if clone.try_in(clone.path(), check).status.success() {
            records.write_to_every_partition();
        }
    }
    type_in(clone, step, &format!("docker unpause {paused}"));
    // Compose gives up at once on a container whose last checks have failed.
    wait_until("all containers are healthy", || {
        clone.try_in(clone.path(), STARTS[0]).status.success()
    });
}

fn type_in(clone: &Checkout, step: u64, typed: &str) {
    eprintln!("{step}: {typed}");
    clone.run(typed);
}

/// The records of every topic in [`TOPICS`].
struct Records<'a> {
    clone: &'a Checkout,
    http_port: &'a str,
    written: Vec<String>,
}

impl Records<'_> {
    /// No write is tried twice.
    fn write_to_every_partition(&mut self) {
        for partition in 0..PARTITIONS {
            let value = format!("{:06}", self.written.len());
            for (topic, _) in TOPICS {
                let url = format!("http://127.0.0.1:{}/v1/topics/{topic}/records", self.http_port);
                self.clone.run(&format!(
                    "curl -sS --fail-with-body '{url}?partition={partition}' -d {value}"
                ));
            }
            self.written.push(value);
        }
    }

    fn assert_all_are_kept(&self) {
        for (topic, _) in TOPICS {
            let read = self.clone.run(&format!("{CLI} consume {topic} --from earliest"));
            let mut read: Vec<_> = read.lines().collect();
            read.sort_unstable();
            assert_eq!(read, self.written, "{topic}");
        }
    }
}

fn broker_states(clone: &Checkout) -> Vec<String> {
    let nodes = json(clone, "cluster nodes");
    let brokers = nodes.as_array().expect("a list").iter().filter(|node| node["role"] == "broker");
    brokers.map(|node| node["state"].as_str().unwrap_or_default().to_owned()).collect()
}

/// A word for the shell that names one of the brokers' containers.
fn any_broker(dice: &mut Dice, brokers: usize) -> String {
    let place = 1 + dice.below(brokers as u64);
    format!("\"$(docker compose ps --quiet broker | sed -n {place}p)\"")
}

/// The next line to type. `brokers` is how many there are afterwards.
fn choose(kind: u64, dice: &mut Dice, brokers: &mut usize) -> String {
    let start = pick(dice, &STARTS);
    let kill_one = format!("docker kill {}", any_broker(dice, *brokers));
    match kind {
        0 => start.to_owned(),
        1 | 2 => format!("{}; {start}", pick(dice, &["docker compose down", "make down"])),
        3 => format!("docker compose restart; {CLI} cluster wait"),
        4 => {
            let services =
                ["", "broker", "controller-1 controller-3", "coordinator gateway", "edge"];
            format!("docker compose kill {}; {start}", pick(dice, &services))
        }
        5 => format!("{kill_one}; {start}"),
        6 => "scripts/rolling-restart".to_owned(),
        10 => {
            *brokers = pick(dice, &[3, 5]);
            // `cluster wait` would not wait for brokers that have yet to register.
            let start = pick(dice, &STARTS[..2]);
            format!("echo THALWEG_BROKERS={brokers} >>.env; {start}; {UNTIL_NONE_IS_GONE}")
        }
        kind => {
            *brokers = pick(dice, &[3, 3, 4, 5]);
            let before = if kind == 7 { format!("{kill_one}; ") } else { String::new() };
            format!("{before}scripts/scale-brokers {brokers}")
        }
    }
}

fn pick<T: Copy>(dice: &mut Dice, choices: &[T]) -> T {
    choices[dice.below(choices.len() as u64) as usize]
}

fn json(clone: &Checkout, command: &str) -> Value {
    serde_json::from_str(&clone.run(&format!("{CLI} {command} --output json"))).expect("it is JSON")
}
