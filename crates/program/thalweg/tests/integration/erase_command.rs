//! `thalweg erase` when the cluster does not answer. What it erases is tested with tiered storage, in `thalweg-testkit`.

use std::time::{Duration, Instant};

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape};

use crate::shell::{Shell, assert_says};

#[test]
fn a_frozen_broker_does_not_keep_an_erasure_beyond_its_timeout() {
    let Some(cluster) = Cluster::start("a late erasure", &Shape::new(1, 2, 1)) else { return };
    let shell = Shell(cluster.grpc(1));
    // Each of them costs a call that the frozen broker does not answer.
    for number in 0..6 {
        let configs = "--replication-factor 2 -c cleanup.policy=compact";
        shell.ok(&format!("topic create t{number} -p 1 {configs}"));
    }
    cluster.pause(Party::Broker(2));
    let begun = Instant::now();

    let said = shell.fails("erase --accept-data-loss --timeout 1s", 1);

    thalweg_testkit::assert_in_time!(
        begun.elapsed() < Duration::from_secs(13),
        "{:?}: {said}",
        begun.elapsed()
    );
    assert_says(&said, "--timeout has passed before");
    assert!(!said.contains("Erased"), "{said}");
    cluster.resume(Party::Broker(2));
}
