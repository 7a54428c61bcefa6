//! Automatic balancing: the active controller periodically takes the next balancing step.
//!
//! `thalweg_metadata_core` chooses the step. Like any other decision, it is made on the image with all earlier decisions applied.

use std::sync::Arc;
use std::time::Duration;

use thalweg_env::Random;
use thalweg_metadata_core::{BalanceLimits, Balanced, Image, Policy};
use tokio::sync::watch;

use crate::brokers::Brokers;
use crate::drain;
use crate::task::DecisionQueue;

/// Settings of automatic balancing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Balancing {
    /// Time between two balancing steps.
    pub interval: Duration,
    pub limits: BalanceLimits,
}

/// Runs until `stop` is set.
pub(crate) async fn run(
    balancing: Balancing,
    calls: DecisionQueue,
    brokers: Brokers,
    random: Arc<dyn Random>,
    policy: Arc<Policy>,
    mut stop: watch::Receiver<bool>,
) {
    let mut last = Balanced::Even;
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            () = tokio::time::sleep(balancing.interval) => {}
        }
        let (seed, policy) = (random.next_u64(), Arc::clone(&policy));
        let decide =
            move |image: &Image| Ok(image.decide_balance(&balancing.limits, seed, &policy));
        // This controller may not be the active one. Try again after the next interval.
        let Ok((_, now)) = drain::decide(&calls, &brokers, decide).await else { continue };
        log_step(&last, &now);
        last = now;
    }
}

/// Logs every step taken, but a pause or a balanced cluster only when that state begins.
fn log_step(last: &Balanced, now: &Balanced) {
    match now {
        Balanced::Elected(count) => {
            tracing::info!(count, "partition leadership moved back to preferred leaders");
        }
        Balanced::Begun(count) => {
            tracing::info!(count, "reassignments started to balance replicas across brokers");
        }
        Balanced::Paused(pause) if last != now => {
            tracing::info!(%pause, "automatic balancing paused");
        }
        Balanced::Even if last != now => tracing::info!("brokers are balanced"),
        Balanced::Paused(_) | Balanced::Even | Balanced::Waiting => {}
    }
}
