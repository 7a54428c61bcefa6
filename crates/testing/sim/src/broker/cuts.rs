//! The changes that a follower makes to its log before its leader accepts it.

use thalweg_log_core::TruncateError;
use thalweg_log_core::compaction::{Adoption, Marks};
use thalweg_replication_core::Role;
use thalweg_types::{Offset, TopicIdPartition};

use super::{Broker, Part};
use crate::env::{Env, Event};
use crate::network::MS;

/// What a follower wants of its log.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cut {
    Truncate {
        to: Offset,
        unclean: bool,
    },
    Restart {
        at: Offset,
    },
    Adopt(Adoption),
    /// The second write of [`Adoption::Restart`]. A crash can come between the two.
    StoreMarks(Marks),
}

impl Broker {
    /// At once, or, as where cuts wait for the disk, a while later.
    pub(super) fn order_cut(
        &mut self,
        env: &mut Env,
        id: TopicIdPartition,
        part: &mut Part,
        cut: Cut,
    ) {
        if !self.faults.late_cuts {
            self.make_cut(env, id, part, cut);
            return;
        }
        part.cut = Some((part.replica.epoch(), cut));
        let delay = self.later_rng.between(0, if self.faults.slow_disk { 900 } else { 30 }) * MS;
        env.after(delay, Event::Cut { broker: self.host, life: self.life, partition: id });
    }

    /// Makes the cut that the replica waits for, if it still does: another leader was told of the log as it is.
    pub(crate) fn handle_cut_due(&mut self, env: &mut Env, id: TopicIdPartition) {
        self.with(env, id, |broker, env, part| {
            let Some((epoch, cut)) = part.cut.take() else { return };
            if part.replica.epoch() == epoch && matches!(part.replica.role(), Role::Follower(_)) {
                broker.make_cut(env, id, part, cut);
            }
        });
    }

    fn make_cut(&mut self, env: &mut Env, id: TopicIdPartition, part: &mut Part, cut: Cut) {
        let (host, wall) = (self.host, self.wall(env));
        let known = (part.log.high_watermark(), self.is_marked(id));
        let who = (host, self.node());
        match cut {
            Cut::Truncate { to, unclean } => {
                env.stats.truncations += 1;
                match part.log.truncate(to, unclean, wall) {
                    Ok(removed) => {
                        env.oracle.cut(id, who, &removed, known);
                        env.oracle.check_compacted(id, host, &part.log);
                    }
                    // The cleaner has passed the offset since the replica decided. The next handshake leads to a restart.
                    Err(TruncateError::Compacted { .. }) => {}
                    Err(error) => env.oracle.violated("I12", || format!("{id}: {host}: {error}")),
                }
                env.oracle.check_producers(id, host, &part.log);
            }
            Cut::Restart { at } => {
                let removed: Vec<_> =
                    part.log.disk.batches().filter(|batch| batch.end() > at).copied().collect();
                env.oracle.cut(id, who, &removed, known);
                if part.log.is_compacted() && at < part.log.high_watermark() {
                    env.oracle.check_restart(id, self.node(), part.replica.epoch());
                }
                part.log.restart_at(at, wall);
            }
            Cut::Adopt(Adoption::Extend(cleaned)) => {
                env.stats.compaction.extensions += 1;
                part.log.change_compaction(|state| state.marks.extend(cleaned));
                env.oracle.check_positions(id, host, &part.log);
            }
            Cut::Adopt(Adoption::Restart { at, marks }) => {
                env.stats.compaction.restarts += 1;
                env.oracle.check_restart(id, self.node(), part.replica.epoch());
                part.log.restart_at(at, wall);
                return self.order_cut(env, id, part, Cut::StoreMarks(marks));
            }
            Cut::StoreMarks(marks) => part.log.change_compaction(|state| state.marks = marks),
        }
        part.replica.handle_cut(part.log.view(), self.moment(env));
    }

    /// Whether an unclean election allows to lose what is committed.
    fn is_marked(&self, id: TopicIdPartition) -> bool {
        self.image.partition_by_id(id).is_some_and(|state| state.unclean_epoch.is_some())
    }
}
