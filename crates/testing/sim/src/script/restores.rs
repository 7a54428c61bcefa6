//! Scripts: whole disks that go back in time.

use super::{Step, at, when};
use crate::message::Admin;
use crate::sim::Sim;

/// The leader is the last one in sync when its copy goes back, and the first to start.
pub(super) fn restored_broker() -> Vec<Step> {
    vec![
        at(8_000, |sim| {
            let leader = sim.actors().leader;
            sim.kill_for_long(leader);
            sim.brokers[leader].back_up();
            sim.power_on(leader);
        }),
        when(14_000, |sim| sim.in_sync() == 3, |_| {}),
        at(18_000, |sim| sim.kill_for_long(sim.actors().follower)),
        at(18_000, |sim| sim.kill_for_long(sim.actors().other)),
        when(
            19_000,
            |sim| sim.in_sync() <= 1,
            |sim| {
                let leader = sim.actors().leader;
                sim.nemesis.damage(leader);
                sim.brokers[leader].restore(&mut sim.env);
                sim.power_on(leader);
            },
        ),
        at(28_000, Sim::power_on_all),
    ]
}

/// Leaders change after the copy. The first recovery loses its controller, and is repeated.
pub(super) fn restored_controllers() -> Vec<Step> {
    vec![
        at(6_000, |sim| sim.quorum.back_up()),
        at(8_000, |sim| sim.kill_for_long(sim.actors().leader)),
        at(11_000, Sim::power_on_all),
        at(14_000, |sim| sim.kill_for_long(sim.leader_now().unwrap_or(0))),
        at(17_000, Sim::power_on_all),
        at(22_000, |sim| {
            sim.power_off_all();
            sim.quorum.restore(&mut sim.env);
        }),
        at(24_000, Sim::power_on_all),
        at(28_000, recover),
        at(28_003, Sim::kill_active_controller),
        at(31_000, Sim::start_controllers),
        at(33_000, recover),
        at(36_000, |_| {}),
    ]
}

fn recover(sim: &mut Sim) {
    let stocks = sim.brokers.iter().filter_map(|broker| broker.stock()).collect();
    sim.administer(Admin::Recover(stocks));
}
