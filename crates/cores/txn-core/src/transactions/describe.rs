//! DescribeTransactions and ListTransactions (KIP-664).

use std::collections::BTreeSet;

use thalweg_client_core::Pattern;
use thalweg_types::TransactionalId;

use super::{Transactions, check_id};
use crate::effects::Now;
use crate::refusal::Refusal;
use crate::request::List;
use crate::response::{Described, Listed, ListedTransaction, Response};
use crate::transaction::{State, Transaction};

/// Kafka's other states. A filter may name them, but no id is ever in one here.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

impl Transactions {
    pub(super) fn describe(&self, ids: &[TransactionalId]) -> Result<Response, Refusal> {
        self.check_items(ids.len())?;
        let ids: BTreeSet<&TransactionalId> = ids.iter().collect();
        Ok(Response::Describe(ids.into_iter().map(|id| (id.clone(), self.described(id))).collect()))
    }

    fn described(&self, id: &TransactionalId) -> Result<Described, Refusal> {
        check_id(id)?;
        let entry = self.table.get(id).ok_or(Refusal::NotFound)?;
        let Transaction { producer, state, timeout_ms, started_at, abort_cause, .. } =
            entry.transaction;
        let partitions = match state {
            State::Prepare(_) => entry.markers.keys().cloned().collect(),
            _ => entry.transaction.partitions.iter().cloned().collect(),
        };
        Ok(Described { producer, state, timeout_ms, started_at, partitions, abort_cause })
    }

    pub(super) fn list(&self, list: &List, now: Now) -> Result<Listed, Refusal> {
        self.check_items(list.states.len())?;
        let pattern = list.pattern.as_deref().filter(|pattern| !pattern.is_empty());
        let pattern = pattern.map(Pattern::new).transpose();
        let pattern = pattern.map_err(|error| Refusal::InvalidPattern(error.to_string()))?;
        let states: BTreeSet<&str> = list.states.iter().map(|name| &**name).collect();
        let producer_ids = &list.producer_ids;
        let passes = |(id, transaction): &(&TransactionalId, &Transaction)| {
            let age_ms = u64::try_from(now.wall.ms_since(transaction.started_at)).unwrap_or(0);
            (states.is_empty() || states.contains(transaction.state.name()))
                && (producer_ids.is_empty() || producer_ids.contains(&transaction.producer.id))
                && list.duration_ms.is_none_or(|duration_ms| age_ms > duration_ms)
                && pattern.as_ref().is_none_or(|pattern| pattern.matches_text(id.as_str()))
        };
        let transactions = self.iter().filter(passes).map(|(id, transaction)| ListedTransaction {
            id: id.clone(),
            producer_id: transaction.producer.id,
            state: transaction.state,
        });
        let is_known = |name: &str| {
            UNUSED_STATES.contains(&name) || State::ALL.iter().any(|state| state.name() == name)
        };
        Ok(Listed {
            unknown_states: states
                .iter()
                .filter(|it| !is_known(it))
                .map(|it| (*it).into())
                .collect(),
            transactions: transactions.collect(),
        })
    }

    fn check_items(&self, count: usize) -> Result<(), Refusal> {
        let max = self.config.call_items_max;
        if count > max { Err(Refusal::TooManyItems(max)) } else { Ok(()) }
    }
}
