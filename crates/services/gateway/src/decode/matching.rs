//! A filter as a stage of the transcoder, and what it has looked at.

use std::sync::Arc;
use std::time::Duration;

use thalweg_filter::{Decoded, Decoders, Filter};
use thalweg_record::Record;
use thalweg_schema::framing::Part;
use thalweg_types::PartitionIndex;
use tokio::time::Instant;

/// A filter gives up its thread after this time, so that a costly one delays others only briefly.
pub(crate) const SLICE_TIME: Duration = Duration::from_millis(50);

/// What a record's key and value say, where their format is known.
pub(crate) type Parts = [Option<Result<Decoded, String>>; 2];

#[derive(Clone)]
pub(crate) struct Matching {
    pub(crate) filter: Arc<Filter>,
    pub(crate) decoders: Decoders,
    pub(crate) purpose: Purpose,
}

/// What the matches are for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Reading,
    /// Their keys and values are decoded too.
    Showing,
    /// A record for which the filter has no result matches, or a group would skip work in silence.
    Work,
}

/// The work that went into some records, and what was learnt besides.
#[derive(Debug, Default)]
pub(crate) struct Scanned {
    /// Of the batches that were read.
    pub(crate) bytes: usize,
    /// The rest is set only by a filter.
    pub(crate) time: Duration,
    /// Of the first and the last record, whether or not they match.
    pub(crate) timestamps: Option<[i64; 2]>,
    /// Records for which the filter had no result, and the reason for the first.
    pub(crate) undecided_count: u64,
    pub(crate) undecided_reason: Option<String>,
    /// For each match, if that is asked for.
    pub(crate) decoded: Vec<Parts>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Yes,
    No,
    /// The record is left for the next call.
    Later,
}

impl Matching {
    pub(crate) fn of_topic(&self, topic: &str) -> Self {
        Self { decoders: self.decoders.of_topic(topic), ..self.clone() }
    }

    pub(super) fn judge(
        &self,
        partition: PartitionIndex,
        record: &Record<'_>,
        began: Option<Instant>,
        scanned: &mut Scanned,
    ) -> Verdict {
        if began.is_some_and(|began| began.elapsed() >= SLICE_TIME) {
            return Verdict::Later;
        }
        scanned.timestamps.get_or_insert([record.timestamp.0; 2])[1] = record.timestamp.0;
        match self.filter.matches(partition, record, &self.decoders) {
            Ok(true) => Verdict::Yes,
            Ok(false) => Verdict::No,
            Err(reason) => {
                scanned.undecided_count += 1;
                scanned.undecided_reason.get_or_insert_with(|| reason.to_string());
                if self.purpose == Purpose::Work { Verdict::Yes } else { Verdict::No }
            }
        }
    }

    pub(super) fn decode(&self, record: &Record<'_>) -> Parts {
        [Part::Key, Part::Value].map(|part| self.decoders.decode(part, record))
    }
}
