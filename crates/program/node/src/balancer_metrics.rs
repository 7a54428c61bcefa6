//! Exports what the controller's balancer is doing. The figures are read at each scrape.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use prometheus_client::metrics::counter::ConstCounter;
use thalweg_controller::{BalancerFigures, BalancerWatch};
use thalweg_metadata_core::{ObstacleKind, Reason};
use thalweg_telemetry::{Registry, Scrape as _};

#[derive(Debug)]
struct BalancerMetrics(BalancerWatch);

pub(super) fn register(balancer: BalancerWatch, registry: &Registry) {
    registry.register(|registry| registry.register_collector(Box::new(BalancerMetrics(balancer))));
}

impl Collector for BalancerMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let BalancerFigures { present, started, cancelled } = self.0.now();
        encoder.gauge("balancer_moves", "Reassignments in progress", present.moves)?;
        let help = "Planned moves that wait for their turn";
        encoder.gauge("balancer_moves_waiting", help, present.waiting_moves)?;
        let help = "Moves that have not advanced for a minute";
        encoder.gauge("balancer_moves_stuck", help, present.stuck_moves)?;
        let help = "Bytes that the moves have yet to copy";
        encoder.gauge("balancer_left_bytes", help, present.bytes_left)?;
        let help = "1 while something keeps replicas from moving as they should";
        let mut family = encoder.encode_descriptor("balancer_obstacles", help, None, Gauge)?;
        for kind in ObstacleKind::ALL {
            let is_there = i64::from(present.obstacles.contains(&kind));
            family.encode_family(&[("kind", kind.name())])?.encode_gauge(&is_there)?;
        }
        let help = "Moves that the balancer has started";
        let mut family =
            encoder.encode_descriptor("balancer_moves_started", help, None, Counter)?;
        for reason in Reason::PLANNED {
            let count = ConstCounter::new(started.get(&reason).copied().unwrap_or(0));
            count.encode(family.encode_family(&[("reason", reason.name())])?)?;
        }
        let help = "Moves that the balancer has cancelled";
        encoder.counter("balancer_moves_cancelled", help, cancelled)
    }
}
