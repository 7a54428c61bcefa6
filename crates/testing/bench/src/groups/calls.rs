//! The calls that the figures are about, and the CPU time that they cost.

use std::time::{Duration, Instant};

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, OffsetCommitResponse,
};
use thalweg_testkit::Cluster;
use thalweg_testkit::wire::{Connection, commit_request};
use tokio::time::sleep;

use super::PATIENCE;
use crate::cluster::topics::TOPIC;
use crate::usage::cpu_seconds;

/// Address of the coordinator of a group, which is asked for until there is one.
pub(crate) async fn coordinator(cluster: &Cluster, group: &str) -> String {
    let begun = Instant::now();
    loop {
        let mut broker = Connection::open(cluster.kafka(1), "figures").await.expect("a broker");
        let request = FindCoordinatorRequest {
            coordinator_keys: vec![KafkaString::from(group)],
            ..Default::default()
        };
        let answer = broker.call::<_, FindCoordinatorResponse>(4, request).await;
        let found = answer.ok().and_then(|answer| answer.coordinators.into_iter().next());
        if let Some(found) = found.filter(|found| found.error_code == 0) {
            return format!("{}:{}", found.host.as_str(), found.port);
        }
        assert!(begun.elapsed() < PATIENCE, "there is no coordinator");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Commits one offset in each of so many partitions, for a group without members.
pub(crate) async fn commit(connection: &mut Connection, group: &str, partitions: usize) -> i16 {
    let request = commit_request(group, TOPIC, std::iter::repeat_n(1, partitions));
    let answer: OffsetCommitResponse = connection.call(8, request).await.expect("an answer");
    let mut told = answer.topics.iter().flat_map(|topic| &topic.partitions);
    told.find_map(|told| Some(told.error_code).filter(|code| *code != 0)).unwrap_or(0)
}

/// Commits until the group is served.
pub(crate) async fn until_served(cluster: &Cluster, group: &str) -> String {
    let begun = Instant::now();
    loop {
        let address = coordinator(cluster, group).await;
        if let Ok(mut connection) = Connection::open(&address, "figures").await
            && commit(&mut connection, group, 1).await == 0
        {
            return address;
        }
        assert!(begun.elapsed() < PATIENCE, "the group is not served");
        sleep(Duration::from_millis(20)).await;
    }
}

/// The share of a core, in percent, that a process takes during the next `time`.
pub(crate) async fn percent_of_a_core(pid: u32, time: Duration) -> f64 {
    let used = || cpu_seconds(pid).expect("it runs");
    let (since, before) = (Instant::now(), used());
    sleep(time).await;
    100.0 * (used() - before) / since.elapsed().as_secs_f64()
}
