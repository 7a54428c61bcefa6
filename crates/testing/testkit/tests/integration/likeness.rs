//! Calls about groups, transactions, topics and configs, answered by a server of ours and by Apache Kafka: the same talk with both, word by word.
//!
//! `apache-kafka.txt` is that talk with the version that `scripts/dev/install-kafka` fetches. To record it again, start a fresh broker with
//! `node.id=1`, `broker.rack=/dc1/rack 2`, `offsets.topic.num.partitions=1`, `group.initial.rebalance.delay.ms=0`,
//! `transaction.state.log.replication.factor=1`, `transaction.state.log.min.isr=1`, `group.consumer.assignment.interval.ms=0`,
//! `group.consumer.assignor.offload.enable=false`, the same two for `group.share`, `share.coordinator.state.topic.replication.factor=1`
//! and `share.coordinator.state.topic.min.isr=1`, and run `LIKENESS_KAFKA=HOST:PORT scripts/dev/test thalweg-testkit -- likeness`.
//! `ours.txt` has the lines that differ on purpose, and why.

mod administration;
pub(crate) mod classic;
mod cluster;
mod configs;
mod consumer;
mod offsets;
mod records;
mod rights;
mod share;
mod talk;
mod transactions;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use thalweg_kafka::messages::create_topics::CreatableTopic;
use thalweg_kafka::messages::{
    CreateTopicsRequest, CreateTopicsResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    HeartbeatRequest, HeartbeatResponse, MetadataRequest, MetadataResponse,
};
use thalweg_testkit::{Cluster, Server, Shape};
use thalweg_types::{ErrorCode, Uuid};

use talk::Talk;

/// Apache Kafka's defaults where ours differ, no wait for more members, and a rack that is a path.
const SETTINGS: [(&str, &str); 3] = [
    ("broker.rack", "/dc1/rack 2"),
    ("coordinator.groups.initial_rebalance_delay_ms", "0"),
    ("broker.offsets_topic_partitions", "1"),
];

fn file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/integration/likeness").join(name)
}

#[tokio::test]
async fn calls_are_answered_as_by_apache_kafka() {
    if let Ok(reference) = std::env::var("LIKENESS_KAFKA") {
        let said = whole_talk(reference).await;
        std::fs::write(file("apache-kafka.txt"), said).expect("the file can be written");
        return;
    }
    let Some(server) = Server::start_with("likeness", &SETTINGS) else { return };
    compare(&whole_talk(server.kafka().to_string()).await, "apache-kafka.txt", "ours.txt");
}

/// A gateway has its own code for these calls.
#[test]
fn a_gateway_answers_about_records_as_apache_kafka() {
    let Some(cluster) = Cluster::start("likeness of a gateway", &Shape::new(1, 1, 1)) else {
        return;
    };
    let mut talk = Talk::new(cluster.gateway_bootstrap());
    tokio::runtime::Runtime::new().expect("it starts").block_on(records::talk(&mut talk));
    let reference = std::fs::read_to_string(file("apache-kafka.txt")).expect("it is there");
    let said = talk.into_text();
    assert!(reference.contains(&said), "{said}");
}

#[test]
fn a_follower_lists_offsets_only_for_the_debugging_replica_id() {
    let Some(cluster) = Cluster::start("offsets of a follower", &Shape::new(1, 2, 0)) else {
        return;
    };
    let brokers = cluster.brokers().into_iter();
    let talks = brokers.map(|broker| Talk::new(cluster.kafka(broker).to_string())).collect();
    tokio::runtime::Runtime::new().expect("it starts").block_on(records::ask_replicas(talks));
}

/// Fails unless every line is as in the file `reference`, or is explained in the file `reasons`.
fn compare(ours: &str, reference: &str, reasons: &str) {
    let reference = std::fs::read_to_string(file(reference)).expect("it is there");
    let explained = explained(reasons);

    let mut differences = Vec::new();
    let (ours, reference): (Vec<_>, Vec<_>) = (ours.lines().collect(), reference.lines().collect());
    let (mut scene, mut used) = ("", 0);
    for (ours, reference) in ours.iter().zip(&reference) {
        scene = ours.strip_prefix("# ").unwrap_or(scene);
        let known = explained.get(&format!("{scene} | {ours}"));
        match (ours == reference, known) {
            (true, None) => {}
            (false, Some(_)) => used += 1,
            (true, Some(_)) => differences.push(format!("{scene}\n  explained, but alike: {ours}")),
            (false, None) => {
                differences.push(format!("{scene}\n  ours:  {ours}\n  Kafka: {reference}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert_eq!(ours.len(), reference.len(), "the talks differ in length");
    assert_eq!(used, explained.len(), "something is explained that is never said");
}

/// Why we say something else, by scene and line of ours.
fn explained(reasons: &str) -> BTreeMap<String, String> {
    let text = std::fs::read_to_string(file(reasons)).expect("it is there");
    let (mut reason, mut explained) = (String::new(), BTreeMap::new());
    for line in text.lines().filter(|line| !line.is_empty()) {
        match line.strip_prefix("# ") {
            Some(why) => why.clone_into(&mut reason),
            None => drop(explained.insert(line.to_owned(), reason.clone())),
        }
    }
    explained
}

async fn whole_talk(address: String) -> String {
    let mut talk = Talk::new(address);
    let topic_id = topics(&mut talk).await;
    until_served(&mut talk).await;
    classic::talk(&mut talk).await;
    offsets::talk(&mut talk).await;
    offsets::by_topic_id(&mut talk, topic_id).await;
    consumer::talk(&mut talk, topic_id).await;
    administration::talk(&mut talk).await;
    configs::talk(&mut talk).await;
    cluster::talk(&mut talk).await;
    transactions::talk(&mut talk).await;
    share::talk(&mut talk).await;
    records::talk(&mut talk).await;
    cluster::refusals(&mut talk).await;
    consumer::removed(&mut talk, topic_id).await;
    consumer::switched_off(&mut talk).await;
    talk.into_text()
}

/// `topic` with two partitions and `other` with one; the id of the first.
async fn topics(talk: &mut Talk) -> Uuid {
    let topic = |name: &str, num_partitions| CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![topic("topic", 2), topic("other", 1)],
        timeout_ms: 30_000,
        ..Default::default()
    };
    let created: CreateTopicsResponse = talk.ask(7, request).await;
    assert!(created.topics.iter().all(|topic| topic.error_code == 0), "{created:?}");
    for topic in &created.topics {
        talk.name(&topic.topic_id.to_string(), "topic");
    }
    loop {
        let request = MetadataRequest { topics: None, ..Default::default() };
        let metadata: MetadataResponse = talk.ask(12, request).await;
        let led = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        if led.filter(|partition| partition.leader_id >= 0).count() >= 3 {
            return created.topics[0].topic_id;
        }
    }
}

/// The topic of the groups is created by the first who asks for a coordinator.
async fn until_served(talk: &mut Talk) {
    let request =
        FindCoordinatorRequest { coordinator_keys: vec!["nothing".into()], ..Default::default() };
    let _: FindCoordinatorResponse = talk.ask(6, request).await;
    loop {
        let request = HeartbeatRequest {
            group_id: "nothing".into(),
            generation_id: 1,
            member_id: "nobody".into(),
            group_instance_id: None,
        };
        let answer: HeartbeatResponse = talk.ask(4, request).await;
        if answer.error_code == ErrorCode::UnknownMemberId.code() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
