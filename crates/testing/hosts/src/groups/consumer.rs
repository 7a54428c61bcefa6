//! Membership by the consumer protocol (KIP-848): ConsumerGroupHeartbeat.

use thalweg_env::simulation::entropy;
use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::consumer_group_heartbeat::OwnedTopicPartitions;
use thalweg_kafka::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use thalweg_types::ErrorCode;

use super::link::{Link, Ownership};
use super::member::Membership;
use super::{MEMBER_TIMEOUT_MS, TOPIC};
use crate::kafka::check;

const VERSION: i16 = 1;
const LEAVING_EPOCH: i32 = -1;

#[derive(Debug, Default)]
pub(super) struct Consumer {
    member_id: KafkaString,
    epoch: i32,
    owned: Vec<OwnedTopicPartitions>,
    /// Whether the last heartbeat succeeded. If not, the next one carries all fields, and its response repeats the assignment.
    is_current: bool,
}

impl Membership for Consumer {
    async fn poll(&mut self, link: &mut Link<'_>) -> Result<Ownership, ErrorCode> {
        if self.member_id.is_empty() {
            self.member_id = format!("{:016x}", entropy()).into();
        }
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: link.group.into(),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            topic_partitions: Some(self.owned.clone()),
            ..Default::default()
        };
        if !std::mem::take(&mut self.is_current) {
            request.rebalance_timeout_ms = MEMBER_TIMEOUT_MS.into();
            request.subscribed_topic_names = Some(vec![TOPIC.name.into()]);
        }
        let response: ConsumerGroupHeartbeatResponse = link.call(VERSION, request).await?;
        check(response.error_code)?;
        (self.epoch, self.is_current) = (response.member_epoch, true);
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.owned = topics
                .map(|one| OwnedTopicPartitions {
                    topic_id: one.topic_id,
                    partitions: one.partitions,
                })
                .collect();
        }
        let partitions = self.owned.iter().flat_map(|topic| &topic.partitions).copied().collect();
        Ok(Ownership { member_id: self.member_id.clone(), epoch: self.epoch, partitions })
    }

    async fn leave(self, link: &mut Link<'_>) -> Result<(), ErrorCode> {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: link.group.into(),
            member_id: self.member_id,
            member_epoch: LEAVING_EPOCH,
            ..Default::default()
        };
        check(link.call::<ConsumerGroupHeartbeatResponse>(VERSION, request).await?.error_code)
    }
}
