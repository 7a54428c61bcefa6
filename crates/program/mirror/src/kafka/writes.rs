//! The requests of the way back.

use bytes::BytesMut;
use thalweg_client::raw::To;
use thalweg_kafka_codec::messages::produce::{PartitionProduceData, TopicProduceData};
use thalweg_kafka_codec::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use thalweg_kafka_codec::messages::{
    InitProducerIdRequest, ProduceRequest, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use thalweg_mirror_core::survey::Pair;
use thalweg_mirror_core::way_back::filler_producer;
use thalweg_types::access::Operation;
use thalweg_types::{ErrorCode, Offset, ProducerId, TopicName};

use super::{ByPartition, Kafka, Purpose, by_topic, check, partition};
use crate::Error;

/// The source should answer before the copier stops waiting.
const PRODUCE_TIMEOUT_MS: i32 = 8_000;

pub(super) async fn check_rights(kafka: &Kafka, topics: &[TopicName]) -> Result<(), Error> {
    for topic in kafka.metadata(Some(topics), true).await?.topics {
        let allowed = topic.topic_authorized_operations;
        let may_write = allowed == i32::MIN || allowed & (1 << Operation::Write.code()) != 0;
        let code =
            if may_write { topic.error_code } else { ErrorCode::TopicAuthorizationFailed.code() };
        check(code).map_err(|error| {
            error.of(format_args!("topic {}", topic.name.as_deref().unwrap_or_default()))
        })?;
    }
    // Kafka checks the permission before it finds that there is no such partition.
    let nowhere = topics.iter().take(1).map(|name| WritableTxnMarkerTopic {
        name: name.as_str().into(),
        partition_indexes: vec![i32::MAX],
    });
    let request = WriteTxnMarkersRequest { markers: vec![filler(0, nowhere.collect())] };
    let response = kafka.ask(To::Any, async |node| node.call(request).await).await?;
    let mut errors = results(&response).into_values().filter_map(Result::err);
    errors.find(|error| error.is_final).map_or(Ok(()), Err)?;
    // A coordinator that is still loading refuses too, but not for good.
    new_producer(kafka).await.err().filter(|error| error.is_final).map_or(Ok(()), Err)
}

pub(super) async fn new_producer(kafka: &Kafka) -> Result<ProducerId, Error> {
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let response = kafka.ask(To::Any, async |node| node.call(request).await).await?;
    check(response.error_code).map(|()| ProducerId(response.producer_id))
}

pub(super) async fn produce(
    kafka: &Kafka,
    batches: Vec<(Pair, BytesMut)>,
) -> Result<ByPartition<Offset>, Error> {
    let (pairs, batches): (Vec<_>, Vec<_>) = batches.into_iter().unzip();
    let Some(first) = pairs.first() else { return Ok(ByPartition::new()) };
    let data = |(pair, batch): (&Pair, _)| PartitionProduceData {
        index: pair.at.partition.0,
        records: Some(batch),
    };
    let partitions = pairs.iter().zip(pairs.iter().zip(batches).map(data));
    let topic = |(pair, partition_data): (&Pair, _)| TopicProduceData {
        name: pair.at.topic.as_str().into(),
        partition_data,
        ..Default::default()
    };
    let topic_data = by_topic(partitions).into_iter().map(topic).collect();
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: PRODUCE_TIMEOUT_MS,
        topic_data,
    };
    // Markers go by name, so the records do too.
    let by_name = ProduceRequest::TOPIC_IDS_FROM - 1;
    let response = kafka
        .ask_alone((first.leader, Purpose::Produce), async |it| {
            it.call_up_to(by_name, request).await
        })
        .await?;
    let found = response.responses.iter().flat_map(|topic| {
        topic.partition_responses.iter().filter_map(|it| {
            let offset = check(it.error_code).map(|()| Offset(it.base_offset)).map_err(|error| {
                match &it.error_message {
                    Some(why) => Error { message: format!("{error}: {why}"), ..error },
                    None => error,
                }
            });
            Some((partition(&topic.name, it.index)?, offset))
        })
    });
    Ok(found.collect())
}

pub(super) async fn fill(kafka: &Kafka, counts: &[(Pair, i64)]) -> Result<ByPartition<()>, Error> {
    let Some((first, _)) = counts.first() else { return Ok(ByPartition::new()) };
    let marker = |index| {
        let due = counts
            .iter()
            .filter(|(_, count)| *count > index)
            .map(|(pair, _)| (pair, pair.at.partition.0));
        let topic = |(pair, partition_indexes): (&Pair, _)| WritableTxnMarkerTopic {
            name: pair.at.topic.as_str().into(),
            partition_indexes,
        };
        filler(index, by_topic(due).into_iter().map(topic).collect())
    };
    let most = counts.iter().map(|(_, count)| *count).max().unwrap_or(0);
    let request = WriteTxnMarkersRequest { markers: (0..most).map(marker).collect() };
    let response =
        kafka.ask_alone((first.leader, Purpose::Fill), async |it| it.call(request).await).await?;
    if response.markers.len() as i64 != most {
        return Err(Error::new("the source has not answered every marker"));
    }
    Ok(results(&response))
}

/// An abort of a producer that has never written.
fn filler(index: i64, topics: Vec<WritableTxnMarkerTopic>) -> WritableTxnMarker {
    let producer_id = filler_producer(index).0;
    WritableTxnMarker {
        producer_id,
        producer_epoch: 0,
        transaction_result: false,
        topics,
        coordinator_epoch: 0,
    }
}

/// The first error of each partition.
fn results(response: &WriteTxnMarkersResponse) -> ByPartition<()> {
    let mut found = ByPartition::new();
    for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
        for it in &topic.partitions {
            let Some(at) = partition(&topic.name, it.partition_index) else { continue };
            let known = found.entry(at).or_insert(Ok(()));
            if known.is_ok() {
                *known = check(it.error_code);
            }
        }
    }
    found
}
