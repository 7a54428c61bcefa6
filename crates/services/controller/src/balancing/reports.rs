//! Asks the live brokers for the sizes and counters of their replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_metadata_core::{DiskSpace, Image, ReplicaReport, StorageReport};
use thalweg_proto::internal::broker::v1::broker_client::BrokerClient;
use thalweg_proto::internal::broker::v1::{
    DescribeStorageRequest, DescribeStorageResponse, ReplicaSize,
};
use thalweg_rpc::MESSAGE_BYTES_MAX;
use thalweg_types::{BrokerEpoch, NodeId, PartitionIndex, TopicIdPartition};
use tonic::transport::Channel;

use crate::brokers::{self, Brokers};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

/// Keeps a connection to each broker that answers.
pub(super) struct Reporters {
    brokers: Brokers,
    clients: BTreeMap<(NodeId, BrokerEpoch), BrokerClient<Channel>>,
}

impl Reporters {
    pub(super) fn new(brokers: Brokers) -> Self {
        Self { brokers, clients: BTreeMap::new() }
    }

    pub(super) async fn ask(&mut self, image: &Image) -> Vec<(NodeId, DescribeStorageResponse)> {
        let (mut known, mut calls) = (std::mem::take(&mut self.clients), Vec::new());
        for node in image.live_brokers() {
            let session = (node.id, node.broker_epoch);
            let connect = || self.brokers.client(brokers::address(image, node.id)).ok();
            if let Some(client) = known.remove(&session).or_else(connect) {
                calls.push(async move { Some((session, ask(client.clone()).await?, client)) });
            }
        }
        let mut answers = Vec::new();
        for (session, answer, client) in join_all(calls).await.into_iter().flatten() {
            self.clients.insert(session, client);
            answers.push((session.0, answer));
        }
        answers
    }
}

async fn ask(client: BrokerClient<Channel>) -> Option<DescribeStorageResponse> {
    let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
    let call = client.describe_storage(DescribeStorageRequest { sizes: true });
    Some(tokio::time::timeout(ANSWER_TIME_MAX, call).await.ok()?.ok()?.into_inner())
}

pub(super) fn read(image: &Image, answer: &DescribeStorageResponse) -> StorageReport {
    let replicas = answer.replicas.iter().filter_map(|replica| {
        let ReplicaSize { partition, size_bytes, uploaded_bytes, bytes_in, bytes_out, .. } =
            *replica;
        let topic_id = image.stored_topic_named(&replica.topic)?.id;
        let id = TopicIdPartition { topic_id, partition: PartitionIndex(partition) };
        Some((id, ReplicaReport { size_bytes, uploaded_bytes, bytes_in, bytes_out }))
    });
    let space = answer.total_bytes.zip(answer.usable_bytes).map(|(total_bytes, usable_bytes)| {
        // By default, a broker's reserve is at most this.
        let reserve_bytes = answer.reserve_bytes.unwrap_or(total_bytes / 20);
        DiskSpace { total_bytes, usable_bytes, reserve_bytes, file_system: answer.file_system }
    });
    StorageReport { has_failed: answer.failed, space, replicas: replicas.collect() }
}
