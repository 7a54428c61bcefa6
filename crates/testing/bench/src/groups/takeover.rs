//! Another coordinator takes over a partition with very many committed offsets.

use std::time::Instant;

use thalweg_testkit::cluster::Cluster;
use thalweg_testkit::network::Party;
use thalweg_testkit::wire::Connection;
use tokio::runtime::Runtime;

use super::calls::{commit, until_served};
use crate::cluster::topics::{TOPIC, create};

/// Offsets of one commit.
const PARTITIONS: usize = 1_000;

const COMMITTERS: usize = 8;

pub(crate) fn run(runtime: &Runtime, cluster: &mut Cluster, offsets: usize) {
    create(cluster, TOPIC, PARTITIONS, 1);
    let address = runtime.block_on(until_served(cluster, "group"));
    let begun = Instant::now();
    runtime.block_on(fill(&address, offsets.div_ceil(PARTITIONS)));
    println!("{offsets} offsets committed in {:.1} s", begun.elapsed().as_secs_f64());

    let owner = (1..=2).find(|at| {
        let party = Party::Coordinator(*at);
        cluster.whole_log(party).contains("loaded the partition")
    });
    let owner = owner.expect("one of them coordinates");
    let killed = Instant::now();
    cluster.kill(Party::Coordinator(owner));
    runtime.block_on(until_served(cluster, "group-0"));
    println!("killed: served by the other one after {:.2} s", killed.elapsed().as_secs_f64());
    let log = cluster.whole_log(Party::Coordinator(3 - owner));
    for line in log.lines().filter(|line| line.contains("loaded the partition")) {
        println!("it says: {line}");
    }
}

async fn fill(address: &str, groups: usize) {
    let mut tasks = tokio::task::JoinSet::new();
    for first in 0..COMMITTERS {
        let address = address.to_owned();
        tasks.spawn(async move {
            let mut connection = Connection::open(&address, "figures").await.expect("it listens");
            for group in (first..groups).step_by(COMMITTERS) {
                let error = commit(&mut connection, &format!("group-{group}"), PARTITIONS).await;
                assert_eq!(error, 0, "a commit is refused");
            }
        });
    }
    tasks.join_all().await;
}
