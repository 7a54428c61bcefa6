//! The offsets that the gateway has looked up for a FetchStream, and that no message has shown to the client yet.
//!
//! Without them, a client that began at the log's end would begin at a later end on its next stream, and miss the records in between.

use std::collections::BTreeMap;

use thalweg_proto::consumer::v1 as proto;
use thalweg_routes::FetchPartition;
use thalweg_types::Offset;

use crate::convert::Name;
use crate::decode::RECORD_OVERHEAD_BYTES;

#[derive(Default)]
pub(super) struct Unlisted(BTreeMap<Name, Offset>);

impl Unlisted {
    pub(super) fn add(&mut self, FetchPartition { topic, partition, wanted }: &FetchPartition) {
        self.0.insert((topic.to_string(), partition.0), wanted.offset);
    }

    pub(super) fn remove(&mut self, listed: &proto::FetchedPartition) {
        if !self.0.is_empty() {
            self.0.remove(&(listed.topic.clone(), listed.partition));
        }
    }

    /// The last message of the stream, if one is needed.
    pub(super) fn into_message(self) -> Option<proto::FetchStreamResponse> {
        let charged_bytes = (self.0.len() * RECORD_OVERHEAD_BYTES) as u64;
        let listed = |((topic, partition), offset): (Name, Offset)| proto::FetchedPartition {
            topic,
            partition,
            next_offset: offset.0,
            high_watermark: Offset::NONE.0,
            last_stable_offset: Offset::NONE.0,
            log_start_offset: Offset::NONE.0,
            ..Default::default()
        };
        let partitions = self.0.into_iter().map(listed).collect();
        (charged_bytes > 0).then_some(proto::FetchStreamResponse { partitions, charged_bytes })
    }
}
