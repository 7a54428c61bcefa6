//! Produce: the batches of a request are appended in the order asked, and their acknowledgements awaited together.
//!
//! A batch that waits for its transaction's coordinator waits like one that is not yet acknowledged: later produce requests go on.

use std::time::Duration;

use bytes::BytesMut;
use thalweg_kafka::messages::ProduceRequest;
use thalweg_kafka::messages::ProduceResponse;
use thalweg_kafka::messages::produce::{
    LeaderIdAndEpoch, PartitionProduceData, PartitionProduceResponse, TopicProduceResponse,
};
use thalweg_kafka::{
    KafkaString, Reason, Refused as _, Reply, RequestContext, Response, all_begun_at_once,
};
use thalweg_metadata_core::config::kafka_acks;
use thalweg_metadata_core::is_reserved_topic;
use thalweg_record::BatchHeader;
use thalweg_routes::Transaction;
use thalweg_routes::kafka::{produce_code, record_errors, transaction};
use thalweg_storage::Appended;
use thalweg_types::{Acks, CompressionType, ErrorCode, NodeId, PartitionIndex};

use super::{hints, topic_ref};
use crate::append::Submitted;
use crate::broker::{Broker, TopicRef};
use crate::error::{AppendError, ProduceError};

/// First version that may carry zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;

/// In Kafka the timeout covers only the wait for followers, so a producer may leave it at 0. Here it must outlast the flush.
const FLUSH_WAIT_MIN: Duration = Duration::from_secs(2);

pub(super) async fn produce(
    broker: &Broker,
    context: &RequestContext,
    request: ProduceRequest,
) -> Reply {
    let version = context.api_version;
    let Some(acks) = Acks::from_wire(request.acks) else {
        let reason = Reason::new(ErrorCode::InvalidRequiredAcks, version);
        return ProduceResponse::refused(&request, &reason).into();
    };
    let wait = match Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)) {
        asked if acks == Acks::All && !asked.is_zero() => asked,
        asked => asked.max(FLUSH_WAIT_MIN),
    };
    let transaction = transaction(request.transactional_id.as_ref(), version);
    let transaction = transaction.as_ref();

    let mut shapes = Vec::with_capacity(request.topic_data.len());
    let mut answers = Vec::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        let count = topic.partition_data.len();
        for data in topic.partition_data {
            let name = topic.name.clone();
            answers.push(async move {
                let target =
                    topic_ref(version >= ProduceRequest::TOPIC_IDS_FROM, &name, topic.topic_id);
                (data.index, store(broker, version, &target, data, (acks, wait), transaction).await)
            });
        }
        shapes.push((topic.name, topic.topic_id, count));
    }
    // The connection's next request must be ordered after all batches of this one, even if they wait for room.
    let answers = all_begun_at_once(answers).await;

    if acks == Acks::None {
        // Without an answer, closing the connection is the only way to say that something was refused.
        let refused = answers.iter().any(|(_, result)| result.is_err());
        return if refused { Reply::Close } else { Reply::None };
    }
    let broker_id = broker.node_id();
    let mut answers = answers
        .into_iter()
        .map(|(index, result)| partition_response(broker_id, index, result, version));
    let responses = shapes.into_iter().map(|(name, topic_id, count)| TopicProduceResponse {
        name,
        topic_id,
        partition_responses: answers.by_ref().take(count).collect(),
    });
    let responses: Vec<_> = responses.collect();
    let node_endpoints = hints::produce_endpoints(broker, &context.caller.listener, &responses);
    let response = ProduceResponse { responses, node_endpoints, ..Default::default() };
    Reply::Response(Response::Produce(response))
}

/// Appends one batch and waits for its acknowledgement, if there is to be one.
async fn store(
    broker: &Broker,
    version: i16,
    topic: &TopicRef<'_>,
    data: PartitionProduceData,
    (acks, wait): (Acks, Duration),
    transaction: Option<&Transaction>,
) -> Result<Appended, ProduceError> {
    let awaited = broker
        .await_partition(topic, PartitionIndex(data.index))
        .await
        .map_err(AppendError::from)?;
    let name = &awaited.partition.name().topic;
    if is_reserved_topic(name.as_str()) {
        return Err(AppendError::InternalTopic(name.to_string()).into());
    }
    let batch: BytesMut = data.records.unwrap_or_default();
    if version < ZSTD_SINCE && is_zstd(&batch) {
        return Err(AppendError::CompressionNotCarried(CompressionType::Zstd).into());
    }
    let acks = broker.feed.with_image(|image| kafka_acks(image, name.as_str(), acks));
    let submitted = broker.submit(&awaited.partition, batch, acks, None, transaction).await?;
    drop(awaited);
    match submitted {
        Submitted::Appended(pending) if acks == Acks::None => Ok(pending.appended),
        submitted => broker.completed(submitted, wait).await,
    }
}

fn is_zstd(batch: &[u8]) -> bool {
    BatchHeader::parse(batch)
        .is_ok_and(|header| header.attributes.compression() == Some(CompressionType::Zstd))
}

fn partition_response(
    broker: NodeId,
    index: i32,
    result: Result<Appended, ProduceError>,
    version: i16,
) -> PartitionProduceResponse {
    match result {
        Ok(appended) => PartitionProduceResponse {
            index,
            base_offset: appended.base_offset.0,
            log_append_time_ms: appended.log_append_time.map_or(-1, |time| time.0),
            log_start_offset: appended.log_start_offset.0,
            ..Default::default()
        },
        Err(error) => PartitionProduceResponse {
            index,
            error_code: produce_code(error.code(), version).code(),
            base_offset: -1,
            error_message: Some(KafkaString::from(error.to_string().as_str())),
            record_errors: record_errors(error.record_errors()),
            current_leader: leader_hint(broker, &error),
            ..Default::default()
        },
    }
}

/// The leader to ask instead (KIP-951).
fn leader_hint(broker: NodeId, error: &ProduceError) -> LeaderIdAndEpoch {
    let leader = match error {
        ProduceError::Refused(AppendError::NotLeading(error)) => {
            hints::of_not_leading(broker, *error)
        }
        ProduceError::Refused(AppendError::Unknown(error)) => hints::of_unknown(error),
        _ => None,
    };
    leader.map_or_else(LeaderIdAndEpoch::default, |(leader, epoch)| LeaderIdAndEpoch {
        leader_id: leader.0,
        leader_epoch: epoch.0,
    })
}
