//! gRPC clients that do exactly what the `.proto` files say, while nodes pause, die and stop.

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail as tests do")]

pub(crate) mod calls;
mod careless;
mod crowd;
mod idle;
mod proof;
mod request_ids;
mod stops;
pub(crate) mod streams;
mod waiting;

use thalweg_testkit::{Cluster, Shape, finish};

fn shape(controllers: usize, brokers: usize, gateways: usize) -> Shape {
    Shape::new(controllers, brokers, gateways)
        .coordinators(1)
        .with("broker.offsets_topic_partitions", "2")
        .with("broker.transactions_topic_partitions", "2")
}

/// Runs a command through the first gateway.
fn run(cluster: &Cluster, line: &str, input: &str) -> String {
    let arguments: Vec<_> = line.split(' ').collect();
    finish(&mut cluster.command(&arguments), input.as_bytes()).expect_success()
}
