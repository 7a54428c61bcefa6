//! AddPartitionsToTxn: a partition takes a transaction's batches only after a record here says that it belongs to it (X2).

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::TopicPartition;

use super::{Step, Transactions};
use crate::record;
use crate::refusal::Refusal;
use crate::request::AddPartitions;
use crate::response::Response;
use crate::transaction::{State, Transaction};

impl Transactions {
    /// The first partition begins the transaction and starts its clock.
    pub(super) fn add(
        &mut self,
        step: &mut Step,
        add: &AddPartitions,
    ) -> Result<Response, Refusal> {
        let before = self.of_current(&add.id, add.producer)?;
        if matches!(before.state, State::Prepare(_)) {
            return Err(Refusal::StillEnding);
        }
        if !add.partitions.iter().all(|partition| before.partitions.contains(partition)) {
            let mut after = Transaction {
                state: State::Ongoing,
                // The producer has shown that it knows its epoch, so any call with the previous epoch is stale.
                previous: None,
                protocol: add.protocol,
                abort_cause: None,
                ..before.clone()
            };
            if before.state.is_idle() {
                after.started_at = step.now.wall;
            }
            after.partitions.extend(add.partitions.iter().cloned());
            self.check_size(before, &after)?;
            self.store(step, &add.id, after);
            if mutant!(Mutant::M27) {
                step.effects.records.pop();
            }
        }
        Ok(judged(add, |_| Ok(())))
    }

    /// Never waits. A producer of the first protocol adds a partition before it writes to it, so a batch that finds no transaction is late.
    pub(super) fn verify(&self, add: &AddPartitions) -> Result<Response, Refusal> {
        let transaction = self.of_current(&add.id, add.producer)?;
        Ok(judged(add, |partition| {
            let belongs =
                transaction.state == State::Ongoing && transaction.partitions.contains(partition);
            if belongs { Ok(()) } else { Err(Refusal::NotInTransaction) }
        }))
    }

    fn check_size(&self, before: &Transaction, after: &Transaction) -> Result<(), Refusal> {
        let config = &self.config;
        let (count, bytes) = (config.partitions_max, config.partitions_bytes_max);
        if after.partitions.len() > count || record::partitions_bytes(&after.partitions) > bytes {
            return Err(Refusal::TooLarge { count, bytes });
        }
        let others = self.table.partition_count() - before.partitions.len();
        if others + after.partitions.len() > config.partitions_total_max {
            return Err(Refusal::TooManyPartitions(config.partitions_total_max));
        }
        Ok(())
    }
}

fn judged(add: &AddPartitions, judge: impl Fn(&TopicPartition) -> Result<(), Refusal>) -> Response {
    let results = add.partitions.iter().map(|partition| (partition.clone(), judge(partition)));
    Response::AddPartitions(results.collect())
}
