//! The producer ids that this core may give out.
//!
//! The stock is not stored. The controller gives each block out once, so the ids that a discarded core had left are never used.

use std::collections::VecDeque;
use std::ops::Range;

use thalweg_types::{Moment, ProducerId};

use crate::refusal::Refusal;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Stock {
    /// None is empty.
    blocks: VecDeque<Range<i64>>,
    supply: Supply,
}

/// At most one order is under way.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Supply {
    #[default]
    Idle,
    Ordered,
    PausedUntil(Moment),
}

impl Stock {
    pub(crate) fn take(&mut self) -> Result<ProducerId, Refusal> {
        let id = self.blocks.front_mut().and_then(Iterator::next).ok_or(Refusal::NoProducerIds)?;
        self.blocks.pop_front_if(|block| block.is_empty());
        Ok(ProducerId(id))
    }

    pub(crate) fn receive(&mut self, first: ProducerId, count: i64) {
        self.supply = Supply::Idle;
        let block = first.0..first.0.saturating_add(count);
        if !block.is_empty() {
            self.blocks.push_back(block);
        }
    }

    /// The order has failed.
    pub(crate) fn pause_until(&mut self, moment: Moment) {
        self.supply = Supply::PausedUntil(moment);
    }

    /// Returns true if the caller must order a block now to keep `wanted` ids in stock.
    pub(crate) fn replenish(&mut self, wanted: i64, now: Moment) -> bool {
        if self.next_due().is_some_and(|due| due <= now) {
            self.supply = Supply::Idle;
        }
        let count: i64 = self.blocks.iter().map(|block| block.end - block.start).sum();
        let must_order = self.supply == Supply::Idle && count < wanted;
        if must_order {
            self.supply = Supply::Ordered;
        }
        must_order
    }

    pub(crate) fn next_due(&self) -> Option<Moment> {
        match self.supply {
            Supply::PausedUntil(moment) => Some(moment),
            Supply::Idle | Supply::Ordered => None,
        }
    }
}
