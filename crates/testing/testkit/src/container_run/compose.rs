//! docs/guides/compose.md: Compose's own commands and the scripts mean one cluster, and other containers reach it.

use std::fs;
use std::time::{Duration, Instant};

use crate::containers::{Checkout, docker};
use crate::documents::script;
use crate::{assert_in_time, wait_until};

const PAGE: &str = "docs/guides/compose.md";
pub(super) const CLI: &str = "docker compose run --rm -T cli";

/// Three seconds for the check and for Docker, and the time of two runs of `up --wait`.
const FAULT_TIME_MAX: Duration = Duration::from_secs(12);

/// # Panics
/// When a command fails, replaces a container without a reason, or does not show what it is there for.
pub fn compose(image: &str) {
    let clone = Checkout::new("thalweg-test-compose", image);
    let ports = Checkout::other_ports();
    let given: String = ports.iter().map(|(name, port)| format!("{name}={port} ")).collect();
    clone.run(&format!("{given} THALWEG_ADVERTISED_HOST=localhost make up"));

    let started = clone.containers();
    for command in ["docker compose", "docker compose -f deploy/compose.yaml"] {
        clone.run(&format!("{command} up --detach --wait"));
        assert_eq!(clone.run(&format!("{command} ps --quiet")).lines().count(), started.len());
        assert!(clone.run(&format!("{command} logs broker")).contains("data directory selected"));
    }
    clone.run("make up");
    assert_eq!(clone.containers(), started, "containers were made again");
    eprintln!("make up and Compose mean one cluster, with the choices that were given once");

    let printed = clone.run(&script(PAGE, "cli"));
    assert!(printed.contains("orders") && printed.ends_with("1\n2\n3\nready\n"), "{printed}");
    let by_script =
        "cd docs/samples/testing/pytest; ../../../../scripts/thalweg apply topics.toml --dry-run";
    assert!(clone.run(by_script).contains("orders"));
    clone.run(&format!("docker compose restart; {CLI} cluster wait; make test-cluster"));
    the_test_names_what_is_wrong(&clone, &ports[2].1);
    up_sees_a_fresh_fault(&clone);
    up_waits_for_what_it_starts(&clone);

    clone.run("docker compose --profile sample up --detach");
    wait_until("the sample has a group", || {
        clone.run(&format!("{CLI} group list")).contains("sample-")
    });
    clone.run("docker compose --profile sample down; docker compose up --detach --wait");
    assert_eq!(clone.run(&format!("{CLI} consume numbers")), "1\n2\n3\n");

    clone.run("docker compose down; THALWEG_BROKERS=1 docker compose up --detach --wait");
    wait_until("the doctor sees the stand-ins' replicas in one container", || {
        let doctor = clone.try_in(clone.path(), &format!("{CLI} doctor"));
        String::from_utf8_lossy(&doctor.stdout).contains("would fail together")
    });
    clone.run("docker compose down --volumes");
    clone.assert_nothing_is_left();
}

/// A frozen broker's container runs, so only a health check can tell that its partition is offline.
fn up_sees_a_fresh_fault(clone: &Checkout) {
    clone.run(&format!("{CLI} topic create solo --partitions 3 --replication-factor 1"));
    let broker = clone.run("docker compose ps --quiet broker | sed -n 1p");
    let is_up = || clone.try_in(clone.path(), "docker compose up --detach --wait").status.success();
    docker(&["kill", "--signal", "STOP", broker.trim()]);
    wait_until("the edge knows that a partition is offline", || {
        !clone
            .try_in(clone.path(), "docker compose exec -T thalweg thalweg health")
            .status
            .success()
    });
    let known = Instant::now();
    wait_until("`up --wait` fails", || !is_up());
    let took = known.elapsed();
    eprintln!("`up --wait` has failed {took:.1?} after the cluster knew of a frozen broker");
    assert_in_time!(took < FAULT_TIME_MAX, "`up --wait` has passed for {took:?}");
    docker(&["kill", "--signal", "CONT", broker.trim()]);
    wait_until("`up --wait` passes", is_up);
    clone.run(&format!("{CLI} topic delete solo --now"));
}

