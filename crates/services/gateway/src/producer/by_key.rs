//! A write with `expected_key_offset`. The leader decides within its partition, and this checks that no other one has the key.

use bytes::Bytes;
use thalweg_record::{DecompressLimits, records};
use thalweg_routes::{KeysCall, ProduceCall, Produced};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::access::Operation::Read;
use thalweg_types::{ErrorCode, Offset};

use super::order::Order;
use crate::convert;
use crate::shared::Shared;

pub(super) async fn write(
    shared: &Shared,
    context: &CallContext,
    order: &Order,
    call: ProduceCall,
    expected: Offset,
) -> Result<Produced, Error> {
    let key = key_of(&call.batch).ok_or_else(|| {
        Error::invalid_request("expected_key_offset requires a record with a key")
    })?;
    convert::indexed_key(&key)?;
    // A refusal tells whether a key exists.
    shared.rights(context)?.check(Read.on_topic(order.topic.as_str()))?;
    let (brokers, topic) = (shared.broker.routed(), order.topic.clone());
    let count =
        shared.feed.with_image(|image| image.topic(topic.as_str()).map(|it| it.partition_count()));
    let keys =
        KeysCall { topic, partitions: Vec::new(), keys: vec![key.clone()], with_records: false };
    let found =
        if count == Some(1) { Vec::new() } else { brokers.find_keys(&keys).await?.concat() };
    let own = call.partition.0;
    let here = found.iter().find(|it| it.partition == own && !it.is_tombstone);
    let refusal = match (found.first().filter(|it| it.partition != own), here) {
        (Some(newest), _) if !newest.is_tombstone => elsewhere(order, own, newest.partition),
        // The key is deleted, although this partition still has an older value.
        (Some(_), Some(older)) if expected == Offset::NONE => {
            return brokers.write_key(call, key, Offset(older.offset)).await;
        }
        (Some(_), Some(_)) => {
            let error = Error::new(ErrorCode::InvalidUpdateVersion, "the key has been deleted");
            Error { key_offset: Some(Offset::NONE.0), ..error.not_applied() }
        }
        _ => return brokers.write_key(call, key, expected).await,
    };
    if order.request_id.is_none() {
        return Err(refusal);
    }
    // An earlier attempt may have succeeded before the key went to the other partition.
    match brokers.write_key(call, key, ProduceCall::LOOK_UP).await {
        Err(error) if error.code == ErrorCode::InvalidUpdateVersion => Err(refusal),
        repeat => repeat,
    }
}

fn key_of(batch: &[u8]) -> Option<Bytes> {
    let records = records(batch, &DecompressLimits::default()).ok()?;
    records.iter().next()?.ok()?.key.map(Bytes::copy_from_slice)
}

/// It is a conflict only for a writer that names partitions. Any other would try again for ever.
fn elsewhere(order: &Order, own: i32, other: i32) -> Error {
    let message = format!(
        "the key's newest record is in partition {other}, not {own}, because partitions were added \
         or its writer hashes keys differently; write to partition {other}"
    );
    match order.partition {
        Some(_) => Error::new(ErrorCode::InvalidUpdateVersion, message).not_applied(),
        None => Error::invalid_request(message),
    }
}
