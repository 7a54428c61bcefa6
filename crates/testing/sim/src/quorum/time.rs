//! The controllers' clocks. Raft heartbeats are not simulated, so those that are up compare them at each heartbeat of a node.

use thalweg_metadata_core::{ClockOwner, JumpGrace};
use thalweg_types::{ClusterTime, Moment};

use super::{CONTROLLERS, Quorum, Work};
use crate::clocks::wall;
use crate::env::Env;
use crate::message::Ask;
use crate::network::MS;

/// No grace period hides a wrong time from the run.
const GRACE: JumpGrace = JumpGrace { ms: 0, is_disk_filling: false };

impl Quorum {
    /// The cluster's time, if the controller's next work is a heartbeat.
    pub(super) fn agree(&mut self, env: &Env, at: usize) -> Option<ClusterTime> {
        let next = self.controllers[at].active.as_ref()?.waiting.front()?;
        let Work::Asked { ask: Ask::Heartbeat { node, clock, .. }, .. } = next else { return None };
        let now = Moment(env.now / MS);
        let shown = |id| wall(env.now, self.skew.filter(|it| it.0 == id).map_or(0, |it| it.1));
        let up = || (0..CONTROLLERS).filter(|id| self.controllers[*id].is_up);
        self.clocks[at].note(ClockOwner::Node(*node), *clock, now);
        up().for_each(|id| self.clocks[at].note(ClockOwner::Controller(id as u64), shown(id), now));
        let voters: [u64; CONTROLLERS] = std::array::from_fn(|id| id as u64);
        let time = self.clocks[at].agree(&voters, shown(at), GRACE, now)?;
        up().for_each(|id| self.clocks[id].follow(time, now));
        Some(time)
    }
}
