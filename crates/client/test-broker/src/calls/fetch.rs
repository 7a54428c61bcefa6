//! Fetch. Sessions are declined, which the protocol allows: every request names all its partitions.

use std::time::Duration;

use bytes::Bytes;
use thalweg_kafka::messages::fetch::{
    AbortedTransaction, FetchPartition, FetchableTopicResponse, PartitionData,
};
use thalweg_kafka::messages::{FetchRequest, FetchResponse};
use thalweg_types::{ErrorCode, IsolationLevel, Offset};
use tokio::time::{Instant, timeout_at};

use super::Asked;
use crate::state::{Log, State, TopicKey};

/// The room that is left in one response.
struct FetchRoom {
    used_bytes: usize,
    bytes_max: usize,
}

impl Asked<'_> {
    pub(super) async fn fetch(self, request: &FetchRequest) -> FetchResponse {
        let shared = &self.node.shared;
        let deadline = Instant::now() + Duration::from_millis(size(request.max_wait_ms) as u64);
        let mut changes = shared.changes();
        loop {
            let mut room = FetchRoom { used_bytes: 0, bytes_max: size(request.max_bytes) };
            let responses = self.read(&mut shared.state(), request, &mut room);
            let has_error =
                responses.iter().flat_map(|topic| &topic.partitions).any(|it| it.error_code != 0);
            let changed = self.context.hurry.interrupt(timeout_at(deadline, changes.changed()));
            let is_enough = has_error || room.used_bytes >= size(request.min_bytes);
            if is_enough || !matches!(changed.await, Some(Ok(_))) {
                return FetchResponse { responses, ..Default::default() };
            }
        }
    }

    fn read(
        self,
        state: &mut State,
        request: &FetchRequest,
        room: &mut FetchRoom,
    ) -> Vec<FetchableTopicResponse> {
        let isolation = IsolationLevel::from_wire(request.isolation_level);
        let topics = request.topics.iter().map(|topic| {
            let key = TopicKey::of(&topic.topic, topic.topic_id);
            let partitions = topic.partitions.iter().map(|wanted| {
                let log = self.led(state, (key, wanted.partition), wanted.current_leader_epoch);
                let read = log.and_then(|log| {
                    read_log(log, wanted, isolation.ok_or(ErrorCode::InvalidRequest)?, room)
                });
                read.unwrap_or_else(|code| PartitionData {
                    partition_index: wanted.partition,
                    error_code: code.code(),
                    high_watermark: -1,
                    ..Default::default()
                })
            });
            FetchableTopicResponse {
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
        topics.collect()
    }
}

fn read_log(
    log: &Log,
    wanted: &FetchPartition,
    isolation: IsolationLevel,
    room: &mut FetchRoom,
) -> Result<PartitionData, ErrorCode> {
    let (offsets, from) = (log.rules().offsets(), Offset(wanted.fetch_offset));
    if from < offsets.log_start() || from > offsets.log_end() {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let bytes_max = room.bytes_max.min(room.used_bytes + size(wanted.partition_max_bytes));
    let (mut records, mut end) = (Vec::<Bytes>::new(), from);
    for (header, batch) in log.batches(from, isolation) {
        // The first batch may exceed every limit, so that a reader always makes progress (KIP-74).
        if room.used_bytes > 0 && room.used_bytes + batch.len() > bytes_max {
            break;
        }
        room.used_bytes += batch.len();
        end = header.next_offset();
        records.push(batch.clone());
    }
    let aborted = log.aborted(from, end).map(|range| AbortedTransaction {
        producer_id: range.producer_id.0,
        first_offset: range.first_offset.0,
    });
    Ok(PartitionData {
        partition_index: wanted.partition,
        high_watermark: offsets.high_watermark().0,
        last_stable_offset: offsets.last_stable().0,
        log_start_offset: offsets.log_start().0,
        aborted_transactions: (isolation == IsolationLevel::ReadCommitted)
            .then(|| aborted.collect()),
        records,
        ..Default::default()
    })
}

fn size(wire: i32) -> usize {
    usize::try_from(wire).unwrap_or(0)
}
