//! Verification guards, which show that a transaction's marker did not arrive while its coordinator was verifying it (X2).
//!
//! Without a guard, offsets that were verified just before the transaction ended would be stored after its marker and never leave the
//! pending state. Losing a guard is always safe: the coordinator is asked again.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{Moment, ProducerEpoch, ProducerId};

use crate::Token;

/// An upper bound on the time that a verification takes.
const LIFE_MS: u64 = 60_000;

/// Identifies one verification by the token and time of the call that began it. So no later core in this process creates the same guard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guard {
    pub(crate) made_at: Moment,
    pub(crate) token: Token,
}

type Transaction = (ProducerId, ProducerEpoch);

#[derive(Debug, Default)]
pub(super) struct Guards {
    by_transaction: BTreeMap<Transaction, Guard>,
    by_age: BTreeSet<(Guard, Transaction)>,
}

impl Guards {
    pub(super) fn get(&self, transaction: Transaction) -> Option<Guard> {
        self.by_transaction.get(&transaction).copied()
    }

    /// The transaction's guard, which is `new` if it had none. Evicts the oldest guards.
    pub(super) fn note(&mut self, transaction: Transaction, new: Guard, count_max: usize) -> Guard {
        if let Some(guard) = self.get(transaction) {
            return guard;
        }
        while let Some(&(oldest, owner)) = self.by_age.first()
            && (self.by_age.len() >= count_max || new.made_at.ms_since(oldest.made_at) > LIFE_MS)
        {
            self.by_age.pop_first();
            self.by_transaction.remove(&owner);
        }
        self.by_transaction.insert(transaction, new);
        self.by_age.insert((new, transaction));
        new
    }

    /// Removes the producer's guards up to `last_epoch`.
    pub(super) fn remove(&mut self, producer_id: ProducerId, last_epoch: ProducerEpoch) {
        let epochs = (producer_id, ProducerEpoch(i16::MIN))..=(producer_id, last_epoch);
        while let Some((&transaction, &guard)) = self.by_transaction.range(epochs.clone()).next() {
            self.by_transaction.remove(&transaction);
            self.by_age.remove(&(guard, transaction));
        }
    }
}
