//! Scripts: replicas of a compacted log that fall behind, copy it again, or are elected without all of it.
//!
//! Each script ends by waiting for all replicas to be in sync while producers and cleaners still run, so an endless copy fails it.

use thalweg_log_core::compaction::Marks;

use super::{Step, at, when};
use crate::message::{Admin, Host};
use crate::sim::Sim;

pub(super) fn away_past_horizon() -> Vec<Step> {
    vec![
        at(8_000, |sim| sim.kill_for_long(sim.actors().follower)),
        at(26_000, Sim::power_on_all),
        when(
            26_000,
            |sim| sim.in_sync() == 3 && sim.env.stats.compaction.restarts > 0,
            |sim| sim.stop(sim.actors().leader),
        ),
        all_in_sync(36_000),
    ]
}

pub(super) fn unclean_below_clean_end() -> Vec<Step> {
    let mut steps = vec![
        at(8_000, |sim| sim.kill_for_long(sim.actors().follower)),
        when(
            16_000,
            |sim| {
                let away = sim.first().and_then(|id| sim.disk_log(sim.actors().follower, id));
                let cleaned = marks(sim, sim.actors().leader).cleaned;
                away.is_some_and(|log| log.end() < cleaned.end_offset)
            },
            leave_follower_alone,
        ),
    ];
    steps.extend(elect_follower());
    steps.push(all_in_sync(30_000));
    steps
}

pub(super) fn unfinished_copy_elected() -> Vec<Step> {
    let mut steps = vec![
        at(8_000, |sim| sim.kill_for_long(sim.actors().follower)),
        at(26_000, Sim::power_on_all),
        when(26_000, is_copying, leave_follower_alone),
    ];
    steps.extend(elect_follower());
    steps.push(when(26_000, |sim| sim.env.stats.compaction.rebases > 0, |_| {}));
    steps.push(all_in_sync(38_000));
    steps
}

/// The second leader has erased nothing. It sends values whose tombstones the first leader lacks when it leads again.
pub(super) fn copy_through_failovers() -> Vec<Step> {
    vec![
        when(
            3_000,
            |sim| sim.cast.is_some(),
            |sim| {
                sim.pause_cleaner(sim.actors().other, true);
                sim.kill_for_long(sim.actors().follower);
            },
        ),
        when(
            20_000,
            |sim| marks(sim, sim.actors().leader).erased_to.0 > 500,
            |sim| {
                sim.pause_cleaner(sim.actors().leader, true);
                sim.power_on_all();
            },
        ),
        when(20_000, is_copying, |sim| sim.kill_for_long(sim.actors().leader)),
        when(20_000, |sim| sim.leads(sim.actors().other), Sim::power_on_all),
        when(
            20_000,
            |sim| {
                let follower = sim.actors().follower;
                sim.epoch_at(follower) == sim.epoch_at(sim.actors().other)
                    && sim.is_following(follower)
                    && sim.end_of(follower).0 > 300
            },
            |sim| sim.cut_link(sim.actors().other, sim.actors().follower),
        ),
        when(
            20_000,
            |sim| sim.is_in_sync(sim.actors().leader),
            |sim| sim.administer(Admin::Preferred),
        ),
        when(20_000, |sim| sim.leads(sim.actors().leader), Sim::heal_network),
        when(
            20_000,
            |sim| !is_copying(sim) && sim.end_of(sim.actors().follower).0 > 500,
            |sim| {
                sim.pause_cleaner(sim.actors().leader, false);
            },
        ),
        all_in_sync(38_000),
    ]
}

fn marks(sim: &Sim, host: Host) -> Marks {
    sim.part(host).map_or(Marks::NONE, |part| part.log.marks())
}

/// Whether the follower has the first batches of a copy.
fn is_copying(sim: &Sim) -> bool {
    let part = sim.part(sim.actors().follower);
    part.is_some_and(|part| part.log.is_unfinished() && part.log.end().0 > 0)
}

pub(super) fn leave_follower_alone(sim: &mut Sim) {
    sim.nemesis.overdo();
    sim.kill_for_long(sim.actors().leader);
    sim.kill_for_long(sim.actors().other);
    sim.power_on(sim.actors().follower);
}

/// The others return once it leads.
fn elect_follower() -> [Step; 2] {
    let is_due = |sim: &Sim| sim.leader_now().is_none() && sim.is_live(sim.actors().follower);
    [
        when(0, is_due, Sim::command_unclean_election),
        when(0, |sim| sim.leads(sim.actors().follower), Sim::power_on_all),
    ]
}

fn all_in_sync(ms: u64) -> Step {
    when(ms, |sim| sim.in_sync() == 3, |_| {})
}
