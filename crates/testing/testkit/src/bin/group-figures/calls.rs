//! The calls that the figures are about, and how long they took.

use std::time::{Duration, Instant};

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, OffsetCommitResponse,
};
use thalweg_testkit::wire::{Connection, commit_request};
use thalweg_testkit::{Cluster, finish};
use tokio::time::sleep;

use super::PATIENCE;

pub(crate) const TOPIC: &str = "topic";

pub(crate) fn create_topic(cluster: &Cluster, partitions: usize) {
    let count = partitions.to_string();
    let arguments = ["topic", "create", TOPIC, "--partitions", &count, "--replication-factor", "1"];
    finish(&mut cluster.command(&arguments), b"").expect_success();
}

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

/// `p50, p99, most` in milliseconds.
pub(crate) fn percentiles(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let Some(last) = times.len().checked_sub(1) else { return "none".to_owned() };
    let at = |percent: usize| times[(times.len() * percent / 100).min(last)].as_secs_f64() * 1e3;
    format!("p50 {:.2} ms, p99 {:.2} ms, most {:.2} ms", at(50), at(99), at(100))
}

/// Processor time that a process has taken so far.
pub(crate) fn processor_time(process: u32) -> Duration {
    /// Ticks in a second, which Linux has fixed for programs.
    const TICKS: f64 = 100.0;
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).expect("it runs");
    let (_, fields) = stat.rsplit_once(')').expect("the name is in parentheses");
    let ticks = |at: usize| fields.split_whitespace().nth(at).and_then(|text| text.parse().ok());
    let (user, system): (f64, f64) = (ticks(11).expect("user"), ticks(12).expect("system"));
    Duration::from_secs_f64((user + system) / TICKS)
}
