//! ShareFetch and ShareAcknowledge: their requests as one, and their responses.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    share_acknowledge, share_fetch,
};
use thalweg_share_core::{Ack, AckKind, Refusal, Room, ShareAnswer};
use thalweg_types::{ErrorCode, Offset, PartitionIndex, TopicId, TopicIdPartition, Uuid};

use super::{CLOSES, OPENS};

/// The acquire mode in which `max_records` is strict (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// The result for each partition that came with acknowledgements.
pub(super) type Acknowledged = Vec<(TopicIdPartition, Result<(), Refusal>)>;

#[derive(Default)]
pub(super) struct Asked {
    pub(super) group: Option<KafkaString>,
    pub(super) member: Option<KafkaString>,
    pub(super) epoch: i32,
    pub(super) added: Vec<TopicIdPartition>,
    pub(super) forgotten: HashSet<TopicIdPartition>,
    pub(super) acks: Vec<(TopicIdPartition, Result<Vec<Ack>, Refusal>)>,
    /// Full from the start, if the request wants no records.
    pub(super) room: Room,
    pub(super) wait: Duration,
}

impl Asked {
    pub(super) fn of_fetch(request: ShareFetchRequest) -> Result<Self, Refusal> {
        let mut asked = Self {
            group: request.group_id,
            member: request.member_id,
            epoch: request.share_session_epoch,
            ..Self::default()
        };
        for topic in &request.topics {
            for partition in &topic.partitions {
                let at = place(topic.topic_id, partition.partition_index);
                let batches = partition
                    .acknowledgement_batches
                    .iter()
                    .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
                asked.added.push(at);
                asked
                    .acks
                    .extend((batches.len() > 0).then(|| (at, acks(batches, request.is_renew_ack))));
            }
        }
        if asked.epoch == OPENS && !asked.acks.is_empty() {
            return Err(invalid("the request that opens a session cannot acknowledge"));
        }
        let forgotten = request.forgotten_topics_data.iter();
        asked.forgotten = forgotten
            .flat_map(|topic| topic.partitions.iter().map(|index| place(topic.topic_id, *index)))
            .collect();
        if asked.epoch != CLOSES && !request.is_renew_ack {
            let size = |wire: i32| wire.max(0).cast_unsigned();
            let (records_max, bytes_max) =
                (size(request.max_records), size(request.max_bytes) as usize);
            asked.room = Room {
                records_max,
                bytes_max,
                is_exact: request.share_acquire_mode == RECORD_LIMIT,
                ..Room::default()
            };
            asked.wait = Duration::from_millis(size(request.max_wait_ms).into());
        }
        Ok(asked)
    }

    pub(super) fn of_acknowledge(request: ShareAcknowledgeRequest) -> Result<Self, Refusal> {
        if request.share_session_epoch == OPENS {
            return Err(Refusal::new(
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
            (place(topic_id, partition.partition_index), acks(batches, request.is_renew_ack))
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
) -> Result<Vec<Ack>, Refusal> {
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
                // A grant has no gaps, so a gap is a record that the client could not find. Kafka finishes those.
                0 | 1 => AckKind::Accept,
                2 => AckKind::Release { delay_ms: None },
                3 => AckKind::Reject { cause: None },
                4 if may_renew => AckKind::Renew,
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

pub(super) fn fetch_response(
    acknowledged: Acknowledged,
    answer: ShareAnswer,
) -> ShareFetchResponse {
    let mut partitions = BTreeMap::new();
    let blank = |at: TopicIdPartition| share_fetch::PartitionData {
        partition_index: at.partition.0,
        current_leader: share_fetch::LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 },
        ..Default::default()
    };
    for (at, result) in acknowledged {
        let data = partitions.entry(at).or_insert_with(|| blank(at));
        (data.acknowledge_error_code, data.acknowledge_error_message) = told(result);
    }
    for (at, result) in answer.granted {
        let data = partitions.entry(at).or_insert_with(|| blank(at));
        match result {
            Ok(grant) => {
                let ranges = grant.ranges.iter().map(|range| share_fetch::AcquiredRecords {
                    first_offset: range.first.0,
                    last_offset: range.last.0,
                    delivery_count: range.deliveries.into(),
                });
                (data.acquired_records, data.records) = (ranges.collect(), grant.batches);
            }
            Err(Refusal { code, message }) => {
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
    acknowledged: Acknowledged,
    lock_ms: u64,
) -> ShareAcknowledgeResponse {
    let partitions = acknowledged.into_iter().map(|(at, result)| {
        let (error_code, error_message) = told(result);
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

/// To a client, a window that was lost or not stored in time is a leader that has changed: the records may come again.
fn told(result: Result<(), Refusal>) -> (i16, Option<KafkaString>) {
    match result {
        Ok(()) => (0, None),
        Err(refusal) if refusal.is_passing() => {
            (ErrorCode::NotLeaderOrFollower.code(), Some(refusal.message.into()))
        }
        Err(refusal) => (refusal.code.code(), Some(refusal.message.into())),
    }
}

/// Java's consumer fails for good on a code that it does not expect here.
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

fn place(topic_id: Uuid, index: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: TopicId(topic_id), partition: PartitionIndex(index) }
}

fn invalid(message: &str) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message)
}
