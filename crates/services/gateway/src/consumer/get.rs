//! One Get: the newest record of some keys, from the leaders' key indexes.

use bytes::Bytes;
use prost::Message as _;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::internal::broker::v1::FoundKey;
use thalweg_routes::KeysCall;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::Offset;

use super::reader;
use crate::convert;
use crate::room::ResponseRoom;
use crate::shared::{Shared, unknown_topic};

const KEYS_MAX: usize = 1_000;
const ALL_KEYS_BYTES_MAX: usize = 1 << 20;
const RECORDS_BYTES_MAX: usize = 8 << 20;

pub(super) async fn get(
    shared: &Shared,
    request: proto::GetRequest,
    context: &CallContext,
    room: &ResponseRoom,
) -> Result<proto::GetResponse, Error> {
    let proto::GetRequest { topic, keys, partition } = request;
    let (topic, partition) =
        (convert::topic_name(&topic)?, partition.map(convert::partition).transpose()?);
    convert::some_but_at_most("keys", keys.len(), KEYS_MAX)?;
    keys.iter().try_for_each(|key| convert::indexed_key(key))?;
    convert::at_most(
        "the length of all keys",
        keys.iter().map(Bytes::len).sum(),
        ALL_KEYS_BYTES_MAX,
    )?;
    reader::check_right(shared.rights(context)?, &topic)?;
    super::table::check_topic(&topic)?;
    let count =
        shared.feed.with_image(|image| Some(image.topic(topic.as_str())?.partition_count()));
    let count = count.ok_or_else(|| unknown_topic(&topic))?;
    if let Some(partition) = partition.filter(|it| it.0 >= count) {
        return Err(Error::invalid_request(format!("topic {topic} has no partition {partition}")));
    }
    room.outlet.wait_while_full().await;
    let call = KeysCall { topic, partitions: Vec::from_iter(partition), keys, with_records: true };
    let found = shared.broker.routed().find_keys(&call).await?;
    let response = proto::GetResponse { entries: found.into_iter().map(entry).collect() };
    if response.entries.len() > 1 && response.encoded_len() > RECORDS_BYTES_MAX {
        let message = "the records of these keys take more than 8 MiB; ask for fewer at once";
        return Err(Error::invalid_request(message));
    }
    Ok(response)
}

fn entry(found: Vec<FoundKey>) -> proto::KeyEntry {
    let mut found = found.into_iter();
    let record = found.next().and_then(|newest| newest.record);
    proto::KeyEntry {
        key_offset: record.as_ref().map_or(Offset::NONE.0, |it| it.offset),
        record,
        other_partitions: found.map(|it| it.partition).collect(),
    }
}
