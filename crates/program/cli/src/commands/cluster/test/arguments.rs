//! The flags and the help of `thalweg cluster test`.

use std::net::SocketAddr;
use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::arguments::values::Span;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg cluster test
  thalweg cluster test --for 5m
  thalweg cluster test --output junit > cluster.xml

It writes by gRPC and reads by the Kafka protocol, and the reverse, with each
broker as the leader. It also runs a group, a committed and an aborted
transaction, a queue and a schema. It uses only names of its own, which begin
with thalweg-test-, and removes them. It exits with 1 if a check fails.

With --for, it then keeps writing and reading while you stop or add nodes. At
the end, or after Ctrl-C, it counts lost, doubled and reordered records.")]
pub(crate) struct Test {
    /// After the checks, keep a checked load going for this long. Units: s, m, h, d.
    #[arg(long = "for", value_name = "TIME")]
    pub(super) duration: Option<Span>,
    /// Records a second that the load writes.
    #[arg(long, value_name = "COUNT", default_value_t = 500, requires = "duration")]
    pub(super) rate: u32,
    // Its id is not `kafka`, which would switch the current profile off.
    /// Where the Kafka client begins. TLS and the login are those of --bootstrap [default: an
    /// address that the gateways advertise, if possible at the host of --bootstrap].
    #[arg(long = "kafka", value_name = "HOST:PORT,...", value_parser = addresses)]
    #[arg(overrides_with = "kafka_addresses")]
    pub(super) kafka_addresses: Option<String>,
    /// Edges that must be ready, each by its own HTTP listener (operations.address).
    #[arg(long, env = "THALWEG_TEST_EDGES", value_name = "HOST:PORT,...", value_parser = addresses)]
    pub(super) edges: Option<String>,
    /// For a test in a container: where its machine publishes the gateways' main Kafka listener.
    /// The address that they advertise must lead there.
    #[arg(long, env = "THALWEG_TEST_PUBLISHED", value_name = "IP:PORT", value_parser = published)]
    pub(super) published: Option<SocketAddr>,
    /// SASL mechanism of the Kafka client for --user: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512
    /// [default: SCRAM-SHA-512].
    #[arg(long = "sasl-mechanism", value_name = "NAME")]
    pub(super) mechanism: Option<String>,
    /// How long one step of a check, or one write of the load, may take. Units: s, m.
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = step_time)]
    pub(super) timeout: Duration,
    /// Output format.
    #[arg(long = "output", value_enum, default_value_t = Format::Table, value_name = "FORMAT")]
    pub(super) format: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    Table,
    Json,
    Junit,
}

fn addresses(text: &str) -> Result<String, &'static str> {
    let is_address = |address: &&str| {
        let (host, port) = address.rsplit_once(':').unwrap_or_default();
        let is_host = |it: char| it.is_ascii_alphanumeric() || ".-_:[]".contains(it);
        !host.is_empty() && host.chars().all(is_host) && port.parse().is_ok_and(|it: u16| it > 0)
    };
    let addresses: Vec<_> = text.split(',').map(str::trim).collect();
    if addresses.iter().all(is_address) {
        Ok(addresses.join(","))
    } else {
        Err("expected HOST:PORT, such as localhost:9092")
    }
}

/// Compose also takes an IPv6 address without brackets.
fn published(text: &str) -> Result<SocketAddr, &'static str> {
    let (ip, port) = text.rsplit_once(':').unwrap_or_default();
    let parts = ip.trim_matches(['[', ']']).parse().ok().zip(port.parse().ok());
    parts
        .map(|(ip, port)| SocketAddr::new(ip, port))
        .ok_or("expected IP:PORT, such as 0.0.0.0:9092")
}

fn step_time(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_secs(1)..=Duration::from_secs(600);
    let time = text.parse::<Span>().ok().map(|span| span.0);
    time.filter(|time| allowed.contains(time)).ok_or("expected a duration from 1s to 10m")
}
