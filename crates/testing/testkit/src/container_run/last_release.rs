//! A cluster that the scripts and the program of the last release have made keeps its data and its commands when the clone is updated.

use std::env;
use std::path::Path;

use super::compose::CLI;
use crate::containers::{Checkout, docker};
use crate::documents::{repository, script};

const PROJECT: &str = "thalweg-test-last-release";

const VERSION: &str = "0.6.0";
const COMMIT: &str = "7a4e1927";

/// What its clone has for Compose.
const FILES: &str = "Makefile Cargo.toml compose.yaml deploy scripts";

fn old_image() -> String {
    format!("{PROJECT}:{VERSION}")
}

/// Makes the release's image, and a clone with its files. `image` is this build's.
fn check_out(image: &str) -> Checkout {
    let releases = env::var("THALWEG_RELEASES").expect("THALWEG_RELEASES names the old programs");
    let packed = Path::new(&releases).join(format!("{VERSION}/thalweg-{}.zst", env::consts::ARCH));
    let clone = Checkout::empty(PROJECT, image);
    clone.run(&format!(
        "zstd --quiet -d '{}' -o old && '{source}/scripts/lib/image' \"$PWD/old\" {}
         git -C '{source}' archive {COMMIT} {FILES} | tar -x",
        packed.display(),
        old_image(),
        source = repository().display(),
    ));
    clone
}

/// # Panics
/// When the release's program or commit is missing, a command fails, or the cluster loses a choice or a record.
pub fn last_release(image: &str) {
    let clone = check_out(image);
    clone.choose("COMPOSE_PROJECT_NAME", PROJECT);
    clone.choose("THALWEG_IMAGE", &old_image());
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
    let assert_is_whole = |version: &str, brokers: usize| {
        assert_eq!(clone.run(&format!("{CLI} --version")).trim(), format!("thalweg {version}"));
        assert_eq!(clone.run(&format!("{CLI} consume orders")), "old\n");
        assert_eq!(clone.run("docker compose ps --quiet broker").lines().count(), brokers);
        assert!(clone.run(&format!("{CLI} whoami; {CLI} bucket check")).contains("admin"));
    };
    assert_is_whole(VERSION, 4);
    clone.run("scripts/scale-brokers 3");
    eprintln!("{VERSION} runs under the new files, with its brokers, secrets and bucket");

    clone.choose("THALWEG_IMAGE", image);
    roll_under_load(clone);
    roll_settings(clone);
    clone.run("docker compose run --rm test");
    assert_is_whole(env!("CARGO_PKG_VERSION"), 3);
    clone.run("scripts/cluster destroy");
    clone.assert_nothing_is_left();
    docker(&["rmi", &old_image()]);
}

/// Rolls what has changed through the cluster, as the manual says.
fn roll_under_load(clone: &Checkout) {
    let roll = script("docs/guides/upgrading.md", "roll");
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
    let roll = script("docs/guides/upgrading.md", "roll");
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
