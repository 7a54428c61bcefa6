//! The client's Fetch and ListOffsets, as the gateway's calls of the same names.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_kafka::messages::fetch::{FetchableTopicResponse, PartitionData};
use thalweg_kafka::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use thalweg_kafka::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use thalweg_proto::common::v1::{ErrorDetail, IsolationLevel};
use thalweg_proto::consumer::v1 as proto;
use thalweg_record::{Batches, control_batch, stamp};
use thalweg_rpc::Error;
use thalweg_types::{
    CoordinatorEpoch, ErrorCode, LeaderEpoch, Marker, Offset, ProducerEpoch, ProducerId, Timestamp,
    TransactionProtocol, TransactionResult,
};
use tokio::time::Instant;

use super::Bridge;
use crate::client::Failure;
use crate::client::resume::repeated;

/// How long a partition may be without a leader before the command fails.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(60);

/// The largest response that a client may ask for.
const FETCH_BYTES_MAX: u32 = 32 << 20;

#[derive(Default)]
pub(super) struct Reads {
    /// When each partition began to return transient errors.
    failing_since: Mutex<HashMap<(String, i32), Instant>>,
}

impl Reads {
    /// The code that the client gets for a partition's result. A transient error, as after an election, makes it ask again.
    pub(super) fn code(
        &self,
        partition: (String, i32),
        error: Option<ErrorDetail>,
    ) -> Result<ErrorCode, Failure> {
        let mut failing_since = self.failing_since.lock();
        let Some(error) = error.map(Error::from_detail) else {
            failing_since.remove(&partition);
            return Ok(ErrorCode::None);
        };
        if error.code == ErrorCode::OffsetOutOfRange {
            return Ok(error.code);
        }
        let what = format!("partition {} of {}", partition.1, partition.0);
        let since = failing_since.entry(partition).or_insert_with(Instant::now);
        let is_gone = error.code == ErrorCode::UnknownTopicOrPartition;
        if !error.retriable || is_gone || since.elapsed() > LEADER_WAIT_MAX {
            return Err(Failure::Refused { what, error });
        }
        Ok(ErrorCode::NotLeaderOrFollower)
    }
}

impl Bridge {
    pub(super) async fn list_offsets(
        &self,
        request: ListOffsetsRequest,
    ) -> Result<ListOffsetsResponse, Failure> {
        let topics = request.topics.iter();
        let wanted = topics.flat_map(|topic| topic.partitions.iter().map(|it| (&topic.name, it)));
        let queries = wanted.map(|(topic, wanted)| {
            let (spec, timestamp_ms) = match wanted.timestamp {
                -1 => (proto::OffsetSpec::Latest, 0),
                -2 => (proto::OffsetSpec::Earliest, 0),
                time => (proto::OffsetSpec::Timestamp, time),
            };
            let (topic, partition) = (topic.to_string(), wanted.partition_index);
            proto::OffsetQuery {
                topic,
                partition,
                spec: spec.into(),
                timestamp_ms,
                ..Default::default()
            }
        });
        let isolation_level = isolation_level(request.isolation_level);
        let call = proto::ListOffsetsRequest { queries: queries.collect(), isolation_level };
        let ask = || async { self.server.consumer().list_offsets(call.clone()).await };
        let response = repeated(ask).await.map_err(|status| self.server.failed(status))?;
        let mut partitions = response.into_inner().offsets.into_iter().map(|listed| {
            let code = self.reads.code((listed.topic, listed.partition), listed.error)?;
            Ok::<_, Failure>(ListOffsetsPartitionResponse {
                partition_index: listed.partition,
                error_code: code.code(),
                offset: listed.offset.unwrap_or(-1),
                timestamp: listed.timestamp_ms.unwrap_or(-1),
                ..Default::default()
            })
        });
        let topics = request.topics.iter().map(|topic| {
            let own = partitions.by_ref().take(topic.partitions.len());
            let partitions = own.collect::<Result<_, _>>()?;
            Ok(ListOffsetsTopicResponse { name: topic.name.clone(), partitions })
        });
        Ok(ListOffsetsResponse {
            topics: topics.collect::<Result<_, Failure>>()?,
            ..Default::default()
        })
    }

