//! Transactions, fetch results and offset lookups in Kafka's messages, the same at brokers and gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::describe_producers::{
    PartitionResponse, ProducerState, TopicResponse,
};
use thalweg_kafka::messages::fetch::{AbortedTransaction, EpochEndOffset, PartitionData};
use thalweg_kafka::messages::list_offsets::ListOffsetsPartitionResponse;
use thalweg_kafka::messages::produce::BatchIndexAndErrorMessage;
use thalweg_kafka::messages::{DescribeProducersRequest, DescribeProducersResponse};
use thalweg_rpc::{Error, RecordError};
use thalweg_types::{
    AbortedRange, ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, TopicName,
    TopicPartition, TransactionProtocol,
};

use crate::calls::{EpochEnd, ListedOffset, OffsetQuery};
use crate::fetched::Fetched;
use crate::transactions::{PartitionProducers, ProducerStatus, Transaction};

/// First version of Produce whose client knows TRANSACTION_ABORTABLE (KIP-890).
const ABORTABLE_SINCE: i16 = 11;
/// First version of Produce that adds its partitions to the transaction (KIP-890).
const PROTOCOL_2_SINCE: i16 = 12;

/// Special timestamps in ListOffsets requests.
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

/// The transaction that a Produce request of this version names.
pub fn transaction(transactional_id: Option<&KafkaString>, version: i16) -> Option<Transaction> {
    let protocol =
        if version >= PROTOCOL_2_SINCE { TransactionProtocol::V2 } else { TransactionProtocol::V1 };
    transactional_id.map(|id| Transaction { id: Arc::<str>::from(id.clone()).into(), protocol })
}

/// The error of a batch as a client of this version of Produce knows it.
pub fn produce_code(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::TransactionAbortable if version < ABORTABLE_SINCE => ErrorCode::InvalidTxnState,
        code => code,
    }
}

/// The records that a refusal names. One without a message has that of its batch.
pub fn record_errors(errors: &[RecordError]) -> Vec<BatchIndexAndErrorMessage> {
    let named = |RecordError { index, message }: &RecordError| BatchIndexAndErrorMessage {
        batch_index: *index,
        batch_index_error_message: (!message.is_empty()).then(|| message.as_str().into()),
    };
    errors.iter().map(named).collect()
}

/// One partition of a Fetch response. The fetch session fills in the partition's index.
///
/// Every version gets zstd batches, as from Kafka 4. Clients such as kafka-python 2.0 read them with a Fetch from before KIP-110.
pub fn partition_data(fetched: Fetched) -> PartitionData {
    let aborted = |range: &AbortedRange| AbortedTransaction {
        producer_id: range.producer_id.0,
        first_offset: range.first_offset.0,
    };
    PartitionData {
        aborted_transactions: Some(fetched.aborted.iter().map(aborted).collect()),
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

/// The response to a reader at `offset` whose last record is of the epoch `last_fetched`, if the log has another history (KIP-595).
/// `end` is where that epoch ends in the log.
pub fn divergence(
    offset: Offset,
    last_fetched: LeaderEpoch,
    end: Option<EpochEnd>,
) -> Option<PartitionData> {
    let Some(EpochEnd { epoch, end_offset }) = end else {
        return Some(refused_partition(ErrorCode::OffsetOutOfRange));
    };
    (epoch < last_fetched || end_offset < offset).then(|| PartitionData {
        diverging_epoch: EpochEndOffset { epoch: epoch.0, end_offset: end_offset.0 },
        ..refused_partition(ErrorCode::None)
    })
}

/// Decodes the timestamp of a ListOffsets request.
pub fn offset_query(timestamp: i64, version: i16) -> Result<OffsetQuery, ErrorCode> {
    let known_since = match timestamp {
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        _ => 0,
    };
    if version < known_since {
        return Err(ErrorCode::UnsupportedVersion);
    }
    Ok(match timestamp {
        LATEST => OffsetQuery::Latest,
        EARLIEST => OffsetQuery::Earliest,
        MAX_TIMESTAMP => OffsetQuery::MaxTimestamp,
        EARLIEST_LOCAL => OffsetQuery::EarliestLocal,
        LATEST_TIERED => OffsetQuery::LatestTiered,
        EARLIEST_PENDING_UPLOAD => OffsetQuery::EarliestPendingUpload,
        at if at >= 0 => OffsetQuery::Timestamp(Timestamp(at)),
        _ => return Err(ErrorCode::UnsupportedVersion),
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

/// Answers DescribeProducers with what `describe` finds. A partition that is named twice is answered once.
pub async fn describe_producers<F>(
    request: DescribeProducersRequest,
    describe: impl FnOnce(Vec<TopicPartition>) -> F,
) -> DescribeProducersResponse
where
    F: Future<Output = Vec<Result<PartitionProducers, Error>>>,
{
    let mut wanted = BTreeMap::<_, BTreeSet<i32>>::new();
    for topic in request.topics {
        wanted.entry(topic.name).or_default().extend(topic.partition_indexes);
    }
    let mut partitions = Vec::new();
    for (name, indexes) in &wanted {
        let Ok(topic) = TopicName::new(name) else { continue };
        let at = |index| TopicPartition { topic: topic.clone(), partition: PartitionIndex(index) };
        partitions.extend(indexes.iter().copied().map(at));
    }
    let mut found = describe(partitions).await.into_iter();
    let topics = wanted.into_iter().map(|(name, indexes)| {
        let results: Vec<_> = match TopicName::new(&name) {
            Ok(_) => found.by_ref().take(indexes.len()).collect(),
            Err(_) => vec![Err(ErrorCode::InvalidTopicException.into()); indexes.len()],
        };
        let partitions = indexes.into_iter().zip(results).map(described_partition).collect();
        TopicResponse { name, partitions }
    });
    DescribeProducersResponse { topics: topics.collect(), ..Default::default() }
}

fn described_partition(
    (partition_index, found): (i32, Result<PartitionProducers, Error>),
) -> PartitionResponse {
    let producer = |status: ProducerStatus| ProducerState {
        producer_id: status.id.0,
        producer_epoch: status.epoch.0.into(),
        last_sequence: status.last_sequence.0,
        last_timestamp: status.last_timestamp.0,
        coordinator_epoch: status.coordinator_epoch.0,
        current_txn_start_offset: status.transaction_start.unwrap_or(Offset::NONE).0,
    };
    match found {
        Ok(found) => PartitionResponse {
            partition_index,
            active_producers: found.producers.into_iter().map(producer).collect(),
            ..Default::default()
        },
        Err(error) => PartitionResponse {
            partition_index,
            error_code: error.code.code(),
            error_message: Some(error.message.into()),
            ..Default::default()
        },
    }
}
