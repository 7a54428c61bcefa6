//! A cluster that requires TLS, through restarts, lost keys, new roots and certificates that expire.

use std::fs;
use std::process::Command;
use std::time::Duration;

use thalweg_proto::internal::controller::v1::controller_client::ControllerClient;
use thalweg_proto::internal::controller::v1::{AddVoterRequest, WatchMetadataRequest};
use thalweg_proto::internal::raft::v1::IdentifyRequest;
use thalweg_proto::internal::raft::v1::raft_client::RaftClient;
use thalweg_testkit::documents::read;
use thalweg_testkit::members::{Member, wait_until_read};
use thalweg_testkit::network::Fault;
use thalweg_testkit::{Client, Library, incompressible, sample, wait_repeatable, wait_until};

use super::*;

const EXPIRY: &str = "thalweg_node_certificate_expiry_time_seconds";

/// Of each kind of node that calls its own kind, there are two.
fn shape(secrets: &Secrets, controllers: usize) -> Shape {
    secrets
        .requiring(Shape::new(controllers, 2, 1).short_sessions())
        .with("broker.default_replication_factor", "2")
        .with("broker.offsets_topic_partitions", "2")
        .with("broker.transactions_topic_partitions", "2")
        .with("coordinator.groups.initial_rebalance_delay_ms", "0")
}

#[test]
fn a_cluster_does_its_work_and_survives_restarts_new_roots_and_lost_keys() {
    let test = "security::nodes::life";
    let Some(secrets) = Secrets::new(test) else { return };
    let Some(client) = Client::find(Library::FranzGo, test) else { return };
    let Some(mut cluster) = Cluster::start(test, &shape(&secrets, 3).coordinators(2)) else {
        return;
    };
    run(&cluster, "topic create orders --partitions 2", "").expect_success();
    let mut records = sample(5);
    records[2].value = Some(incompressible(2, 200_000));
    client.produce(cluster.bootstrap(), "orders", 0, "none", &records);
    client.produce(cluster.gateway_kafka(1), "orders", 1, "none", &records);
    works(&cluster, client);
    assert_metrics_are_documented(&cluster);

    replaces_its_roots(&secrets, &cluster);
    // After a crash of all nodes, each is known by its key under the new root.
    cluster.parties().into_iter().for_each(|party| cluster.kill(party));
    cluster.parties().into_iter().for_each(|party| cluster.spawn(party));
    cluster.parties().into_iter().for_each(|party| cluster.wait_ready(party));
    a_broker_returns_without_its_key(&mut cluster);
    a_voter_returns_without_its_key(&secrets, &mut cluster);
    let read = client.consume(cluster.gateway_kafka(1), "orders", 0, 0, records.len());
    assert!(read.into_iter().map(|(_, record)| record).eq(records));
}

/// Makes the calls that the table of permissions must allow.
fn works(cluster: &Cluster, client: Client) {
    let mut group = [Member::join(&client, cluster.gateway_kafka(1), "orders", "readers", "range")];
    wait_until_read(&group, 2, 5);
    group[0].leave();
    run(cluster, "produce moves --create-topic", "one\n").expect_success();
    // The names fall to both coordinators, so that one asks the other.
    let gateway = cluster.gateway_kafka(1).to_string();
    for (kafka, id) in [(cluster.bootstrap(), "a"), (gateway.clone(), "b"), (gateway, "c")] {
        let steps = b"send moves 0 no\nabort\npoll\nsend moves 0 yes\ncommit\n";
        let said = finish(&mut client.command(kafka, "transact", &[id, "moves"]), steps);
        assert!(said.expect_success().ends_with("committed\n"));
    }
    for command in ["cluster log-dirs", "cluster quorum", "group lag readers", "txn list"] {
        run(cluster, command, "").expect_success();
    }
    wait_in_sync(cluster);
    for party in cluster.parties() {
        let log = cluster.whole_log(party);
        assert!(!log.contains("may not") && !log.contains("over gRPC"), "{party}: {log}");
    }
}

fn assert_metrics_are_documented(cluster: &Cluster) {
    let names = |text: &str, prefix: &str| -> std::collections::BTreeSet<String> {
        let rests = text.lines().filter_map(|line| line.strip_prefix(prefix));
        rests.filter_map(|rest| rest.split([' ', '`']).next()).map(str::to_owned).collect()
    };
    let documented = names(&read("docs/guides/security.md"), "| `thalweg_node_");
    assert_eq!(names(&cluster.metrics(Party::Broker(1)), "thalweg_node_"), documented);
}

fn replaces_its_roots(secrets: &Secrets, cluster: &Cluster) {
    let parties = cluster.parties();
    let reloads = |party: &Party| cluster.whole_log(*party).matches("node files reloaded").count();
    for step in ["add", "switch", "drop"] {
        let before: Vec<_> = parties.iter().map(reloads).collect();
        let mut renew = Command::new(&secrets.program);
        renew.args(["security", "renew", &secrets.file(""), "--roots", step]);
        finish(&mut renew, b"").expect_success();
        wait_until("all nodes have the new files", || {
            parties.iter().zip(&before).all(|(party, before)| reloads(party) > *before)
        });
    }
    // The last step has ended every connection.
    wait_repeatable("records are accepted", || {
        run(cluster, "produce orders", "x\n").status.success()
    });
}

