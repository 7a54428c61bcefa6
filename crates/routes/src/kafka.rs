//! Fetch results and offset lookups in Kafka's messages, the same at brokers and gateways.

use bytes::Bytes;
use thalweg_kafka::messages::fetch::PartitionData;
use thalweg_kafka::messages::list_offsets::ListOffsetsPartitionResponse;
use thalweg_record::Batches;
use thalweg_types::{CompressionType, ErrorCode, NodeId, Timestamp};

use crate::calls::{Fetched, ListedOffset, OffsetQuery};

/// First version of Fetch whose reader understands zstd (KIP-110).
const ZSTD_SINCE: i16 = 10;

/// Timestamps that stand for something else. Without tiers the local log is the whole log, so its earliest offset is the earliest of
/// all (KIP-405), and nothing is in a tier or waits to be (KIP-1005, KIP-1023).
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// First version of ListOffsets whose answer has room for the record's leader epoch (KIP-320); before it the field must stay unset.
const WITH_LEADER_EPOCH: i16 = 4;

/// First version of ListOffsets that knows OFFSET_NOT_AVAILABLE (KIP-207). Older clients get another retriable code.
const WITH_OFFSET_NOT_AVAILABLE: i16 = 5;

/// One partition of a Fetch response. The fetch session fills in the partition's index.
pub fn partition_data(fetched: Fetched, version: i16) -> PartitionData {
    if version < ZSTD_SINCE && holds_zstd(&fetched.batches) {
        return refused_partition(ErrorCode::UnsupportedCompressionType);
    }
    PartitionData {
        high_watermark: fetched.high_watermark.0,
        last_stable_offset: fetched.last_stable_offset.0,
        log_start_offset: fetched.log_start_offset.0,
        preferred_read_replica: fetched.read_at.unwrap_or(NodeId::NONE).0,
        records: fetched.batches,
        ..Default::default()
    }
}

/// A partition of a Fetch response that cannot be read.
pub fn refused_partition(code: ErrorCode) -> PartitionData {
    PartitionData { error_code: code.code(), high_watermark: -1, ..Default::default() }
}

/// Decodes the timestamp of a ListOffsets request. `None`: it asks about a storage tier, which yields neither an offset nor an error.
pub fn offset_query(timestamp: i64) -> Result<Option<OffsetQuery>, ErrorCode> {
    Ok(match timestamp {
        LATEST => Some(OffsetQuery::Latest),
        EARLIEST | EARLIEST_LOCAL => Some(OffsetQuery::Earliest),
        MAX_TIMESTAMP => Some(OffsetQuery::MaxTimestamp),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => None,
        at if at >= 0 => Some(OffsetQuery::Timestamp(Timestamp(at))),
        _ => return Err(ErrorCode::InvalidRequest),
    })
}

/// One partition of a ListOffsets response.
pub fn listed_partition(
    partition_index: i32,
    found: Result<Option<ListedOffset>, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let mut answer = ListOffsetsPartitionResponse { partition_index, ..Default::default() };
    match found {
        Ok(None) => {}
        Ok(Some(found)) => {
            answer.offset = found.offset.0;
            answer.timestamp = found.timestamp.0;
            if version >= WITH_LEADER_EPOCH {
                answer.leader_epoch = found.leader_epoch.0;
            }
        }
        Err(ErrorCode::OffsetNotAvailable) if version < WITH_OFFSET_NOT_AVAILABLE => {
            answer.error_code = ErrorCode::LeaderNotAvailable.code();
        }
        Err(code) => answer.error_code = code.code(),
    }
    answer
}

fn holds_zstd(slices: &[Bytes]) -> bool {
    slices
        .iter()
        .flat_map(|slice| Batches::new(slice))
        .flatten()
        .any(|(header, _)| header.attributes.compression() == Some(CompressionType::Zstd))
}
