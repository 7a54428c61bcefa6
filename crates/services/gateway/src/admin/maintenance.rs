//! Compacting, scrubbing and describing the replicas of a topic: one call to each of its brokers.

use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt as _};
use thalweg_proto::admin::v1::{self as proto, ReplicaStatus};
use thalweg_routes::maintenance::{Maintenance, MaintenanceCall};
use thalweg_rpc::Error;
use thalweg_types::access::Operation::{Alter, Delete, Describe};
use thalweg_types::{ErrorCode, NodeId, PartitionIndex};

use super::storage::ASKED_AT_ONCE;
use crate::call::Call;
use crate::convert;
use crate::shared::unknown_topic;

pub(super) async fn describe(
    call: &Call,
    request: proto::DescribeReplicasRequest,
) -> Result<proto::DescribeReplicasResponse, Error> {
    call.require(Describe.on_topic(&request.topic))?;
    let replicas = run(call, &request.topic, request.partition, Maintenance::Describe).await?;
    Ok(proto::DescribeReplicasResponse { replicas })
}

pub(super) async fn compact(
    call: &Call,
    request: proto::CompactTopicRequest,
) -> Result<proto::CompactTopicResponse, Error> {
    call.require(Alter.on_topic(&request.topic))?;
    let replicas = run(call, &request.topic, request.partition, Maintenance::Compact).await?;
    Ok(proto::CompactTopicResponse { replicas })
}

pub(super) async fn scrub(
    call: &Call,
    request: proto::ScrubTopicRequest,
) -> Result<proto::ScrubTopicResponse, Error> {
    call.require(Alter.on_topic(&request.topic))?;
    let replicas = run(call, &request.topic, request.partition, Maintenance::Scrub).await?;
    Ok(proto::ScrubTopicResponse { replicas })
}

/// Returns every replica, by partition and broker. The replicas of a broker that fails carry its error.
async fn run(
    call: &Call,
    topic: &str,
    partition: Option<i32>,
    maintenance: Maintenance,
) -> Result<Vec<ReplicaStatus>, Error> {
    let calls = calls(call, topic, partition, maintenance)?;
    if maintenance != Maintenance::Describe {
        // The topic may have been created, or the feature version raised, a moment ago.
        call.shared.broker.served(call.image().position().index).await;
    }
    let answers = calls.into_iter().map(|(broker, asked)| async move {
        let partitions = asked.partitions.clone();
        ask(call, broker, asked).await.unwrap_or_else(|error| {
            let failed = |partition: PartitionIndex| ReplicaStatus {
                partition: partition.0,
                node_id: broker.0,
                error: Some(error.to_detail()),
                ..Default::default()
            };
            partitions.into_iter().map(failed).collect()
        })
    });
    let mut replicas = stream::iter(answers).buffer_unordered(ASKED_AT_ONCE).concat().await;
    replicas.iter_mut().for_each(|replica| topic.clone_into(&mut replica.topic));
    replicas.sort_by_key(|replica| (replica.partition, replica.node_id));
    Ok(replicas)
}

/// Drops nothing while a broker of the partition does not respond, because it may have the records.
pub(super) async fn drop_damaged(
    call: &Call,
    request: proto::DropDamagedRecordsRequest,
) -> Result<proto::DropDamagedRecordsResponse, Error> {
    let (topic, partition) = (&request.topic, request.partition);
    call.require(Delete.on_topic(topic))?;
    let index = partition.ok_or_else(|| Error::invalid_request("partition must be set"))?;
    for (broker, asked) in calls(call, topic, partition, Maintenance::Describe)? {
        if let Err(Error { message, .. }) = ask(call, broker, asked).await {
            let message = format!(
                "nothing was dropped from {topic}-{index}, because another replica may have the \
                 records: {message}; if that broker is gone for good, remove it from the partition \
                 with `thalweg cluster reassign`"
            );
            return Err(Error::new(ErrorCode::BrokerNotAvailable, message).not_applied());
        }
    }
    let replicas = run(call, topic, partition, Maintenance::DropDamaged).await?;
    Ok(proto::DropDamagedRecordsResponse { replicas })
}

fn calls(
    call: &Call,
    topic: &str,
    partition: Option<i32>,
    maintenance: Maintenance,
) -> Result<BTreeMap<NodeId, MaintenanceCall>, Error> {
    let (name, only) =
        (convert::topic_name(topic)?, partition.map(convert::partition).transpose()?);
    let image = call.image();
    let topic = image.topic(topic).ok_or_else(|| unknown_topic(&name))?;
    if let Some(index) = only.filter(|index| !topic.partitions.contains_key(index)) {
        let last = topic.partitions.len().saturating_sub(1);
        let message = format!("topic {name} has no partition {index}; its last one is {last}");
        return Err(Error::new(ErrorCode::UnknownTopicOrPartition, message).not_applied());
    }
    let empty = || MaintenanceCall { topic_id: topic.id, partitions: Vec::new(), maintenance };
    let wanted = topic.partitions.iter().filter(|(index, _)| only.is_none_or(|it| it == **index));
    let mut calls = BTreeMap::new();
    for (index, partition) in wanted {
        for broker in &partition.replicas {
            calls.entry(*broker).or_insert_with(empty).partitions.push(*index);
        }
    }
    Ok(calls)
}

async fn ask(
    call: &Call,
    broker: NodeId,
    asked: MaintenanceCall,
) -> Result<Vec<ReplicaStatus>, Error> {
    if !call.image().is_live(broker) {
        let message = format!("broker {broker} is offline");
        return Err(Error::new(ErrorCode::BrokerNotAvailable, message).not_applied());
    }
    call.shared.broker.maintain_replicas(broker, asked).await.map_err(|error| {
        let message = format!("broker {broker} does not respond: {}", error.message);
        Error { message, ..error }
    })
}
