//! One step of the core: the inputs that every rule may read, and the effects that it collects.

use thalweg_types::{Holder, MemberId};

use crate::config::GroupConfig;
use crate::record::Record;
use crate::response::Response;
use crate::topics::Topics;
use crate::{Effects, Now, Token};

/// Passed through the rules for one call, one deadline or one metadata change.
pub(crate) struct Step<'a> {
    pub(crate) config: &'a GroupConfig,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) now: Now,
    pub(crate) effects: Effects,
    /// The number of generations that classic groups began in this step.
    pub(crate) generations: u64,
}

impl<'a> Step<'a> {
    pub(crate) fn new(config: &'a GroupConfig, topics: &'a dyn Topics, now: Now) -> Self {
        Self { config, topics, now, effects: Effects::default(), generations: 0 }
    }

    /// Whether the member was held by a gateway that has left the cluster.
    pub(crate) fn has_lost_its_holder(&self, member: &MemberId) -> bool {
        Holder::of(member).is_some_and(|holder| self.topics.has_ended(holder))
    }

    /// Queues a record for the log. The caller must make the same change to the state before it returns.
    pub(crate) fn record(&mut self, record: Record) {
        self.effects.records.push(record);
    }

    pub(crate) fn answer(&mut self, token: Token, response: Response) {
        self.effects.answers.push((token, response));
    }
}
