//! Which moves are stuck (BAL8).
//!
//! A move *advances* when less is left to copy than ever before, or when a copy on a healthy broker changes its size. The second keeps a
//! move from looking stuck while producers outrun it. A degraded broker does not join the in-sync replicas, so there only the first counts.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Moment, NodeId, TopicIdPartition};

use super::MINUTE_MS;
use crate::config::{BrokerConfig, StaticConfigs};
use crate::image::Image;
use crate::placement::Usage;

/// A move is stuck after this time without an advance.
const STUCK_MS: u64 = MINUTE_MS;

/// A copy grows by whole batches, and shares its throttle with others. So it also gets the time that this many bytes take.
const THROTTLED_BYTES: u64 = 16 << 20;

/// By partition and the brokers that it is still copied to.
#[derive(Debug, Clone, Default)]
pub(super) struct Advances(BTreeMap<(TopicIdPartition, Vec<NodeId>), Advance>);

#[derive(Debug, Clone, Copy)]
struct Advance {
    at: Moment,
    copied_bytes: u64,
    least_left_bytes: u64,
}

impl Advances {
    /// Returns the moves that are stuck, and the time since each has advanced. A move without a leader waits for one, and is not stuck.
    pub(super) fn record(
        &mut self,
        image: &Image,
        usage: &Usage,
        now: Moment,
    ) -> BTreeMap<TopicIdPartition, u64> {
        let (known, mut stuck) = (std::mem::take(&mut self.0), BTreeMap::new());
        for (id, state) in image.stored_partitions().filter(|(_, it)| it.is_copying()) {
            let targets: Vec<_> = state.unfinished_copies().collect();
            let is_unseen = |it: &NodeId| {
                image.is_up(*it)
                    && !usage.disks.contains_key(it)
                    && !usage.copied_bytes.contains_key(&(id, *it))
            };
            let Some(leader) = state.leader.filter(|_| !targets.iter().any(is_unseen)) else {
                continue;
            };
            let copied_bytes: u64 = targets.iter().map(|it| usage.copied(id, *it)).sum();
            let total_bytes = usage.of(id).copy_bytes * targets.len() as u64;
            let left_bytes = total_bytes.saturating_sub(copied_bytes);
            let key = (id, targets);
            let first = Advance { at: now, copied_bytes, least_left_bytes: left_bytes };
            let last = known.get(&key).copied().unwrap_or(first);
            let has_advanced = left_bytes < last.least_left_bytes
                || (copied_bytes != last.copied_bytes
                    && key.1.iter().all(|it| image.is_healthy(*it)));
            let at = if has_advanced { now } else { last.at };
            let waited_ms = now.ms_since(at);
            if waited_ms >= STUCK_MS
                && waited_ms - STUCK_MS >= throttled_ms(image, leader, &key.1)
                && !mutant!(Mutant::M113)
            {
                stuck.insert(id, waited_ms);
            }
            let least_left_bytes = left_bytes.min(last.least_left_bytes);
            self.0.insert(key, Advance { at, copied_bytes, least_left_bytes });
        }
        stuck
    }
}

/// No throttle explains why nothing arrives at a broker that is down.
fn throttled_ms(image: &Image, leader: NodeId, targets: &[NodeId]) -> u64 {
    if !targets.iter().all(|it| image.is_up(*it)) {
        return 0;
    }
    let config = |id| BrokerConfig::resolve(image, id, &StaticConfigs::default());
    let rates = targets.iter().map(|it| config(*it).follower_catch_up_rate);
    THROTTLED_BYTES * 1_000 / rates.fold(config(leader).leader_catch_up_rate, u64::min).max(1)
}
