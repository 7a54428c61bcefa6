//! A fetch and its answer as protobuf messages. The answer travels in pieces, and its records are never copied.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use thalweg_kafka::fetch::{Bounds, Wanted};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_record::{BatchError, Batches, verify_crc};
use thalweg_rpc::slices::Slices;
use thalweg_rpc::{Error, MESSAGE_BYTES_MAX};
use thalweg_types::{AbortedRange, ErrorCode, LeaderEpoch, Offset, ProducerId};

use super::{decode_isolation, decode_refusal, decode_target, encode_isolation, encode_refusal};
use crate::fetched::{Certainty, Fetched};
use crate::target::Target;

/// The gRPC method. Both sides bypass the generated code, which would copy the records.
pub const PATH: &str = "/thalweg.internal.broker.v1.Broker/Fetch";

/// Unanswered reads on one fetch stream. Further ones wait at the caller.
pub const READS_MAX: usize = 4096;
/// Watches on one fetch stream. Readers share them, so this limits partitions and not readers.
pub const WATCHES_MAX: usize = 262_144;
/// Share waits on one fetch stream.
pub const SHARE_WAITS_MAX: usize = 65_536;

pub(crate) const PARTITIONS_MAX: usize = 10_000;
const WAIT_MS_MAX: u32 = 300_000;

/// A message is sent once it holds so much: large enough that its framing does not count, small enough to be encoded while the one
/// before is on its way.
pub(crate) const PIECE_BYTES: usize = 512 * 1024;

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

/// The pieces of an answer on a fetch stream, at least one. Each is a `StreamAnswer`, whose partitions are those of a `FetchResponse`.
pub fn encode_answer(
    number: u64,
    result: Result<Vec<proto::FetchResponse>, Error>,
) -> VecDeque<Slices> {
    let mut refusal = result.as_ref().err().map(encode_refusal);
    let mut pieces: VecDeque<_> = result.unwrap_or_default().into_iter().map(sliced).collect();
    let count = pieces.len().max(1);
    pieces.resize_with(count, Slices::default);
    for (index, piece) in pieces.iter_mut().enumerate() {
        let (has_more, refusal) = (index + 1 < count, refusal.take());
        piece.put_message(&proto::StreamAnswer {
            partitions: Vec::new(),
            number,
            has_more,
            refusal,
        });
    }
    pieces
}

/// Adds such a piece to a `FetchStreamResponse`.
pub fn put_answer(response: &mut Slices, piece: Slices) {
    const ANSWERS: u32 = 1;
    response.put_nested(ANSWERS, piece);
}

/// An answer while its pieces arrive.
#[derive(Debug)]
pub(crate) struct Assembly {
    count: usize,
    results: Vec<Option<Result<Fetched, Error>>>,
    left_bytes: usize,
}

impl Assembly {
    /// For a request of so many partitions and bytes.
    pub(crate) fn new(count: usize, max_bytes: usize) -> Self {
        Self { count, results: Vec::new(), left_bytes: max_bytes.saturating_add(MESSAGE_BYTES_MAX) }
    }

    /// Returns the results with the last piece.
    pub(crate) fn add(
        &mut self,
        piece: proto::StreamAnswer,
    ) -> Option<Vec<Result<Fetched, Error>>> {
        match piece.refusal {
            Some(refusal) => self.fail(decode_refusal(refusal).not_applied()),
            None => self.extend(piece.partitions),
        }
        (!piece.has_more).then(|| self.finish())
    }

    pub(crate) fn extend(&mut self, partitions: Vec<proto::FetchedPartition>) {
        self.results.resize(self.count, None);
        for partition in partitions {
            let bytes: usize = partition.batches.iter().map(Bytes::len).sum();
            let Some(left_bytes) = self.left_bytes.checked_sub(bytes) else {
                return self.fail(invalid_response("far more data than requested"));
            };
            self.left_bytes = left_bytes;
            let Some(result) = self.results.get_mut(partition.index as usize) else {
                return self.fail(invalid_response("a partition that was not requested"));
            };
            decode_piece(result, partition);
        }
    }

    /// The results in the order of the request.
    pub(crate) fn finish(&mut self) -> Vec<Result<Fetched, Error>> {
        self.results.resize(self.count, None);
        let missing = || Err(invalid_response("no result for a requested partition"));
        self.results.drain(..).map(|result| result.unwrap_or_else(missing)).collect()
    }

    fn fail(&mut self, error: Error) {
        self.results = vec![Some(Err(error)); self.count];
    }
}

