//! A broker's cleaner. It takes one step at a time, at random moments, so any other event can fall between two steps of a round.

use thalweg_env::Clock as _;
use thalweg_log_core::compaction::Occasion;
use thalweg_replication_core::Fitness;
use thalweg_types::{Offset, TopicIdPartition};

use super::{Broker, Part};
use crate::env::{Env, Event};
use crate::log::Cleaned;
use crate::message::Host;
use crate::network::{MS, Time};
use crate::plan::Compaction;
use crate::rng::Rng;

pub(crate) struct Cleaner {
    pub(super) plan: Compaction,
    pub(crate) is_paused: bool,
    /// Between two rounds. It differs by broker, so that replicas drift apart.
    backoff_max: Time,
    rng: Rng,
}

impl Cleaner {
    pub(crate) fn new(seed: u64, host: Host, plan: Compaction) -> Self {
        let mut rng = Rng::new(seed, &format!("cleaner {host}"));
        Self { plan, is_paused: false, backoff_max: rng.between(300, 2_500) * MS, rng }
    }
}

impl Broker {
    pub(super) fn schedule_cleaner(&mut self, env: &mut Env) {
        let Some(cleaner) = &mut self.cleaner else { return };
        let is_busy = self.parts.values().any(|part| part.log.is_cleaning());
        let pause_max = cleaner.backoff_max / if is_busy { 10 } else { 1 };
        let event = Event::Clean { broker: self.host, life: self.life };
        env.after(cleaner.rng.between(MS, pause_max), event);
    }

    pub(crate) fn handle_clean(&mut self, env: &mut Env) {
        let ids: Vec<_> = self.parts.keys().copied().collect();
        for id in ids {
            self.with(env, id, |broker, env, part| broker.clean(env, id, part));
        }
        self.schedule_cleaner(env);
    }

    fn clean(&mut self, env: &mut Env, id: TopicIdPartition, part: &mut Part) {
        let (host, now, moment) = (self.host, self.clock(env).agreed(), self.moment(env));
        let Some(cleaner) = &mut self.cleaner else { return };
        if cleaner.is_paused || self.faults.disk_full || part.replica.fitness() != Fitness::Fit {
            return;
        }
        let patience_ms = cleaner.plan.config.delete_retention_ms.unsigned_abs();
        let limit = part.replica.as_leader().map(|leader| leader.erase_limit(moment, patience_ms));
        let occasion = Occasion {
            now,
            requested_to: if cleaner.rng.chance(150) { part.log.end() } else { Offset::ZERO },
            erase_below: Some(limit.unwrap_or(Offset(i64::MAX))),
        };
        let (before, high_watermark) = (part.log.marks(), part.log.high_watermark());
        let counts = &mut env.stats.compaction;
        match part.log.step_clean(&occasion, &mut cleaner.rng) {
            Cleaned::Nothing => {}
            Cleaned::Mapped { end, is_full } => {
                counts.rounds += 1;
                counts.full_maps += u64::from(is_full);
                if end > high_watermark {
                    env.oracle.violated("K3", || {
                        format!("{id}: broker {host} maps up to {end}, above {high_watermark}")
                    });
                }
            }
            Cleaned::Swapped => {
                let state = part.log.core.compaction();
                counts.erasures += u64::from(state.marks.erased_to > before.erased_to);
                env.mark(&[3, part.log.core.size_bytes()]);
                env.note(|| format!("broker {host} swaps segments of {id}: {state:?}"));
                env.oracle.check_positions(id, host, &part.log);
                env.oracle.check_producers(id, host, &part.log);
                env.oracle.check_if_finished(id, host, &part.log);
            }
        }
    }
}
