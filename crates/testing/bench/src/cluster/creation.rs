//! How long it takes to create very many partitions, and to know them.

use std::thread;
use std::time::{Duration, Instant};

use thalweg_testkit::cluster::Cluster;
use thalweg_testkit::network::Party;

use super::topics::{create, describe};
use crate::compare::table::Spread;

/// Started when all partitions are there.
pub(crate) const NEW_BROKER: usize = 4;

const NEW_NODES: usize = 5;

pub(crate) fn creation(cluster: &mut Cluster, partitions: usize) {
    let begun = Instant::now();
    for at in 0..partitions.div_ceil(1_000) {
        let since = Instant::now();
        create(cluster, &format!("figures-{at}"), partitions.min(1_000), 3);
        println!("topic {at}: created in {} ms", since.elapsed().as_millis());
    }
    println!("{partitions} partitions: created in {} ms", begun.elapsed().as_millis());
    let last = format!("figures-{}", partitions.div_ceil(1_000) - 1);
    let gateways = (0..NEW_NODES).map(|_| new_gateway(cluster, &last));
    print("a new gateway has answered for the last of them", gateways);
    let brokers = (0..NEW_NODES).map(|_| new_broker(cluster));
    print("a new broker has them, and is ready", brokers);
}

/// From the start of the process until it can tell of the topic.
fn new_gateway(cluster: &mut Cluster, topic: &str) -> u128 {
    cluster.kill(Party::Gateway(1));
    let begun = Instant::now();
    cluster.spawn(Party::Gateway(1));
    cluster.wait_ready(Party::Gateway(1));
    while describe(cluster, topic).is_none_or(|topic| topic.error.is_some()) {
        thread::sleep(Duration::from_millis(5));
    }
    begun.elapsed().as_millis()
}

/// A broker is ready when it has applied everything up to its registration.
fn new_broker(cluster: &mut Cluster) -> u128 {
    let party = Party::Broker(NEW_BROKER);
    let begun = Instant::now();
    cluster.spawn(party);
    cluster.wait_ready(party);
    let took = begun.elapsed().as_millis();
    cluster.kill(party);
    took
}

fn print(what: &str, took_ms: impl Iterator<Item = u128>) {
    let values = took_ms.map(|ms| ms as f64).collect();
    println!("{what} after {} ms", Spread { values, decimals: 0 });
}
