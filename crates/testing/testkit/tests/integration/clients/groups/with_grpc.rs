//! A member that speaks gRPC, for which the gateway takes part, in one classic group with a member of librdkafka: each leads in turn.

use std::thread;
use std::time::{Duration, Instant};

use thalweg_testkit::members::{Member, What, assert_commits_never_go_back, wait_until_read};
use thalweg_testkit::{Client, Library, Server, SteadyLoad};

use super::{PARTITIONS, SETTINGS, assert_protocol};

/// Rebalances, on a machine that is busy with other things.
const PATIENCE: Duration = Duration::from_secs(90);

fn shares_with_librdkafka(strategy: &str) {
    let test = format!("librdkafka and gRPC share a group, {strategy}");
    let Some(client) = Client::find(Library::Librdkafka, &test) else { return };
    let Some(server) = Server::start_with(&test, &SETTINGS) else { return };
    client.run(server.kafka(), "create", &["topic", &PARTITIONS.to_string()]).expect_success();
    let load = SteadyLoad::start(server.grpc(), "topic", PARTITIONS);
    let ours = || {
        let mut command = server.command(&["consume", "topic", "--group", "group"]);
        command.args(["--protocol", "classic", "--assignor", strategy, "--output", "json"]);
        Member::subscribe(command)
    };
    let theirs = || Member::join(&client, server.kafka(), "topic", "group", strategy);

    // Who comes first leads, and who stays when the leader goes.
    let mut members = vec![ours()];
    wait_until_read(&members, PARTITIONS, load.end());
    members.push(theirs());
    wait_until_both_read(&members, [0, 1]);
    assert_protocol(&server, "group", "classic");
    members[0].leave();
    wait_until_read(&members, PARTITIONS, load.end());
    members.push(ours());
    wait_until_both_read(&members, [1, 2]);
    members[1].leave();
    wait_until_read(&members, PARTITIONS, load.stop());
    members[2].leave();
    assert_commits_never_go_back(&members);
}

/// Waits until both of these have read something that they had not before.
fn wait_until_both_read(members: &[Member], both: [usize; 2]) {
    let counts = || {
        both.map(|at| {
            let events = members[at].events();
            events.iter().filter(|event| matches!(event.what, What::Got(_))).count()
        })
    };
    let (before, deadline) = (counts(), Instant::now() + PATIENCE);
    while !counts().iter().zip(before).all(|(count, before)| *count > before) {
        assert!(Instant::now() < deadline, "one of two members reads nothing");
        thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn librdkafka_and_grpc_share_a_group_by_range() {
    shares_with_librdkafka("range");
}

#[test]
fn librdkafka_and_grpc_share_a_group_by_cooperative_sticky() {
    shares_with_librdkafka("cooperative-sticky");
}
