//! The assumption of the first protocol, whose transactions share one epoch: nothing of one transaction arrives during the next.
//!
//! A late EndTxn, offset or marker would act on the wrong transaction, and no server can tell (KAFKA-17754). A late AddPartitionsToTxn
//! would itself begin the next one. So the network loses exactly those messages, and all checks apply to both protocols. Every other late
//! message arrives. That includes all batches, and the markers of a coordinator whose successor has ended the transaction.

use std::collections::BTreeMap;

use thalweg_types::{CoordinatorEpoch, Marker, TransactionProtocol};

use super::{History, Judge};

#[derive(Debug, Default)]
pub(crate) struct Lateness {
    /// Nothing is lost, which shows what the first protocol does not promise.
    pub(crate) is_unlimited: bool,
    /// By call.
    sent: BTreeMap<u64, Sent>,
    /// By logged transaction: the latest coordinator that has sent its markers.
    authors: BTreeMap<Option<usize>, CoordinatorEpoch>,
}

#[derive(Debug, Clone, Copy)]
enum Sent {
    /// AddPartitionsToTxn, of this attempt.
    Add(usize),
    /// An EndTxn or an offset.
    InAttempt(usize),
    /// With the transaction that was its producer's latest then.
    Marker(Marker, Option<usize>),
}

impl Lateness {
    pub(super) fn note_add(&mut self, call: u64, attempt: usize) {
        self.sent.insert(call, Sent::Add(attempt));
    }

    /// An EndTxn or an offset.
    pub(super) fn note_call(&mut self, history: &History, call: u64, attempt: usize) {
        if history.attempt(attempt).owner.protocol == TransactionProtocol::V1 {
            self.sent.insert(call, Sent::InAttempt(attempt));
        }
    }

    pub(crate) fn note_marker(&mut self, judge: &Judge, call: u64, marker: Marker) {
        if marker.protocol == TransactionProtocol::V1 {
            let logged = judge.latest(marker.producer_id);
            let author = self.authors.entry(logged).or_insert(marker.coordinator_epoch);
            *author = marker.coordinator_epoch.max(*author);
            self.sent.insert(call, Sent::Marker(marker, logged));
        }
    }

    pub(crate) fn is_too_late(&self, history: &History, judge: &Judge, call: u64) -> bool {
        match self.sent.get(&call).filter(|_| !self.is_unlimited) {
            None => false,
            Some(Sent::Add(attempt)) => history.attempt(*attempt).is_ending(),
            Some(Sent::InAttempt(attempt)) => history.is_followed(*attempt),
            Some(Sent::Marker(marker, logged)) => {
                judge.latest(marker.producer_id) != *logged
                    && self.authors.get(logged) == Some(&marker.coordinator_epoch)
            }
        }
    }
}
