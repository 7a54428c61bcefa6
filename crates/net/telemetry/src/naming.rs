//! Gives a metric its name and its help text in one call.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::{Metric, Registry};

/// Registers a handle, and returns it. A unit is the last word of the name.
pub trait Handles {
    fn add_as<M: Metric + Clone>(&mut self, name: &str, help: &str, handle: M) -> M;

    fn add_collector<C: Collector + Clone + Default>(&mut self) -> C;

    fn add<M: Metric + Clone + Default>(&mut self, name: &str, help: &str) -> M {
        self.add_as(name, help, M::default())
    }
}

impl Handles for Registry {
    fn add_as<M: Metric + Clone>(&mut self, name: &str, help: &str, handle: M) -> M {
        self.register(name, help, handle.clone());
        handle
    }

    fn add_collector<C: Collector + Clone + Default>(&mut self) -> C {
        let collector = C::default();
        self.register_collector(Box::new(collector.clone()));
        collector
    }
}

/// Writes a value without labels during a scrape.
pub trait Scrape {
    fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result;

    fn counter(&mut self, name: &str, help: &str, value: impl EncodeCounterValue) -> fmt::Result;
}

impl Scrape for DescriptorEncoder<'_> {
    fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
    }

    fn counter(&mut self, name: &str, help: &str, value: impl EncodeCounterValue) -> fmt::Result {
        self.encode_descriptor(name, help, None, MetricType::Counter)?
            .encode_counter::<NoLabelSet, _, u64>(&value, None)
    }
}