fn invalid_response(what: &str) -> Error {
    Error::new(ErrorCode::UnknownServerError, format!("a broker returned {what}")).not_applied()
}

/// Adds a piece to what is known of a partition.
fn decode_piece(answer: &mut Option<Result<Fetched, Error>>, piece: proto::FetchedPartition) {
    if let Some(refusal) = piece.refusal {
        *answer = Some(Err(decode_refusal(refusal).not_applied()));
        return;
    }
    if let Err(error) = piece.batches.iter().try_for_each(|it| verify(it)) {
        let message = format!("a broker returned damaged records: {error}");
        *answer = Some(Err(Error::new(ErrorCode::KafkaStorageError, message).not_applied()));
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
                erased_to: Offset(piece.erased_to),
                clean_to: Offset(piece.clean_to),
                last_epoch: piece.last_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch),
                certainty: decode_certainty(piece.certainty),
                batches: piece.batches,
                aborted: piece.aborted.into_iter().map(decode_aborted).collect(),
                read_at: None,
            }));
        }
    }
}

/// A gRPC client gets no checksum, so this is the last check on the way to it (D2).
fn verify(batches: &[u8]) -> Result<(), BatchError> {
    Batches::new(batches)
        .try_for_each(|it| it.and_then(|(header, batch)| verify_crc(batch, &header)))
}

fn encode_certainty(certainty: Certainty) -> proto::EndCertainty {
    match certainty {
        Certainty::Sure => proto::EndCertainty::Unspecified,
        Certainty::InDoubt => proto::EndCertainty::InDoubt,
        Certainty::Behind => proto::EndCertainty::Behind,
    }
}

fn decode_certainty(value: i32) -> Certainty {
    match proto::EndCertainty::try_from(value) {
        Ok(proto::EndCertainty::Unspecified) => Certainty::Sure,
        Ok(proto::EndCertainty::InDoubt) | Err(_) => Certainty::InDoubt,
        Ok(proto::EndCertainty::Behind) => Certainty::Behind,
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
            erased_to: fetched.erased_to.0,
            clean_to: fetched.clean_to.0,
            last_epoch: Some(fetched.last_epoch.0).filter(|epoch| *epoch >= 0),
            certainty: encode_certainty(fetched.certainty).into(),
            batches,
            refusal: None,
            aborted: std::mem::take(&mut aborted),
        };
        let mut batches: Vec<Bytes> = Vec::new();
        for slice in fetched.batches {
            if self.present_bytes >= PIECE_BYTES {
                self.present.push(partition(std::mem::take(&mut batches)));
                self.flush();
            }
            self.present_bytes += slice.len();
            batches.push(slice);
        }
        // The partition's offsets are always sent, even without records.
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
    use thalweg_record::BatchBuilder;
    use thalweg_types::{CompressionType, IsolationLevel, Timestamp};

    use super::*;

    fn batch(value_bytes: usize) -> Bytes {
        let mut builder = BatchBuilder::new(CompressionType::None);
        builder.push(Timestamp(1), None, Some(&vec![1; value_bytes]), &[]).unwrap();
        builder.finish().unwrap().freeze()
    }

    #[test]
    fn a_damaged_batch_fails_its_partition_alone() {
        let mut damaged = [batch(100), batch(100)].concat();
        *damaged.iter_mut().nth_back(9).unwrap() ^= 1;
        let results = [batch(100), damaged.into()]
            .map(|batches| Ok(Fetched { batches: vec![batches], ..Fetched::NOTHING }));
        let mut assembly = Assembly::new(2, PIECE_BYTES);
        encode_response(results).into_iter().for_each(|piece| assembly.extend(piece.partitions));
        let codes = assembly.finish().into_iter().map(|it| it.err().map(|error| error.code));
        assert!(codes.eq([None, Some(ErrorCode::KafkaStorageError)]));
    }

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
            erased_to: Offset(6),
            clean_to: Offset(4),
            last_epoch: LeaderEpoch(5),
            certainty: Certainty::Behind,
            batches: vec![batch(PIECE_BYTES), batch(1)],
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
        let mut assembly = Assembly::new(2, PIECE_BYTES);
        let added = encode_answer(7, Ok(pieces)).into_iter().map(|piece| {
            let mut message = Slices::default();
            put_answer(&mut message, piece);
            let mut response: proto::FetchStreamResponse =
                prost::Message::decode(&message.framed(0).concat()[5..]).unwrap();
            assert_eq!(response.answers[0].number, 7);
            assembly.add(response.answers.remove(0))
        });
        assert!(added.eq([None, Some(results.to_vec())]));
    }
}
