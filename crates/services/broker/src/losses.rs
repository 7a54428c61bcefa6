//! Counts the records that replicas would lose under stricter configs, so that a gateway can ask for consent.
//!
//! A record counts as soon as it lies beyond the new limit, although it is deleted only with its whole segment. In doubt it counts too.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use futures_util::{StreamExt as _, stream};
use thalweg_log_core::compaction::stored_records;
use thalweg_log_core::retention::{end_of_excess, end_of_older};
use thalweg_panics::contain;
use thalweg_proto::admin::v1::DataLoss;
use thalweg_proto::internal::broker::v1::{TightenedTopic, Tightening};
use thalweg_record::Batches;
use thalweg_storage::Log;
use thalweg_tiered_storage_core::retention::Ages;
use thalweg_types::{AgreedTime, LeaderEpoch, Offset, PartitionIndex, Timestamp};

use crate::blocking::blocking;
use crate::broker::{Broker, TopicRef};
use crate::fetch::{search_both, tiered_storage_of};
use crate::partition::Partition;
use crate::tiering::bytes_between;

/// A look-up by time may wait for the disk or the bucket.
const PARTITIONS_AT_ONCE: usize = 16;

/// The uncompressed records that one call reads to compare their keys. This bounds its time and its memory.
const COMPARED_BYTES_MAX: i64 = 16 << 20;

const READ_BYTES: usize = 1 << 20;

impl Broker {
    /// In the order of `topics`.
    pub(crate) async fn count_losses(&self, topics: Vec<TightenedTopic>) -> Vec<DataLoss> {
        let budget = Arc::new(AtomicI64::new(COMPARED_BYTES_MAX));
        let mut asked = Vec::new();
        for (at, TightenedTopic { topic, partitions, tightening }) in topics.iter().enumerate() {
            let (tightening, budget) = (tightening.unwrap_or_default(), &budget);
            asked.extend(partitions.iter().map(|index| (at, topic, *index, tightening, budget)));
        }
        let counting = asked.into_iter().map(|(at, topic, index, tightening, budget)| async move {
            let found = self.await_partition(&TopicRef::Name(topic), PartitionIndex(index)).await;
            let Ok(partition) = found.map(|it| Arc::clone(&it.partition)) else {
                return (at, None);
            };
            (at, count(&partition, tightening, budget, self.clock.agreed()).await)
        });
        let mut counts = stream::iter(Vec::from_iter(counting)).buffered(PARTITIONS_AT_ONCE);
        let mut losses = vec![DataLoss::default(); topics.len()];
        while let Some((at, count)) = counts.next().await {
            match count {
                Some(count) => losses[at].record_count += count,
                None => losses[at].uncounted_partition_count += 1,
            }
        }
        losses
    }
}

/// `None` if the replica cannot tell.
async fn count(
    partition: &Partition,
    tightening: Tightening,
    budget: &Arc<AtomicI64>,
    now: AgreedTime,
) -> Option<u64> {
    let view = partition.any_view(LeaderEpoch::NONE).ok()?;
    let (mut start, end) = (view.start, view.offsets.log_end());
    if start >= end {
        return Some(0);
    }
    if partition.is_compacted() {
        // The holes before the first record are no loss.
        start = first_from(partition, Timestamp(0)).await?.unwrap_or(start);
    }
    let local_start = view.offsets.log_start();
    let mut kept_from = if tightening.drops_remote_log { start.max(local_start) } else { start };
    if let Some(ms) = tightening.retention_ms {
        kept_from = kept_from.max(end_by_age(partition, ms, now).await?);
    }
    if let Some(bytes) = tightening.retention_bytes {
        kept_from = kept_from.max(end_by_size(partition, bytes));
    }
    let kept = kept_from.min(end)..end;
    let mut count = kept.start.0.abs_diff(start.0);
    if tightening.compacts {
        let (log, budget) = (Arc::clone(partition.log()), Arc::clone(budget));
        let all = kept.end.0.abs_diff(kept.start.0);
        // These are a client's records, so a panic must not end the node.
        let compare = move || contain(|| replaced_count(&log, kept, &budget)).ok().flatten();
        count += blocking(compare).await.unwrap_or(all);
    }
    Some(count)
}

