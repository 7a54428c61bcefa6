//! Balancing by itself: the active controller looks at the cluster from time to time and takes the step that the rules allow.
//!
//! What is done and when it is not is decided in `thalweg_metadata_core` on the image that holds everything decided before, like any call.

use std::sync::Arc;
use std::time::Duration;

use thalweg_env::Random;
use thalweg_metadata_core::{BalanceLimits, Balanced, Policy};
use tokio::sync::watch;

use crate::task::Calls;

/// What the active controller balances without being asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Balancing {
    /// Between two looks.
    pub interval: Duration,
    pub limits: BalanceLimits,
}

/// Until `stop` says so or the controller's task is gone.
pub(crate) async fn run(
    balancing: Balancing,
    calls: Calls,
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
        let decide = move |image: &_| Ok(decide(image, &balancing.limits, seed, &policy));
        // Another controller may be active, or none; this one looks again later.
        let Ok((_, now)) = calls.decide(decide).await else { continue };
        say(&last, &now);
        last = now;
    }
}

fn decide(
    image: &thalweg_metadata_core::Image,
    limits: &BalanceLimits,
    seed: u64,
    policy: &Policy,
) -> thalweg_metadata_core::Decision<Balanced> {
    image.decide_balance(limits, seed, policy)
}

/// What was done always, why nothing is done once.
fn say(last: &Balanced, now: &Balanced) {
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
