//! A fetch and its answer as protobuf messages. The answer travels in pieces, and its records are never copied.

use std::time::Duration;

use bytes::Bytes;
use thalweg_kafka::fetch::{Bounds, Wanted};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_rpc::slices::Slices;
use thalweg_types::{AbortedRange, LeaderEpoch, Offset, ProducerId};

use super::{decode_isolation, decode_refusal, decode_target, encode_isolation, encode_refusal};
use crate::calls::Fetched;
use crate::target::Target;

/// The gRPC method. Both sides bypass the generated code, which would copy the records.
pub const PATH: &str = "/thalweg.internal.broker.v1.Broker/Fetch";

const PARTITIONS_MAX: usize = 10_000;
const WAIT_MS_MAX: u32 = 300_000;

/// A message is sent once it holds so much: large enough that its framing does not count, small enough to be encoded while the one
/// before is on its way.
const PIECE_BYTES: usize = 512 * 1024;

pub(crate) fn encode_request<'a>(
    partitions: impl IntoIterator<Item = (&'a Target, Wanted)>,
    bounds: Bounds,
    followers_too: bool,
) -> proto::FetchRequest {
    let partition = |(target, wanted): (&Target, Wanted)| proto::FetchPartition {
        topic: target.at.topic.to_string(),
        partition: target.at.partition.0,
        offset: wanted.offset.0,
        max_bytes: saturated(wanted.max_bytes),
        leader_epoch: wanted.reader_epoch.0,
        topic_id: target.wire_topic_id(),
    };
    proto::FetchRequest {
        partitions: partitions.into_iter().map(partition).collect(),
        min_bytes: saturated(bounds.min_bytes),
        max_bytes: saturated(bounds.max_bytes),
        max_wait_ms: saturated(bounds.max_wait.as_millis()),
        isolation_level: encode_isolation(bounds.isolation).into(),
        followers_too,
    }
}

/// Validates a request as a whole and returns its bounds.
pub fn decode_bounds(request: &proto::FetchRequest) -> Result<Bounds, Error> {
    let count = request.partitions.len();
    if count > PARTITIONS_MAX {
        let message =
            format!("too many partitions in the request: {count}, the limit is {PARTITIONS_MAX}");
        return Err(Error::invalid_request(message));
    }
    if request.max_wait_ms > WAIT_MS_MAX {
        let message =
            format!("max_wait_ms must be at most {WAIT_MS_MAX}, got {}", request.max_wait_ms);
        return Err(Error::invalid_request(message));
    }
    Ok(Bounds {
        min_bytes: request.min_bytes as usize,
        max_bytes: request.max_bytes as usize,
        max_wait: Duration::from_millis(request.max_wait_ms.into()),
        isolation: decode_isolation(request.isolation_level)?,
    })
}

/// One partition of a request.
pub fn decode_wanted(partition: &proto::FetchPartition) -> Result<(Target, Wanted), Error> {
    let target = decode_target(&partition.topic, partition.partition, &partition.topic_id)?;
    let wanted = Wanted {
        offset: Offset(partition.offset),
        max_bytes: partition.max_bytes as usize,
        reader_epoch: LeaderEpoch(partition.leader_epoch),
    };
    Ok((target, wanted))
}

/// Cuts the results, given in the order of the request, into pieces.
pub fn encode_response(
    results: impl IntoIterator<Item = Result<Fetched, Error>>,
) -> Vec<proto::FetchResponse> {
    let mut pieces = Pieces::default();
    for (index, result) in (0_u32..).zip(results) {
        match result {
            Ok(fetched) => pieces.add(index, fetched),
            Err(error) => pieces.present.push(proto::FetchedPartition {
                index,
                refusal: Some(encode_refusal(&error)),
                ..Default::default()
            }),
        }
    }
    pieces.finish()
}

/// A piece as it is sent. Its records are not copied; in what order the fields of a message come does not matter.
pub fn sliced(piece: proto::FetchResponse) -> Slices {
    const PARTITIONS: u32 = 1;
    const BATCHES: u32 = 5;
    let mut message = Slices::default();
    for mut partition in piece.partitions {
        let batches = std::mem::take(&mut partition.batches);
        let mut sliced = Slices::default();
        sliced.put_message(&partition);
        for batch in batches {
            sliced.put_bytes(BATCHES, batch);
        }
        message.put_nested(PARTITIONS, sliced);
    }
    message
}

