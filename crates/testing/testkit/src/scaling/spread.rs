//! How bytes and traffic are spread over the brokers, by their own sizes and counters.

use std::net::SocketAddr;
use std::time::{Duration, Instant};
use std::{fmt, thread};

use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::admin::v1::{
    BrokerStorage, DescribeBalanceRequest, DescribeClusterRequest, DescribeStorageRequest,
};

use super::traffic::PACE;
use crate::load::{block_on, channel};

/// How far a broker may be from the mean.
const DEVIATION_MAX: f64 = 0.2;

/// On saturated links, copies get little room while their partitions keep growing.
const PATIENCE: Duration = Duration::from_mins(20);
const LOOK_PAUSE: Duration = Duration::from_millis(500);

/// Each list has a figure for each broker.
#[derive(Debug)]
pub struct Spread {
    bytes: Vec<f64>,
    /// Bytes a second by which its replicas grow, as leader or follower.
    written: Vec<f64>,
    /// Bytes a second that consumers get from it.
    read: Vec<f64>,
}

impl Spread {
    /// Waits until exactly this many brokers are registered, all hold replicas, and nothing moves.
    ///
    /// # Panics
    /// When that does not happen.
    pub fn wait_at_rest(grpc: SocketAddr, broker_count: usize) {
        let begun = Instant::now();
        while let Err(why) = block_on(check_rest(grpc, broker_count)) {
            assert!(begun.elapsed() < PATIENCE, "{broker_count} brokers are not at rest: {why}");
            thread::sleep(LOOK_PAUSE);
        }
    }

    /// Waits until the brokers are at rest, with their bytes, writes and reads within 20 % of the mean.
    ///
    /// # Panics
    /// When they stay uneven.
    pub fn wait_even(grpc: SocketAddr, broker_count: usize) -> Self {
        // The balancer may pause between a repair and the evening, and a stall of the machine spoils a measurement.
        let mut uneven = String::new();
        for rounds in [2, 4, 8, 16] {
            Self::wait_at_rest(grpc, broker_count);
            let spread = Self::measure(grpc, rounds * PACE);
            if spread.is_even() && block_on(check_rest(grpc, broker_count)).is_ok() {
                return spread;
            }
            uneven = spread.to_string();
        }
        panic!("{broker_count} brokers stay uneven: {uneven}");
    }

    fn measure(grpc: SocketAddr, time: Duration) -> Self {
        let begun = Instant::now();
        let before = storage(grpc);
        thread::sleep(time.saturating_sub(begun.elapsed()));
        let after = storage(grpc);
        let size = |it: &BrokerStorage| it.replicas.iter().map(|it| it.size_bytes as f64).sum();
        let read = |it: &BrokerStorage| it.topics.iter().map(|it| it.bytes_out as f64).sum();
        let rates = |count: fn(&BrokerStorage) -> f64| {
            let pairs = before.iter().zip(&after);
            pairs.map(|(old, new)| (count(new) - count(old)) / time.as_secs_f64()).collect()
        };
        Self { bytes: after.iter().map(size).collect(), written: rates(size), read: rates(read) }
    }

    fn is_even(&self) -> bool {
        [&self.bytes, &self.written, &self.read].into_iter().all(|figures| {
            figures.iter().all(|figure| (figure / mean(figures) - 1.0).abs() <= DEVIATION_MAX)
        })
    }
}

fn mean(figures: &[f64]) -> f64 {
    figures.iter().sum::<f64>() / figures.len() as f64
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bytes, written, read } = self;
        for (unit, figures) in [("kB", bytes), ("kB/s written", written), ("kB/s read", read)] {
            let shares: Vec<_> = figures.iter().map(|figure| figure / mean(figures)).collect();
            write!(f, "\n  {shares:.2?} of the mean of {:.0} {unit}", mean(figures) / 1000.0)?;
        }
        Ok(())
    }
}

/// Of the live brokers, by node id.
pub(super) fn storage(grpc: SocketAddr) -> Vec<BrokerStorage> {
    let request = DescribeStorageRequest { node_ids: Vec::new(), sizes: true };
    let answer =
        block_on(async { AdminClient::new(channel(grpc)).describe_storage(request).await });
    answer.expect("the gateway answers").into_inner().brokers
}

async fn check_rest(grpc: SocketAddr, broker_count: usize) -> Result<(), String> {
    let mut admin = AdminClient::new(channel(grpc));
    let cluster = admin.describe_cluster(DescribeClusterRequest {}).await;
    let cluster = cluster.map_err(|status| status.to_string())?.into_inner();
    let balance = admin.describe_balance(DescribeBalanceRequest { advise: false }).await;
    let balance = balance.map_err(|status| status.to_string())?.into_inner();
    let brokers: Vec<_> = cluster.nodes.iter().filter(|node| node.role == "broker").collect();
    let partitions = cluster.partitions.unwrap_or_default();
    let unsettled =
        partitions.reassigning + partitions.under_replicated + partitions.not_led_by_preferred;
    let all_serve = brokers.iter().all(|broker| !broker.fenced && broker.replica_count > 0);
    if brokers.len() == broker_count && all_serve && unsettled == 0 && !balance.rebalancing {
        return Ok(());
    }
    Err(format!("{partitions:?}\n{brokers:?}\n{balance:?}"))
}
