//! A cluster that the scripts and the program of an earlier release have made keeps its data and its commands when the clone is updated.

use std::env;
use std::path::Path;

use super::compose::CLI;
use crate::containers::{Checkout, docker};
use crate::documents::{repository, script};

const PROJECT: &str = "thalweg-test-last-release";

const GUIDE: &str = "docs/guides/upgrading.md";

const VERSION: &str = "0.6.0";

/// The last release whose scripts kept no choices in `.env`.
const WITHOUT_ENV: &str = "0.4.0";

fn image_of(version: &str) -> String {
    format!("{PROJECT}:{version}")
}

/// Makes the release's image, and a clone with its files. `image` is this build's.
fn check_out(version: &str, commit: &str, image: &str) -> Checkout {
    let releases = env::var("THALWEG_RELEASES").expect("THALWEG_RELEASES names the old programs");
    let packed = Path::new(&releases).join(format!("{version}/thalweg-{}.zst", env::consts::ARCH));
    let clone = Checkout::empty(PROJECT, image);
    clone.run(&format!(
        "git -C '{source}' archive {commit} | tar -x --exclude=crates
         zstd --quiet -d '{}' -o old && scripts/lib/image \"$PWD/old\" {}",
        packed.display(),
        image_of(version),
        source = repository().display(),
    ));
    clone
}

/// It stops, and starts with this build.
///
/// # Panics
/// Like [`last_release`].
pub fn older_release(image: &str) {
    let (clone, old_image) = (check_out(WITHOUT_ENV, "c758b108", image), image_of(WITHOUT_ENV));
    let ports = Checkout::other_ports();
    let given: String = ports.iter().map(|(name, port)| format!(" {name}={port}")).collect();
    clone.run(&format!(
        "export THALWEG_PROJECT={PROJECT} THALWEG_IMAGE={old_image}{given}
         make up SECURE=1 BUCKET=1; scripts/scale-brokers 4
         # Its own script cannot log in.
         echo old | THALWEG_SECRETS=\"$PWD/deploy/secrets/{PROJECT}\" '{}' produce orders --create-topic
         make down",
        repository().join("scripts/thalweg").display(),
    ));

    clone.update();
    clone.choose("COMPOSE_PROJECT_NAME", PROJECT);
    clone.choose("THALWEG_IMAGE", image);
    ports.iter().for_each(|(name, port)| clone.choose(name, port));
    let said = clone.try_in(clone.path(), "make up").expect_failure();
    assert!(said.contains("upgrades its data") && clone.containers().is_empty(), "{said}");
    clone.run(&script(GUIDE, "counts").replace("thalweg_", &format!("{PROJECT}_")));
    clone.run(
        &script(GUIDE, "certificate").replace("secrets/thalweg", &format!("secrets/{PROJECT}")),
    );
    clone.run("make up; make test-cluster");
    assert_is_whole(&clone, env!("CARGO_PKG_VERSION"), 4);
    destroy(&clone, WITHOUT_ENV);
}

/// It is upgraded while it serves.
///
/// # Panics
/// When the release's program or commit is missing, a command fails, or the cluster loses a choice or a record.
pub fn last_release(image: &str) {
    let clone = check_out(VERSION, "7a4e1927", image);
    clone.choose("COMPOSE_PROJECT_NAME", PROJECT);
    clone.choose("THALWEG_IMAGE", &image_of(VERSION));
    Checkout::other_ports().iter().for_each(|(name, port)| clone.choose(name, port));
    clone.run("make up SECURE=1 BUCKET=1; scripts/scale-brokers 4");
    clone.run("echo old | scripts/thalweg produce orders --create-topic");

    clone.update();
    // The new files alone may change containers.
    roll_under_load(&clone);
    serves_and_is_upgraded(&clone, image);
}

/// The cluster is secured, and has a bucket, four brokers and one record. Its clone is updated, and it still runs the old program.
fn serves_and_is_upgraded(clone: &Checkout, image: &str) {
    let adopted = clone.containers();
    clone.run("docker compose up --detach --wait");
    assert_eq!(clone.containers(), adopted, "plain Compose has other choices");
    assert_is_whole(clone, VERSION, 4);
    clone.run("scripts/scale-brokers 3");
    eprintln!("{VERSION} runs under the new files, with its brokers, secrets and bucket");

    clone.choose("THALWEG_IMAGE", image);
    roll_under_load(clone);
    roll_settings(clone);
    clone.run("docker compose run --rm test");
    assert_is_whole(clone, env!("CARGO_PKG_VERSION"), 3);
    destroy(clone, VERSION);
}

fn assert_is_whole(clone: &Checkout, version: &str, brokers: usize) {
    assert_eq!(clone.run(&format!("{CLI} --version")).trim(), format!("thalweg {version}"));
    assert_eq!(clone.run(&format!("{CLI} consume orders")), "old\n");
    assert_eq!(clone.run("docker compose ps --quiet broker").lines().count(), brokers);
    assert!(clone.run(&format!("{CLI} whoami; {CLI} bucket check")).contains("admin"));
}

fn destroy(clone: &Checkout, version: &str) {
    clone.run("scripts/cluster destroy");
    clone.assert_nothing_is_left();
    docker(&["rmi", &image_of(version)]);
}

/// Rolls what has changed through the cluster, as the manual says.
fn roll_under_load(clone: &Checkout) {
    let roll = script(GUIDE, "roll");
    // SIGINT ends the load with its verdict.
    clone.run(&format!(
        "docker compose run --rm --name {PROJECT}-load test --for 1h & load=$!
         trap 'docker kill --signal INT {PROJECT}-load' EXIT
         {roll}
         trap - EXIT; docker kill --signal INT {PROJECT}-load; wait $load"
    ));
}

/// A misspelt setting replaces nothing, and one that only the gateways get replaces only them.
fn roll_settings(clone: &Checkout) {
    let roll = script(GUIDE, "roll");
    let before = clone.containers();
    clone.run("echo 'services: {broker: {environment: {THALWEG__BROKER__RAK: a}}}' >compose.override.yaml");
    let said = clone.try_in(clone.path(), &roll).expect_failure();
    assert!(said.contains("unknown key `broker.rak`") && clone.containers() == before, "{said}");
    clone.run(&format!(
        "echo 'services: {{gateway: {{environment: {{THALWEG__GATEWAY__REQUEST_ID_WINDOW_MS: \"60000\"}}}}}}' >compose.override.yaml
         {roll}"
    ));
    let after = clone.containers();
    assert_eq!(
        after.iter().filter(|it| !before.contains(it)).count(),
        2,
        "only the gateways are new"
    );
    clone.run("docker compose up --detach --wait");
    assert_eq!(clone.containers(), after, "the roll has left a container out of date");
}
