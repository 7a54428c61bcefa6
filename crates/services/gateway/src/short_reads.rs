//! Short reads that do not wait: for a log's positions, and for the first record from an offset on.

use std::time::Duration;

use thalweg_routes::{Bounds, FetchCall, FetchPartition, Wanted};
use thalweg_rpc::Error;
use thalweg_share_core::{DELIVER_AT_HEADER, delivery_time};
use thalweg_types::{IsolationLevel, LeaderEpoch, Offset, Timestamp};

use crate::convert;
use crate::convert::Name;
use crate::decode::{Form, Hidden, decode};
use crate::shared::Shared;

/// Bytes of the reads that look for a record. Usually the first batch has one; the rest bounds the search through markers and aborted batches.
const READS_BYTES: [usize; 4] = [1, 16 * 1024, 1024 * 1024, 4 * 1024 * 1024];

/// Where a reader gets its next record.
pub(crate) struct First {
    /// If no record was found, where the search ended.
    pub(crate) offset: Offset,
    /// By the record's timestamp. `None` without a record or a timestamp.
    pub(crate) age_ms: Option<i64>,
    /// The time since the record's delivery time. `None` if it has none.
    pub(crate) due_for_ms: Option<i64>,
}

impl First {
    pub(crate) fn none_before(offset: Offset) -> Self {
        Self { offset, age_ms: None, due_for_ms: None }
    }
}

pub(crate) async fn first_record(
    shared: &Shared,
    name: &Name,
    mut from: Offset,
    isolation: IsolationLevel,
) -> Result<First, Error> {
    for max_bytes in READS_BYTES {
        let call = call(vec![at(name, from, max_bytes)?], max_bytes, isolation);
        let Some(answer) = shared.broker.fetch(call).await?.pop() else { break };
        let fetched = answer.result?;
        let end = match isolation {
            IsolationLevel::ReadUncommitted => fetched.high_watermark,
            IsolationLevel::ReadCommitted => fetched.last_stable_offset,
        };
        // A budget of one byte lets the first record through and nothing else.
        let hidden = Hidden::new(fetched.aborted);
        let decoded = decode(Form::Records, fetched.batches, &hidden, from, 1).await?;
        if let Some(record) = decoded.records.first() {
            let since = |time: Timestamp| shared.clock.now().0.saturating_sub(time.0).max(0);
            let written = Some(Timestamp(record.timestamp_ms)).filter(|it| *it != Timestamp::NONE);
            let header = record.headers.iter().rfind(|header| header.key == DELIVER_AT_HEADER);
            let due = header.and_then(|header| delivery_time(header.value.as_ref()?));
            let (age_ms, due_for_ms) = (written.map(since), due.map(since));
            return Ok(First { offset: Offset(record.offset), age_ms, due_for_ms });
        }
        let Some(next) = decoded.next_offset else { break };
        from = next;
        if from >= end {
            break;
        }
    }
    Ok(First::none_before(from))
}

pub(crate) fn at(
    (topic, partition): &Name,
    offset: Offset,
    max_bytes: usize,
) -> Result<FetchPartition, Error> {
    Ok(FetchPartition {
        topic: convert::topic_name(topic)?,
        partition: convert::partition(*partition)?,
        wanted: Wanted { offset, max_bytes, reader_epoch: LeaderEpoch::NONE },
    })
}

pub(crate) fn call(
    partitions: Vec<FetchPartition>,
    max_bytes: usize,
    isolation: IsolationLevel,
) -> FetchCall {
    let bounds = Bounds { min_bytes: 0, max_bytes, max_wait: Duration::ZERO, isolation };
    FetchCall { partitions, bounds, rack: String::new() }
}