/// Adds a piece to what is known of a partition.
pub(crate) fn decode_piece(
    answer: &mut Option<Result<Fetched, Error>>,
    piece: proto::FetchedPartition,
) {
    if let Some(refusal) = piece.refusal {
        *answer = Some(Err(decode_refusal(refusal).not_applied()));
        return;
    }
    match answer {
        Some(Ok(fetched)) => fetched.batches.extend(piece.batches),
        Some(Err(_)) => {}
        None => {
            *answer = Some(Ok(Fetched {
                high_watermark: Offset(piece.high_watermark),
                last_stable_offset: Offset(piece.last_stable_offset),
                log_start_offset: Offset(piece.log_start_offset),
                batches: piece.batches,
                aborted: piece.aborted.into_iter().map(decode_aborted).collect(),
                read_at: None,
            }));
        }
    }
}

fn encode_aborted(range: AbortedRange) -> proto::AbortedRange {
    proto::AbortedRange {
        producer_id: range.producer_id.0,
        first_offset: range.first_offset.0,
        last_offset: range.last_offset.0,
    }
}

fn decode_aborted(range: proto::AbortedRange) -> AbortedRange {
    AbortedRange {
        producer_id: ProducerId(range.producer_id),
        first_offset: Offset(range.first_offset),
        last_offset: Offset(range.last_offset),
    }
}

fn saturated(number: impl TryInto<u32>) -> u32 {
    number.try_into().unwrap_or(u32::MAX)
}

#[derive(Default)]
struct Pieces {
    done: Vec<proto::FetchResponse>,
    present: Vec<proto::FetchedPartition>,
    present_bytes: usize,
}

impl Pieces {
    fn add(&mut self, index: u32, fetched: Fetched) {
        // They go with the first piece, so that a reader that drops later pieces can still judge what it keeps.
        let mut aborted: Vec<_> = fetched.aborted.into_iter().map(encode_aborted).collect();
        self.present_bytes += size_of_val(aborted.as_slice());
        let mut partition = |batches| proto::FetchedPartition {
            index,
            high_watermark: fetched.high_watermark.0,
            last_stable_offset: fetched.last_stable_offset.0,
            log_start_offset: fetched.log_start_offset.0,
            batches,
            refusal: None,
            aborted: std::mem::take(&mut aborted),
        };
        let mut batches: Vec<Bytes> = Vec::new();
        for slice in fetched.batches {
            self.present_bytes += slice.len();
            batches.push(slice);
            if self.present_bytes >= PIECE_BYTES {
                self.present.push(partition(std::mem::take(&mut batches)));
                self.flush();
            }
        }
        // The partition's offsets are always sent, even without records or right after a full piece.
        self.present.push(partition(batches));
    }

    fn flush(&mut self) {
        self.present_bytes = 0;
        let partitions = std::mem::take(&mut self.present);
        self.done.push(proto::FetchResponse { partitions });
    }

    fn finish(mut self) -> Vec<proto::FetchResponse> {
        if !self.present.is_empty() {
            self.flush();
        }
        self.done
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{ErrorCode, IsolationLevel};

    use super::*;

    #[test]
    fn a_request_survives_the_round_trip() {
        let target = decode_target("orders", 3, &[7; 16]).unwrap();
        let wanted = Wanted { offset: Offset(5), max_bytes: 6, reader_epoch: LeaderEpoch(7) };
        let bounds = Bounds {
            min_bytes: 1,
            max_bytes: 2,
            max_wait: Duration::from_millis(4),
            isolation: IsolationLevel::ReadCommitted,
        };
        let request = encode_request([(&target, wanted)], bounds, false);
        assert_eq!(decode_bounds(&request), Ok(bounds));
        assert_eq!(decode_wanted(&request.partitions[0]), Ok((target, wanted)));
    }

    #[test]
    fn an_answer_is_reassembled_from_its_pieces() {
        let fetched = Fetched {
            high_watermark: Offset(9),
            last_stable_offset: Offset(8),
            log_start_offset: Offset(7),
            batches: vec![vec![1; PIECE_BYTES].into(), vec![2].into()],
            aborted: vec![AbortedRange {
                producer_id: ProducerId(1),
                first_offset: Offset(2),
                last_offset: Offset(3),
            }],
            read_at: None,
        };
        let results = [Ok(fetched), Err(Error::from(ErrorCode::OffsetOutOfRange))];
        let pieces = encode_response(results.clone());
        assert_eq!(pieces.len(), 2);
        let mut answers = [None, None];
        for piece in pieces.into_iter().flat_map(|piece| piece.partitions) {
            decode_piece(&mut answers[piece.index as usize], piece);
        }
        assert!(answers == results.map(Some));
    }
}
