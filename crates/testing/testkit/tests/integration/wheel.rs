//! The Python wheel, its pytest fixture and gRPC stubs, and faults as real clients meet them. The tests are in `clients/samples`.

use std::process::Command;

use thalweg_testkit::documents::{Shell, repository};
use thalweg_testkit::{Client, Library, finish};

#[test]
fn the_wheel_gives_tests_servers_that_take_faults_and_leave_nothing() {
    let test = "wheel::quick";
    let Some(shell) = Shell::open(test) else { return };
    for library in [Library::Librdkafka, Library::Java] {
        if Client::find(library, test).is_none() {
            return;
        }
    }
    let mut command = Command::new(repository().join("scripts/dev/test-samples"));
    command.arg("--quick").env("THALWEG_BINARY", shell.program());
    let ended = finish(&mut command, b"");
    let report = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success(), "{report}{}", ended.stderr);
}
