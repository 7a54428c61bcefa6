//! `FindKeys` and `WriteKey`.

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::{Target, wire};
use thalweg_rpc::Error;
use thalweg_types::Offset;

use super::append::acknowledged_result;
use super::convert;
use crate::broker::Broker;
use crate::key_calls::{KeyWrite, Search};
use crate::partition::Partition;

pub(super) async fn find(
    broker: &Broker,
    request: proto::FindKeysRequest,
) -> Result<proto::FindKeysResponse, Error> {
    let proto::FindKeysRequest { topic, topic_id, partitions, keys, with_records, is_shared } =
        request;
    let target = |partition| wire::decode_target(&topic, partition, &topic_id);
    target(0)?.topic_id.into_iter().for_each(|id| broker.key_indexes.ask_for(id));
    let search = Search { with_records, is_shared, ..Search::of(keys) };
    let partitions = partitions.into_iter().map(|partition| hosted(broker, &target(partition)?));
    let found = broker.find_keys(&partitions.collect::<Result<Vec<_>, _>>()?, &search).await?;
    Ok(proto::FindKeysResponse { found })
}

pub(super) async fn write(
    broker: &Broker,
    request: proto::WriteKeyRequest,
) -> Result<proto::AppendResult, Error> {
    let append = request.append.unwrap_or_default();
    let target = wire::decode_target(&append.topic, append.partition, &append.topic_id)?;
    let write = KeyWrite {
        batch: append.batch,
        key: request.key,
        expected: Offset(request.expected_key_offset),
        partition_count: append.partition_count,
    };
    let pending = broker.write_key(&hosted(broker, &target)?, &write).await?;
    let wait = Duration::from_millis(append.timeout_ms.into());
    Ok(acknowledged_result(broker, 0, &target.at, broker.acknowledged(pending, wait).await))
}

fn hosted(broker: &Broker, target: &Target) -> Result<Arc<Partition>, Error> {
    convert::find(broker, target).map_err(|it| convert::unreadable(broker, &it.into(), &target.at))
}
