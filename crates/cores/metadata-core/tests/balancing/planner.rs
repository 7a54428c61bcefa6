//! Single plans, and the placement of new partitions.

use thalweg_metadata_core::*;
use thalweg_types::NodeId;

use crate::cluster::{Cluster, MB, balance, ids, move_to};

impl Cluster {
    fn reach(&mut self, goal: &Goal) -> Plan {
        let plan = self.image.plan(&self.usage(), goal);
        self.carry_out(&plan);
        self.commit(self.image.decide_elect_all_preferred());
        plan
    }

    fn refusal_to_decommission(&self, brokers: &[i32]) -> String {
        self.image.check_decommission(&ids(brokers), &self.usage()).unwrap_err().to_string()
    }
}

fn without(brokers: &[i32]) -> Goal {
    Goal { leaving: ids(brokers), ..Goal::default() }
}

#[test]
fn each_topic_is_spread_whatever_its_name_and_size() {
    for (name, size) in [("a", 0), ("z", 0), ("a", 50 * MB), ("z", 10_000)] {
        let mut cluster = Cluster::of("---");
        cluster.create("m", 3, &[0; 50]);
        cluster.create(name, 3, &[size; 12]);
        cluster.add("---");
        cluster.reach(&balance());
        assert_eq!(
            (cluster.replicas(name), cluster.leaders(name)),
            (vec![6; 6], vec![2; 6]),
            "{name} {size}"
        );
    }
}

#[test]
fn a_new_topic_starts_no_move() {
    for (brokers, partitions) in (3..8).flat_map(|brokers| (1..25).map(move |it| (brokers, it))) {
        let mut cluster = Cluster::of(&"-".repeat(brokers));
        for topic in ["a", "b", "c"] {
            cluster.create(topic, 3, &vec![0; partitions]);
            let plan = cluster.reach(&Goal { evening: Evening::IfUneven, ..balance() });
            assert_eq!(plan.moves, [], "{brokers} brokers, {partitions} partitions");
        }
    }
}

#[test]
fn an_evacuated_broker_keeps_nothing_its_rack_shares_what_it_had_and_nothing_else_moves() {
    let mut cluster = Cluster::of("ababab");
    cluster.create("t", 2, &[MB; 24]);
    assert_eq!(cluster.reach(&without(&[3])).moves.len(), 8);
    assert_eq!(cluster.replicas("t"), [12, 8, 0, 8, 12, 8]);
    assert!(cluster.leaders("t").iter().all(|led| *led <= 6));
}

#[test]
fn a_decommission_finds_the_room_that_there_is_or_says_what_is_missing() {
    let mut cluster = Cluster::of("---");
    cluster.create("t", 3, &[6 * MB; 12]);
    let refusal = cluster.refusal_to_decommission(&[3]);
    assert!(
        refusal.starts_with("2 brokers would be left, but topic t has replication factor 3"),
        "{refusal}"
    );
    cluster.add("-");
    cluster.disks.insert(NodeId(4), 30 * MB);
    let refusal = cluster.refusal_to_decommission(&[3]);
    assert!(refusal.contains("cannot leave broker 3: 48 MB find no room"), "{refusal}");
    cluster.add("-");
    assert_eq!(cluster.reach(&without(&[3])).staying, []);
    assert!(cluster.replicas("t")[3] <= 3);
}

#[test]
fn a_refusal_counts_the_brokers_rightly_during_a_move() {
    let mut cluster = Cluster::of("---");
    cluster.create("t", 3, &[MB]);
    cluster.add("-");
    cluster.reassign(&[move_to("t", 0, &[1, 2, 4])]);
    assert!(cluster.refusal_to_decommission(&[1, 2]).starts_with("2 brokers would be left"));
}

#[test]
fn only_an_operator_gives_up_a_rack() {
    let mut cluster = Cluster::of("aabbcc");
    cluster.create("t", 3, &[MB; 6]);
    cluster.kill(5);
    assert!(cluster.refusal_to_decommission(&[6]).contains("fewer racks"));
    cluster.kill(6);
    let plan = cluster.reach(&Goal { lost: ids(&[5, 6]), ..Goal::default() });
    assert_eq!((plan.moves.len(), plan.obstacles[0].kind), (0, ObstacleKind::Racks));
    cluster.reach(&without(&[5, 6]));
    assert_eq!(cluster.replicas("t")[4..], [0, 0]);
}