/// Compose gives up on an unhealthy container, so the edges must recover before the containers that it waits for are healthy.
fn up_waits_for_what_it_starts(clone: &Checkout) {
    for service in ["gateway", "broker"] {
        clone.run(&format!("docker compose kill {service}"));
        wait_until("the edges are unhealthy", || {
            clone.run("docker compose ps edge thalweg").matches("(unhealthy)").count() == 2
        });
        let up = clone.try_in(clone.path(), "docker compose up --detach --wait");
        assert_in_time!(up.status.success(), "after the loss of every {service}: {}", up.stderr);
    }
}

fn the_test_names_what_is_wrong(clone: &Checkout, http_port: &str) {
    let failure = |options: &str| {
        let test =
            clone.try_in(clone.path(), &format!("docker compose run --rm test {options} 2>&1"));
        assert!(!test.status.success(), "{test:?}");
        String::from_utf8_lossy(&test.stdout).into_owned()
    };
    for edge in ["thalweg", "edge"] {
        for (fault, remedy) in [("stop", "start"), ("kill --signal STOP", "kill --signal CONT")] {
            clone.run(&format!("docker compose {fault} {edge}"));
            let said = failure("--timeout 3s");
            assert!(said.contains(&format!("1 check failed, at: {edge}\n")), "{said}");
            clone.run(&format!("docker compose {remedy} {edge}"));
        }
    }
    clone.run("docker compose stop coordinator");
    let said = failure("");
    assert!(said.contains("no coordinator"), "{said}");

    // Nothing listens there, and the name stays on this machine.
    let wrong = "127.0.0.99";
    clone.run(&format!("THALWEG_ADVERTISED_HOST={wrong} docker compose up --detach --wait"));
    let said = failure("");
    assert!(said.contains(wrong) && said.contains("advertised_host"), "{said}");

    clone.run("THALWEG_ADVERTISED_HOST=log.example docker compose up --detach --wait");
    clone.run(&format!("curl -fsSL -H 'Host: log.example' http://127.0.0.1:{http_port}/"));
    clone.run("docker compose up --detach --wait");
    eprintln!(
        "the test names missing and frozen edges, stopped coordinators and a wrong advertised address"
    );
}

/// The sample that includes the cluster, plain and secured.
///
/// # Panics
/// When a command fails, or a protocol's greeting does not come back.
pub fn application(image: &str) {
    const PROJECT: &str = "thalweg-test-application";
    let clone = Checkout::new(PROJECT, image);
    let sample = clone.path().join("docs/samples/compose");
    let edit = |name: &str, change: &dyn Fn(String) -> String| {
        let text = fs::read_to_string(sample.join(name)).expect("the sample has it");
        fs::write(sample.join(name), change(text)).expect("it is ours");
    };
    // The base of our own build is a Debian too, and can be had without a registry.
    let dockerfile = crate::documents::read("deploy/Dockerfile");
    let debian = dockerfile.lines().find_map(|line| line.strip_prefix("ARG RUST_IMAGE="));
    let debian = debian.expect("the Dockerfile names it");
    edit("Dockerfile", &|it| {
        it.replace("debian:bookworm-slim", debian).replace("thalweg:latest", image)
    });
    edit("thalweg.env", &|it| format!("{it}THALWEG_IMAGE={image}\n"));

    let commands =
        format!("export COMPOSE_PROJECT_NAME={PROJECT}\n{}", script(PAGE, "application"));
    let printed = clone.try_in(&sample, &commands).expect_success();
    docker(&["rmi", &format!("{PROJECT}-app")]);
    for shown in ["hello by gRPC\n", "hello by Kafka\n", "hello by HTTP\n", "\"AVRO\""] {
        assert_eq!(printed.matches(shown).count(), 2, "{shown}:\n{printed}");
    }
    clone.assert_nothing_is_left();
}
