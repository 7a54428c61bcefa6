//! Exports the bytes between nodes by rack. They are read at each scrape.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Unit;
use thalweg_rpc::nodes::NodeTls;
use thalweg_rpc::{Dialer, RackTraffic, Traffic};
use thalweg_telemetry::Registry;

#[derive(Debug)]
struct RackMetrics {
    /// Empty if this node has none.
    rack: String,
    traffic: Traffic,
}

/// The dialer of a node in `rack`, whose traffic appears in `registry`.
pub(super) fn dialer(tls: Option<NodeTls>, rack: &str, registry: &Registry) -> Dialer {
    let traffic = Traffic::new(rack);
    let metrics = RackMetrics { rack: rack.to_owned(), traffic: traffic.clone() };
    registry.register(|registry| registry.register_collector(Box::new(metrics)));
    Dialer::new(tls).with_traffic(traffic)
}

impl Collector for RackMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let help = "Bytes in both directions on the connections that this node opened to brokers";
        let mut family =
            encoder.encode_descriptor("rack", help, Some(&Unit::Bytes), MetricType::Counter)?;
        for total in self.traffic.totals() {
            let RackTraffic { peer_rack, purpose, sent_bytes, received_bytes } = total;
            let (own, peer) = (self.rack.as_str(), peer_rack.as_str());
            // A query cannot compare two labels.
            let crosses = match (own, peer) {
                ("", _) | (_, "") => "unknown",
                _ if own == peer => "false",
                _ => "true",
            };
            let directions: &[_] = if own == peer {
                &[(own, own, sent_bytes + received_bytes)]
            } else {
                &[(own, peer, sent_bytes), (peer, own, received_bytes)]
            };
            for &(from, to, bytes) in directions {
                let labels = [
                    ("purpose", purpose.name()),
                    ("from_rack", from),
                    ("to_rack", to),
                    ("cross_rack", crosses),
                ];
                ConstCounter::new(bytes).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
