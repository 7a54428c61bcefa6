//! Calls to brokers and their answers.

use std::time::Duration;

use bytes::BytesMut;
use thalweg_kafka::fetch::{Bounds, Wanted};
use thalweg_proto::admin::v1::{ReplicaStatus, TopicTraffic};
use thalweg_rpc::Error;
use thalweg_types::{
    Acks, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicName, TopicPartition,
};

use crate::brokers::Origin;
use crate::fetched::Fetched;
use crate::transactions::Transaction;

/// One batch for one partition.
#[derive(Debug)]
pub struct ProduceCall {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// One RecordBatch v2, the only handle to its bytes, so that they can be stamped in place.
    pub batch: BytesMut,
    pub acks: Acks,
    /// Longest wait for replicas.
    pub timeout: Duration,
    /// For a conditional append: the offset that its first record must get.
    pub expected_offset: Option<Offset>,
    /// Required for a transactional batch, ignored for any other.
    pub transaction: Option<Transaction>,
    /// Required for a batch with a request id, and refused for any other: how many partitions the topic has, or 0 if that has not decided
    /// where the records go. A leader that knows another number refuses the batch (P5).
    pub partition_count: Option<u32>,
}

impl ProduceCall {
    /// An expected offset that no log reaches. So the call stores nothing, and succeeds only if its batch is a duplicate.
    pub const LOOK_UP: Offset = Offset(i64::MAX);
}

/// Where a batch went.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Produced {
    pub base_offset: Offset,
    /// The timestamp its records were given, on topics that do so.
    pub log_append_time: Option<Timestamp>,
    pub log_start_offset: Offset,
    /// An earlier attempt has stored a batch with its sequences.
    pub duplicate: bool,
}

/// Positions to read from.
#[derive(Debug, Clone)]
pub struct FetchCall {
    pub partitions: Vec<FetchPartition>,
    pub bounds: Bounds,
    /// Where the reader is: replicas there are preferred. Empty: read from leaders.
    pub rack: String,
}

#[derive(Debug, Clone)]
pub struct FetchPartition {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub wanted: Wanted,
}

#[derive(Debug, Clone)]
pub struct FetchedPartition {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub result: Result<Fetched, Error>,
    /// Set if its records can be [given back](crate::BrokerPort::give_back).
    pub origin: Option<Origin>,
}

/// A broker's log directory at one moment.
#[derive(Debug, Clone, PartialEq)]
pub struct BrokerStorage {
    /// The broker's own path.
    pub log_dir: String,
    /// A write failed. Nothing is acknowledged until a restart, and no sizes are reported.
    pub failed: bool,
    /// Why it failed, or why some topics are not hosted.
    pub problems: Vec<String>,
    /// Replicas that keep committed records which their leader lacks (G-HW), as `topic:partition`.
    pub halted: Vec<String>,
    /// Replicas that have or had damage, or that cannot be compacted; the worst first.
    pub troubled_replicas: Vec<ReplicaStatus>,
    pub troubled_replicas_left_out: u32,
    /// Of the file system; `None`: not known.
    pub total_bytes: Option<u64>,
    /// Of those, what the broker may still write.
    pub usable_bytes: Option<u64>,
    /// Records are refused once less than this is usable.
    pub reserve_bytes: Option<u64>,
    /// The same for all brokers that share the file system; `None`: not known.
    pub file_system: Option<u64>,
    /// By topic and partition, damaged replicas included. Empty unless requested.
    pub replicas: Vec<(TopicPartition, ReplicaUsage)>,
    /// Logs that were moved aside, and their size.
    pub stray_count: u32,
    pub stray_bytes: u64,
    /// Empty unless sizes are requested.
    pub topics: Vec<TopicTraffic>,
    pub version: String,
    /// The broker's clock.
    pub now: Timestamp,
    /// Files and connections it may have open; `None`: not known.
    pub open_files_max: Option<u64>,
}

impl BrokerStorage {
    /// Whether less than the reserve is free, so that the broker refuses records.
    pub fn is_full(&self) -> bool {
        self.usable_bytes.zip(self.reserve_bytes).is_some_and(|(usable, reserve)| usable < reserve)
    }
}

/// What one replica stores and serves.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaUsage {
    pub size_bytes: u64,
    /// The part of the size that is in the bucket too, so that a new replica would not copy it.
    pub uploaded_bytes: u64,
    /// What clients have written and read since the replica was opened.
    pub bytes_in: u64,
    pub bytes_out: u64,
}

/// Which offset a reader looks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetQuery {
    Earliest,
    /// The next offset a reader of this isolation level will see appear.
    Latest,
    /// The record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// The first record at or after this time.
    Timestamp(Timestamp),
    /// The first offset on the leader's disk (KIP-405).
    EarliestLocal,
    /// The last offset in the remote log (KIP-1005).
    LatestTiered,
    /// The first offset that waits for its upload (KIP-1023).
    EarliestPendingUpload,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    pub offset: Offset,
    /// Of the record found; [`Timestamp::NONE`] for the ends of the log.
    pub timestamp: Timestamp,
    /// [`LeaderEpoch::NONE`]: not known.
    pub leader_epoch: LeaderEpoch,
}

/// The end of a leader epoch in a log: the offset after its last record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: LeaderEpoch,
    pub end_offset: Offset,
}
