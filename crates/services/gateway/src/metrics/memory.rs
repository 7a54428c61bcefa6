//! The use of the budgets for responses and calls.

use std::fmt;
use std::sync::{Arc, OnceLock};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_rpc::unsent::Budget;
use thalweg_telemetry::Scrape as _;

use crate::budgets::Budgets;

/// Empty until the gateway runs.
#[derive(Debug, Clone, Default)]
pub(crate) struct MemoryMetrics(Arc<OnceLock<[Budget; 3]>>);

impl MemoryMetrics {
    pub(crate) fn show(&self, budgets: &Budgets) {
        self.0.get_or_init(|| {
            [&budgets.unsent, &budgets.read_ahead, &budgets.calls].map(Budget::clone)
        });
    }
}

impl Collector for MemoryMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(budgets) = self.0.get() else { return Ok(()) };
        let [unsent, read_ahead, calls] = budgets.each_ref().map(Budget::figures);
        let gauges = [
            ("unsent_bytes", "gRPC and HTTP responses that wait for clients", unsent.bytes),
            ("unsent_bytes_max", "The budget for unsent responses", unsent.bytes_max),
            ("read_ahead_bytes", "Fetched records that wait for their reader", read_ahead.bytes),
            ("calls_waiting_for_memory", "Calls that wait for that budget", unsent.waiting_count),
            ("calls_bytes", "What calls hold for themselves and their partitions", calls.bytes),
            ("calls_bytes_max", "The budget for calls and their partitions", calls.bytes_max),
        ];
        for (name, help, count) in gauges {
            encoder.gauge(name, help, count)?;
        }
        let help =
            "Calls that were ended because they read nothing, and others needed their memory";
        encoder.counter("stalled_calls_ended", help, unsent.ended_count)
    }
}
