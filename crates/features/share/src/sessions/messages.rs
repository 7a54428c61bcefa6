//! Converts ShareFetch and ShareAcknowledge requests to one common form, and builds their responses.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    share_acknowledge, share_fetch,
};
use thalweg_share_core::{Ack, AckType, FetchBudget, ShareAnswer, ShareError};
use thalweg_types::{ErrorCode, Offset, PartitionIndex, TopicId, TopicIdPartition, Uuid};

use super::{FINAL_EPOCH, INITIAL_EPOCH};

/// The acquire mode in which `max_records` is strict (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// The result for each partition that came with acknowledgements.
pub(super) type AckResults = Vec<(TopicIdPartition, Result<(), ShareError>)>;

#[derive(Default)]
pub(super) struct SessionRequest {
    pub(super) group: Option<KafkaString>,
    pub(super) member: Option<KafkaString>,
    pub(super) epoch: i32,
    pub(super) added: Vec<TopicIdPartition>,
    pub(super) forgotten: HashSet<TopicIdPartition>,
    pub(super) acks: Vec<(TopicIdPartition, Result<Vec<Ack>, ShareError>)>,
    /// If the request wants no records, this budget is full from the start.
    pub(super) budget: FetchBudget,
    pub(super) wait: Duration,
}

impl SessionRequest {
    pub(super) fn of_fetch(request: ShareFetchRequest) -> Result<Self, ShareError> {
        let mut parsed = Self {
            group: request.group_id,
            member: request.member_id,
            epoch: request.share_session_epoch,
            ..Self::default()
        };
        for topic in &request.topics {
            for partition in &topic.partitions {
                let at = partition_of(topic.topic_id, partition.partition_index);
                let batches = partition
                    .acknowledgement_batches
                    .iter()
                    .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
                parsed.added.push(at);
                parsed
                    .acks
                    .extend((batches.len() > 0).then(|| (at, acks(batches, request.is_renew_ack))));
            }
        }
        if parsed.epoch == INITIAL_EPOCH && !parsed.acks.is_empty() {
            return Err(invalid("the request that opens a session cannot acknowledge"));
        }
        let forgotten = request.forgotten_topics_data.iter();
        parsed.forgotten = forgotten
            .flat_map(|topic| {
                topic.partitions.iter().map(|index| partition_of(topic.topic_id, *index))
            })
            .collect();
        if parsed.epoch != FINAL_EPOCH && !request.is_renew_ack {
            let size = |wire: i32| wire.max(0).cast_unsigned();
            let (records_max, bytes_max) =
                (size(request.max_records), size(request.max_bytes) as usize);
            parsed.budget = FetchBudget {
                records_max,
                bytes_max,
                is_exact: request.share_acquire_mode == RECORD_LIMIT,
                ..FetchBudget::default()
            };
            parsed.wait = Duration::from_millis(size(request.max_wait_ms).into());
        }
        Ok(parsed)
    }

    pub(super) fn of_acknowledge(request: ShareAcknowledgeRequest) -> Result<Self, ShareError> {
        if request.share_session_epoch == INITIAL_EPOCH {
            return Err(ShareError::new(
                ErrorCode::InvalidShareSessionEpoch,
                "only ShareFetch opens a session",
            ));
        }
        let partitions = request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, partition)));
        let acks = partitions.map(|(topic_id, partition)| {
            let batches = partition
                .acknowledgement_batches
                .iter()
                .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            (partition_of(topic_id, partition.partition_index), acks(batches, request.is_renew_ack))
        });
        Ok(Self {
            acks: acks.collect(),
            group: request.group_id,
            member: request.member_id,
            epoch: request.share_session_epoch,
            ..Self::default()
        })
    }
}

fn acks<'a>(
    batches: impl Iterator<Item = (i64, i64, &'a [i8])>,
    may_renew: bool,
) -> Result<Vec<Ack>, ShareError> {
    let mut acks: Vec<Ack> = Vec::new();
    for (first, last, types) in batches {
        let is_for_each = last.checked_sub(first) == Some(types.len() as i64 - 1);
        if types.is_empty() || types.len() > 1 && !is_for_each {
            return Err(invalid(
                "a batch of acknowledgements needs one type, or one for each offset",
            ));
        }
        for (index, code) in (0..).zip(types) {
            let kind = match code {
                // Type 0 reports a gap. Acquired ranges have no gaps here, so it means a record that the client could not find. Kafka
                // finishes such records, and so do we.
                0 | 1 => AckType::Accept,
                2 => AckType::Release { delay_ms: None, cause: None },
                3 => AckType::Reject { cause: None },
                4 if may_renew => AckType::Renew,
                _ => {
                    return Err(invalid(
                        "unknown type of acknowledgement, or a renewal without is_renew_ack",
                    ));
                }
            };
            let (first, last) =
                (Offset(first + index), Offset(if is_for_each { first + index } else { last }));
            match acks.last_mut() {
                Some(before) if index > 0 && before.kind == kind => before.last = last,
                _ => acks.push(Ack { first, last, kind }),
            }
        }
    }
    Ok(acks)
}

