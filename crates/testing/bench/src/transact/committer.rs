//! A consumer that only commits offsets, as a group without members does.

use std::net::SocketAddr;

use thalweg_kafka::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_kafka::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::PARTITIONS;
use super::producer::{START_BACKOFF, find_coordinator, repeat};
use crate::error::Error;
use crate::kafka::Connection;

const OFFSET_COMMIT: i16 = 8;
const GROUP_KEY: i8 = 0;

pub(super) struct Committer {
    coordinator: Connection,
    request: OffsetCommitRequest,
}

impl Committer {
    /// Returns when the group with this number is served.
    pub(super) fn open(address: SocketAddr, number: u32, topic: &str) -> Result<Self, Error> {
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            ..Default::default()
        };
        let partitions = (0..PARTITIONS).map(partition).collect();
        let request = OffsetCommitRequest {
            group_id: format!("bench-{number}").into(),
            topics: vec![OffsetCommitRequestTopic {
                name: topic.into(),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        repeat(START_BACKOFF, || {
            let coordinator = find_coordinator(address, &request.group_id, GROUP_KEY)?;
            let mut committer = Self { coordinator, request: request.clone() };
            committer.commit().map(|()| committer)
        })
    }

    /// Commits the next offset of every partition.
    pub(super) fn commit(&mut self) -> Result<(), Error> {
        self.request.topics[0].partitions.iter_mut().for_each(|one| one.committed_offset += 1);
        let answer: OffsetCommitResponse =
            self.coordinator.ask(OFFSET_COMMIT, self.request.clone())?;
        let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|one| Error::check(one.error_code))
    }
}
