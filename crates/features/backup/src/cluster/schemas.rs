//! The records of `__schemas`, read and written as they are.

use std::time::Duration;

use bytes::Bytes;
use thalweg_controller_client::NewTopic;
use thalweg_metadata_core::SCHEMAS_TOPIC;
use thalweg_record::{BatchBuilder, BatchError, Batches, DecompressLimits, records};
use thalweg_routes::{Bounds, FetchCall, FetchPartition, ProduceCall, Wanted};
use thalweg_rpc::Error;
use thalweg_types::{
    Acks, CompressionType, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex,
    TopicName, TopicPartition,
};

use super::{CHANGE_TIME_MAX, Cluster as _, Routed, Schemas};

const FETCH_BYTES: usize = 1 << 20;
const FETCH_WAIT: Duration = Duration::from_secs(1);

pub(super) async fn read(cluster: &Routed) -> Result<(Schemas, Offset), Error> {
    let (image, mut schemas, mut next) = (cluster.feed.image(), Schemas::new(), Offset::ZERO);
    if image.topic(SCHEMAS_TOPIC).is_none() {
        return Ok((schemas, next));
    }
    let end = cluster.high_watermark(&partition()).await?;
    while next < end {
        let TopicPartition { topic, partition } = partition();
        let (max_bytes, isolation) = (FETCH_BYTES, IsolationLevel::ReadUncommitted);
        let wanted = Wanted { offset: next, max_bytes, reader_epoch: LeaderEpoch::NONE };
        let call = FetchCall {
            partitions: vec![FetchPartition { topic, partition, wanted }],
            bounds: Bounds { min_bytes: 1, max_bytes, max_wait: FETCH_WAIT, isolation },
            rack: String::new(),
        };
        let fetched = cluster.brokers.fetch(call).await?.pop();
        let fetched = fetched.ok_or(ErrorCode::UnknownServerError)?.result?;
        apply(&fetched.batches, &mut schemas).map_err(batch_error)?;
        next = fetched.end_offset().ok_or(ErrorCode::OffsetNotAvailable)?;
    }
    Ok((schemas, next))
}

fn apply(batches: &[Bytes], schemas: &mut Schemas) -> Result<(), BatchError> {
    for batch in batches.iter().flat_map(|bytes| Batches::new(bytes)) {
        for record in &records(batch?.1, &DecompressLimits::default())? {
            let record = record?;
            let Some(key) = record.key.map(Bytes::copy_from_slice) else { continue };
            match record.value {
                Some(value) => schemas.insert(key, Bytes::copy_from_slice(value)),
                None => schemas.remove(&key),
            };
        }
    }
    Ok(())
}

pub(super) async fn append(
    cluster: &Routed,
    records: &[(Bytes, Bytes)],
    end: Offset,
) -> Result<(), Error> {
    if cluster.feed.image().topic(SCHEMAS_TOPIC).is_none() {
        let topics = vec![NewTopic::with_defaults(SCHEMAS_TOPIC)];
        let answer = cluster.controller().create_topics(topics, false).await?;
        // A gateway may have created the topic first.
        if cluster.see(answer.index).await?.topic(SCHEMAS_TOPIC).is_none() {
            answer.items.into_iter().try_for_each(|item| item.map(drop))?;
        }
    }
    let (mut batch, now) = (BatchBuilder::new(CompressionType::None), cluster.clock.now());
    for (key, value) in records {
        batch.push(now, Some(key), Some(value), &[]).map_err(batch_error)?;
    }
    let TopicPartition { topic, partition } = partition();
    let call = ProduceCall {
        topic,
        partition,
        batch: batch.finish().map_err(batch_error)?,
        acks: Acks::All,
        timeout: CHANGE_TIME_MAX,
        expected_offset: Some(end),
        transaction: None,
        partition_count: None,
    };
    cluster.brokers.produce(call).await.map(drop)
}

fn partition() -> TopicPartition {
    let topic = TopicName::new(SCHEMAS_TOPIC).expect("the name is valid");
    TopicPartition { topic, partition: PartitionIndex(0) }
}

fn batch_error(error: BatchError) -> Error {
    Error::new(error.code(), error.to_string())
}
