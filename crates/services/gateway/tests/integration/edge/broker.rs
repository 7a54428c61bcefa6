//! An honest little broker: keeps batches, waits for records, checks what the log checks.

mod transactions;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use thalweg_metadata_core::ConfigTarget;
use thalweg_metadata_core::config::{
    Entry, StaticConfigs, describe_all_brokers, describe_broker, describe_group, describe_topic,
};
use thalweg_metadata_feed::Feed;
use thalweg_proto::admin::v1::ReplicaStatus;
use thalweg_record::{BatchHeader, ProduceLimits, check_produced, control_batch, stamp};
use thalweg_routes::maintenance::MaintenanceCall;
use thalweg_routes::{
    BrokerPort, BrokerStorage, FetchCall, FetchPartition, Fetched, FetchedPartition, ListedOffset,
    MarkerAuthor, OffsetQuery, PartitionProducers, ProduceCall, Produced, ProducerFilter,
};
use thalweg_rpc::{Error, LeaderHint};
use thalweg_types::{
    Acks, ErrorCode, IsolationLevel, LeaderEpoch, LogIndex, Marker, NodeId, Offset, PartitionIndex,
    ProducerEpoch, ProducerId, Timestamp, TopicName, TopicPartition,
};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::edge::controller::BROKER;
use transactions::Transactions;

/// Batches in order, as they were appended.
type Log = Vec<(BatchHeader, Bytes)>;

pub(crate) struct MemoryBroker {
    feed: Feed,
    logs: Mutex<BTreeMap<(TopicName, PartitionIndex), Log>>,
    appended: watch::Sender<u64>,
    /// While false, batches are appended but not acknowledged.
    acknowledges: watch::Sender<bool>,
    next_producer_id: AtomicI64,
    /// Partitions with this number are led by somebody else.
    pub(crate) foreign_partition: Option<PartitionIndex>,
    pub(crate) fetches: AtomicUsize,
}

impl MemoryBroker {
    pub(crate) fn new(feed: Feed) -> Self {
        Self {
            feed,
            logs: Mutex::default(),
            appended: watch::Sender::new(0),
            acknowledges: watch::Sender::new(true),
            next_producer_id: AtomicI64::new(1000),
            foreign_partition: None,
            fetches: AtomicUsize::new(0),
        }
    }

    pub(crate) fn acknowledge(&self, acknowledges: bool) {
        self.acknowledges.send_replace(acknowledges);
    }

    /// Batches of a partition as they lie in the log.
    pub(crate) fn batches(&self, topic: &str, partition: i32) -> Vec<Bytes> {
        let key = (TopicName::new(topic).unwrap(), PartitionIndex(partition));
        let logs = self.logs.lock().unwrap();
        logs.get(&key).into_iter().flatten().map(|(_, bytes)| bytes.clone()).collect()
    }

    /// Waits until a partition holds so many records.
    pub(crate) async fn wait_for_records(&self, topic: &str, partition: i32, count: i64) {
        let name = TopicName::new(topic).unwrap();
        let mut appended = self.appended.subscribe();
        let reached = appended.wait_for(|_| self.end(&name, PartitionIndex(partition)).0 >= count);
        tokio::time::timeout(Duration::from_secs(30), reached).await.expect("in time").unwrap();
    }

    fn end(&self, topic: &TopicName, partition: PartitionIndex) -> Offset {
        let logs = self.logs.lock().unwrap();
        let last = logs.get(&(topic.clone(), partition)).and_then(|log| log.last().cloned());
        last.map_or(Offset::ZERO, |(header, _)| header.next_offset())
    }

    fn check(&self, topic: &TopicName, partition: PartitionIndex) -> Result<(), Error> {
        if self.feed.image().partition(topic.as_str(), partition).is_none() {
            let code = ErrorCode::UnknownTopicOrPartition;
            return Err(Error::new(code, format!("no partition {topic}-{partition}")));
        }
        if self.foreign_partition == Some(partition) {
            let leader = LeaderHint {
                partition: TopicPartition { topic: topic.clone(), partition },
                node_id: NodeId(9),
                leader_epoch: LeaderEpoch(4),
                endpoint: Some("elsewhere:50051".to_owned()),
            };
            return Err(Error::from(ErrorCode::NotLeaderOrFollower).with_leader(leader));
        }
        Ok(())
    }

    fn append(&self, call: ProduceCall) -> Result<Produced, Error> {
        self.check(&call.topic, call.partition)?;
        check_produced(&call.batch, &ProduceLimits::default())
            .map_err(|error| Error::new(error.code(), error.to_string()).not_applied())?;
        Ok(self.store(call.topic, call.partition, call.batch))
    }