/// The partitions in `listed` are in the response even if they have no news, as all are when a session opens.
pub(super) fn fetch_response(
    listed: Vec<TopicIdPartition>,
    acknowledged: AckResults,
    answer: ShareAnswer,
) -> ShareFetchResponse {
    let blank = |at: TopicIdPartition| share_fetch::PartitionData {
        partition_index: at.partition.0,
        current_leader: share_fetch::LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 },
        ..Default::default()
    };
    let mut partitions: BTreeMap<_, _> = listed.into_iter().map(|at| (at, blank(at))).collect();
    for (at, result) in acknowledged {
        let data = partitions.entry(at).or_insert_with(|| blank(at));
        (data.acknowledge_error_code, data.acknowledge_error_message) = ack_error_fields(result);
    }
    for (at, result) in answer.acquisitions {
        let data = partitions.entry(at).or_insert_with(|| blank(at));
        match result {
            Ok(acquisition) => {
                let ranges = acquisition.ranges.iter().map(|range| share_fetch::AcquiredRecords {
                    first_offset: range.first.0,
                    last_offset: range.last.0,
                    delivery_count: range.deliveries.into(),
                });
                (data.acquired_records, data.records) = (ranges.collect(), acquisition.batches);
            }
            Err(ShareError { code, message }) => {
                (data.error_code, data.error_message) =
                    (fetch_code(code).code(), Some(message.into()))
            }
        }
    }
    ShareFetchResponse {
        acquisition_lock_timeout_ms: i32::try_from(answer.lock_ms).unwrap_or(i32::MAX),
        responses: by_topic(partitions, |topic_id, partitions| {
            share_fetch::ShareFetchableTopicResponse { topic_id, partitions }
        }),
        ..Default::default()
    }
}

pub(super) fn acknowledge_response(
    acknowledged: AckResults,
    lock_ms: u64,
) -> ShareAcknowledgeResponse {
    let partitions = acknowledged.into_iter().map(|(at, result)| {
        let (error_code, error_message) = ack_error_fields(result);
        let current_leader =
            share_acknowledge::LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 };
        (
            at,
            share_acknowledge::PartitionData {
                partition_index: at.partition.0,
                error_code,
                error_message,
                current_leader,
            },
        )
    });
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: i32::try_from(lock_ms).unwrap_or(i32::MAX),
        responses: by_topic(partitions.collect(), |topic_id, partitions| {
            share_acknowledge::ShareAcknowledgeTopicResponse { topic_id, partitions }
        }),
        ..Default::default()
    }
}

fn by_topic<P, T>(
    partitions: BTreeMap<TopicIdPartition, P>,
    topic: impl Fn(Uuid, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (at, partition) in partitions {
        topics.entry(at.topic_id).or_default().push(partition);
    }
    topics.into_iter().map(|(id, partitions)| topic(id.0, partitions)).collect()
}

/// A transient error, such as an unloaded share-partition or a slow store, is reported as a change of leader. That tells the client that
/// the records may be delivered again.
fn ack_error_fields(result: Result<(), ShareError>) -> (i16, Option<KafkaString>) {
    match result {
        Ok(()) => (0, None),
        Err(error) if error.is_transient() => {
            (ErrorCode::NotLeaderOrFollower.code(), Some(error.message.into()))
        }
        Err(error) => (error.code.code(), Some(error.message.into())),
    }
}

/// Maps an error to a code that is allowed in a ShareFetch response. Java's consumer fails permanently on a code that it does not expect.
fn fetch_code(code: ErrorCode) -> ErrorCode {
    use ErrorCode as Code;
    match code {
        Code::NotLeaderOrFollower
        | Code::FencedLeaderEpoch
        | Code::UnknownLeaderEpoch
        | Code::UnknownTopicOrPartition
        | Code::UnknownTopicId
        | Code::TopicAuthorizationFailed
        | Code::KafkaStorageError
        | Code::CorruptMessage => code,
        Code::GroupIdNotFound => Code::UnknownTopicOrPartition,
        _ => Code::UnknownServerError,
    }
}

fn partition_of(topic_id: Uuid, index: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: TopicId(topic_id), partition: PartitionIndex(index) }
}

fn invalid(message: &str) -> ShareError {
    ShareError::new(ErrorCode::InvalidRequest, message)
}