#[test]
fn a_topic_made_while_a_zone_is_down_gets_all_zones_if_it_can_take_writes_and_is_repaired_otherwise()
 {
    let mut cluster = Cluster::of("aabbcc");
    [5, 6].into_iter().for_each(|id| cluster.kill(id));
    cluster.create("t", 3, &[0; 12]);
    assert_eq!(
        (cluster.replicas("t")[4..].to_vec(), cluster.leaders("t")),
        (vec![6, 6], vec![3, 3, 3, 3, 0, 0])
    );
    cluster.configure(ConfigTarget::Cluster, "min.insync.replicas", Some("3"));
    cluster.create("strict", 3, &[0; 12]);
    assert_eq!(cluster.replicas("strict")[4..], [0, 0]);
    [5, 6].into_iter().for_each(|id| cluster.start_again(id));
    let plan = cluster.reach(&Goal { mends: true, ..Goal::default() });
    assert!(plan.moves.iter().all(|it| it.reason == Reason::Racks));
    assert!(cluster.image.stored_partitions().all(|(_, it)| cluster.racks(&it.replicas) == 3));
}

#[test]
fn cordoned_and_degraded_brokers_get_nothing_and_keep_what_they_have() {
    let mut cluster = Cluster::of("--");
    cluster.create("old", 2, &[MB; 6]);
    cluster.add("--");
    cluster.configure(ConfigTarget::Broker(NodeId(2)), "cordoned.log.dirs", Some("*"));
    cluster.degrade(4);
    cluster.create("new", 2, &[0; 6]);
    cluster.reach(&balance());
    assert_eq!(
        (cluster.replicas("old"), cluster.replicas("new")),
        (vec![3, 6, 3, 0], vec![6, 0, 6, 0])
    );
}

#[test]
fn a_pinned_topic_moves_only_to_relieve_a_disk_and_not_at_all_if_every_disk_is_full() {
    let mut cluster = Cluster::of("-");
    cluster.create("t", 1, &[10 * MB; 9]);
    cluster.configure(ConfigTarget::Topic("t".to_owned()), "thalweg.balance", Some("false"));
    cluster.add("-");
    assert_eq!(cluster.reach(&balance()).moves, []);
    cluster.disks = [(NodeId(1), 100 * MB), (NodeId(2), 12 * MB)].into();
    let plan = cluster.reach(&balance());
    assert!(plan.moves.is_empty() && plan.obstacles[0].message.contains("20 MB more"), "{plan:?}");
    cluster.disks.insert(NodeId(2), 100 * MB);
    assert_eq!(cluster.reach(&balance()).moves[0].reason, Reason::DiskFilling);
    assert_eq!(cluster.replicas("t"), [7, 2]);
}

#[test]
fn others_make_way_for_a_huge_partition_which_is_named() {
    let mut cluster = Cluster::of("---");
    cluster.create("huge", 1, &[9_000 * MB]);
    cluster.create("t", 1, &[500 * MB; 6]);
    let plan = cluster.reach(&Goal { evening: Evening::IfUneven, ..balance() });
    assert!(plan.obstacles[0].message.contains("huge:0"));
    let host = cluster.replicas("huge").iter().position(|count| *count == 1).unwrap();
    assert_eq!((plan.moves.len(), cluster.replicas("t")[host]), (2, 0));
}

#[test]
fn leadership_is_evened_out_without_moving_a_record() {
    let mut cluster = Cluster::of("---");
    cluster.create("t", 3, &[0; 6]);
    cluster
        .reassign(&(0..6).map(|partition| move_to("t", partition, &[1, 2, 3])).collect::<Vec<_>>());
    let reasons: Vec<_> = cluster.reach(&balance()).moves.iter().map(|it| it.reason).collect();
    assert_eq!((reasons, cluster.leaders("t")), (vec![Reason::Leaders; 4], vec![2; 3]));
}

#[test]
fn a_check_adds_up_the_moves_to_a_disk() {
    let mut cluster = Cluster::of("-");
    cluster.create("t", 1, &[40 * MB; 4]);
    cluster.add("-");
    cluster.disks.insert(NodeId(2), 100 * MB);
    cluster.reassign(&[move_to("t", 0, &[2])]);
    let requests = [move_to("t", 1, &[2]), move_to("t", 2, &[2]), move_to("t", 3, &[9])];
    let results = cluster.image.check_reassign(&requests, &cluster.usage(), &Policy::default());
    assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, false]);
}
