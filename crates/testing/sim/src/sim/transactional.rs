//! Transactions in a run: when their clients act, when their judge looks, and what must be well at the end.

use thalweg_types::TopicIdPartition;

use super::Sim;
use crate::env::Event;
use crate::message::{CallResult, Host};
use crate::network::{MS, SECOND};
use crate::partition;
use crate::transactions::Clients;

impl Sim {
    pub(super) fn start_transactions(&mut self, seed: u64) {
        let Some(setup) = self.plan.transactions.clone() else { return };
        self.transactional = Some(Clients::new(seed, setup));
        self.env.network.strays = self.plan.strays;
        self.env.at(5 * SECOND, Event::TransactionTick);
        if self.plan.script.is_none() {
            self.env.at(6 * SECOND, Event::ProducerFault);
        }
    }

    pub(super) fn handle_transactional(&mut self, event: &Event) {
        let Some(clients) = &mut self.transactional else { return };
        if matches!(event, Event::TransactionTick) {
            self.env.after(clients.rng.between(5 * MS, 25 * MS), Event::TransactionTick);
            // Clients have the metadata of some broker.
            let broker = &self.brokers[clients.rng.index(self.brokers.len())];
            clients.handle_tick(&mut self.env, broker.image());
        } else if !self.is_healed {
            clients.disturb(&mut self.env);
            self.env.after(clients.rng.between(100 * MS, 4 * SECOND), Event::ProducerFault);
        }
    }

    pub(super) fn answer_transactional(&mut self, id: u64, result: &CallResult) {
        let Some(clients) = &mut self.transactional else { return };
        let broker = &self.brokers[clients.rng.index(self.brokers.len())];
        clients.handle_answer(&mut self.env, broker.image(), id, result);
    }

    /// The leader on `host` has just moved its high watermark.
    pub(super) fn judge_transactions(&mut self, host: Host, id: TopicIdPartition) {
        if self.transactional.is_none() {
            return;
        }
        let Some(name) = partition::name_of(&self.quorum.image, id) else { return };
        let env = &mut self.env;
        env.judge.follow((id, &name), (&env.oracle, &env.batches), &env.history);
        if let Some(part) = self.brokers[host].parts.get(&id).filter(|_| !name.topic.is_internal())
        {
            env.judge.check_stable(&name, part.log.core.offsets(), env.oracle.true_end(id));
        }
    }

    /// What is not as it should be with transactions, long after the last fault.
    pub(super) fn untransacted(&mut self) -> Option<String> {
        let clients = self.transactional.as_mut()?;
        if self.clients.is_stopping {
            clients.stop();
        }
        clients.unrest(&self.env, &self.quorum.image)
    }
}
