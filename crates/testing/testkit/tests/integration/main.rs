//! The server, clusters and other people's clients as real processes.

/// A struct with these fields, and defaults for the others.
macro_rules! with {
    ($($name:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        #[allow(clippy::needless_update, reason = "some messages have no other fields")]
        let message = $($name)::+ { $($field $(: $value)?,)* ..Default::default() };
        message
    }};
}

mod added_partitions;
#[cfg(target_os = "linux")]
mod age;
mod alerts;
mod chart;
mod clients;
mod cluster;
mod cluster_test;
mod coming_from_kafka;
mod compaction;
mod console;
mod cost;
mod disks;
mod grpc_streams;
mod hostile;
mod http_api;
mod installation;
mod keys;
mod likeness;
mod mirror;
mod offsets_topic;
mod panics;
mod positions;
#[cfg(target_os = "linux")]
mod power_cuts;
mod queues;
mod recovery;
mod releases;
mod retention;
mod retries;
mod schemas;
mod security;
mod stalls;
mod streams;
mod tiered_storage;
mod transactions;
mod wheel;
mod workers;