/// The end of the records that are older than `ms`.
async fn end_by_age(partition: &Partition, ms: i64, now: AgreedTime) -> Option<Offset> {
    if now == AgreedTime::UNKNOWN {
        return None;
    }
    let (mut end, ages) = partition
        .log()
        .inspect(|log| (end_of_older(log.segments(), log.config(), ms, now), Ages::of(log, now)));
    if let Some(remote_log) = partition.remote_log().filter(|it| it.has_records() && end < it.end) {
        let tiered_storage = tiered_storage_of(partition).ok()?;
        end =
            end.max(tiered_storage.end_of_older(partition.id(), &remote_log, ms, ages).await.ok()?);
    }
    // Within a segment or an object, only the timestamps tell old records from young ones.
    let limit = Timestamp(now.latest().0.saturating_sub(ms).max(0));
    let young = first_from(partition, limit).await?;
    if young > Some(end) && young != first_from(partition, Timestamp(0)).await? {
        end = young?;
    }
    Some(end)
}

/// The end of the oldest records that do not fit into `bytes`.
fn end_by_size(partition: &Partition, bytes: u64) -> Offset {
    let remote_log = partition.remote_log().filter(|it| it.has_records());
    let mut parts = Vec::from_iter(remote_log.map(|it| (it.start..it.end, it.bytes)));
    partition.log().inspect(|log| match remote_log {
        Some(remote_log) => {
            let rest = remote_log.end..log.offsets().log_end();
            parts.push((rest, bytes_between(log, remote_log.end, Offset::MAX)));
        }
        None => {
            let segments = log.segments().iter();
            parts.extend(segments.map(|it| (it.base_offset..it.next_offset, it.size_bytes)));
        }
    });
    end_of_excess(&parts, bytes)
}

/// The first record of `time` or later, if there is one. `None` if the search fails.
async fn first_from(partition: &Partition, time: Timestamp) -> Option<Option<Offset>> {
    Some(search_both(partition, Some(time)).await.ok()?.map(|found| found.offset))
}

/// How many records compaction would remove: tombstones, and those that a later one replaces. `None` if the log lacks some of `offsets`,
/// or if they exceed the `budget` of bytes. Waits for the disk.
fn replaced_count(log: &Log, offsets: Range<Offset>, budget: &AtomicI64) -> Option<u64> {
    let (hasher, mut has_value, mut keyed_count) = (RandomState::new(), HashMap::new(), 0);
    let mut from = offsets.start;
    while from < offsets.end {
        if budget.load(Ordering::Relaxed) <= 0 {
            return None;
        }
        let before = from;
        for bytes in log.read(from, offsets.end, READ_BYTES, true).ok()?.load().ok()? {
            for batch in Batches::new(&bytes) {
                let (header, batch) = batch.ok()?;
                from = header.next_offset();
                if header.is_empty() || header.attributes.is_control() {
                    continue;
                }
                let records = stored_records(batch).ok()?;
                let bytes = i64::try_from(records.size_bytes()).ok()?;
                if budget.fetch_sub(bytes, Ordering::Relaxed) < bytes {
                    return None;
                }
                for record in &records {
                    let record = record.ok()?;
                    if let Some(key) = record.key.filter(|_| record.offset >= offsets.start) {
                        has_value.insert(hasher.hash_one(key), record.value.is_some());
                        keyed_count += 1;
                    }
                }
            }
        }
        if from == before {
            // The log was cut meanwhile.
            return None;
        }
    }
    Some(keyed_count - has_value.values().filter(|it| **it).count() as u64)
}
