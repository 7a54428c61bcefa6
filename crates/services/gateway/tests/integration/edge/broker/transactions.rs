//! The transactions of a log in memory, worked out from its batches each time.

use std::collections::BTreeMap;

use thalweg_record::{BatchHeader, ControlRecord};
use thalweg_routes::ProducerStatus;
use thalweg_types::{AbortedRange, CoordinatorEpoch, Offset, ProducerId, TransactionResult};

use super::Log;

#[derive(Default)]
pub(super) struct Transactions {
    /// The first batch of each.
    open: BTreeMap<ProducerId, BatchHeader>,
    pub(super) aborted: Vec<AbortedRange>,
}

impl Transactions {
    pub(super) fn of(log: Option<&Log>) -> Self {
        let mut found = Self::default();
        for (header, batch) in log.into_iter().flatten() {
            let producer_id = header.producer_id;
            if header.attributes.is_control() {
                let marker = ControlRecord::parse(header, batch).unwrap().unwrap();
                let first = found.open.remove(&producer_id);
                let aborted = first.filter(|_| marker.result == TransactionResult::Abort);
                found.aborted.extend(aborted.map(|first| AbortedRange {
                    producer_id,
                    first_offset: first.base_offset,
                    last_offset: header.base_offset,
                }));
            } else if header.attributes.is_transactional() {
                found.open.entry(producer_id).or_insert(*header);
            }
        }
        found
    }

    pub(super) fn last_stable(&self, end: Offset) -> Offset {
        self.open.values().map(|first| first.base_offset).min().unwrap_or(end)
    }

    pub(super) fn open_producers(&self) -> Vec<ProducerStatus> {
        let status = |first: &BatchHeader| ProducerStatus {
            id: first.producer_id,
            epoch: first.producer_epoch,
            last_sequence: first.last_sequence(),
            last_timestamp: first.max_timestamp,
            coordinator_epoch: CoordinatorEpoch::NONE,
            transaction_start: Some(first.base_offset),
        };
        self.open.values().map(status).collect()
    }
}
