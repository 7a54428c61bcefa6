//! A hundred groups without members that commit in rounds, each time new offsets.

use std::net::SocketAddr;

use thalweg_kafka::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, OffsetCommitResponse, OffsetFetchRequest,
    OffsetFetchResponse,
};
use thalweg_testkit::wire::commit_request;
use thalweg_testkit::{Operator, wait_repeatable};

use crate::hostile::wire::{Arrival, Connection, PATIENCE, decode, frame};

pub(crate) const GROUPS: i64 = 100;
pub(crate) const TOPIC: &str = "payments.authorisations.v1";

const OFFSET_COMMIT: i16 = 8;

pub(crate) struct Commits {
    connection: Connection,
    partitions: i32,
    /// Rounds that are acknowledged.
    rounds: i64,
}

impl Commits {
    /// Creates the topic. `bootstrap` is the Kafka listener of any node.
    pub(crate) fn begin(operator: &impl Operator, bootstrap: SocketAddr, partitions: i32) -> Self {
        operator
            .ok(&format!("topic create {TOPIC} --partitions {partitions} --replication-factor 1"));
        Self { connection: coordinator(bootstrap), partitions, rounds: 0 }
    }

    /// Each group commits all partitions. The requests are pipelined.
    pub(crate) fn round(&mut self) {
        self.rounds += 1;
        for group in 0..GROUPS {
            let request = commit_request(&name(group), TOPIC, self.offsets(group));
            self.connection.send(&frame(request, OFFSET_COMMIT));
        }
        for _ in 0..GROUPS {
            let Arrival::Frame(answer) = self.connection.receive(PATIENCE) else {
                panic!("no answer to a commit")
            };
            let response: OffsetCommitResponse = decode(OFFSET_COMMIT, answer);
            assert!(
                response.topics[0].partitions.iter().all(|one| one.error_code == 0),
                "{response:?}"
            );
        }
    }

    /// Connects to the current coordinator, which must have the last acknowledged offsets of every group.
    pub(crate) fn assert_kept(&mut self, bootstrap: SocketAddr) {
        self.connection = coordinator(bootstrap);
        for group in 0..GROUPS {
            let expected = Some(self.offsets(group).collect());
            assert_eq!(committed(&mut self.connection, group), expected, "group {group}");
        }
    }

    /// No two are equal, in any group or round.
    fn offsets(&self, group: i64) -> impl Iterator<Item = i64> {
        let partitions = i64::from(self.partitions);
        let first = (self.rounds * GROUPS + group) * partitions;
        first..first + partitions
    }
}

fn name(group: i64) -> String {
    format!("payments-reconciliation-{group}")
}

/// Waits until one coordinator serves all groups.
fn coordinator(bootstrap: SocketAddr) -> Connection {
    let attempt = || {
        let request = FindCoordinatorRequest { key: name(0).as_str().into(), ..Default::default() };
        let found: FindCoordinatorResponse = Connection::open(bootstrap).call(2, request);
        let port = u16::try_from(found.port).ok().filter(|_| found.error_code == 0)?;
        let mut connection =
            Connection::open_from(1, SocketAddr::new(bootstrap.ip(), port)).ok()?;
        (0..GROUPS).all(|group| committed(&mut connection, group).is_some()).then_some(connection)
    };
    let mut connection = None;
    wait_repeatable("the groups are served", || {
        connection = attempt();
        connection.is_some()
    });
    connection.expect("the wait has ended")
}

/// In the order of the partitions. `None` if the group is not served.
fn committed(connection: &mut Connection, group: i64) -> Option<Vec<i64>> {
    const VERSION: i16 = 5;
    let request = OffsetFetchRequest {
        group_id: name(group).as_str().into(),
        topics: None,
        ..Default::default()
    };
    connection.send(&frame(request, VERSION));
    let Arrival::Frame(answer) = connection.receive(PATIENCE) else { return None };
    let response: OffsetFetchResponse = decode(VERSION, answer);
    let mut partitions: Vec<_> =
        response.topics.iter().flat_map(|topic| &topic.partitions).collect();
    partitions.sort_by_key(|partition| partition.partition_index);
    (response.error_code == 0).then(|| partitions.iter().map(|one| one.committed_offset).collect())
}
