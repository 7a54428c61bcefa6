//! Producer ids: given out in blocks, so that brokers rarely have to ask.

use thalweg_types::{BrokerEpoch, NodeId, ProducerId, Uuid};

use super::Decision;
use crate::error::Error;
use crate::image::Image;
use crate::record::Record;

/// Ids per block: enough for a long time without a quorum. The rest of a block is lost when its node stops, which is negligible among 2^63 ids.
pub const PRODUCER_ID_BLOCK_COUNT: i64 = 1_000_000;

/// A new controller skips a random multiple of this.
const SCATTER_STEP: i64 = 1000;

/// Ids that nobody else gets, now or later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdBlock {
    pub first: ProducerId,
    pub count: i64,
}

impl Image {
    /// Skips up to a billion ids. If all disks were restored, no node can tell, but producers that outlived them still use the ids that were
    /// given out since the copy. A new producer with the same id would have its batches taken for repetitions.
    pub(super) fn producer_ids_scattered(&self, random: Uuid) -> Option<Record> {
        let [.., high, middle, low] = *random.as_bytes();
        let steps = i64::from(u32::from_be_bytes([0, high & 0x0f, middle, low]));
        let next = self.next_producer_id().0.checked_add(steps * SCATTER_STEP)?;
        Some(Record::ProducerIdsAllocated { next_producer_id: ProducerId(next) })
    }

    pub fn decide_allocate_producer_ids(
        &self,
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
    ) -> Result<Decision<ProducerIdBlock>, Error> {
        self.registered(node_id, broker_epoch)?;
        let first = self.next_producer_id();
        let next =
            first.0.checked_add(PRODUCER_ID_BLOCK_COUNT).ok_or(Error::ProducerIdsExhausted)?;
        let record = Record::ProducerIdsAllocated { next_producer_id: ProducerId(next) };
        let response = ProducerIdBlock { first, count: PRODUCER_ID_BLOCK_COUNT };
        Ok(Decision { records: vec![record], response })
    }
}
