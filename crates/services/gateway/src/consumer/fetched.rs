//! The batches that one fetch returned for one partition, handed out piece by piece.

use bytes::Bytes;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_proto::stubs::slices::Slices;
use thalweg_record::Batches;
use thalweg_routes::{BrokerPort, FetchPartition, Fetched, FetchedPartition};
use thalweg_rpc::Error;
use thalweg_types::Offset;

use super::fetch::size_bytes;
use crate::decode::{self, Form, Hidden, Transcoded, Transcoder};

/// The number of `partitions` in `FetchResponse`, `FetchStreamResponse` and `SubscribeRecords`.
const PARTITIONS_TAG: u32 = 1;
/// The numbers of `FetchedPartition.batches` and `SubscribeResponse.records`.
const BATCHES_TAG: u32 = 9;
const SUBSCRIBED_TAG: u32 = 5;

pub(super) struct InHand {
    /// Its offset is where the next piece begins.
    pub(super) partition: FetchPartition,
    /// What every piece says about the partition.
    head: proto::FetchedPartition,
    left: Left,
    /// The fetch's result as it came, if it has records.
    whole: Option<FetchedPartition>,
}

enum Left {
    Records(Transcoder),
    Batches(Form, Fetched, Hidden),
    Nothing,
}

/// One partition's share of a message.
#[derive(Default)]
pub(super) struct Piece {
    /// Without its records or batches.
    pub(super) answer: proto::FetchedPartition,
    /// The size of its records or batches.
    pub(super) bytes: usize,
    /// Of its records. Empty for batches.
    pub(super) offsets: Vec<i64>,
    /// Where they end; `None` if there are none. Only hidden batches and gaps lie between there and the next offset.
    pub(super) records_end: Option<i64>,
    records: Bytes,
    batches: Vec<Bytes>,
}

impl InHand {
    pub(super) fn new(partition: FetchPartition, fetched: FetchedPartition, form: Form) -> Self {
        let whole = (size_bytes(&fetched) > 0).then(|| fetched.clone());
        Self { whole, ..Self::of(partition, fetched.result, form) }
    }

    pub(super) fn failed(partition: FetchPartition, error: Error) -> Self {
        Self::of(partition, Err(error), Form::Records)
    }

    fn of(partition: FetchPartition, result: Result<Fetched, Error>, form: Form) -> Self {
        let mut head = proto::FetchedPartition {
            topic: partition.topic.to_string(),
            partition: partition.partition.0,
            ..Default::default()
        };
        let mut fetched = match result {
            Ok(fetched) => fetched,
            Err(error) => {
                head.error = Some(error.to_detail());
                return Self { partition, head, left: Left::Nothing, whole: None };
            }
        };
        head.high_watermark = fetched.high_watermark.0;
        head.last_stable_offset = fetched.last_stable_offset.0;
        head.log_start_offset = fetched.log_start_offset.0;
        let hidden = Hidden::new(std::mem::take(&mut fetched.aborted));
        let from = partition.wanted.offset;
        let left = match form {
            _ if fetched.batches.is_empty() => Left::Nothing,
            Form::Records => {
                Left::Records(Transcoder::new(fetched.batches, hidden, partition.partition, from))
            }
            Form::Batches | Form::BatchesAndMarkers => Left::Batches(form, fetched, hidden),
        };
        Self { partition, head, left, whole: None }
    }

    /// Leaves out the records of the batches from `end` on.
    pub(super) fn stop_at(&mut self, end: Offset) {
        if let Left::Records(transcoder) = &mut self.left {
            transcoder.end_offset = end;
        }
    }

    /// The memory that it keeps alive.
    pub(super) fn held_bytes(&self) -> usize {
        let inflated = if let Left::Records(it) = &self.left { it.inflated_bytes() } else { 0 };
        self.whole.as_ref().map_or(0, size_bytes) + inflated
    }

    /// Whether making a piece waits for a thread.
    pub(super) fn is_heavy(&self) -> bool {
        matches!(&self.left, Left::Records(transcoder) if transcoder.is_heavy())
    }

    /// The size of the smallest piece that it can make.
    pub(super) async fn next_bytes(&mut self) -> usize {
        match &mut self.left {
            Left::Records(transcoder) => transcoder.next_bytes().await,
            Left::Batches(_, fetched, _) => {
                let first = fetched.batches.iter().find_map(|run| Batches::new(run).next()?.ok());
                first.map_or(0, |(_, batch)| batch.len())
            }
            Left::Nothing => 0,
        }
    }

