//! What a broker reports of its disk and of the other brokers (R21).

use std::collections::BTreeMap;

use thalweg_metadata_core::{Flush, HealthReport, health_patience_ms};
use thalweg_types::NodeId;

use super::Broker;
use crate::env::Env;
use crate::network::{MS, Time};
use crate::quorum::SESSION_MS;

#[derive(Debug, Default)]
pub(super) struct Observations {
    flush_began_at: Option<Time>,
    last_flush: Option<Flush>,
    /// Pings are not simulated. One would be answered whenever the link works both ways.
    linked_at: BTreeMap<NodeId, Time>,
}

impl Observations {
    pub(super) fn flush_begins(&mut self, now: Time) {
        self.flush_began_at = Some(now);
    }

    pub(super) fn flush_ends(&mut self, now: Time) {
        let began_at = self.flush_began_at.take();
        self.last_flush = began_at.map(|at| Flush { ms: (now - at) / MS, bytes: 0 });
    }
}

impl Broker {
    pub(super) fn health_report(&mut self, env: &Env) -> Option<HealthReport> {
        if !self.faults.reports_health {
            return None;
        }
        let mut report = HealthReport {
            disk_full: self.faults.disk_full,
            disk_wait_ms: self.observations.flush_began_at.map_or(0, |at| (env.now - at) / MS),
            flush: self.observations.last_flush,
            ..HealthReport::default()
        };
        for node in self.image.live_brokers() {
            let is_cut = self.host_of(node.id).is_some_and(|other| {
                env.network.is_cut(self.host, other) || env.network.is_cut(other, self.host)
            });
            let linked_at = self.observations.linked_at.entry(node.id).or_insert(env.now);
            if !is_cut {
                *linked_at = env.now;
            } else if env.now - *linked_at >= health_patience_ms(SESSION_MS) * MS {
                report.unreachable.insert(node.id);
            }
        }
        Some(report)
    }
}
