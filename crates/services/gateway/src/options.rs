//! A gateway's limits and times, with their defaults.

use std::time::Duration;

use thalweg_kafka::faults::Faults;
use thalweg_metadata_core::Endpoint;
use thalweg_rpc::ServerOptions;
use thalweg_rpc::unsent::Budget;

/// One user leaves only this part of the memory for calls to others, because without authentication all clients are one user.
const CALLS_LEFT_PARTS: usize = 16;

/// The default time from a request to its id's expiry.
pub(crate) const REQUEST_ID_WINDOW_MS: i64 = 300_000;

/// What a gateway allows.
#[derive(Debug, Clone)]
pub struct GatewayOptions {
    pub server: ServerOptions,
    /// How long a stream of records waits for a partition's next leader before it reports the error and follows the partition no longer.
    pub leader_wait_max: Duration,
    /// Memory for responses that clients have not read yet.
    pub unsent_bytes_max: usize,
    /// Memory for records that were read ahead, and as much for those on their way to a queue's workers. `None`: half of the above.
    pub fetched_bytes_max: Option<usize>,
    /// Memory for calls and their partitions.
    pub calls: Budget,
    /// How often the lag of groups is looked up for the metrics; zero: never.
    pub lag_interval: Duration,
    /// How long the brokers remember a request id.
    pub request_id_window_ms: i64,
    /// Clients' calls pass these, but those through [`crate::GatewayHandle::services`] do not.
    pub faults: Option<Faults>,
}

impl Default for GatewayOptions {
    fn default() -> Self {
        Self {
            server: ServerOptions { name: Endpoint::PUBLIC.to_owned(), ..ServerOptions::default() },
            leader_wait_max: Duration::from_secs(60),
            unsent_bytes_max: 256 << 20,
            fetched_bytes_max: None,
            calls: calls_budget(1 << 30),
            lag_interval: Duration::from_secs(30),
            request_id_window_ms: REQUEST_ID_WINDOW_MS,
            faults: None,
        }
    }
}

/// The budget for calls and their partitions. A node counts its connections in it too.
pub fn calls_budget(bytes_max: usize) -> Budget {
    Budget::leaving(CALLS_LEFT_PARTS, bytes_max)
}
