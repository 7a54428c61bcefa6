//! The batches that one fetch returned for one partition, handed out piece by piece.

use bytes::Bytes;
use thalweg_proto::consumer::v1 as proto;
use thalweg_record::Batches;
use thalweg_routes::{BrokerPort, Fetched, FetchedPartition, Position};
use thalweg_rpc::Error;
use thalweg_types::TopicPartition;

use super::track::Track;
use crate::convert::Name;
use crate::decode::{self, Form, Hidden, Limits, Matching, Scanned, Transcoded, Transcoder};

pub(super) struct InHand {
    pub(super) name: TopicPartition,
    /// Where the next piece begins.
    pub(super) position: Position,
    left: Left,
    /// The fetch's result as it came.
    whole: FetchedPartition,
}

enum Left {
    Records(Box<Transcoder>),
    Batches(Form, Fetched, Hidden),
}

/// One partition's share of a message.
#[derive(Default)]
pub(in crate::consumer) struct Piece {
    /// Without its records or batches.
    pub(in crate::consumer) answer: proto::FetchedPartition,
    /// The size of its records or batches.
    pub(in crate::consumer) bytes: usize,
    /// Of its records. Empty for batches.
    pub(in crate::consumer) offsets: Vec<i64>,
    /// Where they end; `None` if there are none. Only hidden batches and gaps lie between there and the next offset.
    pub(in crate::consumer) records_end: Option<i64>,
    /// As the field `records` of a partition.
    pub(in crate::consumer) records: Bytes,
    pub(in crate::consumer) batches: Vec<Bytes>,
    pub(in crate::consumer) scanned: Scanned,
}

impl Piece {
    pub(in crate::consumer) fn name(&self) -> Name {
        (self.answer.topic.clone(), self.answer.partition)
    }
}

impl InHand {
    pub(super) fn new(
        name: TopicPartition,
        track: &Track,
        whole: FetchedPartition,
        form: Form,
        matching: Option<&Matching>,
    ) -> Self {
        let mut fetched = whole.result.clone().unwrap_or(Fetched::NOTHING);
        let hidden = Hidden::new(std::mem::take(&mut fetched.aborted));
        let left = match form {
            Form::Records => {
                let mut transcoder =
                    Transcoder::new(fetched.batches, hidden, name.partition, track.position.offset);
                (transcoder.end_offset, transcoder.epoch) = (track.end, track.position.epoch);
                transcoder.matching = matching.map(|it| it.of_topic(name.topic.as_str()));
                Left::Records(Box::new(transcoder))
            }
            Form::Batches | Form::BatchesAndMarkers => Left::Batches(form, fetched, hidden),
        };
        Self { name, position: track.position, left, whole }
    }

    /// The memory that it keeps alive.
    pub(super) fn held_bytes(&self) -> usize {
        let inflated = if let Left::Records(it) = &self.left { it.inflated_bytes() } else { 0 };
        self.whole.result.as_ref().map_or(0, Fetched::size_bytes) + inflated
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
        }
    }

    /// Leaves the rest to whoever fetches there within the next seconds.
    pub(super) fn give_back(self, broker: &dyn BrokerPort) -> TopicPartition {
        broker.give_back(self.whole, self.position.offset);
        self.name
    }

    /// Everything has been taken out.
    pub(super) fn is_empty(&self) -> bool {
        match &self.left {
            Left::Records(transcoder) => transcoder.is_empty(),
            Left::Batches(_, fetched, _) => fetched.batches.is_empty(),
        }
    }

    /// The next piece, and the error of what follows it.
    pub(super) async fn take(&mut self, limits: Limits) -> (Piece, Option<Error>) {
        match &mut self.left {
            Left::Records(transcoder) => {
                let Transcoded { encoded, offsets, bytes, error } = transcoder.take(limits).await;
                let records_end = offsets.last().map(|last| last.saturating_add(1));
                (
                    Piece { bytes, offsets, records_end, records: encoded.into(), ..self.passed() },
                    error,
                )
            }
            Left::Batches(form, fetched, hidden) => {
                let (from, Limits { bytes, first_bytes, .. }) = (self.position.offset, limits);
                let batches = fetched.split_to(&mut { from }, bytes, first_bytes).batches;
                let decoded = match decode::decode(*form, batches, hidden, from, usize::MAX).await {
                    Ok(decoded) => decoded,
                    Err(error) => return (Piece::default(), Some(error)),
                };
                self.position.offset = decoded.next_offset.unwrap_or(from);
                self.position.epoch = decoded.last_epoch.unwrap_or(self.position.epoch);
                let records_end = decoded.batches_end.map(|end| end.0);
                (
                    Piece {
                        bytes: decoded.bytes,
                        records_end,
                        batches: decoded.batches,
                        ..Piece::default()
                    },
                    None,
                )
            }
        }
    }

    /// A piece without records, which moves the position past all that the transcoder has passed.
    pub(super) fn passed(&mut self) -> Piece {
        let Left::Records(transcoder) = &mut self.left else { return Piece::default() };
        (self.position.offset, self.position.epoch) = (transcoder.next_offset, transcoder.epoch);
        Piece { scanned: std::mem::take(&mut transcoder.scanned), ..Piece::default() }
    }
}
