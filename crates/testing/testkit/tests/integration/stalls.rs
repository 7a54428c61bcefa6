//! Whoever stalls on a gateway, be it a reader, a broker or a coordinator, takes only bounded memory and holds up nobody else.

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail as tests do")]

mod backlog;
mod calls;
mod crowd;
mod gateway;
mod large;
mod mix;
mod outages;
mod readers;
mod ways;
mod writers;

use std::time::Duration;

use thalweg_testkit::Shape;

const MIB: usize = 1 << 20;
const PATIENCE: Duration = Duration::from_secs(60);

/// The records that a gateway keeps for the next fetch. They come on top of its budgets, when readers stand at many offsets.
const KEPT_BYTES_MAX: usize = 64 * MIB;

/// For a reader's connection, tasks and group. It is a small part of one message.
const READER_BYTES_MAX: usize = 128 << 10;

/// The gateways are processes of their own, so that their memory can be told from the broker's.
fn shape(gateways: usize, unsent_bytes_max: usize) -> Shape {
    Shape::new(1, 1, gateways)
        .direct()
        .with("broker.offsets_topic_partitions", "1")
        .with("broker.transactions_topic_partitions", "1")
        .with("coordinator.groups.initial_rebalance_delay_ms", "0")
        .with("gateway.grpc.unsent_bytes_max", &unsent_bytes_max.to_string())
}
