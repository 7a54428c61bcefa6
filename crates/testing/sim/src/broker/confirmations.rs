//! R11: a broker without a controller asks the others at each tick, and goes on if most of them have none either.
//!
//! The answers come at once or never. `hosts` has late ones, and the model checker has every order.

use thalweg_metadata_core::{Record, Testimony, no_quorum_at};
use thalweg_types::{LogIndex, Moment};

use super::Broker;
use crate::env::Env;
use crate::message::Host;

/// The metadata that has reached a broker, whether or not it has been applied.
#[derive(Debug, Default)]
pub(super) struct Arrived {
    index: LogIndex,
    /// When the promises end that were given before it came. Later ones are about later metadata.
    elects_from: Moment,
}

impl Broker {
    pub(crate) fn ask_others(brokers: &mut [Self], asker: Host, env: &Env) {
        let (image, asked_at) = (brokers[asker].image.clone(), brokers[asker].moment(env));
        if brokers[asker].contact.has_controller(asked_at) {
            return;
        }
        let is_open = |from, to| !env.network.is_cut(from, to) && !env.network.is_held(from, to);
        let own = brokers[asker].disk.node;
        let others = image.live_brokers().filter(|node| Some(node.id) != own).map(|node| {
            let reached = brokers.iter_mut().find(|it| {
                it.is_up
                    && it.disk.node == Some(node.id)
                    && is_open(asker, it.host)
                    && is_open(it.host, asker)
            });
            let Some(other) = reached else { return Testimony::default() };
            let (known, now) = (other.arrived.index, other.moment(env));
            let confirms = other.contact.promise(known, image.position().index, now);
            Testimony { confirmed_at: confirms.then_some(asked_at), objects: !confirms }
        });
        if let Some(at) = no_quorum_at(others, true) {
            brokers[asker].contact.witness(at);
        }
    }

    pub(super) fn note_arrival(&mut self, index: LogIndex) {
        if index > self.arrived.index {
            self.arrived = Arrived { index, elects_from: self.contact.promised_until() };
        }
    }

    /// Such metadata is not taken yet. The broker asks for it again at its next tick.
    pub(super) fn breaks_promise(&self, env: &Env, records: &[Record]) -> bool {
        let elects_me = |record: &Record| matches!(record, Record::PartitionChanged { state, .. } if state.leader == self.disk.node);
        self.moment(env) < self.arrived.elects_from && records.iter().any(elects_me)
    }
}
