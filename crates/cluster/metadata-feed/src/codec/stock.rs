//! A broker's copy of the metadata, and the stock that it offers for a recovery.

use std::collections::BTreeMap;

use thalweg_metadata_core::{Image, LogHolding, Position, Record, RegisterNode, Stock};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::internal::metadata::v1 as metadata;
use thalweg_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition};

use super::{
    DecodeError, position_from_proto, position_to_proto, record_from_proto, record_to_proto,
    uuid_from_proto, uuid_to_proto,
};

/// The facts of one entry, or of a whole image.
pub fn facts_to_proto(position: Position, records: &[Record]) -> metadata::Facts {
    let records = records.iter().map(record_to_proto).collect();
    metadata::Facts { position: Some(position_to_proto(position)), records }
}

/// Changes nothing if a fact cannot be read.
pub fn apply_facts(image: &mut Image, facts: metadata::Facts) -> Result<(), DecodeError> {
    let position = facts.position.ok_or(DecodeError::Missing { field: "position" })?;
    let position = position_from_proto(&position);
    let records: Result<Vec<_>, _> = facts.records.into_iter().map(record_from_proto).collect();
    for record in records? {
        image.apply(position, &record);
    }
    image.advance(position);
    Ok(())
}

pub fn stock_to_proto(
    image: &Image,
    logs: &BTreeMap<TopicIdPartition, LogHolding>,
) -> proto::Stock {
    let log = |(id, log): (&TopicIdPartition, &LogHolding)| proto::StockedLog {
        topic_id: uuid_to_proto(id.topic_id.0),
        partition: id.partition.0,
        last_epoch: log.last_epoch.0,
        durable_end: log.durable_end.0,
        high_watermark: log.high_watermark.0,
    };
    proto::Stock {
        metadata: Some(facts_to_proto(image.position(), &image.to_records())),
        logs: logs.iter().map(log).collect(),
    }
}

pub fn stock_from_proto(
    registration: RegisterNode,
    stock: proto::Stock,
) -> Result<Stock, DecodeError> {
    let mut image = Image::default();
    apply_facts(&mut image, stock.metadata.ok_or(DecodeError::Missing { field: "metadata" })?)?;
    let log = |log: proto::StockedLog| {
        let topic_id = TopicId(uuid_from_proto("topic_id", &log.topic_id)?);
        let holding = LogHolding {
            last_epoch: LeaderEpoch(log.last_epoch),
            durable_end: Offset(log.durable_end),
            high_watermark: Offset(log.high_watermark),
        };
        Ok((TopicIdPartition { topic_id, partition: PartitionIndex(log.partition) }, holding))
    };
    let logs = stock.logs.into_iter().map(log).collect::<Result<_, DecodeError>>()?;
    Ok(Stock { registration, image, logs })
}
