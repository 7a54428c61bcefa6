//! From Prepare to Complete: each marker is retried until it is committed, or its topic is deleted (X4).
//!
//! Progress is not stored. The next coordinator orders all markers again, and partitions recognise those that they have (X5).

use std::collections::BTreeSet;

use thalweg_types::TransactionalId;

use super::{Step, Transactions};
use crate::effects::{MarkerOutcome, Order, WriteMarker};
use crate::table::Delivery;
use crate::transaction::{State, Transaction};

impl Transactions {
    /// Orders a marker for every partition, if the transaction is decided and not complete.
    pub(super) fn order_markers(&mut self, step: &mut Step, id: &TransactionalId) {
        let Some(transaction) = self.get(id) else { return };
        if !matches!(transaction.state, State::Prepare(_)) {
            return;
        }
        let all =
            transaction.partitions.iter().map(|partition| (partition.clone(), Delivery::Unsent));
        let all = all.collect();
        if let Some(markers) = self.table.markers_mut(id) {
            *markers = all;
        }
        self.order_unsent(step, id);
        self.complete_if_marked(step, id);
    }

    pub(super) fn order_unsent(&mut self, step: &mut Step, id: &TransactionalId) {
        let Some(marker) = self.get(id).and_then(|it| it.marker(self.coordinator_epoch)) else {
            return;
        };
        for (partition, delivery) in self.table.markers_mut(id).into_iter().flatten() {
            if std::mem::replace(delivery, Delivery::Ordered) == Delivery::Unsent {
                let order = WriteMarker { id: id.clone(), partition: partition.clone(), marker };
                step.effects.orders.push(Order::WriteMarker(order));
            }
        }
    }

    pub(super) fn settle_marker(
        &mut self,
        step: &mut Step,
        order: &WriteMarker,
        outcome: MarkerOutcome,
    ) {
        let WriteMarker { id, partition, marker } = order;
        // Ignore a result for the marker of an earlier transaction.
        let Some(entry) = self.table.get(id).filter(|entry| {
            entry.transaction.marker(self.coordinator_epoch) == Some(*marker)
                && entry.markers.get(partition) == Some(&Delivery::Ordered)
        }) else {
            return;
        };
        let retry_at = entry.due.unwrap_or_else(|| self.retry_at(step.now));
        let Some(markers) = self.table.markers_mut(id) else { return };
        match outcome {
            MarkerOutcome::Committed | MarkerOutcome::Superseded | MarkerOutcome::TopicDeleted => {
                markers.remove(partition);
                self.complete_if_marked(step, id);
            }
            MarkerOutcome::Failed => {
                markers.insert(partition.clone(), Delivery::Unsent);
                self.totals.failed_markers += 1;
                self.table.set_due(id, Some(retry_at));
            }
        }
    }

    fn complete_if_marked(&mut self, step: &mut Step, id: &TransactionalId) {
        let Some(entry) = self.table.get(id).filter(|entry| entry.markers.is_empty()) else {
            return;
        };
        let decided = &entry.transaction;
        let State::Prepare(result) = decided.state else { return };
        let complete = Transaction {
            producer: decided.current(),
            next_producer_id: None,
            state: State::Complete(result),
            partitions: BTreeSet::new(),
            ..*decided
        };
        self.store(step, id, complete);
        self.wake(step, id);
    }
}
