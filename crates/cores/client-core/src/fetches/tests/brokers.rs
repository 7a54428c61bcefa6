//! Naive brokers: a list of batches for each partition, and fetch sessions.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_kafka_codec::messages::fetch::{
    AbortedTransaction, FetchPartition, FetchableTopicResponse, PartitionData,
};
use thalweg_kafka_codec::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use thalweg_kafka_codec::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use thalweg_record::{BatchBuilder, control_batch, stamp};
use thalweg_types::{
    CompressionType, CoordinatorEpoch, Marker, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    TopicName, TransactionProtocol, TransactionResult, Uuid,
};

use super::super::*;

const TOPIC_ID: TopicId = TopicId(Uuid::from_bytes([7; 16]));
const PRODUCER: ProducerId = ProducerId(9);

pub(super) fn partition(index: usize) -> TopicPartition {
    TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex(index as i32) }
}

#[derive(Default)]
pub(super) struct Log {
    /// Each with its end and its epoch.
    pub(super) batches: Vec<(i64, i32, Bytes)>,
    /// The records that a read_committed consumer gets.
    pub(super) visible: Vec<i64>,
    /// First offset and marker.
    aborted: Vec<(i64, i64)>,
    pub(super) start: i64,
    pub(super) epoch: i32,
    pub(super) prefers: Option<i32>,
}

impl Log {
    pub(super) fn end(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.0)
    }

    pub(super) fn leader(&self) -> Leader {
        Leader {
            topic_id: TOPIC_ID,
            node: Some(NodeId(self.epoch % 2)),
            epoch: LeaderEpoch(self.epoch),
        }
    }

    pub(super) fn append(&mut self, count: i64, transaction: Option<TransactionResult>) {
        let first = self.end();
        let codec = if count % 2 == 0 { CompressionType::Snappy } else { CompressionType::None };
        let mut builder = BatchBuilder::new(codec);
        if transaction.is_some() {
            builder = builder.producer(PRODUCER, ProducerEpoch(0), Sequence::ZERO).transactional();
        }
        (0..count).for_each(|_| builder.push(Timestamp(1), None, Some(&[0; 50]), &[]).unwrap());
        self.store(builder.finish().unwrap(), count);
        match transaction {
            Some(TransactionResult::Abort) => self.aborted.push((first, first + count)),
            _ => self.visible.extend(first..first + count),
        }
        if let Some(result) = transaction {
            let marker = Marker {
                producer_id: PRODUCER,
                producer_epoch: ProducerEpoch(0),
                coordinator_epoch: CoordinatorEpoch(0),
                result,
                protocol: TransactionProtocol::V1,
            };
            self.store(control_batch(&marker, Timestamp(1)), 1);
        }
    }

    fn store(&mut self, mut batch: bytes::BytesMut, count: i64) {
        stamp(&mut batch, Offset(self.end()), LeaderEpoch(self.epoch));
        self.batches.push((self.end() + count, self.epoch, batch.freeze()));
    }

    fn read(
        &self,
        node: NodeId,
        wanted: &FetchPartition,
        room: &mut usize,
        is_first: bool,
    ) -> PartitionData {
        let mut data = PartitionData {
            partition_index: wanted.partition,
            last_stable_offset: self.end(),
            ..Default::default()
        };
        if wanted.current_leader_epoch != self.epoch {
            data.error_code = ErrorCode::FencedLeaderEpoch.code();
        } else if !(self.start..=self.end()).contains(&wanted.fetch_offset) {
            data.error_code = ErrorCode::OffsetOutOfRange.code();
        } else if let Some(replica) = self.prefers.filter(|replica| *replica != node.0) {
            data.preferred_read_replica = replica;
        } else {
            let batches: Vec<_> = self
                .batches
                .iter()
                .filter(|one| one.0 > wanted.fetch_offset)
                .map(|one| one.2.clone())
                .collect();
            let least = batches.first().filter(|_| is_first).map_or(0, Bytes::len);
            let mut bytes = batches.concat();
            bytes.truncate((*room).min(wanted.partition_max_bytes as usize).max(least));
            *room = room.saturating_sub(bytes.len());
            data.records.extend((!bytes.is_empty()).then(|| bytes.into()));
            let aborted = self.aborted.iter().filter(|(_, marker)| *marker >= wanted.fetch_offset);
            let listed = |&(first_offset, _): &_| AbortedTransaction {
                producer_id: PRODUCER.0,
                first_offset,
            };
            data.aborted_transactions = Some(aborted.map(listed).collect());
        }
        data
    }
}

