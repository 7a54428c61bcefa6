//! What the balancer is doing, for the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_metadata_core::{Balanced, Balancer, Image, ObstacleKind, Reason};
use thalweg_types::Moment;

/// Reads the figures without keeping the controller alive.
#[derive(Debug, Clone, Default)]
pub struct BalancerWatch(Arc<Mutex<BalancerFigures>>);

#[derive(Debug, Clone, Default)]
pub struct BalancerFigures {
    /// As of the latest step. It is empty unless this controller is the active one.
    pub present: BalancerState,
    /// The moves that this process has started, by reason, and those that it has cancelled.
    pub started: BTreeMap<Reason, u64>,
    pub cancelled: u64,
}

#[derive(Debug, Clone, Default)]
pub struct BalancerState {
    pub moves: usize,
    pub waiting_moves: usize,
    pub stuck_moves: usize,
    pub bytes_left: u64,
    pub obstacles: Vec<ObstacleKind>,
}

impl BalancerWatch {
    pub fn now(&self) -> BalancerFigures {
        self.0.lock().clone()
    }

    pub(super) fn set(&self, state: BalancerState) {
        self.0.lock().present = state;
    }

    pub(super) fn count(&self, done: &Balanced) {
        let mut figures = self.0.lock();
        done.started.iter().for_each(|(_, it)| *figures.started.entry(*it).or_default() += 1);
        figures.cancelled += done.cancelled.len() as u64;
    }
}

impl BalancerState {
    pub(super) fn of(core: &mut Balancer, image: &Image, now: Moment) -> Self {
        let progress = core.progress(image, now);
        Self {
            moves: progress.moves.len(),
            waiting_moves: progress.waiting_count,
            stuck_moves: core.usage().stuck.len(),
            bytes_left: progress.bytes_left,
            obstacles: core.obstacles().iter().map(|it| it.kind).collect(),
        }
    }
}
