//! A produced batch that has passed its checks, as a partition takes it.

use std::sync::Arc;

use bytes::BytesMut;
use thalweg_record::{BatchHeader, Produced};

use crate::trace::{Stage, Timeline};

/// A validated batch as it will be stored, except for the fields that the log assigns.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) batch: BytesMut,
    pub(crate) produced: Produced,
    /// The uncompressed size of the records, if the batch was recompressed.
    pub(crate) recompressed_bytes: Option<usize>,
    pub(crate) timeline: Option<Arc<Timeline>>,
}

impl Checked {
    pub(crate) fn header(&self) -> &BatchHeader {
        &self.produced.header
    }

    pub(crate) fn traced(self, timeline: Option<Arc<Timeline>>) -> Self {
        Self { timeline: timeline.inspect(|timeline| timeline.reach(Stage::Checked)), ..self }
    }
}
