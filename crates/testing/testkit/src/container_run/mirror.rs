//! The copier of `deploy/mirror/compose.yaml`, with a standalone server in a container as its source.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use tempfile::TempDir;

use crate::containers::{Containers, docker};
use crate::process::finish;
use crate::wait_until;

/// A container that is removed when this is dropped.
struct Source(String);

/// # Panics
/// When a command fails, or the records are not copied.
pub fn mirror(containers: &Containers) {
    let folder = TempDir::new().expect("a folder");
    fs::set_permissions(&folder, Permissions::from_mode(0o755)).expect("it is ours");
    let file = "topics = [\"orders\"]\n[source]\nbootstrap = \"source:9092\"\n";
    fs::write(folder.path().join("mirror.toml"), file).expect("it is ours");
    containers.up_with("THALWEG_MIRROR", folder.path());

    // The copier has begun without its source.
    let (network, image) = (containers.network(), containers.image());
    let started = docker(&[
        "run",
        "--detach",
        &format!("--name={}-source", containers.project()),
        "--network",
        &network,
        "--hostname",
        "source",
        "--network-alias",
        "source",
        image,
    ]);
    let source = Source(started.trim().to_owned());
    containers.wait_healthy(&source.0);
    let records: String = (0..1_000).map(|number| format!("record {number}\n")).collect();
    let produce =
        ["exec", "--interactive", &source.0, "thalweg", "produce", "orders", "--create-topic"];
    finish(Command::new("docker").args(produce), records.as_bytes()).expect_success();
    wait_until("the records are copied", || {
        containers.thalweg(&["consume", "orders", "--from", "earliest"]).stdout
            == records.as_bytes()
    });

    let copier = &containers.of("mirror")[0];
    let promoted = docker(&[
        "exec",
        copier,
        "thalweg",
        "mirror",
        "promote",
        "/run/mirror/mirror.toml",
        "--all",
    ]);
    assert_eq!(promoted, "promoted: orders\n");
    eprintln!("the records are copied, and their topic is promoted");
}

impl Drop for Source {
    fn drop(&mut self) {
        // It would keep the project's network from being removed.
        let _ = Command::new("docker").args(["rm", "--force", "--volumes", &self.0]).output();
    }
}
