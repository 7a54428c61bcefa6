//! Encodes the messages that bring records to a client. Their records and batches are not copied, unless they are small.

use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_proto::stubs::slices::Slices;

use super::reader::Piece;

pub(super) const BYTES_DEFAULT: u32 = 1024 * 1024;

/// Messages made but not yet taken by the connection: one on its way, one ready.
pub(super) const WAITING_MAX: usize = 2;

/// The number of `partitions` in `FetchResponse`, `FetchStreamResponse` and `SubscribeRecords`.
const PARTITIONS_TAG: u32 = 1;
/// The numbers of `FetchedPartition.batches` and `SubscribeResponse.records`.
const BATCHES_TAG: u32 = 9;
const SUBSCRIBED_TAG: u32 = 5;

pub(super) type Messages<M> = crate::streams::Messages<Encoded<M>>;

/// Encodes `message` with the pieces as its `partitions`.
pub(super) fn with_pieces<M: prost::Message + Default>(
    message: &M,
    pieces: impl IntoIterator<Item = Piece>,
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

/// The records of a `ReadResponse` have the field number of those in a partition, so they are taken as they are.
pub(super) fn with_records(
    response: &proto::ReadResponse,
    pieces: Vec<Piece>,
) -> Encoded<proto::ReadResponse> {
    let mut response = Encoded::of(response);
    pieces.into_iter().for_each(|piece| response.0.put_slice(piece.records));
    response
}

pub(super) fn subscribed(
    pieces: Vec<Piece>,
    charged_bytes: u64,
) -> Encoded<proto::SubscribeResponse> {
    let records = proto::SubscribeRecords { charged_bytes, ..Default::default() };
    let mut response = Encoded::of(&proto::SubscribeResponse::default());
    response.0.put_nested(SUBSCRIBED_TAG, with_pieces(&records, pieces).0);
    response
}
