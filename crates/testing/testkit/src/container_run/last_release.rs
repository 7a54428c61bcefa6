//! A cluster that the scripts and the program of an earlier release have made keeps its data and its commands when the clone is updated.

use std::env;
use std::path::Path;

use super::compose::CLI;
use crate::containers::{Checkout, docker};
use crate::documents::{repository, script};

const PROJECT: &str = "thalweg-test-last-release";

struct Release {
    version: &'static str,
    commit: &'static str,
    /// What its clone has for Compose.
    files: &'static str,
}

/// The last release whose scripts kept no choices in `.env`.
const WITHOUT_ENV: Release =
    Release { version: "0.4.0", commit: "c758b108", files: "Makefile deploy scripts" };
const LAST: Release = Release {
    version: "0.6.0",
    commit: "7a4e1927",
    files: "Makefile Cargo.toml compose.yaml deploy scripts",
};

/// # Panics
/// When a release's program or commit is missing, a command fails, or a cluster loses a choice or a record.
pub fn last_release(image: &str) {
    choices_are_adopted(image);
    choices_are_kept(image);
}

impl Release {
    fn image(&self) -> String {
        format!("{PROJECT}:{}", self.version)
    }

    /// Makes its image, and a clone with its files. `image` is this build's.
    fn check_out(&self, image: &str) -> Checkout {
        let Self { version, commit, files } = self;
        let releases =
            env::var("THALWEG_RELEASES").expect("THALWEG_RELEASES names the old programs");
        let packed =
            Path::new(&releases).join(format!("{version}/thalweg-{}.zst", env::consts::ARCH));
        let clone = Checkout::empty(PROJECT, image);
        clone.run(&format!(
            "zstd --quiet -d '{}' -o old && '{source}/scripts/lib/image' \"$PWD/old\" {}
             git -C '{source}' archive {commit} {files} | tar -x",
            packed.display(),
            self.image(),
            source = repository().display(),
        ));
        clone
    }
}

fn choices_are_adopted(image: &str) {
    let (clone, old_image) = (WITHOUT_ENV.check_out(image), WITHOUT_ENV.image());
    let ports: String =
        Checkout::other_ports().iter().map(|(name, port)| format!(" {name}={port}")).collect();
    let as_always = |commands: &str| {
        clone.run(&format!(
            "export THALWEG_PROJECT={PROJECT} THALWEG_IMAGE={old_image}{ports}\n{commands}"
        ))
    };
    let name = "docker compose -f deploy/compose.yaml config | sed -n 's/^name: //p'";
    let old_name = clone.run(name);
    as_always("make up SECURE=1 BUCKET=1; scripts/scale-brokers 4");

    clone.update();
    assert_eq!(clone.run(name), old_name, "a cluster that Compose alone has made would be lost");
    // In the place of the default project, which may be the developer's own.
    clone.choose("COMPOSE_PROJECT_NAME", PROJECT);
    as_always("echo old | scripts/thalweg produce orders --create-topic; make down; make up");
    clone.run(
        &script("docs/guides/upgrading.md", "certificate")
            .replace("secrets/thalweg", &format!("secrets/{PROJECT}")),
    );
    serves_and_is_upgraded(&clone, &WITHOUT_ENV, image);
}

fn choices_are_kept(image: &str) {
    let clone = LAST.check_out(image);
    clone.choose("COMPOSE_PROJECT_NAME", PROJECT);
    clone.choose("THALWEG_IMAGE", &LAST.image());
    Checkout::other_ports().iter().for_each(|(name, port)| clone.choose(name, port));
    clone.run("make up SECURE=1 BUCKET=1; scripts/scale-brokers 4");
    clone.run("echo old | scripts/thalweg produce orders --create-topic");

    clone.update();
    // The new files alone may change containers.
    roll_under_load(&clone);
    serves_and_is_upgraded(&clone, &LAST, image);
}

/// The cluster is secured, and has a bucket, four brokers and one record. Its clone is updated, and it still runs the old program.
fn serves_and_is_upgraded(clone: &Checkout, old: &Release, image: &str) {
    let adopted = clone.containers();
    clone.run("docker compose up --detach --wait");
    assert_eq!(clone.containers(), adopted, "plain Compose has other choices");
    let assert_is_whole = |version: &str, brokers: usize| {
        assert_eq!(clone.run(&format!("{CLI} --version")).trim(), format!("thalweg {version}"));
        assert_eq!(clone.run(&format!("{CLI} consume orders")), "old\n");
        assert_eq!(clone.run("docker compose ps --quiet broker").lines().count(), brokers);
        assert!(clone.run(&format!("{CLI} whoami; {CLI} bucket check")).contains("admin"));
    };
    assert_is_whole(old.version, 4);
    clone.run("scripts/scale-brokers 3");
    eprintln!("{} runs under the new files, with its brokers, secrets and bucket", old.version);

    clone.choose("THALWEG_IMAGE", image);
    if old.version == LAST.version {
        roll_under_load(clone);
        roll_settings(clone);
    } else {
        clone.run("make up");
    }
    clone.run("docker compose run --rm test");
    assert_is_whole(env!("CARGO_PKG_VERSION"), 3);
    clone.run("scripts/cluster destroy");
    clone.assert_nothing_is_left();
    docker(&["rmi", &old.image()]);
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
