//! The gateway's port to the broker in the same process. It makes direct calls, whose errors carry the outcome and the leader.

use std::sync::Arc;

use async_trait::async_trait;
use thalweg_broker::error::{AppendError, FetchError, ProduceError, Unknown};
use thalweg_broker::fetch::{self, OffsetsOnly, list_offset};
use thalweg_broker::{Broker, Condition, Partition, TopicRef};
use thalweg_metadata_core::config::Entry;
use thalweg_metadata_core::{ConfigTarget, Endpoint};
use thalweg_proto::admin::v1::ReplicaStatus;
use thalweg_routes::maintenance::MaintenanceCall;
use thalweg_routes::{
    BrokerPort, BrokerStorage, FetchCall, FetchPartition, FetchedPartition, ListedOffset,
    MarkerAuthor, OffsetQuery, PartitionProducers, ProduceCall, Produced, ProducerFilter,
    RoutedBrokers,
};
use thalweg_rpc::Error;
use thalweg_types::{
    Acks, IsolationLevel, LeaderEpoch, LogIndex, Marker, NodeId, Offset, PartitionIndex,
    ProducerEpoch, ProducerId, TopicName, TopicPartition,
};

/// A broker as the gateway sees it. Both must have the same metadata feed, so that a name means the same topic to them.
#[derive(Debug)]
pub(super) struct LocalBroker {
    broker: Arc<Broker>,
    routed: RoutedBrokers,
}

impl LocalBroker {
    pub(super) fn new(broker: Arc<Broker>, routed: RoutedBrokers) -> Self {
        Self { broker, routed }
    }

    /// The partition by name, for reading. One that was just made may be in the metadata a moment before the broker serves it.
    async fn partition(
        &self,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> Result<Arc<Partition>, Unknown> {
        Ok(self.broker.await_partition(&TopicRef::Name(topic.as_str()), partition).await?.partition)
    }

    fn check_id(&self, broker: NodeId) -> Result<(), Error> {
        if broker != self.broker.node_id() {
            return Err(Error::invalid_request(format!("there is no broker {broker}")));
        }
        Ok(())
    }

    fn not_produced(&self, error: &ProduceError, at: &TopicPartition) -> Error {
        self.broker.not_produced(error, at, Endpoint::PUBLIC)
    }

    fn unreadable(&self, error: &FetchError, at: &TopicPartition) -> Error {
        self.broker.unreadable(error, at, Endpoint::PUBLIC)
    }
}

#[async_trait]
impl BrokerPort for LocalBroker {
    async fn produce(&self, call: ProduceCall) -> Result<Produced, Error> {
        let ProduceCall {
            topic,
            partition: index,
            batch,
            acks,
            timeout,
            expected_offset,
            transaction,
            partition_count,
        } = call;
        let condition = Condition::of_call(expected_offset, partition_count);
        let at = TopicPartition { topic, partition: index };
        let awaited = self
            .broker
            .await_partition(&TopicRef::Name(at.topic.as_str()), index)
            .await
            .map_err(|error| self.not_produced(&AppendError::from(error).into(), &at))?;
        let submitted = self
            .broker
            .submit(&awaited.partition, batch, acks, condition.as_ref(), transaction.as_ref())
            .await
            .map_err(|error| self.not_produced(&error.into(), &at))?;
        drop(awaited);
        if acks == Acks::None {
            return Ok(Produced {
                base_offset: Offset::NONE,
                log_append_time: None,
                log_start_offset: Offset::NONE,
                duplicate: false,
            });
        }
        let appended = self
            .broker
            .completed(submitted, timeout)
            .await
            .map_err(|error| self.not_produced(&error, &at))?;
        Ok(Produced {
            base_offset: appended.base_offset,
            log_append_time: appended.log_append_time,
            log_start_offset: appended.log_start_offset,
            duplicate: appended.duplicate,
        })
    }