    fn store(&self, topic: TopicName, partition: PartitionIndex, mut batch: BytesMut) -> Produced {
        let base_offset = self.end(&topic, partition);
        stamp(&mut batch, base_offset, LeaderEpoch(0));
        let header = BatchHeader::parse(&batch).unwrap();
        let key = (topic, partition);
        self.logs.lock().unwrap().entry(key).or_default().push((header, batch.freeze()));
        self.appended.send_modify(|count| *count += 1);
        Produced { base_offset, log_append_time: None, log_start_offset: Offset::ZERO }
    }

    fn read(
        &self,
        asked: &FetchPartition,
        left_bytes: usize,
        isolation: IsolationLevel,
    ) -> Result<Fetched, Error> {
        self.check(&asked.topic, asked.partition)?;
        let end = self.end(&asked.topic, asked.partition);
        if asked.wanted.offset > end {
            let message = format!("offset {} is beyond the end {end}", asked.wanted.offset);
            return Err(Error::new(ErrorCode::OffsetOutOfRange, message));
        }
        let logs = self.logs.lock().unwrap();
        let log = logs.get(&(asked.topic.clone(), asked.partition));
        let transactions = Transactions::of(log);
        let last_stable_offset = transactions.last_stable(end);
        let (limit, aborted) = match isolation {
            IsolationLevel::ReadUncommitted => (end, Vec::new()),
            IsolationLevel::ReadCommitted => (last_stable_offset, transactions.aborted),
        };
        let mut batches: Vec<Bytes> = Vec::new();
        let mut bytes = 0;
        for (header, batch) in log.into_iter().flatten() {
            if header.next_offset() <= asked.wanted.offset || header.base_offset >= limit {
                continue;
            }
            bytes += batch.len();
            if !batches.is_empty() && bytes > asked.wanted.max_bytes.min(left_bytes) {
                break;
            }
            batches.push(batch.clone());
        }
        Ok(Fetched {
            high_watermark: end,
            last_stable_offset,
            log_start_offset: Offset::ZERO,
            batches,
            aborted,
            read_at: None,
        })
    }

    fn read_all(&self, call: &FetchCall) -> (Vec<FetchedPartition>, usize, bool) {
        let (mut total_bytes, mut has_error) = (0, false);
        let mut answers = Vec::new();
        for asked in &call.partitions {
            let left_bytes = call.bounds.max_bytes.saturating_sub(total_bytes);
            let mut result = self.read(asked, left_bytes, call.bounds.isolation);
            match &mut result {
                Ok(fetched) if left_bytes == 0 => fetched.batches.clear(),
                Ok(fetched) => total_bytes += fetched.batches.iter().map(Bytes::len).sum::<usize>(),
                Err(_) => has_error = true,
            }
            answers.push(FetchedPartition {
                topic: asked.topic.clone(),
                partition: asked.partition,
                result,
            });
        }
        (answers, total_bytes, has_error)
    }
}

#[async_trait]
impl BrokerPort for MemoryBroker {
    async fn produce(&self, call: ProduceCall) -> Result<Produced, Error> {
        let (acks, timeout) = (call.acks, call.timeout);
        let produced = self.append(call)?;
        if acks == Acks::None {
            let nowhere = Offset::NONE;
            return Ok(Produced { base_offset: nowhere, log_start_offset: nowhere, ..produced });
        }
        let mut acknowledges = self.acknowledges.subscribe();
        let acknowledged = acknowledges.wait_for(|yes| *yes);
        match tokio::time::timeout(timeout, acknowledged).await {
            Ok(_) => Ok(produced),
            Err(_) => Err(Error::timed_out(timeout)),
        }
    }

    async fn fetch(&self, call: FetchCall) -> Result<Vec<FetchedPartition>, Error> {
        self.fetches.fetch_add(1, Ordering::SeqCst);
        let mut appended = self.appended.subscribe();
        let give_up_at = Instant::now() + call.bounds.max_wait;
        loop {
            appended.borrow_and_update();
            let (answers, bytes, has_error) = self.read_all(&call);
            if bytes >= call.bounds.min_bytes || has_error {
                return Ok(answers);
            }
            if tokio::time::timeout_at(give_up_at, appended.changed()).await.is_err() {
                return Ok(answers);
            }
        }
    }

