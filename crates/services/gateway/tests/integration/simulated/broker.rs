//! The brokers of the model, as the gateway reaches them. Like the routed ones, they wait a while for a partition's next leader.

use std::time::Duration;

use async_trait::async_trait;
use thalweg_metadata_core::ConfigTarget;
use thalweg_metadata_core::config::Entry;
use thalweg_proto::admin::v1::ReplicaStatus;
use thalweg_routes::maintenance::MaintenanceCall;
use thalweg_routes::{
    BrokerPort, BrokerStorage, EpochEnd, FetchCall, FetchedPartition, ListedOffset, MarkerAuthor,
    OffsetQuery, PartitionProducers, ProduceCall, Produced, ProducerFilter, RoutedBrokers,
    is_about_leader,
};
use thalweg_rpc::Error;
use thalweg_types::{
    ErrorCode, IsolationLevel, LeaderEpoch, LogIndex, Marker, NodeId, Offset, PartitionIndex,
    ProducerEpoch, ProducerId, Timestamp, TopicName, TopicPartition,
};
use tokio::time::{Instant, sleep, timeout_at};

use super::log::Log;
use super::world::{Outage, SharedWorld, TOPICS, World};

const LEADER_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) struct Brokers(pub(super) SharedWorld, pub(super) Outage);

/// The topics that the names stood for when a call began.
#[derive(Clone, Copy)]
struct Lives([u8; 2]);

impl Brokers {
    /// Looks again after each change, until `look` says that its answer is final or the time is over.
    async fn ask<T>(&self, wait: Duration, look: impl Fn(&World, Lives) -> (T, bool)) -> T {
        let (mut changed, lives, there, back) = {
            let world = self.0.lock();
            let lives = Lives(world.topics.each_ref().map(|topic| topic.life));
            (world.changed.subscribe(), lives, world.dice.delay(), world.dice.delay())
        };
        let until = Instant::now() + wait;
        sleep(there).await;
        loop {
            let (answer, is_final) = look(&self.0.lock(), lives);
            if is_final || timeout_at(until, changed.changed()).await.is_err() {
                sleep(back).await;
                return answer;
            }
        }
    }

    async fn ask_leader<T>(
        &self,
        at: TopicPartition,
        look: impl Fn(&Log) -> T,
    ) -> Result<T, Error> {
        let look = |world: &World, lives: Lives| {
            let answer = lives.log(world, &at.topic, at.partition).map(&look);
            let is_final = !answer.as_ref().is_err_and(is_about_leader);
            (answer, is_final)
        };
        self.ask(LEADER_WAIT_MAX, look).await
    }
}

impl Lives {
    fn log<'a>(
        self,
        world: &'a World,
        name: &TopicName,
        partition: PartitionIndex,
    ) -> Result<&'a Log, Error> {
        let index = TOPICS.iter().position(|it| *it == name.as_str());
        let topic =
            index.filter(|it| world.topics[*it].life == self.0[*it]).map(|it| &world.topics[it]);
        let code =
            match topic.and_then(|it| it.logs[..it.partition_count].get(partition.0 as usize)) {
                Some(log) if log.leaderless_until.is_none() => return Ok(log),
                Some(_) => ErrorCode::LeaderNotAvailable,
                None => ErrorCode::UnknownTopicOrPartition,
            };
        Err(Error::new(code, format!("{name}-{partition} is not served")).not_applied())
    }
}

#[async_trait]
impl BrokerPort for Brokers {
    async fn fetch(&self, call: FetchCall) -> Result<Vec<FetchedPartition>, Error> {
        let bounds = call.bounds;
        let look = |world: &World, lives: Lives| {
            let (mut room_bytes, mut found_bytes, mut has_failed) = (bounds.max_bytes, 0, false);
            let mut answers = Vec::new();
            for asked in &call.partitions {
                let (topic, partition) = (asked.topic.clone(), asked.partition);
                let result = lives.log(world, &topic, partition).and_then(|log| {
                    log.read(asked.wanted, bounds.isolation, &mut room_bytes, found_bytes == 0)
                });
                found_bytes += result.as_ref().map_or(0, |it| it.size_bytes());
                has_failed |= result.as_ref().is_err_and(|error| !is_about_leader(error));
                answers.push(FetchedPartition { topic, partition, result, origin: None });
            }
            (answers, has_failed || found_bytes >= bounds.min_bytes)
        };
        Ok(self.ask(bounds.max_wait, look).await)
    }

    async fn list_offset(
        &self,
        topic: TopicName,
        partition: PartitionIndex,
        at: OffsetQuery,
        isolation: IsolationLevel,
    ) -> Result<Option<ListedOffset>, Error> {
        let look = |log: &Log| {
            let offset = Offset(match at {
                OffsetQuery::Earliest => log.start,
                OffsetQuery::Latest => log.readable_end(isolation),
                _ => unreachable!("no client asks for {at:?}"),
            });
            let leader_epoch = log.epochs.epoch_at(offset).unwrap_or(LeaderEpoch::NONE);
            Some(ListedOffset { offset, timestamp: Timestamp::NONE, leader_epoch })
        };
        self.ask_leader(TopicPartition { topic, partition }, look).await
    }

    async fn epoch_end(
        &self,
        at: TopicPartition,
        epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, Error> {
        let end =
            self.ask_leader(at, |log| log.epochs.end_offset_for(epoch, Offset(log.end))).await?;
        Ok(end.map(|end| EpochEnd { epoch: end.epoch, end_offset: end.end_offset }))
    }

    /// Only for the writes of `finish`.
    async fn produce(&self, call: ProduceCall) -> Result<Produced, Error> {
        let writing = async {
            self.1.travel(&self.0).await;
            let id = call.transaction.as_ref().unwrap().id.as_str();
            let written = self.0.lock().ledger.write(id, &call.batch);
            self.1.travel(&self.0).await;
            written
        };
        let written = timeout_at(Instant::now() + call.timeout, writing).await;
        written.unwrap_or(Err(ErrorCode::RequestTimedOut))?;
        if self.0.lock().dice.one_in(40) {
            return Err(ErrorCode::NetworkException.into());
        }
        let (base_offset, log_start_offset) = (Offset::ZERO, Offset::ZERO);
        Ok(Produced { base_offset, log_start_offset, log_append_time: None, duplicate: false })
    }

    // The clients need none of the rest.

    async fn write_marker(
        &self,
        _: TopicPartition,
        _: Marker,
        _: MarkerAuthor,
    ) -> Result<(), Error> {
        unreachable!()
    }

    async fn describe_producers(
        &self,
        _: Vec<TopicPartition>,
        _: ProducerFilter,
    ) -> Vec<Result<PartitionProducers, Error>> {
        unreachable!()
    }

    async fn describe_configs(&self, _: ConfigTarget) -> Result<Vec<Entry>, Error> {
        unreachable!()
    }

    async fn served(&self, _: LogIndex) {}

    async fn describe_storage(&self, _: NodeId, _: bool) -> Result<BrokerStorage, Error> {
        unreachable!()
    }

    async fn maintain_replicas(
        &self,
        _: NodeId,
        _: MaintenanceCall,
    ) -> Result<Vec<ReplicaStatus>, Error> {
        unreachable!()
    }

    async fn init_producer(&self) -> Result<(ProducerId, ProducerEpoch), Error> {
        unreachable!()
    }

    fn routed(&self) -> &RoutedBrokers {
        unreachable!()
    }
}