#[derive(Default)]
pub(super) struct Brokers {
    pub(super) logs: [Log; 3],
    /// The next epoch, and the partitions in the order in which they are served.
    pub(super) sessions: BTreeMap<NodeId, (i32, Vec<FetchPartition>)>,
    pub(super) committed: Option<Result<Stored, ErrorCode>>,
}

impl Brokers {
    pub(super) fn answer(&mut self, request: Request) -> Answer {
        match request {
            Request::Fetch { node, request, .. } => Answer::Fetch(self.fetch(node, request)),
            Request::Offsets(_, mut request) => {
                let found = request.topics.remove(0).partitions.into_iter().map(|wanted| {
                    let log = &self.logs[wanted.partition_index as usize];
                    let end = log.end();
                    let offset = match wanted.timestamp {
                        -2 => log.start,
                        -1 => end,
                        // All records have the time 1.
                        0 | 1 if end > 0 => 0,
                        _ => -1,
                    };
                    ListOffsetsPartitionResponse {
                        partition_index: wanted.partition_index,
                        offset,
                        ..Default::default()
                    }
                });
                let topics = vec![ListOffsetsTopicResponse {
                    name: "t".into(),
                    partitions: found.collect(),
                }];
                Answer::Offsets(ListOffsetsResponse { topics, ..Default::default() })
            }
            Request::Epochs(_, mut request) => {
                let found = request.topics.remove(0).partitions.into_iter().map(|wanted| {
                    let batches = &self.logs[wanted.partition as usize].batches;
                    let last = batches.iter().rfind(|batch| batch.1 <= wanted.leader_epoch);
                    let (end_offset, leader_epoch) =
                        last.map_or((0, 0), |batch| (batch.0, batch.1));
                    EpochEndOffset {
                        error_code: 0,
                        partition: wanted.partition,
                        leader_epoch,
                        end_offset,
                    }
                });
                let topics = vec![OffsetForLeaderTopicResult {
                    topic: "t".into(),
                    partitions: found.collect(),
                }];
                Answer::Epochs(OffsetForLeaderEpochResponse { topics, ..Default::default() })
            }
            Request::Committed(partitions) => {
                let stored = |partition| (partition, self.committed.clone().transpose());
                Answer::Committed(partitions.into_iter().map(stored).collect())
            }
        }
    }

    fn fetch(&mut self, node: NodeId, request: FetchRequest) -> FetchResponse {
        let (epoch, known) = self.sessions.entry(node).or_default();
        if request.session_epoch == 0 {
            known.clear();
        } else if request.session_epoch != *epoch {
            return FetchResponse {
                error_code: ErrorCode::InvalidFetchSessionEpoch.code(),
                ..Default::default()
            };
        }
        *epoch = request.session_epoch + 1;
        for wanted in request.topics.into_iter().flat_map(|topic| topic.partitions) {
            known.retain(|other| other.partition != wanted.partition);
            known.push(wanted);
        }
        for topic in request.forgotten_topics_data {
            known.retain(|other| !topic.partitions.contains(&other.partition));
        }
        let mut room = request.max_bytes as usize;
        let mut partitions: Vec<PartitionData> = Vec::new();
        for wanted in known.iter() {
            let is_first = partitions.iter().all(|data| data.records.is_empty());
            partitions
                .push(self.logs[wanted.partition as usize].read(node, wanted, &mut room, is_first));
        }
        let responses =
            vec![FetchableTopicResponse { topic: "".into(), topic_id: TOPIC_ID.0, partitions }];
        FetchResponse { session_id: 5, responses, ..Default::default() }
    }
}