    pub(super) async fn fetch(&self, request: FetchRequest) -> Result<FetchResponse, Failure> {
        let size = |wire: i32| u32::try_from(wire).unwrap_or(0).min(FETCH_BYTES_MAX);
        let topics = request.topics.iter();
        let wanted = topics.flat_map(|topic| topic.partitions.iter().map(|it| (&topic.topic, it)));
        let partitions = wanted.map(|(topic, wanted)| proto::FetchPartition {
            topic: topic.to_string(),
            partition: wanted.partition,
            offset: wanted.fetch_offset,
            max_bytes: size(wanted.partition_max_bytes),
            ..Default::default()
        });
        let call = proto::FetchRequest {
            partitions: partitions.collect(),
            min_bytes: size(request.min_bytes),
            max_wait_ms: size(request.max_wait_ms),
            max_bytes: size(request.max_bytes),
            isolation_level: isolation_level(request.isolation_level),
            format: proto::FetchFormat::Batches.into(),
            rack: request.rack_id.to_string(),
        };
        let ask = || async { self.server.consumer().fetch(call.clone()).await };
        let response = repeated(ask).await.map_err(|status| self.server.failed(status))?;
        let fetched = response.into_inner().partitions;
        self.check_fetched(&call.partitions, &fetched).await?;
        let mut fetched = fetched.into_iter();
        let topics = request.topics.iter().map(|topic| {
            let own = topic.partitions.iter().zip(fetched.by_ref());
            let own =
                own.map(|(wanted, fetched)| self.partition(fetched, Offset(wanted.fetch_offset)));
            let (topic, partitions) = (topic.topic.clone(), own.collect::<Result<_, _>>()?);
            Ok(FetchableTopicResponse { topic, partitions, ..Default::default() })
        });
        Ok(FetchResponse {
            responses: topics.collect::<Result<_, Failure>>()?,
            ..Default::default()
        })
    }

    fn partition(
        &self,
        fetched: proto::FetchedPartition,
        from: Offset,
    ) -> Result<PartitionData, Failure> {
        let partition_index = fetched.partition;
        let code = self.reads.code((fetched.topic, partition_index), fetched.error)?;
        if code != ErrorCode::None {
            return Ok(PartitionData {
                partition_index,
                error_code: code.code(),
                ..Default::default()
            });
        }
        let mut records = fetched.batches;
        let last = records.last().and_then(|bytes| Batches::new(bytes).flatten().last());
        if last.map_or(from, |(header, _)| header.next_offset()) < Offset(fetched.next_offset) {
            records.push(skip_to(fetched.next_offset));
        }
        Ok(PartitionData {
            partition_index,
            high_watermark: fetched.high_watermark,
            last_stable_offset: fetched.last_stable_offset,
            log_start_offset: fetched.log_start_offset,
            records,
            ..Default::default()
        })
    }
}

/// The gateway omits markers and aborted batches, and gives the next offset. A Kafka client needs a batch to advance, so build a marker.
fn skip_to(next_offset: i64) -> Bytes {
    let marker = Marker {
        producer_id: ProducerId(0),
        producer_epoch: ProducerEpoch(0),
        coordinator_epoch: CoordinatorEpoch(0),
        result: TransactionResult::Commit,
        protocol: TransactionProtocol::V1,
    };
    let mut batch = control_batch(&marker, Timestamp(0));
    stamp(&mut batch, Offset(next_offset - 1), LeaderEpoch::NONE);
    batch.freeze()
}

fn isolation_level(wire: i8) -> i32 {
    match thalweg_types::IsolationLevel::from_wire(wire) {
        Some(thalweg_types::IsolationLevel::ReadCommitted) => IsolationLevel::ReadCommitted.into(),
        _ => IsolationLevel::ReadUncommitted.into(),
    }
}
