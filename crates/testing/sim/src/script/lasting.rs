//! Scripts: a fault of the leader that lasts. The cluster must get on while it does (V10).

use super::{Step, at};
use crate::sim::Sim;

pub(super) fn full_disk() -> Vec<Step> {
    lasting(|sim| {
        let host = sim.actors().leader;
        sim.env.fault(|| format!("broker {host} has a full disk"));
        sim.brokers[host].faults.disk_full = true;
    })
}

pub(super) fn hung_disk() -> Vec<Step> {
    lasting(|sim| {
        let host = sim.actors().leader;
        sim.env.fault(|| format!("the disk of broker {host} hangs"));
        sim.brokers[host].faults.hung_disk = true;
    })
}

pub(super) fn slow_disk() -> Vec<Step> {
    lasting(|sim| sim.slow_disk(sim.actors().leader))
}

pub(super) fn cut_from_followers() -> Vec<Step> {
    lasting(|sim| {
        let actors = sim.actors();
        sim.cut_link(actors.follower, actors.leader);
        sim.cut_link(actors.other, actors.leader);
    })
}

pub(super) fn all_disks_slow() -> Vec<Step> {
    vec![
        at(8_000, |sim| (0..sim.brokers.len()).for_each(|host| sim.slow_disk(host))),
        at(60_000, |sim| {
            let (leader, now) = (sim.actors().leader, sim.leader_now());
            if now != Some(leader) {
                let what =
                    || format!("broker {leader} was as slow as the others, but {now:?} leads");
                sim.env.oracle.violated("V10", what);
            }
        }),
    ]
}

fn lasting(fault: fn(&mut Sim)) -> Vec<Step> {
    vec![at(8_000, fault), at(30_000, expect_relieved), at(45_000, expect_relieved)]
}

/// Another broker has committed records, without the sick one.
fn expect_relieved(sim: &mut Sim) {
    let sick = sim.actors().leader;
    let successor = sim.leader_now().filter(|host| *host != sick);
    let leader = successor.and_then(|host| sim.part(host)?.replica.as_leader());
    let gets_on = leader.is_some_and(|it| it.high_watermark() > it.epoch_start_offset());
    if !gets_on || sim.is_in_sync(sick) {
        let state = sim.state().cloned();
        sim.env.oracle.violated("V10", || format!("broker {sick} still holds up {state:?}"));
    }
}
