//! A cluster of an earlier release under load from both protocols, upgraded node by node as docs/operations.md says.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::checker::{Verdict, check};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::cluster_loop::{TOPIC, create_topic};
use crate::load::crowd::{Crowd, Target};
use crate::network::Party;
use crate::node::{PATIENCE, program};

/// Starts a prepared cluster with the program `old` and replaces one process after the other by this build. `between` is called before the
/// first and after each. The cluster has three brokers and a gateway.
///
/// # Panics
/// When a process does not stop cleanly or come back, a replica does not catch up, or a client gives up.
pub fn rolling_upgrade(
    cluster: &mut Cluster,
    client: Client,
    old: &Path,
    mut between: impl FnMut(&Cluster),
) -> Verdict {
    let new = program().expect("the cluster was prepared with it");
    let mut parties = cluster.parties();
    parties.sort_by_key(|party| matches!(party, Party::Gateway(_)));
    parties.iter().for_each(|party| cluster.set_program(*party, old.to_owned()));
    cluster.start_all();
    create_topic(cluster, 3);
    let target = Target { client, kafka: cluster.bootstrap(), grpc: cluster.grpc(1) };
    let (history, complaints) = Crowd::new(TOPIC).under(&target, |crowd| {
        crowd.wait_for_all();
        between(cluster);
        for party in parties {
            assert!(cluster.terminate(party).success(), "{}", cluster.log(party));
            cluster.set_program(party, new.clone());
            cluster.restart(party);
            wait_in_sync(cluster);
            crowd.wait_for_all();
            between(cluster);
        }
    });
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
    check(&history)
}

fn wait_in_sync(cluster: &Cluster) {
    let begun = Instant::now();
    while cluster.metric(Party::Gateway(1), "thalweg_cluster_partitions_under_replicated") > 0.0 {
        assert!(begun.elapsed() < PATIENCE, "replicas stay out of sync");
        std::thread::sleep(Duration::from_millis(50));
    }
}
