//! Groups of real consumers that grow and shrink under load, in both protocols: every record is read, no partition is owned by two at once, and
//! what is committed never goes back.

mod mixed;
mod with_grpc;

use std::time::{Duration, Instant};

use thalweg_testkit::members::{
    Member, assert_commits_never_go_back, assert_owned_by_one, wait_until_read, wait_until_shared,
};
use thalweg_testkit::{Client, Cluster, Library, Server, Shape, SteadyLoad, finish, kcat};

const PARTITIONS: i32 = 6;

/// Sessions end soon, and an empty group does not wait long for more members.
const SETTINGS: [(&str, &str); 3] = [
    ("coordinator.groups.initial_rebalance_delay_ms", "300"),
    ("coordinator.groups.consumer_heartbeat_interval_ms", "500"),
    ("coordinator.groups.consumer_session_timeout_ms", "6000"),
];

/// What every member of the group does, a member that was killed too.
fn assert_sound(mut members: Vec<Member>) {
    members.iter_mut().filter(|member| !member.is_gone()).for_each(Member::leave);
    assert_owned_by_one(&members);
    assert_commits_never_go_back(&members);
}

/// Members come, die and leave while records keep coming; `check` looks at the group when three members share it.
fn grows_and_shrinks(load: SteadyLoad, join: impl Fn() -> Member, check: impl FnOnce()) {
    let mut members = vec![join()];
    wait_until_read(&members, PARTITIONS, load.end());
    members.extend([join(), join()]);
    wait_until_shared(&members);
    check();
    wait_until_read(&members, PARTITIONS, load.end());
    members[1].kill();
    members[0].leave();
    wait_until_read(&members, PARTITIONS, load.end());
    members.push(join());
    wait_until_shared(&members);
    wait_until_read(&members, PARTITIONS, load.stop());
    assert_sound(members);
}

/// The protocol of a group, by the command line; a member that has gone may be missed a little later.
fn assert_protocol(server: &Server, group: &str, expected: &str) {
    let deadline = Instant::now() + Duration::from_secs(60);
    let arguments = ["group", "describe", group, "--output", "json"];
    loop {
        let told = finish(&mut server.command(&arguments), &[]).expect_success();
        let facts: serde_json::Value = serde_json::from_str(&told).expect("JSON");
        if facts[0]["type"] == expected {
            return;
        }
        assert!(Instant::now() < deadline, "not {expected}: {told}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn one_client(library: Library, strategy: &str) {
    let test = format!("a group of {library:?} grows and shrinks, {strategy}");
    let Some(client) = Client::find(library, &test) else { return };
    let Some(server) = Server::start_with(&test, &SETTINGS) else { return };
    client.run(server.kafka(), "create", &["topic", &PARTITIONS.to_string()]).expect_success();
    let load = SteadyLoad::start(server.grpc(), "topic", PARTITIONS);
    let join = || Member::join(&client, server.kafka(), "topic", "group", strategy);
    let expected = if strategy == "consumer" { "consumer" } else { "classic" };
    grows_and_shrinks(load, join, || assert_protocol(&server, "group", expected));
}

#[test]
fn a_group_of_librdkafka_with_range_grows_and_shrinks() {
    one_client(Library::Librdkafka, "range");
}

#[test]
fn a_group_of_librdkafka_with_roundrobin_grows_and_shrinks() {
    one_client(Library::Librdkafka, "roundrobin");
}

#[test]
fn a_group_of_librdkafka_with_cooperative_sticky_grows_and_shrinks() {
    one_client(Library::Librdkafka, "cooperative-sticky");
}

#[test]
fn a_group_of_librdkafka_of_the_consumer_protocol_grows_and_shrinks() {
    one_client(Library::Librdkafka, "consumer");
}

#[test]
#[ignore = "starts many Java processes; part of make soak"]
fn a_group_of_java_with_range_grows_and_shrinks() {
    one_client(Library::Java, "range");
}

#[test]
#[ignore = "starts many Java processes; part of make soak"]
fn a_group_of_java_with_roundrobin_grows_and_shrinks() {
    one_client(Library::Java, "roundrobin");
}

#[test]
#[ignore = "starts many Java processes; part of make soak"]
fn a_group_of_java_with_cooperative_sticky_grows_and_shrinks() {
    one_client(Library::Java, "cooperative-sticky");
}

#[test]
fn a_group_of_java_of_the_consumer_protocol_grows_and_shrinks() {
    one_client(Library::Java, "consumer");
}

#[test]
fn a_group_of_franz_go_with_range_grows_and_shrinks() {
    one_client(Library::FranzGo, "range");
}

#[test]
fn a_group_of_franz_go_with_roundrobin_grows_and_shrinks() {
    one_client(Library::FranzGo, "roundrobin");
}

#[test]
fn a_group_of_franz_go_with_cooperative_sticky_grows_and_shrinks() {
    one_client(Library::FranzGo, "cooperative-sticky");
}

#[test]
fn a_group_of_franz_go_of_the_consumer_protocol_grows_and_shrinks() {
    one_client(Library::FranzGo, "consumer");
}

/// Members that know gateways only, each client in a group of its own, at the same time.
#[test]
fn groups_that_reach_gateways_only_grow_and_shrink() {
    let test = "groups grow and shrink through gateways";
    let mut shape = Shape::new(1, 1, 2).coordinators(1);
    for (key, value) in SETTINGS {
        shape = shape.with(key, value);
    }
    let strategies = ["cooperative-sticky", "consumer", "consumer"];
    let clients: Vec<_> = Library::ALL.into_iter().zip(strategies).collect();
    if clients.iter().any(|(library, _)| Client::find(*library, test).is_none()) {
        return;
    }
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    std::thread::scope(|scope| {
        for (library, strategy) in clients {
            let cluster = &cluster;
            scope.spawn(move || {
                let client = Client::find(library, test).expect("it was there before");
                let topic = format!("topic-{library:?}");
                let create = [topic.as_str(), &PARTITIONS.to_string()];
                client.run(cluster.gateway_kafka(1), "create", &create).expect_success();
                let load = SteadyLoad::start(cluster.grpc(1), &topic, PARTITIONS);
                let gateways = cluster.gateway_bootstrap();
                let join = || Member::join(&client, &gateways, &topic, &topic, strategy);
                grows_and_shrinks(load, join, || {});
            });
        }
    });
}

#[test]
fn a_group_of_kcat_goes_on_where_it_was_after_a_crash() {
    let test = "kcat reads as a group";
    let Some(mut server) = Server::start_with(test, &SETTINGS) else { return };
    let kafka = server.kafka();
    let run = |arguments: &[&str], input: &[u8]| {
        let mut command = kcat(kafka, test)?;
        Some(finish(command.args(arguments), input).expect_success())
    };
    let produce = ["-P", "-t", "lines", "-X", "acks=all"];
    if run(&produce, b"a\nb\nc\n").is_none() {
        return;
    }
    let read = |count: &str| {
        let arguments = ["-X", "auto.offset.reset=earliest", "-q", "-c", count, "-G", "g", "lines"];
        run(&arguments, &[]).expect("kcat was there before")
    };
    assert_eq!(read("3"), "a\nb\nc\n");
    server.kill();
    server.restart();
    run(&produce, b"d\ne\n");
    assert_eq!(read("2"), "d\ne\n");
}
