//! The clock that all services of a process share, with its metrics and its checks (W2).

use std::sync::Arc;

use thalweg_env::{ClusterClock, SystemClock};
use thalweg_metadata_core::{Image, NodeRole};
use thalweg_metadata_feed::Feed;
use thalweg_settings::Service;
use thalweg_telemetry::{Readiness, Registry};
use thalweg_types::ClusterTime;

use super::machine::Machine;

pub(super) fn start(
    service: Service,
    registry: &Registry,
    readiness: &Readiness,
) -> Arc<ClusterClock> {
    let new = if service == Service::Standalone { ClusterClock::alone } else { ClusterClock::new };
    let clock = Arc::new(new(Arc::new(SystemClock::new())));
    if service == Service::Edge {
        return clock;
    }
    let asked = Arc::clone(&clock);
    registry.register_asked(move || {
        let jump_ms = asked.cluster_time().map_or(0, ClusterTime::jump_ms);
        [
            (
                "clock_ahead_seconds",
                "How far this machine's clock is ahead of the cluster's time",
                asked.ahead_ms() / 1_000,
            ),
            (
                "clock_jump_seconds",
                "How far all clocks have jumped, while deletions by age ignore that",
                jump_ms / 1_000,
            ),
        ]
    });
    if service != Service::Standalone {
        let asked = Arc::clone(&clock);
        // As a condition on the cluster, because the node still serves what no other can, by the cluster's time.
        readiness.check_cluster("clock", move || check(&asked));
    }
    clock
}

/// Takes a gateway whose clock is wrong out of a load balancer, unless there is no healthy one.
pub(super) fn check_gateway(machine: &Machine, feed: &Feed) {
    let (clock, feed) = (Arc::clone(&machine.clock), feed.clone());
    let has_successor = |image: &Image| {
        let gateways = || image.nodes().filter(|it| it.role == NodeRole::Gateway && it.is_live());
        gateways().any(|it| it.degraded.is_some()) && gateways().any(|it| it.degraded.is_none())
    };
    machine.readiness.check("health", move || {
        let gives_way = clock.is_wrong() && feed.with_image(has_successor);
        if gives_way { Err("degraded: clock wrong".to_owned()) } else { Ok(()) }
    });
}

fn check(clock: &ClusterClock) -> Result<(), String> {
    if !clock.is_wrong() {
        return Ok(());
    }
    let ahead_ms = clock.ahead_ms();
    let (seconds, direction) =
        (ahead_ms.unsigned_abs() / 1_000, if ahead_ms > 0 { "ahead of" } else { "behind" });
    Err(format!("{seconds} s {direction} the cluster's time; check this machine's time service"))
}
