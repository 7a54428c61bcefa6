//! A cluster that the scripts and the program of release 0.4.0 have made keeps its data and its commands when the clone is updated.

use std::env;
use std::path::Path;

use super::compose::CLI;
use crate::containers::{Checkout, docker};
use crate::documents::{repository, script};

const PROJECT: &str = "thalweg-test-last-release";
const COMMIT: &str = "c758b108";
const OLD_IMAGE: &str = "thalweg-test-last-release:0.4.0";

/// # Panics
/// When that release's program or commit is missing, a command fails, or the cluster loses a choice or a record.
pub fn last_release(image: &str) {
    let releases = env::var("THALWEG_RELEASES").expect("THALWEG_RELEASES names the old programs");
    let packed = Path::new(&releases).join(format!("0.4.0/thalweg-{}.zst", env::consts::ARCH));
    let clone = Checkout::empty(PROJECT, image);
    clone.run(&format!(
        "zstd --quiet -d '{}' -o old && '{source}/scripts/lib/image' \"$PWD/old\" {OLD_IMAGE}
         git -C '{source}' archive {COMMIT} Makefile deploy scripts | tar -x",
        packed.display(),
        source = repository().display(),
    ));
    let ports: String =
        Checkout::other_ports().iter().map(|(name, port)| format!(" {name}={port}")).collect();
    let as_always = |commands: &str| {
        clone.run(&format!(
            "export THALWEG_PROJECT={PROJECT} THALWEG_IMAGE={OLD_IMAGE}{ports}\n{commands}"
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
    let adopted = clone.containers();
    clone.run("docker compose up --detach --wait");
    assert_eq!(clone.containers(), adopted, "plain Compose has other choices");
    let assert_is_whole = |version: &str, brokers: usize| {
        assert_eq!(clone.run(&format!("{CLI} --version")).trim(), format!("thalweg {version}"));
        assert_eq!(clone.run(&format!("{CLI} consume orders")), "old\n");
        assert_eq!(clone.run("docker compose ps --quiet broker").lines().count(), brokers);
        assert!(clone.run(&format!("{CLI} whoami; {CLI} bucket check")).contains("admin"));
    };
    assert_is_whole("0.4.0", 4);
    clone.run("scripts/scale-brokers 3");
    eprintln!("the old program runs under the new files, with its brokers, secrets and bucket");

    clone.run(&format!("THALWEG_IMAGE={image} make up; docker compose run --rm test"));
    assert_is_whole(env!("CARGO_PKG_VERSION"), 3);
    clone.run("scripts/cluster destroy");
    clone.assert_nothing_is_left();
    docker(&["rmi", OLD_IMAGE]);
}
