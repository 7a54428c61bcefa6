//! ListOffsets, OffsetForLeaderEpoch and DeleteRecords: each partition is asked for at its leader, many of them at a time.
//!
//! An unresponsive leader delays only its own partitions, and the request still ends before the client's timeout.

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use thalweg_kafka::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use thalweg_kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopicResponse};
use thalweg_kafka::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderPartition, OffsetForLeaderTopicResult,
};
use thalweg_kafka::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use thalweg_kafka::{KafkaString, RequestContext};
use thalweg_routes::ListedOffset;
use thalweg_routes::kafka::{listed_partition, offset_query};
use thalweg_rpc::Error;
use thalweg_types::{
    ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicPartition,
};
use tokio::time::{Instant, timeout_at};

use super::KafkaBackend;
use super::errors::{TopicRef, read_code, write_code};

/// Partitions of one request that are asked for at a time. If so many are led by brokers that do not answer, the others have to wait.
pub(super) const ASKED_AT_ONCE: usize = 1_000;

/// Longest time for all partitions of a request together: a third of what clients wait by default.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// The low watermark reported for a partition whose log start offset did not move.
const NO_LOW_WATERMARK: i64 = -1;

// ---- ListOffsets ----------------------------------------------------------------------------------------------------------------

pub(super) async fn list_offsets(
    backend: &KafkaBackend,
    context: &RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let version = context.api_version;
    let isolation = IsolationLevel::from_wire(request.isolation_level);
    let until = Instant::now() + ANSWER_TIME_MAX;
    let wanted = request.topics.into_iter().map(|topic| (topic.name, topic.partitions));
    let answers = each(wanted.collect(), |name, wanted: ListOffsetsPartition| async move {
        let found = listed(backend, &name, &wanted, isolation, version, until).await;
        listed_partition(wanted.partition_index, found, version)
    });
    let topic = |(name, partitions)| ListOffsetsTopicResponse { name, partitions };
    ListOffsetsResponse { topics: answers.await.map(topic).collect(), ..Default::default() }
}

async fn listed(
    backend: &KafkaBackend,
    topic: &str,
    wanted: &ListOffsetsPartition,
    isolation: Option<IsolationLevel>,
    version: i16,
    until: Instant,
) -> Result<Option<ListedOffset>, ErrorCode> {
    let isolation = isolation.ok_or(ErrorCode::InvalidRequest)?;
    let query = offset_query(wanted.timestamp, version)?;
    let at = find(backend, topic, wanted.partition_index)?;
    let reader_epoch = LeaderEpoch(wanted.current_leader_epoch);
    let found = backend.parts.brokers.find_offset(at, query, isolation, reader_epoch);
    in_time(until, found).await.map_err(|error| read_code(&error))
}

// ---- OffsetForLeaderEpoch -------------------------------------------------------------------------------------------------------

pub(super) async fn offset_for_leader_epoch(
    backend: &KafkaBackend,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let until = Instant::now() + ANSWER_TIME_MAX;
    let wanted = request.topics.into_iter().map(|topic| (topic.topic, topic.partitions));
    let answers = each(wanted.collect(), |name, wanted| epoch_end(backend, name, wanted, until));
    let topic = |(topic, partitions)| OffsetForLeaderTopicResult { topic, partitions };
    OffsetForLeaderEpochResponse {
        topics: answers.await.map(topic).collect(),
        ..Default::default()
    }
}

/// An epoch that the log knows nothing of is no error: epoch and offset are then -1.
async fn epoch_end(
    backend: &KafkaBackend,
    topic: KafkaString,
    wanted: OffsetForLeaderPartition,
    until: Instant,
) -> EpochEndOffset {
    let partition = wanted.partition;
    let end = async {
        let at = find(backend, &topic, partition)?;
        let epoch = LeaderEpoch(wanted.leader_epoch);
        let reader_epoch = LeaderEpoch(wanted.current_leader_epoch);
        let end = backend.parts.brokers.find_epoch_end(at, epoch, reader_epoch);
        in_time(until, end).await.map_err(|error| read_code(&error))
    };
    match end.await {
        Ok(Some(end)) => EpochEndOffset {
            error_code: ErrorCode::None.code(),
            partition,
            leader_epoch: end.epoch.0,
            end_offset: end.end_offset.0,
        },
        Ok(None) => EpochEndOffset { partition, ..Default::default() },
        Err(code) => EpochEndOffset { error_code: code.code(), partition, ..Default::default() },
    }
}

// ---- DeleteRecords --------------------------------------------------------------------------------------------------------------

pub(super) async fn delete_records(
    backend: &KafkaBackend,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let wait = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let until = Instant::now() + ANSWER_TIME_MAX.max(wait);
    let wanted = request.topics.into_iter().map(|topic| (topic.name, topic.partitions));
    let answers =
        each(wanted.collect(), |name, wanted| deleted(backend, name, wanted, wait, until));
    let topic = |(name, partitions)| DeleteRecordsTopicResult { name, partitions };
    DeleteRecordsResponse { topics: answers.await.map(topic).collect(), ..Default::default() }
}

async fn deleted(
    backend: &KafkaBackend,
    topic: KafkaString,
    wanted: DeleteRecordsPartition,
    wait: Duration,
    until: Instant,
) -> DeleteRecordsPartitionResult {
    let partition_index = wanted.partition_index;
    let log_start = async {
        let at = find(backend, &topic, partition_index)?;
        let deleted = backend.parts.brokers.delete_records(at, Offset(wanted.offset), wait);
        in_time(until, deleted).await.map_err(|error| write_code(&error))
    };
    let (low_watermark, code) = match log_start.await {
        Ok(log_start) => (log_start.0, ErrorCode::None),
        Err(code) => (NO_LOW_WATERMARK, code),
    };
    DeleteRecordsPartitionResult { partition_index, low_watermark, error_code: code.code() }
}

// ---- All of them ----------------------------------------------------------------------------------------------------------------

/// Asks for every partition of a request, whatever its topic, and puts the answers together in the order of the request.
async fn each<W, F: Future>(
    topics: Vec<(KafkaString, Vec<W>)>,
    ask: impl Fn(KafkaString, W) -> F,
) -> impl Iterator<Item = (KafkaString, Vec<F::Output>)> {
    let shape = |(name, wanted): &(KafkaString, Vec<W>)| (name.clone(), wanted.len());
    let shapes: Vec<_> = topics.iter().map(shape).collect();
    let partitions = topics.into_iter().flat_map(|(name, wanted)| {
        wanted.into_iter().map(move |partition| (name.clone(), partition))
    });
    let asked = partitions.map(|(name, partition)| ask(name, partition));
    let answers: Vec<_> = stream::iter(asked).buffered(ASKED_AT_ONCE).collect().await;
    let mut answers = answers.into_iter();
    shapes.into_iter().map(move |(name, count)| (name, answers.by_ref().take(count).collect()))
}

pub(super) async fn in_time<T>(
    until: Instant,
    asked: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    timeout_at(until, asked).await.unwrap_or_else(|_| Err(Error::timed_out(ANSWER_TIME_MAX)))
}

/// The partition of a request, if it exists.
fn find(backend: &KafkaBackend, topic: &str, index: i32) -> Result<TopicPartition, ErrorCode> {
    TopicRef::Name(topic).partition(&backend.parts.feed.image(), PartitionIndex(index))
}
