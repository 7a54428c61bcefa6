//! Turns a request with an id into batches that every attempt builds alike, at whichever gateway (ADR 58).
//!
//! Each batch gets a hash of the user, the id and its place in the request, and its partition's leader remembers that. But keys move when
//! partitions are added. Say that order 17 went to partition 1 of 3, its response was lost, and its key now belongs to partition 4 of 6. So
//! for as long as ids are remembered, a request is first routed as among 3 partitions and only looked up. What is not found is then written.

use ring::digest::{Context, SHA256};
use thalweg_metadata_core::Topic;
use thalweg_record::{REQUEST_ID_GRACE_MS_MAX, RequestId, stamp_producer};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{AgreedTime, PartitionIndex};

use super::batches::{self, Part, Route};
use super::delivery::{self, Delivered};
use super::failure;
use super::order::{Load, Order};
use super::request::Records;
use crate::shared::{Shared, unknown_topic};

/// A leader can take writes for the old number of partitions until it learns of the new one, or its lease ends. That is far sooner.
const GROWTH_KNOWN_MS: i64 = 60_000;

/// A request's batches.
pub(super) struct Routed {
    /// Those that an earlier attempt has stored when the topic had fewer partitions.
    pub(super) found: Vec<Delivered>,
    /// Those to send.
    pub(super) parts: Vec<Part>,
    /// See [`ProduceCall::partition_count`](thalweg_routes::ProduceCall::partition_count).
    pub(super) partition_count: u32,
}

pub(super) async fn route(
    shared: &Shared,
    context: &CallContext,
    (order, id): (&Order, &str),
    records: Records,
) -> Result<Routed, Error> {
    let (partition_count, former_counts) = partition_counts(shared, order)?;
    let mut request = Context::new(&SHA256);
    for text in [&*context.caller.identity.principal, id] {
        request.update(&(text.len() as u64).to_be_bytes());
        request.update(text.as_bytes());
    }
    let (mut found, mut stored) = (Vec::new(), Vec::new());
    for former_count in former_counts {
        let parts = build(shared, order, &request, records.clone(), former_count, &stored).await?;
        let looking = delivery::look_up(shared, context, order, Some(partition_count), parts);
        found.extend(Box::pin(looking).await?);
        failure::before_sending(&found).map_or(Ok(()), Err)?;
        stored = found.iter().flat_map(|(part, _)| part.indexes()).collect();
        stored.sort_unstable();
    }
    let parts = build(shared, order, &request, records, partition_count, &stored).await?;
    Ok(Routed { found, parts, partition_count })
}

/// The topic's number of partitions, and those that it has had while ids are remembered, oldest first. They do not matter to a request that names
/// its partition.
fn partition_counts(shared: &Shared, order: &Order) -> Result<(u32, Vec<u32>), Error> {
    let image = shared.feed.image();
    if order.partition.is_some() {
        return Ok((0, Vec::new()));
    }
    let topic = image.topic(order.topic.as_str()).ok_or_else(|| unknown_topic(&order.topic))?;
    let window_ms = shared.request_id_window_ms + REQUEST_ID_GRACE_MS_MAX + GROWTH_KNOWN_MS;
    Ok((topic.partitions.len() as u32, former_counts(topic, window_ms, shared.clock.agreed())))
}

fn former_counts(topic: &Topic, window_ms: i64, now: AgreedTime) -> Vec<u32> {
    let recent = topic.partitions.iter().rev().map_while(|(index, partition)| {
        let added_at = partition.added_at.filter(|at| now.ms_since(*at) < window_ms)?;
        Some((index.0.unsigned_abs(), added_at))
    });
    let mut steps: Vec<_> = recent.collect();
    steps.reverse();
    steps.dedup_by_key(|(_, added_at)| *added_at);
    steps.into_iter().map(|(first_added, _)| first_added).collect()
}

/// The batches of the records that are not `stored`, routed among `partition_count` partitions.
async fn build(
    shared: &Shared,
    order: &Order,
    request: &Context,
    records: Records,
    partition_count: u32,
    stored: &[u32],
) -> Result<Vec<Part>, Error> {
    let hash = |place: u32| {
        let mut batch = request.clone();
        batch.update(&partition_count.to_be_bytes());
        batch.update(&place.to_be_bytes());
        let digest = batch.finish();
        u64::from_be_bytes(*digest.as_ref().first_chunk().expect("a digest has 32 bytes"))
    };
    let keyless = PartitionIndex((hash(u32::MAX) % u64::from(partition_count.max(1))) as i32);
    let route = Route::Id { keyless, stored };
    let built = batches::build(shared, order, Load::Records(records), partition_count, route).await;
    let mut parts = built.map_err(Error::not_applied)?;
    let until = shared.clock.now().saturating_add_ms(shared.request_id_window_ms);
    for pieces in parts.chunk_by_mut(|one, next| one.partition == next.partition) {
        for (place, piece) in (0..).zip(pieces) {
            let (id, epoch, sequence) = RequestId::new(hash(place), until).to_producer();
            stamp_producer(&mut piece.batch, id, epoch, sequence);
        }
    }
    Ok(parts)
}
