//! Exports the Kafka listener's plain counters as metrics. They are read at each scrape.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use thalweg_kafka::listener::Counters;
use thalweg_telemetry::Scrape as _;

/// Names what a listener has counted.
#[derive(Debug)]
pub(super) struct KafkaMetrics(pub(super) Arc<Counters>);

impl Collector for KafkaMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let counted = self.0.snapshot();
        encoder.gauge(
            "kafka_connections_open",
            "Kafka connections open",
            counted.connections_open,
        )?;
        let mut count = |name, help, value| encoder.counter(&format!("kafka_{name}"), help, value);
        count("connections_opened", "Kafka connections accepted", counted.connections_opened)?;
        let help = "Kafka connections closed because a connection limit was reached";
        count("connections_refused", help, counted.connections_refused)?;
        let help = "Kafka connections closed for making no progress";
        count("connections_idle", help, counted.connections_idle)?;
        count("accept_errors", "Failures to accept a Kafka connection", counted.accept_errors)?;
        let help = "Kafka requests that could not be decoded";
        count("requests_malformed", help, counted.requests_malformed)?;
        let help = "Kafka requests with an unsupported API or version";
        count("requests_unsupported", help, counted.requests_unsupported)?;
        let help = "Kafka responses that could not be encoded";
        count("responses_failed", help, counted.responses_failed)?;
        count("received_bytes", "Bytes received from Kafka clients", counted.bytes_in)?;
        count("sent_bytes", "Bytes sent to Kafka clients", counted.bytes_out)?;
        let help = "Kafka requests, by API";
        let mut family =
            encoder.encode_descriptor("kafka_requests", help, None, MetricType::Counter)?;
        for (call, count) in counted.requests {
            let labels = [("call", format!("{call:?}"))];
            ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
