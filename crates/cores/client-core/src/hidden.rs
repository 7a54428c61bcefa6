//! The batches that a reader never gets: transaction markers, and with read_committed the batches of aborted transactions.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_record::BatchHeader;
use thalweg_types::{AbortedRange, Offset, ProducerId};

/// Judges each batch of one fetch by itself, so that the fetch can be decoded in pieces.
#[derive(Debug, Clone, Default)]
pub struct Hidden {
    /// By producer, then by offset. `None` spares fetches without aborts an allocation.
    aborted: Option<Arc<[AbortedRange]>>,
}

impl Hidden {
    pub fn new(mut aborted: Vec<AbortedRange>) -> Self {
        aborted.sort_unstable_by_key(|range| (range.producer_id, range.first_offset));
        Self { aborted: (!aborted.is_empty()).then(|| aborted.into()) }
    }

    /// A Fetch response names only the first offset of each aborted transaction. It ends at its producer's next marker, if that is in `batches`.
    pub(crate) fn from_first_offsets(
        aborted: impl Iterator<Item = (ProducerId, Offset)>,
        batches: impl Iterator<Item = BatchHeader>,
    ) -> Self {
        let mut aborted = aborted.peekable();
        if aborted.peek().is_none() {
            return Self::default();
        }
        let markers: BTreeSet<_> = batches
            .filter(|batch| batch.attributes.is_control())
            .map(|batch| (batch.producer_id, batch.base_offset))
            .collect();
        let range = |(producer_id, first_offset)| {
            let mut later = markers.range((producer_id, first_offset)..=(producer_id, Offset::MAX));
            let last_offset = later.next().map_or(Offset::MAX, |(_, marker)| *marker);
            AbortedRange { producer_id, first_offset, last_offset }
        };
        Self::new(aborted.map(range).collect())
    }

    pub fn covers(&self, batch: &BatchHeader) -> bool {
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
