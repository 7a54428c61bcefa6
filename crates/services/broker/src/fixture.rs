//! The fixture of the broker's unit tests: partitions in a real, temporary log directory.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tempfile::TempDir;
use thalweg_env::fs::RealFs;
use thalweg_env::{Clock, SeededRandom, SystemClock};
use thalweg_log_core::LogConfig;
use thalweg_metadata_core::{Image, samples};
use thalweg_record::{BatchBuilder, ProduceLimits, Produced, check_produced};
use thalweg_replication_core::{Identity, Metadata, Partition as Registration, Timing};
use thalweg_storage::{LogDir, LogDirOptions};
use thalweg_types::{
    BrokerEpoch, CompressionType, DirId, Durability, LeaderEpoch, LogIndex, Moment, NodeId,
    PartitionEpoch, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId,
    TopicIdPartition, TopicName, TopicPartition, Uuid,
};

use crate::log_events::LogEvents;
use crate::partition::{AppendRules, Partition, PartitionHub, SharedLease};

/// The append rules of test topics.
pub(crate) const RULES: AppendRules = AppendRules {
    batch_bytes_max: 1 << 20,
    decompressed_record_bytes_max: usize::MAX,
    keys_required: false,
    checks_schemas: [false; 2],
    key_index: None,
    timestamps: thalweg_log_core::TimestampLimits::NONE,
    compression: None,
};

pub(crate) struct Fixture {
    pub(crate) hub: Arc<PartitionHub>,
    pub(crate) log_dir: Arc<LogDir>,
    pub(crate) events: Arc<LogEvents>,
    place: TempDir,
}

impl Fixture {
    /// Without background threads: the test itself flushes and writes the segments.
    pub(crate) fn stepped() -> Self {
        Self::open(false)
    }

    /// With the log directory's own threads for flushing and segment writes.
    pub(crate) fn running() -> Self {
        Self::open(true)
    }

    /// Reopens the directory, as after a restart. The old `LogDir` must have been shut down.
    pub(crate) fn reopen(self) -> Self {
        let Self { hub, log_dir, events, place } = self;
        drop((hub, log_dir, events));
        Self::open_at(place, false)
    }

    fn open(threads: bool) -> Self {
        Self::open_at(tempfile::tempdir().unwrap(), threads)
    }

    fn open_at(place: TempDir, threads: bool) -> Self {
        let events = LogEvents::new();
        let options = LogDirOptions {
            journal_file_bytes: 1 << 20,
            journal_bytes_max: 8 << 20,
            threads,
            ..LogDirOptions::new(
                place.path().to_owned(),
                Arc::new(RealFs),
                Arc::new(SystemClock::new()),
                Arc::new(SeededRandom::new(1)),
                Arc::clone(&events) as _,
            )
        };
        let log_dir = Arc::new(LogDir::open(options).unwrap());
        Self { hub: hub(Arc::new(SystemClock::new())), log_dir, events, place }
    }

    /// The broker has not heard from its controller recently, so its lease is in doubt.
    pub(crate) fn in_doubt(self) -> Self {
        let lease = SharedLease::new(Duration::MAX, Duration::ZERO);
        lease.confirm(Moment(0));
        Self { hub: hub_with(lease, Arc::new(SystemClock::new())), ..self }
    }

    /// Partitions and streams use this clock.
    pub(crate) fn with_clock(self, clock: Arc<dyn Clock>) -> Self {
        Self { hub: hub(clock), ..self }
    }

    /// Partition 0, without a role, registered for flush events. Creates its log if there is none.
    pub(crate) fn partition(&self) -> Arc<Partition> {
        self.partition_at(0)
    }

