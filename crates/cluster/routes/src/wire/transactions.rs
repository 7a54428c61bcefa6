//! Transactions of batches, markers and `DescribeProducers` as protobuf messages.

use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{
    CoordinatorEpoch, Marker, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    Timestamp, TopicPartition, TransactionProtocol, TransactionResult,
};

use super::{decode_partition, decode_refusal, encode_refusal, invalid_response, wrong_count};
use crate::transactions::{
    MarkerAuthor, PartitionProducers, ProducerFilter, ProducerStatus, Transaction,
};

/// Markers in one message of `WriteMarkers`, and results in one of its answers.
pub const MARKERS_AT_ONCE_MAX: usize = 1_024;

/// Partitions of one `DescribeProducers`.
pub(crate) const DESCRIBED_PARTITIONS_MAX: usize = 10_000;

// ---- Appends ----

pub(crate) fn encode_transaction(transaction: &Transaction) -> proto::Transaction {
    proto::Transaction {
        transactional_id: transaction.id.to_string(),
        protocol: encode_protocol(transaction.protocol).into(),
    }
}

pub fn decode_transaction(transaction: proto::Transaction) -> Result<Transaction, Error> {
    let protocol = decode_protocol(transaction.protocol)?;
    Ok(Transaction { id: transaction.transactional_id.into(), protocol })
}

fn encode_protocol(protocol: TransactionProtocol) -> proto::TransactionProtocol {
    match protocol {
        TransactionProtocol::V1 => proto::TransactionProtocol::V1,
        TransactionProtocol::V2 => proto::TransactionProtocol::V2,
    }
}

fn decode_protocol(value: i32) -> Result<TransactionProtocol, Error> {
    match proto::TransactionProtocol::try_from(value) {
        Ok(proto::TransactionProtocol::V1) => Ok(TransactionProtocol::V1),
        Ok(proto::TransactionProtocol::V2) => Ok(TransactionProtocol::V2),
        Ok(proto::TransactionProtocol::Unspecified) | Err(_) => {
            Err(Error::invalid_request(format!("invalid value for protocol: {value}")))
        }
    }
}

// ---- Markers ----

/// The stream that sends it gives it its number.
pub fn encode_marker(
    at: &TopicPartition,
    marker: Marker,
    author: MarkerAuthor,
) -> proto::MarkerWrite {
    proto::MarkerWrite {
        number: 0,
        topic: at.topic.to_string(),
        partition: at.partition.0,
        producer_id: marker.producer_id.0,
        producer_epoch: marker.producer_epoch.0.into(),
        commit: marker.result == TransactionResult::Commit,
        protocol: encode_protocol(marker.protocol).into(),
        coordinator_partition: match author {
            MarkerAuthor::Coordinator(partition) => Some(partition.0),
            MarkerAuthor::Operator => None,
        },
        coordinator_epoch: marker.coordinator_epoch.0,
    }
}

/// Whether the author may write this marker is for the broker to judge.
pub fn decode_marker(
    write: &proto::MarkerWrite,
) -> Result<(TopicPartition, Marker, MarkerAuthor), Error> {
    let epoch = i16::try_from(write.producer_epoch).map_err(|_| {
        let given = write.producer_epoch;
        Error::invalid_request(format!("producer_epoch must be 0 to {}, got {given}", i16::MAX))
    })?;
    let marker = Marker {
        producer_id: ProducerId(write.producer_id),
        producer_epoch: ProducerEpoch(epoch),
        coordinator_epoch: CoordinatorEpoch(write.coordinator_epoch),
        result: if write.commit { TransactionResult::Commit } else { TransactionResult::Abort },
        protocol: decode_protocol(write.protocol)?,
    };
    let author = match write.coordinator_partition {
        Some(partition) => MarkerAuthor::Coordinator(PartitionIndex(partition)),
        None => MarkerAuthor::Operator,
    };
    Ok((decode_partition(&write.topic, write.partition)?, marker, author))
}

pub fn encode_marker_result(number: u64, result: Result<(), Error>) -> proto::MarkerResult {
    proto::MarkerResult { number, refusal: result.err().as_ref().map(encode_refusal) }
}

pub(crate) fn decode_marker_result(result: proto::MarkerResult) -> Result<(), Error> {
    result.refusal.map_or(Ok(()), |refusal| Err(decode_refusal(refusal)))
}

// ---- Producers ----

pub(crate) fn encode_producers_request<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    filter: ProducerFilter,
) -> proto::DescribeProducersRequest {
    let name = |at: &TopicPartition| proto::PartitionName {
        topic: at.topic.to_string(),
        partition: at.partition.0,
    };
    proto::DescribeProducersRequest {
        partitions: partitions.into_iter().map(name).collect(),
        open_only: filter == ProducerFilter::Open,
    }
}

pub fn decode_producers_request(
    request: &proto::DescribeProducersRequest,
) -> Result<(Vec<TopicPartition>, ProducerFilter), Error> {
    let count = request.partitions.len();
    if count > DESCRIBED_PARTITIONS_MAX {
        return Err(Error::invalid_request(format!(
            "too many partitions in the request: {count}, the limit is {DESCRIBED_PARTITIONS_MAX}"
        )));
    }
    let names = request.partitions.iter().map(|at| decode_partition(&at.topic, at.partition));
    let filter = if request.open_only { ProducerFilter::Open } else { ProducerFilter::All };
    Ok((names.collect::<Result<_, _>>()?, filter))
}

