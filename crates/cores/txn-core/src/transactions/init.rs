//! InitProducerId: a producer gets an epoch that no other producer has had, after the previous transaction has ended.

use std::collections::BTreeSet;

use thalweg_types::{Timestamp, TransactionProtocol};

use super::{Step, Transactions};
use crate::refusal::Refusal;
use crate::request::InitProducer;
use crate::transaction::{AbortCause, Producer, State, Transaction};

impl Transactions {
    pub(super) fn init(
        &mut self,
        step: &mut Step,
        init: &InitProducer,
    ) -> Result<Producer, Refusal> {
        let max_ms = self.config.timeout_ms_max;
        if !(1..=max_ms).contains(&init.timeout_ms) {
            return Err(Refusal::InvalidTimeout { asked_ms: init.timeout_ms, max_ms });
        }
        let Some(transaction) = self.get(&init.id) else { return self.init_unknown(step, init) };
        let current = transaction.current();
        let missed_raise = init.producer.is_some() && init.producer == transaction.previous;
        if init.producer.is_some_and(|producer| producer != current) && !missed_raise {
            return Err(Refusal::Fenced);
        }
        match transaction.state {
            State::Ongoing => {
                self.abort_by(step, &init.id, AbortCause::InitProducer, init.producer)?;
                Err(Refusal::StillEnding)
            }
            State::Prepare(_) => Err(Refusal::StillEnding),
            // The epoch was raised for this producer, which has not used it yet (KIP-360).
            State::Empty | State::Complete(_) if missed_raise => Ok(current),
            State::Empty | State::Complete(_) => {
                let producer = self.successor(current)?;
                self.store(step, &init.id, empty(producer, init));
                Ok(producer)
            }
        }
    }

    /// The id is new, has expired or was evicted. A producer that the call names is ignored, as in Kafka: some clients leave zeros there.
    /// It is not kept as the previous one either, or two of those clients would share an epoch.
    fn init_unknown(&mut self, step: &mut Step, init: &InitProducer) -> Result<Producer, Refusal> {
        let config = &self.config;
        let mut evicted = None;
        if self.table.len() >= config.ids_max {
            let left_ms_max = config.id_expiration_ms.saturating_sub(config.idle_ms_min);
            let idlest = self.table.dispensable_by(step.now.moment.saturating_add_ms(left_ms_max));
            evicted = Some(idlest.ok_or(Refusal::TooManyIds(config.ids_max))?);
        }
        let producer = Producer::first(self.stock.take()?);
        if let Some(id) = evicted {
            self.totals.replaced_ids += 1;
            step.evicted.extend(self.get(&id).map(|it| (id.clone(), it.state)));
            self.forget(step, id);
        }
        self.store(step, &init.id, Transaction { previous: None, ..empty(producer, init) });
        Ok(producer)
    }

    /// The next epoch, or a new producer id if there is none.
    pub(super) fn successor(&mut self, producer: Producer) -> Result<Producer, Refusal> {
        if producer.is_exhausted() {
            self.stock.take().map(Producer::first)
        } else {
            Ok(producer.raised())
        }
    }
}

fn empty(producer: Producer, init: &InitProducer) -> Transaction {
    Transaction {
        producer,
        previous: init.producer,
        next_producer_id: None,
        timeout_ms: init.timeout_ms,
        state: State::Empty,
        partitions: BTreeSet::new(),
        protocol: TransactionProtocol::V1,
        abort_cause: None,
        updated_at: Timestamp::NONE,
        started_at: Timestamp::NONE,
    }
}
