//! Encodes the calls of share groups between a gateway and a leader. The protobuf messages have other names than the types of `share-core`:
//! a `Settlement` is [`Acknowledgements`], a `Grant` is an [`Acquisition`], and a holder is a member id.

use thalweg_metadata_feed::codec::uuid_from_proto;
use thalweg_proto::admin::v1::QueueWindow;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_share_core::{
    Ack, AckType, Acknowledgements, AcquireRequest, AcquireResult, AcquiredRange, Acquisition,
    FetchBudget, RequestedPartition, SessionEnd, ShareAnswer, ShareCall, ShareError, ShareMemberId,
    SharePartitionStatus,
};
use thalweg_types::{Offset, PartitionIndex, TopicId, TopicIdPartition};

use super::{decode_refusal, wrong_count};

pub fn encode_partition(at: TopicIdPartition) -> proto::SharePartition {
    proto::SharePartition {
        topic_id: at.topic_id.0.as_bytes().to_vec().into(),
        partition: at.partition.0,
    }
}

pub fn decode_partition(at: Option<proto::SharePartition>) -> Result<TopicIdPartition, Error> {
    let proto::SharePartition { topic_id, partition } = at.unwrap_or_default();
    let id = uuid_from_proto("topic_id", &topic_id)
        .map_err(|error| Error::invalid_request(error.to_string()))?;
    Ok(TopicIdPartition { topic_id: TopicId(id), partition: PartitionIndex(partition) })
}

pub(crate) fn encode_call(call: ShareCall) -> proto::ShareRequest {
    let acknowledgements = call.acknowledgements.into_iter().map(
        |Acknowledgements { at, member_id, acks, session_end }| proto::Settlement {
            at: Some(encode_partition(at)),
            holder: member_id.0,
            acknowledgements: acks.into_iter().map(encode_ack).collect(),
            parting: match session_end {
                None => proto::Parting::Unspecified,
                Some(SessionEnd::Closed) => proto::Parting::Closed,
                Some(SessionEnd::Broken) => proto::Parting::Broken,
            }
            .into(),
        },
    );
    let acquire = call.acquire.map(|AcquireRequest { member_id, partitions, budget }| {
        let requested = |RequestedPartition { at, is_new }| proto::WantedPartition {
            at: Some(encode_partition(at)),
            is_new,
        };
        proto::Take {
            holder: member_id.0,
            partitions: partitions.into_iter().map(requested).collect(),
            room: Some(encode_budget(budget)),
        }
    });
    proto::ShareRequest {
        group: call.group.to_string(),
        settlements: acknowledgements.collect(),
        take: acquire,
    }
}

pub fn decode_call(request: proto::ShareRequest) -> Result<ShareCall, Error> {
    let acknowledgements = request.settlements.into_iter().map(|acknowledgement| {
        Ok(Acknowledgements {
            session_end: match acknowledgement.parting() {
                proto::Parting::Unspecified => None,
                proto::Parting::Closed => Some(SessionEnd::Closed),
                proto::Parting::Broken => Some(SessionEnd::Broken),
            },
            at: decode_partition(acknowledgement.at)?,
            member_id: ShareMemberId(acknowledgement.holder),
            acks: acknowledgement
                .acknowledgements
                .into_iter()
                .map(decode_ack)
                .collect::<Result<_, _>>()?,
        })
    });
    let acquire = request.take.map(|acquire| {
        let partitions = acquire
            .partitions
            .into_iter()
            .map(|it| Ok(RequestedPartition { at: decode_partition(it.at)?, is_new: it.is_new }));
        let partitions = partitions.collect::<Result<_, Error>>();
        partitions.map(|partitions| AcquireRequest {
            member_id: ShareMemberId(acquire.holder),
            partitions,
            budget: decode_budget(acquire.room),
        })
    });
    Ok(ShareCall {
        group: request.group.as_str().into(),
        acknowledgements: acknowledgements.collect::<Result<_, Error>>()?,
        acquire: acquire.transpose()?,
    })
}

pub fn encode_answer(answer: ShareAnswer) -> proto::ShareResponse {
    let acquisitions = answer.acquisitions.into_iter().map(|(at, result)| {
        let refusal = result.as_ref().err().map(encode_refusal);
        let Acquisition { batches, ranges } = result.unwrap_or_default();
        let range = |it: AcquiredRange| proto::AcquiredRange {
            first_offset: it.first.0,
            last_offset: it.last.0,
            deliveries: it.deliveries.into(),
        };
        proto::Grant {
            at: Some(encode_partition(at)),
            batches,
            ranges: ranges.into_iter().map(range).collect(),
            refusal,
        }
    });
    proto::ShareResponse {
        settled: answer
            .ack_results
            .iter()
            .map(|result| result.as_ref().err().map(encode_refusal).unwrap_or_default())
            .collect(),
        grants: acquisitions.collect(),
        room: Some(encode_budget(answer.budget)),
        lock_ms: answer.lock_ms,
        used_ms: answer.used_ms,
    }
}

