//! Produce: every batch is handed over in the order asked before anything is waited for; then all are awaited together.

use std::time::Duration;

use thalweg_kafka::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, TopicProduceResponse,
};
use thalweg_kafka::messages::{ProduceRequest, ProduceResponse};
use thalweg_kafka::{
    KafkaString, Reason, Refused as _, Reply, RequestContext, Response, all_begun_at_once,
};
use thalweg_metadata_core::config::kafka_acks;
use thalweg_metadata_core::{Image, is_reserved_topic};
use thalweg_record::BatchHeader;
use thalweg_routes::kafka::{produce_code, record_errors, transaction};
use thalweg_routes::{ProduceCall, Produced, Transaction};
use thalweg_rpc::Error;
use thalweg_types::{Acks, CompressionType, ErrorCode, Offset, PartitionIndex, TopicName};

use super::KafkaBackend;
use super::errors::{TopicRef, write_code};

/// First version that may carry zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;

/// Minimum time to find a leader, however short the producer's timeout is.
const ROUTING_TIME_MIN: Duration = Duration::from_secs(2);

/// Longest timeout with acks=0 or acks=1: Kafka's default of `request.timeout.ms`.
const UNREPLICATED_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) async fn produce(
    backend: &KafkaBackend,
    context: &RequestContext,
    request: ProduceRequest,
) -> Reply {
    let version = context.api_version;
    let Some(acks) = Acks::from_wire(request.acks) else {
        let reason = Reason::new(ErrorCode::InvalidRequiredAcks, version);
        return ProduceResponse::refused(&request, &reason).into();
    };
    let timeout = time_for(acks, request.timeout_ms);
    let transaction = transaction(request.transactional_id.as_ref(), version);
    let image = backend.parts.feed.image();

    let mut answers = Vec::new();
    let mut shapes = Vec::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        let named = if version >= ProduceRequest::TOPIC_IDS_FROM {
            TopicRef::Id(topic.topic_id)
        } else {
            TopicRef::Name(&topic.name)
        };
        let (name, topic_id) = (named.find(&image), named.id());
        shapes.push((topic.name.clone(), topic.topic_id, topic.partition_data.len()));
        for data in topic.partition_data {
            let index = data.index;
            let call = check(&image, &name, version, data, (acks, timeout, transaction.clone()));
            answers.push(async move {
                let result = match call {
                    Ok(call) => backend.parts.brokers.produce_to(topic_id, call).await,
                    Err(refused) => Err(refused),
                };
                (index, result)
            });
        }
    }
    drop(image);
    let answers = all_begun_at_once(answers).await;

    if acks == Acks::None {
        // Without an answer, closing the connection is the only way to say that something was refused.
        let refused = answers.iter().any(|(_, result)| result.is_err());
        return if refused { Reply::Close } else { Reply::None };
    }
    let mut answers =
        answers.into_iter().map(|(index, result)| partition_response(index, result, version));
    let responses = shapes.into_iter().map(|(name, topic_id, count)| TopicProduceResponse {
        name,
        topic_id,
        partition_responses: answers.by_ref().take(count).collect(),
    });
    let responses = responses.collect();
    Reply::Response(Response::Produce(ProduceResponse { responses, ..Default::default() }))
}

/// Builds the call to the broker, or refuses the batch. The broker validates the batch's content.
fn check(
    image: &Image,
    topic: &Result<TopicName, ErrorCode>,
    version: i16,
    data: PartitionProduceData,
    (acks, timeout, transaction): (Acks, Duration, Option<Transaction>),
) -> Result<ProduceCall, Error> {
    let refused = |code: ErrorCode| Error::from(code).not_applied();
    let topic = topic.clone().map_err(refused)?;
    // Brokers take this topic's batches from gateways, which write their own events to it.
    if is_reserved_topic(topic.as_str()) {
        let message = format!("clients cannot write to the internal topic {topic}");
        return Err(Error::new(ErrorCode::InvalidTopicException, message).not_applied());
    }
    let partition = PartitionIndex(data.index);
    if image.partition(topic.as_str(), partition).is_none() {
        return Err(refused(ErrorCode::UnknownTopicOrPartition));
    }
    let batch = data.records.unwrap_or_default();
    if version < ZSTD_SINCE && is_zstd(&batch) {
        return Err(refused(ErrorCode::UnsupportedCompressionType));
    }
    let acks = kafka_acks(image, topic.as_str(), acks);
    Ok(ProduceCall {
        topic,
        partition,
        batch,
        acks,
        timeout,
        expected_offset: None,
        transaction,
        partition_count: None,
    })
}

/// A tenth less than the client's timeout, so that the client gets the results before it gives up.
fn time_for(acks: Acks, timeout_ms: i32) -> Duration {
    let asked = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    match acks {
        Acks::All => asked - asked / 10,
        Acks::Leader | Acks::None => UNREPLICATED_TIME_MAX.min(asked - asked / 10),
    }
    .max(ROUTING_TIME_MIN)
}

fn is_zstd(batch: &[u8]) -> bool {
    BatchHeader::parse(batch)
        .is_ok_and(|header| header.attributes.compression() == Some(CompressionType::Zstd))
}

fn partition_response(
    index: i32,
    result: Result<Produced, Error>,
    version: i16,
) -> PartitionProduceResponse {
    match result {
        Ok(produced) => PartitionProduceResponse {
            index,
            base_offset: produced.base_offset.0,
            log_append_time_ms: produced.log_append_time.map_or(-1, |time| time.0),
            log_start_offset: produced.log_start_offset.0,
            ..Default::default()
        },
        Err(error) => PartitionProduceResponse {
            index,
            error_code: produce_code(write_code(&error), version).code(),
            base_offset: Offset::NONE.0,
            record_errors: record_errors(&error.record_errors),
            error_message: Some(KafkaString::from(error.message)),
            ..Default::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test]
    async fn batches_are_handed_over_in_order_before_anything_is_waited_for() {
        let order = std::cell::RefCell::new(Vec::new());
        let answered = tokio::sync::Semaphore::new(0);
        let one = |number: usize| {
            let (order, answered) = (&order, &answered);
            async move {
                order.borrow_mut().push(number);
                let _answer = answered.acquire().await.unwrap();
                number
            }
        };
        let mut all = Box::pin(all_begun_at_once((0..500).map(one).collect()));
        let mut context = Context::from_waker(Waker::noop());
        assert!(all.as_mut().poll(&mut context).is_pending());
        assert_eq!(*order.borrow(), (0..500).collect::<Vec<_>>());
        answered.add_permits(1);
        assert_eq!(all.await, (0..500).collect::<Vec<_>>());
    }

    #[test]
    fn a_producer_hears_of_its_batches_before_it_gives_up_and_has_time_for_a_leader_in_any_case() {
        assert_eq!(time_for(Acks::All, 30_000), Duration::from_secs(27));
        assert_eq!(time_for(Acks::All, 0), ROUTING_TIME_MIN);
        assert_eq!(time_for(Acks::All, -1), ROUTING_TIME_MIN);
        assert_eq!(time_for(Acks::Leader, i32::MAX), UNREPLICATED_TIME_MAX);
        assert_eq!(time_for(Acks::None, 10), ROUTING_TIME_MIN);
    }
}
