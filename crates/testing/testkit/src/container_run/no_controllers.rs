//! All controllers are killed under the checked load of `cluster test --for`, and return much later.

use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;

use super::compose::CLI;
use crate::containers::Checkout;
use crate::{assert_in_time, wait_until};

const PROJECT: &str = "thalweg-test-no-controllers";
const CONTROLLERS: &str = "controller-1 controller-2 controller-3";

/// Long enough for the controllers to fence nodes, if they were to.
const AFTER: Duration = Duration::from_secs(20);

/// # Panics
/// When a write fails or pauses for more than two seconds, a record is lost, or the history lacks the outage.
pub fn no_controllers(image: &str, outage: Duration) {
    let clone = Checkout::new(PROJECT, image);
    for (name, port) in Checkout::other_ports() {
        clone.choose(&name, &port);
    }
    clone.run("docker compose up --detach --wait");
    let load = format!("{PROJECT}-load");
    // An interrupt ends the load long before this time.
    let seconds = outage.as_secs() + 600;
    clone.run(&format!(
        "docker compose run --detach --name {load} test --for {seconds}s --output json"
    ));
    wait_until("the load has begun", || {
        clone.run(&format!("docker logs {load} 2>&1")).contains(" acknowledged")
    });

    clone.run(&format!("docker compose kill {CONTROLLERS}"));
    sleep(outage);
    let doctor = clone.run(&format!("{CLI} doctor || true"));
    assert!(doctor.contains("no quorum"), "{doctor}");
    clone.run(&format!("docker compose start {CONTROLLERS}"));
    sleep(AFTER);

    let ended =
        format!("docker kill --signal INT {load} >/dev/null; docker wait {load} >/dev/null");
    let report =
        clone.run(&format!("{ended}; docker logs {load} 2>/dev/null; docker rm {load} >&2"));
    let report: Value = serde_json::from_str(&report).unwrap_or_else(|_| panic!("{report}"));
    println!("{} s without controllers: {}", outage.as_secs(), report["load"]);
    let checks = report["checks"].as_array().expect("a list");
    assert!(checks.iter().all(|check| check["status"] == "passed"), "{report}");
    assert_eq!(report["load"]["failed"], 0);
    assert_in_time!(
        report["load"]["longest_pause_ms"].as_u64().is_some_and(|ms| ms <= 2_000),
        "writes paused"
    );
    let history = clone.run(&format!("{CLI} audit list --kind outage,cluster"));
    println!("{history}");
    assert!(history.contains("no-quorum") && !history.contains("node-down"), "{history}");

    clone.run("docker compose down --volumes");
    clone.assert_nothing_is_left();
}
