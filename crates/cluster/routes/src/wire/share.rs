//! The calls of share groups between a gateway and a leader.

use thalweg_metadata_feed::codec::uuid_from_proto;
use thalweg_proto::admin::v1::QueueWindow;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_share_core::{
    Ack, AckKind, Acquired, Described, Grant, Granted, Holder, Parting, Refusal, Room, Settlement,
    ShareAnswer, ShareCall, Take, Wanted,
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
    let settlements =
        call.settlements.into_iter().map(|Settlement { at, holder, acks, parting }| {
            proto::Settlement {
                at: Some(encode_partition(at)),
                holder: holder.0,
                acknowledgements: acks.into_iter().map(encode_ack).collect(),
                parting: match parting {
                    None => proto::Parting::Unspecified,
                    Some(Parting::Closed) => proto::Parting::Closed,
                    Some(Parting::Broken) => proto::Parting::Broken,
                }
                .into(),
            }
        });
    let take = call.take.map(|Take { holder, partitions, room }| {
        let wanted = |Wanted { at, is_new }| proto::WantedPartition {
            at: Some(encode_partition(at)),
            is_new,
        };
        proto::Take {
            holder: holder.0,
            partitions: partitions.into_iter().map(wanted).collect(),
            room: Some(encode_room(room)),
        }
    });
    proto::ShareRequest { group: call.group.to_string(), settlements: settlements.collect(), take }
}

pub fn decode_call(request: proto::ShareRequest) -> Result<ShareCall, Error> {
    let settlements = request.settlements.into_iter().map(|settlement| {
        Ok(Settlement {
            parting: match settlement.parting() {
                proto::Parting::Unspecified => None,
                proto::Parting::Closed => Some(Parting::Closed),
                proto::Parting::Broken => Some(Parting::Broken),
            },
            at: decode_partition(settlement.at)?,
            holder: Holder(settlement.holder),
            acks: settlement
                .acknowledgements
                .into_iter()
                .map(decode_ack)
                .collect::<Result<_, _>>()?,
        })
    });
    let take = request.take.map(|take| {
        let partitions = take
            .partitions
            .into_iter()
            .map(|it| Ok(Wanted { at: decode_partition(it.at)?, is_new: it.is_new }));
        let partitions = partitions.collect::<Result<_, Error>>();
        partitions.map(|partitions| Take {
            holder: Holder(take.holder),
            partitions,
            room: decode_room(take.room),
        })
    });
    Ok(ShareCall {
        group: request.group.as_str().into(),
        settlements: settlements.collect::<Result<_, Error>>()?,
        take: take.transpose()?,
    })
}

pub fn encode_answer(answer: ShareAnswer) -> proto::ShareResponse {
    let grants = answer.granted.into_iter().map(|(at, result)| {
        let refusal = result.as_ref().err().map(encode_refusal);
        let Grant { batches, ranges } = result.unwrap_or_default();
        let range = |it: Acquired| proto::AcquiredRange {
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
            .settled
            .iter()
            .map(|result| result.as_ref().err().map(encode_refusal).unwrap_or_default())
            .collect(),
        grants: grants.collect(),
        room: Some(encode_room(answer.room)),
        lock_ms: answer.lock_ms,
        used_ms: answer.used_ms,
    }
}

/// The answer to a call with this many settlements.
pub(crate) fn decode_answer(
    response: proto::ShareResponse,
    settlements: usize,
) -> Result<ShareAnswer, Error> {
    if response.settled.len() != settlements {
        return Err(wrong_count());
    }
    let settled = response
        .settled
        .into_iter()
        .map(|it| if it.detail.is_some() { Err(refusal_of(decode_refusal(it))) } else { Ok(()) });
    Ok(ShareAnswer {
        settled: settled.collect(),
        granted: response.grants.into_iter().map(decode_grant).collect::<Result<_, _>>()?,
        room: decode_room(response.room),
        lock_ms: response.lock_ms,
        used_ms: response.used_ms,
    })
}

pub fn encode_window(
    Described { figures, longest_lane, expired_locks, letter_failure }: Described,
) -> QueueWindow {
    QueueWindow {
        held_records: figures.held as i64,
        delayed_records: figures.delayed as i64,
        dying_records: figures.dying as i64,
        blocked_records: figures.blocked as i64,
        is_full: figures.is_full,
        blocking_offset: longest_lane.map(|(offset, _)| offset.0),
        blocking_records: longest_lane.map_or(0, |(_, count)| count as i64),
        expired_locks,
        dead_letter_failure: letter_failure,
    }
}

pub fn refusal_of(error: Error) -> Refusal {
    Refusal::new(error.code, error.message)
}

fn encode_refusal(refusal: &Refusal) -> proto::Refusal {
    super::encode_refusal(&Error::new(refusal.code, &refusal.message))
}

fn encode_ack(Ack { first, last, kind }: Ack) -> proto::Acknowledgement {
    use proto::AcknowledgementKind as Kind;
    let (kind, delay_ms, cause) = match kind {
        AckKind::Accept => (Kind::Accept, None, None),
        AckKind::Release { delay_ms } => (Kind::Release, delay_ms, None),
        AckKind::Reject { cause } => (Kind::Reject, None, cause.map(|cause| cause.to_string())),
        AckKind::Renew => (Kind::Renew, None, None),
        AckKind::Withdraw => (Kind::Withdraw, None, None),
    };
    proto::Acknowledgement {
        first_offset: first.0,
        last_offset: last.0,
        kind: kind.into(),
        delay_ms,
        cause,
    }
}

fn decode_ack(ack: proto::Acknowledgement) -> Result<Ack, Error> {
    use proto::AcknowledgementKind as Kind;
    let kind = match ack.kind() {
        Kind::Accept => AckKind::Accept,
        Kind::Release => AckKind::Release { delay_ms: ack.delay_ms },
        Kind::Reject => AckKind::Reject { cause: ack.cause.map(Into::into) },
        Kind::Renew => AckKind::Renew,
        Kind::Withdraw => AckKind::Withdraw,
        Kind::Unspecified => {
            return Err(Error::invalid_request(format!(
                "unknown kind of acknowledgement: {}",
                ack.kind
            )));
        }
    };
    Ok(Ack { first: Offset(ack.first_offset), last: Offset(ack.last_offset), kind })
}

fn decode_grant(grant: proto::Grant) -> Result<Granted, Error> {
    let ranges = grant.ranges.iter().map(|range| Acquired {
        first: Offset(range.first_offset),
        last: Offset(range.last_offset),
        deliveries: u8::try_from(range.deliveries).unwrap_or(u8::MAX),
    });
    let result = match grant.refusal {
        Some(refusal) => Err(refusal_of(decode_refusal(refusal))),
        None => Ok(Grant { ranges: ranges.collect(), batches: grant.batches }),
    };
    Ok((decode_partition(grant.at)?, result))
}

fn encode_room(Room { records_max, bytes_max, is_exact, records, bytes }: Room) -> proto::Room {
    proto::Room { records_max, bytes_max: bytes_max as u64, is_exact, records, bytes: bytes as u64 }
}

fn decode_room(room: Option<proto::Room>) -> Room {
    let proto::Room { records_max, bytes_max, is_exact, records, bytes } = room.unwrap_or_default();
    let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
    Room { records_max, bytes_max: size(bytes_max), is_exact, records, bytes: size(bytes) }
}