    async fn list_offset(
        &self,
        topic: TopicName,
        partition: PartitionIndex,
        at: OffsetQuery,
        _: IsolationLevel,
    ) -> Result<Option<ListedOffset>, Error> {
        self.check(&topic, partition)?;
        let end = self.end(&topic, partition);
        let place = |offset| ListedOffset {
            offset,
            timestamp: Timestamp::NONE,
            leader_epoch: LeaderEpoch(0),
        };
        let logs = self.logs.lock().unwrap();
        let log = logs.get(&(topic, partition)).map_or(&[][..], |log| log);
        // Batches of one record are enough here: the first offset of a batch stands for it.
        let found = |(header, _): &(BatchHeader, Bytes)| ListedOffset {
            offset: header.base_offset,
            timestamp: header.max_timestamp,
            leader_epoch: header.leader_epoch,
        };
        Ok(match at {
            OffsetQuery::Earliest => Some(place(Offset::ZERO)),
            OffsetQuery::Latest => Some(place(end)),
            OffsetQuery::MaxTimestamp => {
                log.iter().max_by_key(|(header, _)| header.max_timestamp).map(found)
            }
            OffsetQuery::Timestamp(time) => {
                log.iter().find(|(header, _)| header.max_timestamp >= time).map(found)
            }
        })
    }

    async fn write_marker(
        &self,
        at: TopicPartition,
        marker: Marker,
        _: MarkerAuthor,
    ) -> Result<(), Error> {
        self.check(&at.topic, at.partition)?;
        self.store(at.topic, at.partition, control_batch(&marker, Timestamp(0)));
        Ok(())
    }

    async fn describe_producers(
        &self,
        partitions: Vec<TopicPartition>,
        filter: ProducerFilter,
    ) -> Vec<Result<PartitionProducers, Error>> {
        assert_eq!(filter, ProducerFilter::Open);
        let describe = |at: TopicPartition| {
            self.check(&at.topic, at.partition)?;
            let end = self.end(&at.topic, at.partition);
            let found = Transactions::of(self.logs.lock().unwrap().get(&(at.topic, at.partition)));
            Ok(PartitionProducers {
                high_watermark: end,
                last_stable_offset: found.last_stable(end),
                producers: found.open_producers(),
            })
        };
        partitions.into_iter().map(describe).collect()
    }

    async fn describe_configs(&self, target: ConfigTarget) -> Result<Vec<Entry>, Error> {
        let image = self.feed.image();
        let settings = StaticConfigs::new([("log.retention.hours", "2")]).unwrap();
        let unknown = || Error::from(ErrorCode::UnknownTopicOrPartition);
        match target {
            ConfigTarget::Topic(name) => {
                let topic = image.topic(&name).ok_or_else(unknown)?;
                Ok(describe_topic(&image, topic.id, Some(BROKER), &settings))
            }
            ConfigTarget::Broker(id) if id == BROKER => {
                Ok(describe_broker(&image, Some(BROKER), &settings))
            }
            ConfigTarget::Broker(_) => Err(ErrorCode::InvalidRequest.into()),
            ConfigTarget::Group(group) => Ok(describe_group(&image, &group, &settings)),
            ConfigTarget::Cluster => Ok(describe_all_brokers(&image)),
        }
    }

    async fn served(&self, index: LogIndex) {
        assert!(self.feed.image().position().index >= index, "nothing is hosted here");
    }

    async fn maintain_replicas(
        &self,
        _: NodeId,
        _: MaintenanceCall,
    ) -> Result<Vec<ReplicaStatus>, Error> {
        unreachable!("not asked for here")
    }

    async fn describe_storage(&self, broker: NodeId, sizes: bool) -> Result<BrokerStorage, Error> {
        if broker != BROKER {
            return Err(Error::invalid_request(format!("there is no broker {broker}")));
        }
        let logs = self.logs.lock().unwrap();
        let bytes = |log: &Log| log.iter().map(|(_, batch)| batch.len() as u64).sum();
        let replicas = logs.iter().map(|((topic, partition), log)| {
            (TopicPartition { topic: topic.clone(), partition: *partition }, bytes(log))
        });
        Ok(BrokerStorage {
            log_dir: "/memory".to_owned(),
            failed: false,
            problems: Vec::new(),
            halted: Vec::new(),
            troubled_replicas: Vec::new(),
            troubled_replicas_left_out: 0,
            total_bytes: Some(1_000),
            usable_bytes: Some(400),
            replicas: if sizes { replicas.collect() } else { Vec::new() },
            version: "0.0.1".to_owned(),
            now: Timestamp(0),
            open_files_max: None,
        })
    }

    async fn init_producer(&self) -> Result<(ProducerId, ProducerEpoch), Error> {
        let id = self.next_producer_id.fetch_add(1, Ordering::SeqCst);
        Ok((ProducerId(id), ProducerEpoch(0)))
    }
}
