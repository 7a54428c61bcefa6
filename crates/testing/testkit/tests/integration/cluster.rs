//! Clusters of real processes on loopback: how they come up, what they live through, what they refuse.

mod acks;
mod clocks;
mod coordinators;
mod decommission;
mod defaults;
mod degraded;
mod doctor;
mod documents;
mod edge;
mod every_node;
mod failover;
mod load;
mod logs;
mod moving;
mod nearest;
mod quorum;
mod repairs;
mod restless;
mod scaling;
mod shared_disk;
mod slow_controllers;
mod stand_ins;
mod start;
mod streams_groups;
mod supervised;
mod verdicts;
mod zones;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// One test at a time: each has many processes, which would only be slow together.
fn alone() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}