    /// Like [`Self::partition`], for any partition of the topic.
    pub(crate) fn partition_at(&self, index: i32) -> Arc<Partition> {
        let topic_id = TopicId(Uuid::from_bytes([7; 16]));
        let name = TopicPartition {
            topic: TopicName::new("orders").unwrap(),
            partition: PartitionIndex(index),
        };
        let id = TopicIdPartition { topic_id, partition: name.partition };
        let log = match self.log_dir.log(&id) {
            Some(log) => log,
            None => self.log_dir.create(name.clone(), topic_id, LogConfig::default()).unwrap(),
        };
        let partition = Partition::new(name, id, log, RULES, Arc::clone(&self.hub));
        self.events.hosted.insert(&partition, || ());
        partition
    }

    /// A new partition that this broker leads alone, in epoch 1.
    pub(crate) fn leading(&self) -> Arc<Partition> {
        let partition = self.partition();
        lead(&partition, 1);
        partition
    }

    /// As after a restart: the same log, led in the next epoch.
    pub(crate) fn leading_again(&self) -> Arc<Partition> {
        let partition = self.partition();
        lead(&partition, 2);
        partition
    }
}

/// The hub of node 1, with a lease that never ends.
fn hub(clock: Arc<dyn Clock>) -> Arc<PartitionHub> {
    let lease = SharedLease::new(Duration::MAX, Duration::MAX);
    lease.confirm(Moment(u64::MAX / 2));
    hub_with(lease, clock)
}

fn hub_with(lease: SharedLease, clock: Arc<dyn Clock>) -> Arc<PartitionHub> {
    let dir_id = DirId(Uuid::from_bytes([1; 16]));
    let me = Identity { node: NodeId(1), broker_epoch: BrokerEpoch(0), dir_id };
    Arc::new(PartitionHub::new(
        me,
        Timing::DEFAULT,
        lease,
        clock,
        Arc::default(),
        Default::default(),
        None,
    ))
}

/// The registration under which node `leader` leads alone.
pub(crate) fn led_by(leader: i32, epoch: i32) -> Registration {
    Registration {
        leader: Some(NodeId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(epoch),
        replicas: vec![NodeId(1), NodeId(leader)],
        isr: vec![NodeId(leader)],
        eligible: Vec::new(),
        min_isr: 1,
        durability: Durability::Fsync,
        unproven: Vec::new(),
        recovering: false,
        unclean_epoch: None,
    }
}

pub(crate) fn take_over(partition: &Partition, registration: &Registration) {
    let metadata = Metadata { applied: LogIndex(1), partition: registration, peers: &[] };
    partition.handle_metadata(&metadata, false, partition.log().config(), RULES).unwrap();
}

/// Makes node 1 the leader and only replica.
pub(crate) fn lead(partition: &Partition, epoch: i32) {
    let registration = Registration { replicas: vec![NodeId(1)], ..led_by(1, epoch) };
    take_over(partition, &registration);
}

/// Makes another node the leader.
pub(crate) fn follow(partition: &Partition, leader: i32, epoch: i32) {
    take_over(partition, &led_by(leader, epoch));
}

/// The result of validating a correct batch of any size.
pub(crate) fn checked(batch: &[u8]) -> Produced {
    check_produced(batch, &ProduceLimits { batch_bytes_max: usize::MAX }).unwrap()
}

/// A batch of `records` small records.
pub(crate) fn batch(records: usize) -> BytesMut {
    filled(BatchBuilder::new(CompressionType::None), records)
}

/// Like [`batch`], from an idempotent producer.
pub(crate) fn idempotent_batch(producer: i64, sequence: i32, records: usize) -> BytesMut {
    let builder = BatchBuilder::new(CompressionType::None).producer(
        ProducerId(producer),
        ProducerEpoch(0),
        Sequence(sequence),
    );
    filled(builder, records)
}

fn filled(mut builder: BatchBuilder, records: usize) -> BytesMut {
    for number in 0..records {
        let value = format!("value {number}");
        builder.push(Timestamp(1_000), Some(b"key"), Some(value.as_bytes()), &[]).unwrap();
    }
    builder.finish().unwrap()
}

/// An image with these topics and partition counts. Node 1 is live and leads; node 2 is the other replica and is not live.
pub(crate) fn image(topics: &[(&str, i32)]) -> Image {
    samples::image(topics, [samples::registration(1)])
}
