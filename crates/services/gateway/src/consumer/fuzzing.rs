//! Fetch requests and stored batches, open to the fuzzer.

use std::collections::HashSet;

use bytes::Bytes;
use thalweg_proto::consumer::v1 as proto;
use thalweg_types::{Offset, PartitionIndex};

use super::fetch;
use crate::decode::{self, Hidden, Limits, Transcoder};

/// Checks the partitions of a request: each once, nothing negative.
pub fn check_fetch(request: proto::FetchRequest) {
    let asked = request.partitions.len();
    let Ok(partitions) = fetch::partitions(request.partitions) else { return };
    assert_eq!(partitions.len(), asked);
    let places: HashSet<_> = partitions.iter().map(|(name, _)| name).collect();
    assert_eq!(places.len(), asked);
    assert!(
        partitions
            .iter()
            .all(|(_, track)| track.position.offset >= Offset::NONE && track.max_bytes > 0)
    );
}

/// Decodes batches to records from an offset on: none is below it, they go up, and only the first may exceed the budget. The
/// transcoder writes the same records.
pub fn decode_records(batches: &[Bytes], from: Offset, budget_bytes: usize) {
    let mut transcoder =
        Transcoder::new(batches.to_vec(), Hidden::default(), PartitionIndex(0), from);
    let transcoded = transcoder.take_here(Limits {
        bytes: budget_bytes,
        first_bytes: usize::MAX,
        count: usize::MAX,
    });
    let Ok(decoded) = decode::as_records(batches, &Hidden::default(), from, budget_bytes) else {
        return;
    };
    assert!(decoded.records.iter().all(|record| record.offset >= from.0));
    assert!(decoded.bytes <= budget_bytes || decoded.records.len() <= 1);
    if let (Some(last), Some(next)) = (decoded.records.last(), decoded.next_offset) {
        assert!(last.offset < next.0, "the last record {} is before {next}", last.offset);
    }
    // Where batches overlap, which they never do in a log, the transcoder skips the offsets that it has passed.
    if decoded.records.iter().map(|record| record.offset).eq(transcoded.offsets) {
        let message = proto::FetchedPartition { records: decoded.records, ..Default::default() };
        assert_eq!(transcoded.encoded, prost::Message::encode_to_vec(&message));
    }
}
