//! Default clients behind gateways, while a broker, a gateway or a whole server dies.

use std::thread::sleep;
use std::time::Duration;

use thalweg_testkit::failover::Trickle;
use thalweg_testkit::members::{Member, What, wait_until_shared};
use thalweg_testkit::network::{Fault, Party};
use thalweg_testkit::{
    Client, Cluster, Library, Rate, Server, Shape, assert_in_time, finish, wait_repeatable,
    wait_until,
};

const PARTITIONS: usize = 3;
const CREATE: [&str; 5] = ["topic", "create", "orders", "--partitions", "3"];

/// A group that waited for a lost member's session to end would be silent for 40 s or more. `make soak` measures the real pause.
const PAUSE_MAX: Duration = Duration::from_secs(35);

/// Every way for a gRPC client to come back, with both protocols.
const STRATEGIES: [&str; 6] =
    ["consumer", "consumer+new", "consumer+static", "range", "range+new", "range+static"];

fn clients(test: &str) -> Option<(Client, Client)> {
    Client::find(Library::Librdkafka, test).zip(Client::find(Library::PythonGrpc, test))
}

fn groups(grpc: &Client, gateways: &str) -> Vec<Vec<Member>> {
    let join = |strategy| vec![Member::join(grpc, gateways, "orders", strategy, strategy)];
    STRATEGIES.map(join).into()
}

fn assert_no_session_was_waited_out(what: &str, (producer, groups): (Duration, Vec<Duration>)) {
    println!("{what}: the producer waited {producer:.2?}, the groups {groups:.2?}");
    assert_in_time!(groups.iter().chain([&producer]).all(|pause| *pause < PAUSE_MAX), "{what}");
}

fn cluster(test: &str, brokers: usize) -> Option<Cluster> {
    let shape = Shape::new(1, brokers, 2)
        .short_sessions()
        .coordinators(1)
        .with("coordinator.groups.initial_rebalance_delay_ms", "0")
        .with("broker.offsets_topic_partitions", "1")
        .with("broker.default_replication_factor", &brokers.to_string());
    let cluster = Cluster::start(test, &shape)?;
    finish(&mut cluster.command(&CREATE), b"").expect_success();
    Some(cluster)
}

#[test]
fn no_record_fails_and_subscribers_read_on_when_a_broker_and_a_gateway_die() {
    let (_alone, test) = (super::alone(), "failover behind gateways");
    let Some((librdkafka, grpc)) = clients(test) else { return };
    let Some(mut cluster) = cluster(test, 3) else { return };
    let groups = groups(&grpc, &format!("{},{}", cluster.grpc(1), cluster.grpc(2)));
    let producer =
        Trickle::start(&librdkafka, cluster.gateway_bootstrap(), "orders", Rate::for_program());

    let waits = producer.through(PARTITIONS, &groups, || {
        // It stands still first, so that appends are surely under way when it dies.
        cluster.pause(Party::Broker(1));
        sleep(Duration::from_millis(200));
        cluster.kill(Party::Broker(1));
    });
    assert_no_session_was_waited_out("a broker", waits);
    let waits = producer.through(PARTITIONS, &groups, || cluster.kill(Party::Gateway(1)));
    assert_no_session_was_waited_out("a gateway", waits);
    producer.finish(&groups);
}

#[test]
fn a_gateway_that_is_cut_off_stops_sending_before_another_member_begins() {
    let (_alone, test) = (super::alone(), "a cut-off gateway");
    let Some((librdkafka, grpc)) = clients(test) else { return };
    let Some(cluster) = cluster(test, 1) else { return };
    let join = |gateway| Member::join(&grpc, cluster.grpc(gateway), "orders", "both", "consumer");
    let groups = [vec![join(1), join(2)]];
    let producer =
        Trickle::start(&librdkafka, cluster.gateway_kafka(2), "orders", Rate::for_program());
    wait_until_shared(&groups[0]);
    wait_repeatable("all partitions are owned", || {
        groups[0].iter().map(|member| member.owned().len()).sum::<usize>() == PARTITIONS
    });

    let [cut_off, other] = &groups[0][..] else { unreachable!() };
    let cut = |party| cluster.network().set_between(Party::Gateway(1), party, Fault::Cut);

    // As during an election, its lease lapses. The coordinator vouches for its member.
    cut(Party::Controller(1));
    sleep(Duration::from_secs(1));
    let before = cut_off.events().len();
    wait_until("it reads on", || cut_off.events().len() > before + 10);
    assert!(!cut_off.owned().is_empty());

    // Its client and the broker can still reach it.
    let waits = producer.through(PARTITIONS, &groups, || {
        cut(Party::Coordinator(1));
        wait_repeatable("the other member has all partitions", || {
            other.owned().len() == PARTITIONS
        });
    });
    assert_no_session_was_waited_out("a cut-off gateway", waits);
    let taken_at = other.events().iter().rfind(|event| event.what == What::Own).unwrap().time;
    let last_read = cut_off.events().into_iter().rfind(|event| matches!(event.what, What::Got(_)));
    assert!(last_read.unwrap().time < taken_at, "a partition had two readers");
    producer.finish(&groups);
}

#[test]
fn subscribers_read_on_when_their_server_is_killed_and_started_again() {
    let test = "subscribers of a restarted server";
    let Some((librdkafka, grpc)) = clients(test) else { return };
    let settings = [("coordinator.groups.initial_rebalance_delay_ms", "0")];
    let Some(mut server) = Server::start_with(test, &settings) else { return };
    finish(&mut server.command(&CREATE), b"").expect_success();
    let mut groups = groups(&grpc, &server.grpc().to_string());
    let consume = ["consume", "orders", "--group", "cli", "--output", "json"];
    groups.push(vec![Member::subscribe(server.command(&consume))]);
    let producer = Trickle::start(&librdkafka, server.kafka(), "orders", Rate::for_program());

    let waits = producer.through(PARTITIONS, &groups, || {
        server.kill();
        server.restart();
    });

    assert_no_session_was_waited_out("a server", waits);
    producer.finish(&groups);
    let command_line = groups.last().unwrap();
    for partition in 0..3 {
        let events = command_line[0].events().into_iter();
        let reads = events.filter(|event| event.partition == partition).zip(0..);
        reads.for_each(|(event, offset)| assert_eq!(event.what, What::Got(offset), "printed once"));
    }
}
