//! BAL10: a default replication factor follows the number of brokers.

use std::collections::BTreeSet;

use thalweg_metadata_core::*;
use thalweg_types::NodeId;

use crate::cluster::{AUTOMATIC, Cluster, MB, ids};

/// With the topic `t`, which has the default replication factor.
fn begun_with(racks: &str) -> Cluster {
    let mut cluster = Cluster::of(racks);
    cluster.create("t", -1, &[100 * MB; 6]);
    cluster.run(1);
    cluster
}

impl Cluster {
    /// Each number of replicas and minimum ISR that a partition of the topic has.
    fn factors(&self, topic: &str) -> Vec<(usize, u32)> {
        let partitions = self.image.topic(topic).unwrap().partitions.values();
        Vec::from_iter(BTreeSet::from_iter(partitions.map(|it| (it.replicas.len(), it.min_isr))))
    }

    /// Returns why it is refused.
    fn scale_down(&mut self, brokers: &[i32]) -> Result<(), String> {
        self.image.check_decommission(&ids(brokers), &self.usage()).map_err(|it| it.to_string())?;
        self.commit(self.image.decide_decommission(&ids(brokers), Decommission::Remove).unwrap());
        self.run(2);
        assert!(brokers.iter().all(|id| !self.image.has_replicas(NodeId(*id))));
        Ok(())
    }
}

#[test]
fn partitions_gain_replicas_as_brokers_join_and_take_writes_throughout() {
    for arrivals in [&["-", "-"][..], &["--"], &["-----"]] {
        let mut cluster = begun_with("-");
        cluster.create("strict", -1, &[MB]);
        cluster.configure(ConfigTarget::Topic("strict".into()), "min.insync.replicas", Some("3"));
        cluster.create("asked", 1, &[MB]);
        for racks in arrivals {
            cluster.add(racks);
            // The first copies wait for no check.
            assert!(!cluster.tick(1).started.is_empty());
            for _ in 0..20 {
                let mut partitions = cluster.image.stored_partitions();
                assert!(partitions.all(|(_, it)| it.isr.len() >= it.min_isr as usize));
                drop(partitions);
                cluster.catch_up(|| true);
                cluster.tick(5);
            }
        }
        let factors = ["t", "strict", "asked"].map(|topic| cluster.factors(topic));
        assert_eq!(factors, [[(3, 2)], [(3, 3)], [(1, 1)]], "{arrivals:?}");
        let added = cluster.copies.iter().filter(|it| it.0 == Reason::ReplicationFactor);
        assert_eq!(added.count(), 2 * 7);
        cluster.run(5);
        assert!(cluster.leaders("t").iter().all(|count| *count <= 2), "{:?}", cluster.leaders("t"));
    }
}

#[test]
fn new_replicas_go_to_other_racks_and_to_disks_with_room() {
    let mut cluster = begun_with("a");
    cluster.add("aabbc");
    cluster.disks.insert(NodeId(4), 100 * MB);
    let plan =
        cluster.image.plan(&cluster.usage(), &Goal { adds_replicas: true, ..Goal::default() });
    let targets =
        BTreeSet::from_iter(plan.moves.iter().map(|it| it.target.iter().copied().collect()));
    assert_eq!(targets, BTreeSet::from([ids::<BTreeSet<_>>(&[1, 5, 6])]));

    let mut cluster = begun_with("-");
    cluster.add("-");
    cluster.disks.insert(NodeId(2), 450 * MB);
    cluster.run(2);
    assert_eq!(cluster.replicas("t"), [6, 4]);
    let said = Vec::from_iter(cluster.balancer.obstacles().iter().map(|it| &it.message));
    assert!(said.iter().any(|it| it.contains("more replicas: 200 MB find no room")), "{said:?}");
}

#[test]
fn a_cluster_that_is_too_old_to_balance_adds_replicas_and_one_that_was_told_not_to_waits() {
    for (replicas, factor) in [(None, (3, 2)), (Some(false), (1, 1))] {
        let mut cluster = begun_with("-");
        let cluster_id = cluster.image.cluster_id().unwrap();
        cluster.apply(&[Record::ClusterCreated { cluster_id, defaults: Defaults::Replicated }]);
        cluster.fail_over(Balancing { replicas, ..AUTOMATIC });
        cluster.add("--");
        cluster.run(2);
        assert_eq!(cluster.factors("t"), [factor]);
        let advice = cluster.balancer.advise(&cluster.image, cluster.now).moves;
        assert_eq!(advice.iter().any(|it| it.reason == Reason::ReplicationFactor), factor.0 == 1);
        cluster.commit(cluster.image.decide_rebalance(Some(RebalanceLimits::default())));
        cluster.run(2);
        assert_eq!(cluster.factors("t"), [(3, 2)]);
    }
}

#[test]
fn another_controller_gives_up_a_new_replica_whose_broker_has_died() {
    let mut cluster = begun_with("-");
    cluster.add("--");
    assert!(!cluster.tick(1).started.is_empty());
    cluster.kill(3);
    cluster.fail_over(AUTOMATIC);
    cluster.run(5);
    assert_eq!((cluster.replicas("t"), cluster.factors("t")), (vec![6, 6, 0], vec![(2, 1)]));
    cluster.start_again(3);
    cluster.run(10);
    assert_eq!(cluster.factors("t"), [(3, 2)]);
}

#[test]
fn a_decommission_takes_back_the_replicas_that_were_gained_and_no_others() {
    let mut cluster = begun_with("-");
    cluster.add("--");
    cluster.run(2);
    assert_eq!((cluster.scale_down(&[1, 3]), cluster.factors("t")), (Ok(()), vec![(1, 1)]));

    cluster.add("-");
    cluster.create("two", -1, &[MB]);
    cluster.add("--");
    cluster.run(2);
    assert_eq!(["t", "two"].map(|it| cluster.factors(it)), [[(3, 2)]; 2]);
    let refusal = cluster.scale_down(&[4, 5, 6]).unwrap_err();
    assert!(refusal.contains("topic two has replication factor 3"), "{refusal}");
    assert_eq!((cluster.scale_down(&[2, 4]), cluster.factors("t")), (Ok(()), vec![(2, 1)]));
}

#[test]
fn a_broker_that_is_only_down_costs_no_partition_a_replica() {
    let mut cluster = begun_with("-");
    cluster.add("--");
    cluster.run(2);
    cluster.stop(3);
    cluster.run(40);
    assert_eq!(cluster.factors("t"), [(3, 2)]);

    cluster.start_again(3);
    cluster.add("-");
    cluster.kill(4);
    cluster.catch_up(|| true);
    assert!(cluster.scale_down(&[3]).unwrap_err().contains("start 1 more broker"));
}