pub fn encode_producers(found: Result<PartitionProducers, Error>) -> proto::PartitionProducers {
    let producer = |status: ProducerStatus| proto::ProducerStatus {
        producer_id: status.id.0,
        producer_epoch: status.epoch.0.into(),
        last_sequence: status.last_sequence.0,
        last_timestamp_ms: status.last_timestamp.0,
        coordinator_epoch: status.coordinator_epoch.0,
        transaction_start_offset: status.transaction_start.map(|offset| offset.0),
    };
    match found {
        Ok(found) => proto::PartitionProducers {
            high_watermark: found.high_watermark.0,
            last_stable_offset: found.last_stable_offset.0,
            producers: found.producers.into_iter().map(producer).collect(),
            refusal: None,
        },
        Err(error) => proto::PartitionProducers {
            refusal: Some(encode_refusal(&error)),
            ..Default::default()
        },
    }
}

/// Expects `count` partitions.
pub(crate) fn decode_producers_response(
    answer: proto::DescribeProducersResponse,
    count: usize,
) -> Result<Vec<Result<PartitionProducers, Error>>, Error> {
    if answer.partitions.len() != count {
        return Err(wrong_count());
    }
    Ok(answer.partitions.into_iter().map(decode_producers).collect())
}

fn decode_producers(found: proto::PartitionProducers) -> Result<PartitionProducers, Error> {
    if let Some(refusal) = found.refusal {
        return Err(decode_refusal(refusal));
    }
    let producer = |status: proto::ProducerStatus| -> Result<_, Error> {
        let epoch = i16::try_from(status.producer_epoch);
        Ok(ProducerStatus {
            id: ProducerId(status.producer_id),
            epoch: ProducerEpoch(epoch.map_err(|_| invalid_response(&"invalid producer epoch"))?),
            last_sequence: Sequence(status.last_sequence),
            last_timestamp: Timestamp(status.last_timestamp_ms),
            coordinator_epoch: CoordinatorEpoch(status.coordinator_epoch),
            transaction_start: status.transaction_start_offset.map(Offset),
        })
    };
    Ok(PartitionProducers {
        high_watermark: Offset(found.high_watermark),
        last_stable_offset: Offset(found.last_stable_offset),
        producers: found.producers.into_iter().map(producer).collect::<Result<_, _>>()?,
    })
}

#[cfg(test)]
mod tests {
    use thalweg_types::ErrorCode;

    use super::*;

    const MARKER: Marker = Marker {
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(i16::MAX),
        coordinator_epoch: CoordinatorEpoch(3),
        result: TransactionResult::Commit,
        protocol: TransactionProtocol::V2,
    };

    #[test]
    fn a_marker_survives_the_round_trip_with_either_author() {
        let at = decode_partition("orders", 4).unwrap();
        let abort = Marker {
            result: TransactionResult::Abort,
            protocol: TransactionProtocol::V1,
            ..MARKER
        };
        let of_first_partition = MarkerAuthor::Coordinator(PartitionIndex(0));
        for (marker, author) in [(MARKER, of_first_partition), (abort, MarkerAuthor::Operator)] {
            let sent = encode_marker(&at, marker, author);
            assert_eq!(decode_marker(&sent), Ok((at.clone(), marker, author)));
        }
    }

    #[test]
    fn a_marker_with_an_invalid_field_is_rejected() {
        let good =
            encode_marker(&decode_partition("t", 0).unwrap(), MARKER, MarkerAuthor::Operator);
        for bad in [
            proto::MarkerWrite { producer_epoch: 32_768, ..good.clone() },
            proto::MarkerWrite { protocol: 0, ..good.clone() },
            proto::MarkerWrite { partition: -1, ..good },
        ] {
            assert_eq!(decode_marker(&bad).unwrap_err().code, ErrorCode::InvalidRequest);
        }
    }

    #[test]
    fn producers_and_refusals_survive_the_round_trip() {
        let status = ProducerStatus {
            id: ProducerId(1),
            epoch: ProducerEpoch(2),
            last_sequence: Sequence(3),
            last_timestamp: Timestamp(4),
            coordinator_epoch: CoordinatorEpoch(5),
            transaction_start: Some(Offset(0)),
        };
        let found = PartitionProducers {
            high_watermark: Offset(7),
            last_stable_offset: Offset(6),
            producers: vec![status, ProducerStatus { transaction_start: None, ..status }],
        };
        let sent = vec![Ok(found), Err(Error::from(ErrorCode::NotLeaderOrFollower))];
        let partitions = sent.iter().cloned().map(encode_producers).collect();
        let answer = proto::DescribeProducersResponse { partitions };
        assert!(decode_producers_response(answer.clone(), 3).is_err());
        assert_eq!(decode_producers_response(answer, 2), Ok(sent));
    }
}
