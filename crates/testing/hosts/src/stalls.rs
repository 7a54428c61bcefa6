//! How long the controllers' flushes take, and disks that are slow for a while.

use std::sync::Arc;
use std::time::Duration;

use thalweg_env::{Random as _, SeededRandom};
use thalweg_raft::SimulatedDisk;

use crate::controllers::{CONTROLLERS, name};
use crate::disk::{FlushDelays, patience};
use crate::trace::Trace;

/// By then the quorum has formed.
const BEGIN: Duration = Duration::from_secs(3);

/// The disk under a controller's log.
#[derive(Debug)]
pub(crate) struct ControllerDisk {
    pub(crate) host: String,
    pub(crate) delays: FlushDelays,
}

/// Slows one controller's disk after another, beside the other faults. The other two then commit what it has not flushed.
pub(crate) struct Stalls {
    random: SeededRandom,
    delays: FlushDelays,
    next: Duration,
}

impl SimulatedDisk for ControllerDisk {
    fn flush_time(&self) -> Duration {
        patience().max(self.delays.lock().get(&self.host).copied().unwrap_or_default())
    }
}

impl Stalls {
    pub(crate) fn new(seed: u64, delays: &FlushDelays) -> Self {
        let random = SeededRandom::new(seed.rotate_left(32));
        Self { random, delays: Arc::clone(delays), next: BEGIN }
    }

    /// Returns the controller whose stall has just ended, if one has.
    pub(crate) fn act(&mut self, now: Duration, trace: &Trace) -> Option<String> {
        if now < self.next {
            return None;
        }
        // Rests between the stalls let the quorum get enough done to take snapshots.
        if let Some((host, _)) = self.delays.lock().pop_first() {
            self.next = now + Duration::from_millis(2_000 + self.random.below(6_000));
            trace.note_at(now, format_args!("all flushes are quick"));
            return Some(host);
        }
        self.next = now + Duration::from_millis(2_000 + self.random.below(3_000));
        let host = name(1 + self.random.below(CONTROLLERS));
        let delay = Duration::from_millis(self.random.below(3_000));
        trace.note_at(now, format_args!("each flush of {host} takes {delay:?}"));
        *self.delays.lock() = [(host, delay)].into();
        None
    }

    pub(crate) fn heal(&self) {
        self.delays.lock().clear();
    }
}