fn a_broker_returns_without_its_key(cluster: &mut Cluster) {
    let party = Party::Broker(cluster.broker_with_id(first_broker_id(cluster)));
    let unregister = format!("cluster unregister-broker {}", first_broker_id(cluster));
    wait_in_sync(cluster);
    cluster.terminate(party);
    fs::remove_file(key_file(cluster, party)).expect("the broker has kept its key");
    cluster.spawn(party);
    assert!(!cluster.wait_end(party).success());
    assert!(
        cluster.log(party).contains(&format!("thalweg {unregister}")),
        "{}",
        cluster.log(party)
    );
    run(cluster, &unregister, "").expect_success();
    cluster.restart(party);
    wait_in_sync(cluster);
}

fn first_broker_id(cluster: &Cluster) -> i64 {
    let file = cluster.data_directory(Party::Broker(1)).join("logs/storage.meta");
    let identity = fs::read_to_string(file).expect("a broker that has started");
    let id = identity.lines().find_map(|line| line.strip_prefix("node.id="));
    id.and_then(|id| id.parse().ok()).expect("a node id")
}

fn a_voter_returns_without_its_key(secrets: &Secrets, cluster: &mut Cluster) {
    let party = Party::Controller(3);
    cluster.terminate(party);
    fs::remove_file(key_file(cluster, party)).expect("the controller has kept its key");
    cluster.restart(party);
    let fingerprints = || {
        runtime().block_on(async {
            let mut raft =
                RaftClient::new(channel(&secrets.dialer(Role::Controller), cluster, party));
            let told = raft.identify(IdentifyRequest {}).await.expect("an answer").into_inner();
            (told.fingerprint, told.membership.expect("a quorum").peers.remove(2).fingerprint)
        })
    };
    let (own, known) = fingerprints();
    assert!(known.len() == 32 && own != known, "a new key is not taken on trust");
    let again = AddVoterRequest { node_id: 3, endpoint: cluster.internal(party).to_string() };
    runtime().block_on(async {
        let mut client = impostors::controllers(&secrets.dialer(Role::Gateway), cluster);
        client.add_voter(again).await.expect("an operator vouches for it");
    });
    wait_until("the quorum knows the new key", || fingerprints().1 == own);
}

#[test]
fn connections_end_with_their_certificate_and_a_new_one_needs_no_restart() {
    let test = "security::nodes::expiry";
    let Some(secrets) = Secrets::new(test) else { return };
    let party = Party::Broker(2);
    secrets.issue(Role::Broker, "own", -60..3600);
    let shape =
        shape(&secrets, 1).with_own(party, "security.certificate_file", &secrets.file("own.pem"));
    let Some(cluster) = Cluster::start(test, &shape) else { return };
    run(&cluster, "produce orders --create-topic", "before\n").expect_success();

    let expires_at = secrets.issue(Role::Broker, "own", -60..5).as_second() as f64;
    wait_repeatable("the short certificate is in use", || {
        cluster.metric(party, EXPIRY) == expires_at
    });
    // The open connections were made with the long one.
    cluster.isolate(party, Fault::Cut);
    the_server_ends_a_stream_at_expiry(&secrets, &cluster, || cluster.network().heal());
    cluster.wait_readiness(party, false, "rejected the client certificate");
    wait_repeatable("the other broker serves alone", || {
        run(&cluster, "produce orders --acks 1", "during\n").status.success()
    });

    secrets.issue(Role::Broker, "own", -60..3600);
    cluster.wait_readiness(party, true, "");
    wait_in_sync(&cluster);
    assert!(run(&cluster, "consume orders", "").expect_success().starts_with("before\nduring\n"));
}

/// `opened` is called once the stream is open.
fn the_server_ends_a_stream_at_expiry(secrets: &Secrets, cluster: &Cluster, opened: impl FnOnce()) {
    let end = secrets.issue(Role::Gateway, "brief", -60..4).as_second();
    let brief = dialer(Node::load(Role::Gateway, secrets.node_files("brief")).expect("valid"));
    runtime().block_on(async {
        let mut client = ControllerClient::new(channel(&brief, cluster, Party::Controller(1)));
        let watching = client.watch_metadata(WatchMetadataRequest::default()).await;
        let mut stream = watching.expect("it is still valid").into_inner();
        opened();
        let ended = async { while let Ok(Some(_)) = stream.message().await {} };
        tokio::time::timeout(Duration::from_secs(60), ended).await.expect("the stream ends");
    });
    assert!(Timestamp::now().as_second() >= end, "it ended early");
}

fn wait_in_sync(cluster: &Cluster) {
    wait_repeatable("both brokers are live and in sync", || {
        let nodes = String::from_utf8(run(cluster, "cluster nodes", "").stdout).expect("text");
        let is_well = |row: &Vec<&str>| matches!(row[..], [_, "broker", "live", _, _, _, "0", ..]);
        nodes.lines().map(|line| line.split_whitespace().collect()).filter(is_well).count() == 2
    });
}
