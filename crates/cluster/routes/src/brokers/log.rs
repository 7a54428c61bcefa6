//! The log of one partition for its only writer, a coordinator.
//!
//! Every call makes one attempt at the leader that the metadata names at that moment. Nothing waits for a leader and nothing is resent:
//! after a failed append the writer must read the log again. The caller sets the time limits.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_kafka::fetch::Wanted;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

use super::RoutedBrokers;
use super::fetch::fetch_once;
use super::reads::leader;
use crate::target::Target;

/// One partition's log at its current leader. Cheap to clone.
#[derive(Debug, Clone)]
pub struct LeaderLog {
    brokers: Arc<RoutedBrokers>,
    at: TopicPartition,
}

impl LeaderLog {
    pub fn new(brokers: Arc<RoutedBrokers>, at: TopicPartition) -> Self {
        Self { brokers, at }
    }

    /// The leader's epoch and the offsets of its log.
    pub async fn describe(&self) -> Result<proto::DescribeLogResponse, Error> {
        let image = self.brokers.feed.image();
        let mut client = self.brokers.reads.nodes.reads(&image, leader(&image, &self.at)?)?;
        let request = proto::DescribeLogRequest {
            topic: self.at.topic.to_string(),
            partition: self.at.partition.0,
        };
        Ok(client.describe_log(request).await?.into_inner())
    }

    /// Committed batches from `offset` on; the first may begin before it, and may exceed `max_bytes`.
    pub async fn read(&self, offset: Offset, max_bytes: usize) -> Result<Vec<Bytes>, Error> {
        let image = self.brokers.feed.image();
        let channel = self.brokers.reads.nodes.channel(&image, leader(&image, &self.at)?)?;
        let target = Target { at: self.at.clone(), topic_id: None };
        let wanted = Wanted { offset, max_bytes, reader_epoch: LeaderEpoch::NONE };
        Ok(fetch_once(channel, &target, wanted).await?.batches)
    }

    /// Appends `batch` if `condition` holds; an empty batch only checks the condition. The leader waits at most `timeout` for the commit.
    ///
    /// The request is queued behind earlier ones before this returns. The future only waits for the answer, and dropping it withdraws nothing.
    pub fn append(
        &self,
        condition: proto::CoordinatorCondition,
        batch: Bytes,
        timeout: Duration,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let request = proto::AppendRequest {
            topic: self.at.topic.to_string(),
            partition: self.at.partition.0,
            batch,
            acks: proto::AppendAcks::All.into(),
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            round: 0,
            condition: Some(proto::append_request::Condition::Coordinator(condition)),
            topic_id: Bytes::new(),
            transaction: None,
            partition_count: None,
        };
        let image = self.brokers.feed.image();
        let queued = leader(&image, &self.at)
            .and_then(|node| self.brokers.appends.send_once(&image, node, request));
        async move { queued?.await.map_err(|_| stream_closed())?.map(drop) }
    }
}

fn stream_closed() -> Error {
    let message = "the append stream to the partition leader was closed";
    Error::new(ErrorCode::NetworkException, message).outcome_unknown()
}