    /// Leaves the records from `next` on to whoever fetches there within the next seconds.
    pub(super) fn give_back(&mut self, broker: &dyn BrokerPort, next: Offset) {
        if let Some(whole) = self.whole.take() {
            broker.give_back(whole, next);
        }
    }

    /// Everything has been taken out.
    pub(super) fn is_empty(&self) -> bool {
        matches!(self.left, Left::Nothing)
    }

    /// A piece without records, which leaves the reader where it is.
    pub(super) fn blank(&self) -> Piece {
        let next_offset = self.partition.wanted.offset.0;
        let answer = proto::FetchedPartition { next_offset, ..self.head.clone() };
        Piece { answer, ..Piece::default() }
    }

    /// The next piece, of about `budget_bytes` and at most so many decoded records. At least one batch or record, if there is one.
    pub(super) async fn answer(&mut self, budget_bytes: usize, records_max: usize) -> Piece {
        match std::mem::replace(&mut self.left, Left::Nothing) {
            Left::Records(mut transcoder) => {
                let Transcoded { encoded, offsets, bytes, error } =
                    transcoder.take(budget_bytes, records_max).await;
                self.partition.wanted.offset = transcoder.next_offset;
                self.head.error = error.as_ref().map(Error::to_detail);
                if !transcoder.is_empty() {
                    self.left = Left::Records(transcoder);
                }
                let records_end = offsets.last().map(|last| last.saturating_add(1));
                Piece { bytes, offsets, records_end, records: encoded.into(), ..self.blank() }
            }
            Left::Batches(form, mut fetched, hidden) => {
                let mut from = self.partition.wanted.offset;
                let batches = fetched.split_to(&mut from, budget_bytes, usize::MAX).batches;
                let piece = self.batches(form, batches, &hidden).await;
                if !fetched.batches.is_empty() && piece.answer.error.is_none() {
                    self.left = Left::Batches(form, fetched, hidden);
                }
                piece
            }
            Left::Nothing => self.blank(),
        }
    }

    async fn batches(&mut self, form: Form, batches: Vec<Bytes>, hidden: &Hidden) -> Piece {
        let from = self.partition.wanted.offset;
        let decoded = decode::decode(form, batches, hidden, from, usize::MAX).await;
        self.head.error = decoded.as_ref().err().map(Error::to_detail);
        let decoded = decoded.unwrap_or_default();
        self.partition.wanted.offset = decoded.next_offset.unwrap_or(from);
        let records_end = decoded.batches_end.map(|end| end.0);
        Piece { bytes: decoded.bytes, records_end, batches: decoded.batches, ..self.blank() }
    }
}

/// Encodes `message` with the pieces as its `partitions`. Their records and batches are not copied, unless they are small.
pub(super) fn with_pieces<M: prost::Message + Default>(
    message: &M,
    pieces: Vec<Piece>,
) -> Encoded<M> {
    let mut encoded = Encoded::of(message);
    for Piece { answer, records, batches, .. } in pieces {
        let mut partition = Slices::of(&answer);
        partition.put_slice(records);
        batches.into_iter().for_each(|batch| partition.put_bytes(BATCHES_TAG, batch));
        encoded.0.put_nested(PARTITIONS_TAG, partition);
    }
    encoded
}

/// A response of Read. Its records have the field number of those in a partition, so they are taken as they are.
pub(super) fn with_records(pieces: Vec<Piece>, cursor: String) -> Encoded<proto::ReadResponse> {
    let mut response = Encoded::of(&proto::ReadResponse { cursor, ..Default::default() });
    pieces.into_iter().for_each(|piece| response.0.put_slice(piece.records));
    response
}

/// The message that brings records to a subscriber.
pub(super) fn subscribed(
    pieces: Vec<Piece>,
    charged_bytes: u64,
) -> Encoded<proto::SubscribeResponse> {
    let records = proto::SubscribeRecords { charged_bytes, ..Default::default() };
    let mut response = Encoded::of(&proto::SubscribeResponse::default());
    response.0.put_nested(SUBSCRIBED_TAG, with_pieces(&records, pieces).0);
    response
}
