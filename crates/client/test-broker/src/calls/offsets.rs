//! ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use std::cmp::Reverse;

use thalweg_kafka::messages::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use thalweg_kafka::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use thalweg_kafka::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use thalweg_kafka::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use thalweg_types::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, Timestamp};

use super::Asked;
use crate::state::{Log, State, TopicKey};

/// Timestamps of ListOffsets that stand for a position.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;

/// First version of ListOffsets with leader epochs.
const EPOCHS_SINCE: i16 = 4;

impl Asked<'_> {
    pub(super) fn list_offsets(
        self,
        state: &mut State,
        request: ListOffsetsRequest,
    ) -> ListOffsetsResponse {
        let isolation = IsolationLevel::from_wire(request.isolation_level);
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|wanted| {
                let at = (TopicKey::Name(&topic.name), wanted.partition_index);
                let listed = self.led(state, at, wanted.current_leader_epoch).and_then(|log| {
                    Ok(self.listed(
                        log,
                        wanted.timestamp,
                        isolation.ok_or(ErrorCode::InvalidRequest)?,
                    ))
                });
                ListOffsetsPartitionResponse {
                    partition_index: wanted.partition_index,
                    error_code: code_of(&listed),
                    ..listed.unwrap_or_default()
                }
            });
            ListOffsetsTopicResponse { partitions: partitions.collect(), name: topic.name }
        });
        ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
    }

    fn listed(
        self,
        log: &Log,
        timestamp: i64,
        isolation: IsolationLevel,
    ) -> ListOffsetsPartitionResponse {
        let times = || log.records(0, isolation).into_iter().map(|it| (it.offset, it.timestamp));
        let found = match timestamp {
            LATEST => Some((log.end(isolation), Timestamp::NONE)),
            EARLIEST | EARLIEST_LOCAL => Some((log.rules().offsets().log_start(), Timestamp::NONE)),
            MAX_TIMESTAMP => times().min_by_key(|(_, time)| Reverse(*time)),
            0.. => times().find(|(_, time)| time.0 >= timestamp),
            _ => None,
        };
        let Some((offset, time)) = found else { return ListOffsetsPartitionResponse::default() };
        let epoch = log.rules().epochs().epoch_at(offset);
        let epoch = epoch.filter(|_| self.context.api_version >= EPOCHS_SINCE);
        ListOffsetsPartitionResponse {
            offset: offset.0,
            timestamp: time.0,
            leader_epoch: epoch.unwrap_or(LeaderEpoch::NONE).0,
            ..Default::default()
        }
    }

    pub(super) fn epoch_ends(
        self,
        state: &mut State,
        request: OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|wanted| {
                let at = (TopicKey::Name(&topic.topic), wanted.partition);
                let log = self.led(state, at, wanted.current_leader_epoch);
                let epoch = LeaderEpoch(wanted.leader_epoch);
                let error_code = code_of(&log);
                let end = log.ok().and_then(|log| log.rules().end_offset_for_epoch(epoch));
                EpochEndOffset {
                    error_code,
                    partition: wanted.partition,
                    leader_epoch: end.map_or(-1, |end| end.epoch.0),
                    end_offset: end.map_or(-1, |end| end.end_offset.0),
                }
            });
            OffsetForLeaderTopicResult { partitions: partitions.collect(), topic: topic.topic }
        });
        OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
    }

    pub(super) fn delete_records(
        self,
        state: &mut State,
        request: DeleteRecordsRequest,
    ) -> DeleteRecordsResponse {
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|wanted| {
                let log =
                    self.led(state, (TopicKey::Name(&topic.name), wanted.partition_index), -1);
                let start = log.and_then(|log| log.delete_before(Offset(wanted.offset)));
                DeleteRecordsPartitionResult {
                    partition_index: wanted.partition_index,
                    low_watermark: start.unwrap_or(Offset::NONE).0,
                    error_code: code_of(&start),
                }
            });
            DeleteRecordsTopicResult { partitions: partitions.collect(), name: topic.name }
        });
        DeleteRecordsResponse { topics: topics.collect(), ..Default::default() }
    }
}

fn code_of<T>(result: &Result<T, ErrorCode>) -> i16 {
    result.as_ref().err().map_or(0, |code| code.code())
}