    async fn fetch(&self, call: FetchCall) -> Result<Vec<FetchedPartition>, Error> {
        let mut partitions = Vec::with_capacity(call.partitions.len());
        for FetchPartition { topic, partition, wanted } in &call.partitions {
            let target = self.partition(topic, *partition).await;
            partitions.push(fetch::FetchPartition { target, wanted: *wanted });
        }
        let mut bounds = call.bounds;
        bounds.max_bytes = bounds.max_bytes.min(self.broker.options().fetch_bytes_max);
        if call.partitions.iter().any(|it| it.wanted.max_bytes == 0) {
            bounds.min_bytes = 0;
        }
        let mut broker_call =
            fetch::FetchCall { partitions, first: 0, bounds, replicas: fetch::Replicas::default() };
        let offsets_only = OffsetsOnly::take(&mut broker_call);
        let results = offsets_only.among(self.broker.fetch(&broker_call).await);
        let answer = call.partitions.into_iter().zip(results).map(|(asked, result)| {
            let at = TopicPartition { topic: asked.topic, partition: asked.partition };
            let result = result.map_err(|error| self.unreadable(&error, &at));
            let result =
                result.and_then(|it| it.check_end(&asked.wanted, &call.bounds).map(|()| it));
            FetchedPartition { topic: at.topic, partition: at.partition, result, origin: None }
        });
        Ok(answer.collect())
    }

    async fn list_offset(
        &self,
        topic: TopicName,
        partition: PartitionIndex,
        query: OffsetQuery,
        isolation: IsolationLevel,
    ) -> Result<Option<ListedOffset>, Error> {
        let name = TopicPartition { topic, partition };
        let found = match self.partition(&name.topic, partition).await {
            Ok(found) => list_offset(&found, query, isolation, LeaderEpoch::NONE).await,
            Err(unknown) => Err(unknown.into()),
        };
        found.map_err(|error| self.unreadable(&error, &name))
    }

    async fn write_marker(
        &self,
        at: TopicPartition,
        marker: Marker,
        author: MarkerAuthor,
    ) -> Result<(), Error> {
        let written = async {
            let found = self.partition(&at.topic, at.partition).await;
            let partition = found.map_err(AppendError::from)?;
            let pending = self.broker.append_marker(&partition, marker, author).await?;
            self.broker.marker_committed(pending).await
        };
        written.await.map_err(|error| self.not_produced(&error, &at))
    }

    async fn describe_producers(
        &self,
        partitions: Vec<TopicPartition>,
        filter: ProducerFilter,
    ) -> Vec<Result<PartitionProducers, Error>> {
        self.broker.describe_producers(&partitions, filter, Endpoint::PUBLIC)
    }

    async fn describe_configs(&self, target: ConfigTarget) -> Result<Vec<Entry>, Error> {
        self.broker
            .describe_configs(&target)
            .map_err(|error| Error::new(error.code(), error.to_string()).not_applied())
    }

    async fn served(&self, index: LogIndex) {
        self.broker.served(index).await;
    }

    async fn hosting_failure(&self, topic: &str, index: LogIndex) -> Option<Error> {
        self.broker.served(index).await;
        self.broker.hosting_failure(topic)
    }

    async fn describe_storage(&self, broker: NodeId, sizes: bool) -> Result<BrokerStorage, Error> {
        self.check_id(broker)?;
        Ok(self.broker.storage_report(sizes).await)
    }

    async fn maintain_replicas(
        &self,
        broker: NodeId,
        call: MaintenanceCall,
    ) -> Result<Vec<ReplicaStatus>, Error> {
        self.check_id(broker)?;
        Ok(self.broker.maintain_replicas(call).await)
    }

    async fn init_producer(&self) -> Result<(ProducerId, ProducerEpoch), Error> {
        Ok((self.broker.new_producer_id().await?, ProducerEpoch(0)))
    }

    fn routed(&self) -> &RoutedBrokers {
        &self.routed
    }
}

#[cfg(test)]
mod tests;
