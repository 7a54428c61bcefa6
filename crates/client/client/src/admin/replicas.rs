//! Where partitions are: leader elections, reassignments and log directories.

use std::collections::BTreeMap;

use thalweg_kafka_codec::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic,
};
use thalweg_kafka_codec::messages::describe_log_dirs::DescribeLogDirsResult;
use thalweg_kafka_codec::messages::elect_leaders::TopicPartitions;
use thalweg_kafka_codec::messages::{
    AlterPartitionReassignmentsRequest, DescribeLogDirsRequest, ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
};
use thalweg_types::{ErrorCode, TopicPartition};

use super::items::{by_partition, by_topic, check, check_code, keys};
use super::rounds::{Effect, Target};
use super::{Admin, Results};
use crate::Error;

/// Who may become leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Election {
    /// The first replica, if it is in sync.
    Preferred,
    /// Any live replica of a partition without a leader. Committed records may be lost.
    Unclean,
}

/// A partition whose replicas are being moved. The numbers are node ids.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reassignment {
    /// All its replicas at present.
    pub replicas: Vec<i32>,
    /// Those that are catching up.
    pub adding: Vec<i32>,
    /// Those that go when the others have caught up.
    pub removing: Vec<i32>,
}

/// A broker's log directory.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LogDir {
    /// Its path on the broker.
    pub path: String,
    /// Why it is offline, if it is.
    pub error: Option<Error>,
    /// The size of its volume, if the broker reports it.
    pub total_bytes: Option<u64>,
    /// The free space of its volume, if the broker reports it.
    pub usable_bytes: Option<u64>,
    /// The replicas in it.
    pub replicas: BTreeMap<TopicPartition, ReplicaSize>,
}

/// One replica in a log directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaSize {
    /// The size of its log.
    pub size_bytes: u64,
    /// How many records it lacks.
    pub lag: i64,
    /// Whether it is a copy that will replace the replica in another directory.
    pub is_future: bool,
}

impl Admin {
    /// Elects leaders. The result is true if a partition got a new one, and false if it needed none.
    pub async fn elect_leaders(
        &self,
        election: Election,
        partitions: &[TopicPartition],
    ) -> Results<TopicPartition, bool> {
        let topic = |topic, partitions| TopicPartitions { topic, partitions };
        self.each(
            Effect::Write,
            keys(partitions),
            |_| Target::Controller,
            |partitions, _| ElectLeadersRequest {
                election_type: i8::from(election == Election::Unclean),
                topic_partitions: Some(by_topic(partitions, |index, ()| index, topic)),
                timeout_ms: self.server_timeout_ms(),
            },
            |response, _| {
                check_code(response.error_code)?;
                let topics = response.replica_election_results.into_iter();
                by_partition(topics.map(|it| (it.topic, it.partition_result)), |it| {
                    let elected = if it.error_code == ErrorCode::ElectionNotNeeded.code() {
                        Ok(false)
                    } else {
                        check(it.error_code, &it.error_message).map(|()| true)
                    };
                    (it.partition_id, elected)
                })
            },
        )
        .await
    }

    /// Begins to move each partition to the given nodes. `None` cancels its reassignment.
    pub async fn alter_reassignments(
        &self,
        targets: &[(TopicPartition, Option<Vec<i32>>)],
    ) -> Results<TopicPartition> {
        self.each(
            Effect::Write,
            targets.to_vec(),
            |_| Target::Controller,
            |targets, _| AlterPartitionReassignmentsRequest {
                timeout_ms: self.server_timeout_ms(),
                topics: by_topic(
                    targets,
                    |partition_index, it| ReassignablePartition {
                        partition_index,
                        replicas: it.clone(),
                    },
                    |name, partitions| ReassignableTopic { name, partitions },
                ),
                ..Default::default()
            },
            |response, _| {
                check(response.error_code, &response.error_message)?;
                let topics =
                    response.responses.into_iter().map(|topic| (topic.name, topic.partitions));
                by_partition(topics, |it| {
                    (it.partition_index, check(it.error_code, &it.error_message))
                })
            },
        )
        .await
    }

    /// The reassignments that are under way.
    pub async fn list_reassignments(
        &self,
    ) -> Result<BTreeMap<TopicPartition, Reassignment>, Error> {
        let timeout_ms = self.server_timeout_ms();
        let request = |_| ListPartitionReassignmentsRequest { timeout_ms, topics: None };
        self.one(Effect::Read, Target::Controller, request, |response| {
            check(response.error_code, &response.error_message)?;
            let topics = response.topics.into_iter().map(|topic| (topic.name, topic.partitions));
            let moving = by_partition(topics, |it| {
                let (adding, removing) = (it.adding_replicas, it.removing_replicas);
                (it.partition_index, Reassignment { replicas: it.replicas, adding, removing })
            });
            Ok(moving?.into_iter().collect())
        })
        .await
    }

    /// The log directories of brokers, with the size of each replica.
    pub async fn describe_log_dirs(&self, nodes: &[i32]) -> Results<i32, Vec<LogDir>> {
        self.each(
            Effect::Read,
            keys(nodes),
            |node| Target::Node(*node),
            |_, _| DescribeLogDirsRequest { topics: None },
            |response, nodes| {
                check_code(response.error_code)?;
                Ok(vec![(nodes[0].0, response.results.into_iter().map(log_dir).collect())])
            },
        )
        .await
    }
}

fn log_dir(dir: DescribeLogDirsResult) -> Result<LogDir, Error> {
    let topics = dir.topics.into_iter().map(|topic| (topic.name, topic.partitions));
    let replicas = by_partition(topics, |it| {
        let size_bytes = u64::try_from(it.partition_size).unwrap_or(0);
        (
            it.partition_index,
            ReplicaSize { size_bytes, lag: it.offset_lag, is_future: it.is_future_key },
        )
    });
    Ok(LogDir {
        path: dir.log_dir.to_string(),
        error: check_code(dir.error_code).err(),
        total_bytes: u64::try_from(dir.total_bytes).ok(),
        usable_bytes: u64::try_from(dir.usable_bytes).ok(),
        replicas: replicas?.into_iter().collect(),
    })
}
