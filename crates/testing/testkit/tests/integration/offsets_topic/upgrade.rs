//! A log that grew under release 0.1.0, which had no cleaner.

use std::path::Path;

use serde_json::Value;
use thalweg_testkit::{Folder, Operator as _, Server, finish, wait_until};

use super::commits::{Commits, GROUPS};
use super::{OFFSETS, ONE_PARTITION};
use crate::releases::unpack_program;

#[test]
#[ignore = "needs the program of an older release than the last; part of make soak"]
fn a_grown_log_is_cleaned_after_the_upgrade_and_the_old_release_still_opens_it() {
    let place = tempfile::tempdir().unwrap();
    let Some(old) = unpack_program("0.1.0", place.path()) else { return };
    let settings = [ONE_PARTITION, ("coordinator.groups.initial_rebalance_delay_ms", "0")];
    let Some(mut server) = Server::prepare("upgrade of a grown log", &settings) else { return };
    let new = server.program().to_owned();
    server.set_program(old.clone());
    server.restart();
    let mut commits = Commits::begin(&server, server.kafka(), 10);
    fill(&server, &mut commits);
    let before = groups(&server);
    let switch = |server: &mut Server, commits: &mut Commits, program: &Path| {
        server.set_program(program.to_owned());
        server.restart();
        commits.assert_kept(server.kafka());
        assert_eq!(groups(server), before, "with {}", program.display());
    };
    let [offsets, table] =
        [OFFSETS, "table"].map(|topic| Folder::new(&server.data_directory(), topic, 0));
    assert!(server.terminate().success());
    let grown_bytes = offsets.size_bytes();
    assert!(grown_bytes > 32 << 20, "{grown_bytes}");

    server.set_program(new.clone());
    // The cleaner starts with the server. At full speed, it could finish before the coordinator has loaded the log.
    server.change_setting("broker.cleaner.bytes_per_second", Some("500000"));
    server.restart();
    server.change_setting("broker.cleaner.bytes_per_second", None);
    commit_during_first_round(&server, &mut commits, &offsets);
    wait_until("the log has shrunk to a tenth", || {
        commits.round();
        offsets.size_bytes() < grown_bytes / 10
    });
    server.ok("config unset cluster log.cleaner.io.max.bytes.per.second");
    println!("{grown_bytes} bytes shrank to {}", offsets.size_bytes());
    server.kill();
    switch(&mut server, &mut commits, &new);

    // The way back is open until the level is raised.
    assert!(server.terminate().success());
    switch(&mut server, &mut commits, &old);
    (0..20).for_each(|_| commits.round());
    let clean_end = offsets.clean_end();
    assert!(server.terminate().success());
    switch(&mut server, &mut commits, &new);
    server.ok("config set cluster log.cleaner.backoff.ms=100");
    offsets.wait_clean_to(clean_end + 1);
    assert_eq!((table.clean_end(), offsets.erased_to()), (0, 0), "these wait for the level");

    server.ok("cluster features --latest");
    table.wait_clean_to(3);
    assert!(server.terminate().success());
    switch(&mut server, &mut commits, &new);
    assert_eq!(server.ok("consume table --key-separator :"), "b:2\na:3\n");
}

/// A compacted topic, groups of both protocols that have read it, a deleted group, and very many commits.
fn fill(server: &Server, commits: &mut Commits) {
    server.ok(
        "topic create table --config cleanup.policy=compact --config max.compaction.lag.ms=100",
    );
    finish(&mut server.command_of("produce table --key-separator :"), b"a:1\nb:2\na:3\n")
        .expect_success();
    for (group, protocol) in
        [("classic", "classic"), ("consumer", "consumer"), ("deleted", "consumer")]
    {
        server.ok(&format!("consume table --group {group} --protocol {protocol} --count 2"));
    }
    (0..200).for_each(|_| commits.round());
    server.ok("group delete deleted");
    (0..200).for_each(|_| commits.round());
}

/// Then lets the cleaner run at full speed.
fn commit_during_first_round(server: &Server, commits: &mut Commits, offsets: &Folder) {
    commits.assert_kept(server.kafka());
    (0..10).for_each(|_| commits.round());
    assert_eq!(offsets.clean_end(), 0, "the round has already ended");
    server.ok("config set cluster log.cleaner.io.max.bytes.per.second=0");
}

/// Lists the groups, and checks the offsets of the two that committed only once.
fn groups(server: &Server) -> Vec<Value> {
    for group in ["classic", "consumer"] {
        let lag = server.json(&format!("group lag {group}"));
        assert_eq!(lag[0]["partitions"][0]["committed_offset"], 2);
    }
    let groups = server.json("group list");
    assert_eq!(groups.len() as i64, GROUPS + 2);
    groups
}
