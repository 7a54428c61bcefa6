//! Which coordinator may send markers for a producer of the first transaction protocol (X5).
//!
//! Such a producer's transactions share one epoch. Only the coordinator epoch shows that a marker is a late copy from a replaced
//! coordinator, which must not end the next transaction. An entry is written when that epoch rises, not for every marker.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{
    CoordinatorEpoch, ErrorCode, Marker, ProducerId, Timestamp, TransactionProtocol,
};

use crate::record::{MarkerAuthor, Record};
use crate::step::Step;

/// How long an entry is kept: as long as brokers remember a producer by default.
const LIFE_MS: i64 = 24 * 3_600_000;

#[derive(Debug, Default)]
pub(super) struct Authors {
    by_producer: BTreeMap<ProducerId, MarkerAuthor>,
    by_age: BTreeSet<(Timestamp, ProducerId)>,
}

impl Authors {
    pub(super) fn apply(&mut self, producer_id: ProducerId, author: Option<MarkerAuthor>) {
        if let Some(before) = self.by_producer.remove(&producer_id) {
            self.by_age.remove(&(before.since, producer_id));
        }
        if let Some(author) = author {
            self.by_producer.insert(producer_id, author);
            self.by_age.insert((author.since, producer_id));
        }
    }

    /// Refuses a replaced coordinator's marker, and records a new coordinator. An operator's marker has no coordinator epoch and always
    /// passes.
    pub(super) fn admit(&mut self, step: &mut Step<'_>, marker: &Marker) -> Result<(), ErrorCode> {
        let Marker { producer_id, coordinator_epoch, .. } = *marker;
        if marker.protocol == TransactionProtocol::V2 || coordinator_epoch == CoordinatorEpoch::NONE
        {
            return Ok(());
        }
        match self.by_producer.get(&producer_id).map(|author| author.coordinator_epoch) {
            Some(known) if known > coordinator_epoch => {
                return Err(ErrorCode::TransactionCoordinatorFenced);
            }
            Some(known) if known == coordinator_epoch => return Ok(()),
            None if self.by_producer.len() >= step.config.producers_max => {
                if let Some(&(_, oldest)) = self.by_age.first() {
                    self.store(step, oldest, None);
                }
            }
            Some(_) | None => {}
        }
        self.store(
            step,
            producer_id,
            Some(MarkerAuthor { coordinator_epoch, since: step.now.wall }),
        );
        Ok(())
    }

    /// Removes old entries, `count_max` at most. Returns how many.
    pub(super) fn expire(&mut self, step: &mut Step<'_>, count_max: usize) -> usize {
        let now = step.now.agreed;
        while let Some(&(since, id)) = self.by_age.last().filter(|(since, _)| now.is_future(*since))
        {
            self.apply(id, Some(MarkerAuthor { since: now.cap(since), ..self.by_producer[&id] }));
        }
        let old = self.by_age.iter().take_while(|(since, _)| now.ms_since(*since) >= LIFE_MS);
        let old: Vec<ProducerId> =
            old.take(count_max).map(|(_, producer_id)| *producer_id).collect();
        old.iter().for_each(|producer_id| self.store(step, *producer_id, None));
        old.len()
    }

    fn store(
        &mut self,
        step: &mut Step<'_>,
        producer_id: ProducerId,
        author: Option<MarkerAuthor>,
    ) {
        self.apply(producer_id, author);
        step.record(Record::MarkerAuthor(producer_id, author));
    }
}