/// Decodes the answer to a call that had `ack_count` entries of acknowledgements.
pub(crate) fn decode_answer(
    response: proto::ShareResponse,
    ack_count: usize,
) -> Result<ShareAnswer, Error> {
    if response.settled.len() != ack_count {
        return Err(wrong_count());
    }
    let ack_results = response.settled.into_iter().map(|it| {
        if it.detail.is_some() { Err(share_error_of(decode_refusal(it))) } else { Ok(()) }
    });
    Ok(ShareAnswer {
        ack_results: ack_results.collect(),
        acquisitions: response
            .grants
            .into_iter()
            .map(decode_acquisition)
            .collect::<Result<_, _>>()?,
        budget: decode_budget(response.room),
        lock_ms: response.lock_ms,
        used_ms: response.used_ms,
    })
}

pub fn encode_status(
    SharePartitionStatus { counts, due, longest_key_queue, expired_locks, dead_letter_failure }: SharePartitionStatus,
) -> QueueWindow {
    QueueWindow {
        held_records: counts.acquired as i64,
        delayed_records: (counts.delayed + due.delayed_ahead) as i64,
        first_due_offset: Some(due.first.0),
        counted_records: due.count as i64,
        counted_end_offset: Some(due.counted_end.0),
        dying_records: counts.dead_lettering as i64,
        blocked_records: (counts.blocked + due.blocked_ahead) as i64,
        is_full: counts.is_full,
        blocking_offset: longest_key_queue.map(|(offset, _)| offset.0),
        blocking_records: longest_key_queue.map_or(0, |(_, count)| count as i64),
        expired_locks,
        dead_letter_failure,
    }
}

pub fn share_error_of(error: Error) -> ShareError {
    ShareError::new(error.code, error.message)
}

fn encode_refusal(refusal: &ShareError) -> proto::Refusal {
    super::encode_refusal(&Error::new(refusal.code, &refusal.message))
}

fn encode_ack(Ack { first, last, kind }: Ack) -> proto::Acknowledgement {
    use proto::AcknowledgementKind as Kind;
    let (kind, delay_ms, cause) = match kind {
        AckType::Accept => (Kind::Accept, None, None),
        AckType::Release { delay_ms, cause } => (Kind::Release, delay_ms, cause),
        AckType::Reject { cause } => (Kind::Reject, None, cause),
        AckType::Renew => (Kind::Renew, None, None),
        AckType::Withdraw => (Kind::Withdraw, None, None),
    };
    proto::Acknowledgement {
        first_offset: first.0,
        last_offset: last.0,
        kind: kind.into(),
        delay_ms,
        cause: cause.map(|cause| cause.to_string()),
    }
}

fn decode_ack(ack: proto::Acknowledgement) -> Result<Ack, Error> {
    use proto::AcknowledgementKind as Kind;
    let kind = match ack.kind() {
        Kind::Accept => AckType::Accept,
        Kind::Release => {
            AckType::Release { delay_ms: ack.delay_ms, cause: ack.cause.map(Into::into) }
        }
        Kind::Reject => AckType::Reject { cause: ack.cause.map(Into::into) },
        Kind::Renew => AckType::Renew,
        Kind::Withdraw => AckType::Withdraw,
        Kind::Unspecified => {
            return Err(Error::invalid_request(format!(
                "unknown kind of acknowledgement: {}",
                ack.kind
            )));
        }
    };
    Ok(Ack { first: Offset(ack.first_offset), last: Offset(ack.last_offset), kind })
}

fn decode_acquisition(acquisition: proto::Grant) -> Result<AcquireResult, Error> {
    let ranges = acquisition.ranges.iter().map(|range| AcquiredRange {
        first: Offset(range.first_offset),
        last: Offset(range.last_offset),
        deliveries: u8::try_from(range.deliveries).unwrap_or(u8::MAX),
    });
    let result = match acquisition.refusal {
        Some(refusal) => Err(share_error_of(decode_refusal(refusal))),
        None => Ok(Acquisition { ranges: ranges.collect(), batches: acquisition.batches }),
    };
    Ok((decode_partition(acquisition.at)?, result))
}

fn encode_budget(
    FetchBudget { records_max, bytes_max, is_exact, records, bytes }: FetchBudget,
) -> proto::Room {
    proto::Room { records_max, bytes_max: bytes_max as u64, is_exact, records, bytes: bytes as u64 }
}

fn decode_budget(budget: Option<proto::Room>) -> FetchBudget {
    let proto::Room { records_max, bytes_max, is_exact, records, bytes } =
        budget.unwrap_or_default();
    let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
    FetchBudget { records_max, bytes_max: size(bytes_max), is_exact, records, bytes: size(bytes) }
}
