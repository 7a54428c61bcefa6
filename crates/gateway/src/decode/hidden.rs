//! The batches that a gRPC reader never gets: transaction markers, and with read_committed the batches of aborted transactions.

use std::sync::Arc;

use thalweg_record::BatchHeader;
use thalweg_types::AbortedRange;

/// Judges each batch of one fetch by itself, so that the fetch can be decoded in pieces.
#[derive(Debug, Clone, Default)]
pub(crate) struct Hidden {
    /// By producer, then by offset. `None` spares fetches without aborts an allocation.
    aborted: Option<Arc<[AbortedRange]>>,
}

impl Hidden {
    pub(crate) fn new(mut aborted: Vec<AbortedRange>) -> Self {
        aborted.sort_unstable_by_key(|range| (range.producer_id, range.first_offset));
        Self { aborted: (!aborted.is_empty()).then(|| aborted.into()) }
    }

    pub(super) fn covers(&self, batch: &BatchHeader) -> bool {
        batch.attributes.is_control()
            || (batch.attributes.is_transactional() && self.is_aborted(batch))
    }

    /// A producer's ranges do not overlap, so only the last one that begins at or before the batch can hold it.
    fn is_aborted(&self, batch: &BatchHeader) -> bool {
        let aborted = self.aborted.as_deref().unwrap_or_default();
        let place = (batch.producer_id, batch.base_offset);
        let begun =
            aborted.partition_point(|range| (range.producer_id, range.first_offset) <= place);
        aborted[..begun].last().is_some_and(|range| {
            range.producer_id == batch.producer_id && batch.base_offset <= range.last_offset
        })
    }
}
