//! One large group that one more member comes to.

use std::time::{Duration, Instant};

use thalweg_testkit::cluster::Cluster;
use thalweg_testkit::network::Party;
use thalweg_testkit::wire::Connection;
use thalweg_types::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::calls::until_served;
use super::members::Member;
use super::{PATIENCE, Protocol};
use crate::cluster::topics::{TOPIC, create};
use crate::figures::percentiles;

const ROUNDS: usize = 10;

/// Between heartbeats of the consumer protocol here: members that are told late are no matter of the coordinator's.
const BEAT: Duration = Duration::from_millis(20);

struct Client {
    member: Member,
    connection: Connection,
}

pub(crate) async fn run(cluster: &Cluster, protocol: Protocol, count: usize, partitions: usize) {
    create(cluster, TOPIC, partitions, 1);
    until_served(cluster, "group").await;
    let address = cluster.kafka_itself(Party::Coordinator(1)).to_string();
    let mut clients = Vec::new();
    for number in 0..count {
        clients.push(client(&address, number, protocol).await);
    }
    let mut times = Vec::new();
    settle(&mut clients, protocol, partitions).await;
    for round in 0..ROUNDS {
        clients.push(client(&address, count + round, protocol).await);
        times.push(settle(&mut clients, protocol, partitions).await);
    }
    let most = clients.len();
    println!(
        "{protocol:?}: {partitions} partitions shared anew by {} to {most} members when one more came: {}",
        count + 1,
        percentiles(times)
    );
}

async fn client(address: &str, number: usize, protocol: Protocol) -> Client {
    let connection = Connection::open(address, "figures").await.expect("a coordinator");
    Client { member: Member::new("group", number, protocol), connection }
}

/// How long it takes until every member has its share; the newest one has not joined yet.
async fn settle(clients: &mut Vec<Client>, protocol: Protocol, partitions: usize) -> Duration {
    let begun = Instant::now();
    match protocol {
        Protocol::Classic => rejoin(clients, partitions).await,
        Protocol::Consumer => converge(clients, partitions).await,
    }
    begun.elapsed()
}

/// The newest first; the others when a heartbeat tells them, all at once.
async fn rejoin(clients: &mut Vec<Client>, partitions: usize) {
    let mut tasks = JoinSet::new();
    let mut others = std::mem::take(clients);
    if others.iter().any(|client| client.member.epoch() > 0)
        && let Some(newest) = others.pop()
    {
        tasks.spawn(join(newest, partitions));
        for client in others.iter_mut().take(1) {
            while client.member.beat(&mut client.connection).await == ErrorCode::None {
                sleep(Duration::from_millis(1)).await;
            }
        }
    }
    for client in others {
        tasks.spawn(join(client, partitions));
    }
    *clients = tasks.join_all().await;
    let generation = clients.iter().map(|client| client.member.epoch()).max();
    let alike = clients.iter().all(|client| Some(client.member.epoch()) == generation);
    assert!(alike, "the members are in different generations");
}

async fn join(mut client: Client, partitions: usize) -> Client {
    client.member.join(&mut client.connection, partitions).await;
    client
}

/// With heartbeats, until all have the same epoch and everything is somebody's.
async fn converge(clients: &mut [Client], partitions: usize) {
    let begun = Instant::now();
    loop {
        for client in &mut *clients {
            let error = client.member.beat(&mut client.connection).await;
            assert_eq!(error, ErrorCode::None, "a heartbeat is refused");
        }
        let owned: usize = clients.iter().map(|client| client.member.partition_count()).sum();
        let newest = clients.iter().map(|client| client.member.epoch()).max();
        let alike = clients.iter().all(|client| Some(client.member.epoch()) == newest);
        let has_all = clients.iter().all(|client| client.member.partition_count() > 0);
        if alike && has_all && owned == partitions {
            return;
        }
        assert!(begun.elapsed() < PATIENCE, "the group does not settle");
        sleep(BEAT).await;
    }
}
