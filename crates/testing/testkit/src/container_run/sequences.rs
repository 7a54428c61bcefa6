//! An operator types a seeded sequence of commands. After each, "ready" was true, no record is missing, and all replicas get in sync.

use serde_json::Value;

use super::compose::CLI;
use crate::containers::Checkout;
use crate::dice::Dice;
use crate::wait_until;

const PARTITIONS: u32 = 6;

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
        "to repeat: THALWEG_CLUSTER_SEED={seed} THALWEG_COMPOSE_STEPS={steps} scripts/test-containers sequences"
    );
    let clone = Checkout::new("thalweg-test-sequences", image);
    let ports = Checkout::other_ports();
    ports.iter().for_each(|(name, port)| clone.choose(name, port));
    let records = format!("http://127.0.0.1:{}/v1/topics/orders/records", ports[2].1);
    clone.run(&format!("{}; {CLI} topic create orders --partitions {PARTITIONS}", STARTS[0]));

    let (mut dice, mut brokers, mut written) = (Dice::new(seed), 3, Vec::new());
    for step in 0..steps {
        let typed = choose(&mut dice, &mut brokers);
        eprintln!("{step}: {typed}");
        clone.run(&typed);
        // Neither of these tries twice.
        for partition in 0..PARTITIONS {
            let value = format!("{step}-{partition}");
            clone.run(&format!(
                "curl -sS --fail-with-body '{records}?partition={partition}' -d {value}"
            ));
            written.push(value);
        }
        let nodes = json(&clone, "cluster nodes");
        let is_broker = |node: &&Value| node["role"] == "broker";
        let states = nodes.as_array().expect("a list").iter().filter(is_broker);
        let states: Vec<_> =
            states.map(|node| node["state"].as_str().unwrap_or_default()).collect();
        assert_eq!(states, vec!["live"; brokers], "{nodes}");

        let read = clone.run(&format!("{CLI} consume orders --from earliest"));
        let mut read: Vec<_> = read.lines().collect();
        read.sort_unstable();
        written.sort_unstable();
        assert_eq!(read, written);
        wait_until("all replicas are in sync", || {
            json(&clone, "cluster status")["under_replicated"] == 0
        });
    }
    clone.run("docker compose run --rm test");
}

/// The next line to type. `brokers` is how many there are afterwards.
fn choose(dice: &mut Dice, brokers: &mut usize) -> String {
    let start = pick(dice, &STARTS);
    let kill_one = format!(
        "docker kill \"$(docker compose ps --quiet broker | sed -n {}p)\"",
        1 + dice.below(*brokers as u64)
    );
    match dice.below(11) {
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
