//! R15: growing, completing, cancelling, replacing.

use super::*;

fn cluster(configs: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::of_brokers(5);
    cluster.create_on("t", &[1, 2], configs);
    cluster
}

#[test]
fn a_reassignment_completes_when_everyone_added_is_in_sync() {
    let mut cluster = cluster(&[("min.insync.replicas", "2")]);
    let epoch = cluster.partition("t").leader_epoch;
    cluster.reassign("t", Some(&[3, 4])).unwrap();
    let moving = cluster.partition("t").clone();
    assert_eq!(moving.replicas, nodes(&[3, 4, 1, 2]));
    assert_eq!((moving.adding, moving.removing), (nodes(&[3, 4]), nodes(&[1, 2])));
    assert_eq!((moving.isr, moving.leader_epoch), (nodes(&[1, 2]), epoch));
    let ongoing: Vec<_> = cluster.image.reassignments().collect();
    assert_eq!((ongoing.len(), &ongoing[0].adding), (1, &nodes(&[3, 4])));

    let half = cluster.alter_partition(&cluster.proposal("t", &[1, 2, 3])).unwrap();
    assert!(half.is_reassigning());
    let done = cluster.alter_partition(&cluster.proposal("t", &[1, 2, 3, 4])).unwrap();
    assert_eq!((&done.replicas, &done.isr), (&nodes(&[3, 4]), &nodes(&[3, 4])));
    assert_eq!((done.leader, done.is_reassigning()), (Some(NodeId(3)), false));
    assert_eq!(done.leader_epoch.0, epoch.0 + 1);
    assert_eq!(cluster.image.reassignments().count(), 0);
}

/// A replica deletes its data only once it knows of the epoch in which it is not assigned any more.
#[test]
fn a_completed_reassignment_begins_an_epoch_even_under_the_same_leader() {
    let mut cluster = cluster(&[]);
    let epoch = cluster.partition("t").leader_epoch;
    cluster.reassign("t", Some(&[1])).unwrap();
    let done = cluster.partition("t");
    assert_eq!((&done.replicas, done.leader), (&nodes(&[1]), Some(NodeId(1))));
    assert_eq!(done.leader_epoch.0, epoch.0 + 1, "nobody was to be added: it is done at once");
}

#[test]
fn a_reassignment_waits_for_enough_of_the_target() {
    let mut cluster = cluster(&[("min.insync.replicas", "2")]);
    cluster.reassign("t", Some(&[2, 3, 4])).unwrap();
    cluster.fence(NodeId(2));
    // 3 and 4 are two of three.
    let done = cluster.alter_partition(&cluster.proposal("t", &[1, 3, 4])).unwrap();
    assert_eq!((done.isr, done.leader), (nodes(&[3, 4]), Some(NodeId(3))));
}

/// More replicas must not make the minimum unreachable while they catch up.
#[test]
fn replicas_that_are_being_added_do_not_raise_the_minimum_yet() {
    let mut cluster = Cluster::of_brokers(3);
    cluster.create_on("t", &[1], &[("min.insync.replicas", "2")]);
    assert_eq!(cluster.partition("t").min_isr, 1);
    cluster.reassign("t", Some(&[1, 2, 3])).unwrap();
    assert_eq!(cluster.partition("t").min_isr, 1);
    let done = cluster.alter_partition(&cluster.proposal("t", &[1, 2, 3])).unwrap();
    assert_eq!((done.min_isr, done.is_reassigning()), (2, false));
}

/// Nor may they cost the partition those that can still be elected.
#[test]
fn eligible_replicas_stay_so_while_others_are_being_added() {
    let mut cluster = Cluster::of_brokers(3);
    cluster.create_on("t", &[1, 2], &[("min.insync.replicas", "3")]);
    cluster.fence(NodeId(2));
    cluster.reassign("t", Some(&[1, 2, 3])).unwrap();
    let moving = cluster.partition("t");
    assert_eq!((&moving.isr, &moving.elr, moving.min_isr), (&nodes(&[1]), &nodes(&[2]), 2));
}

/// Whatever the other partitions have at the time, the first one included.
#[test]
fn the_default_of_the_minimum_follows_each_partitions_own_replicas() {
    let mut cluster = Cluster::of_brokers(3);
    let mut topic = cluster.topic("t");
    topic.assignments = (0..2).map(|index| (PartitionIndex(index), nodes(&[1, 2]))).collect();
    cluster.create_one(topic).unwrap();
    let minimums = |cluster: &Cluster| {
        let partitions = cluster.image.topic("t").unwrap().partitions.values();
        partitions.map(|partition| partition.min_isr).collect::<Vec<_>>()
    };
    let reassign = |cluster: &mut Cluster, partition, target: &[i32]| {
        let (topic, target) = ("t".to_owned(), Some(nodes(target)));
        let request = Reassign { topic, partition: PartitionIndex(partition), target };
        let decision = cluster.image.decide_reassign(&[request], &cluster.policy);
        cluster.commit(&decision.records);
    };
    assert_eq!(minimums(&cluster), [1, 1]);

    for (partition, expected) in [(1, [1, 2]), (0, [2, 2])] {
        reassign(&mut cluster, partition, &[1, 2, 3]);
        let id = TopicIdPartition { partition: PartitionIndex(partition), ..cluster.id("t") };
        let partition_epoch = cluster.image.partition_by_id(id).unwrap().partition_epoch;
        let proposal = cluster.proposal("t", &[1, 2, 3]);
        cluster.alter_partition(&AlterPartition { id, partition_epoch, ..proposal }).unwrap();
        assert_eq!(minimums(&cluster), expected);
    }
    for (partition, expected) in [(0, [1, 2]), (1, [1, 1])] {
        reassign(&mut cluster, partition, &[1, 2]);
        assert_eq!(minimums(&cluster), expected);
    }
}

#[test]
fn a_cancelled_reassignment_leaves_the_replicas_as_they_were() {
    let mut cluster = cluster(&[]);
    let refused = cluster.reassign("t", None).unwrap_err();
    assert_eq!(refused.code(), ErrorCode::NoReassignmentInProgress);
    cluster.reassign("t", Some(&[3, 4])).unwrap();
    cluster.alter_partition(&cluster.proposal("t", &[1, 2, 3])).unwrap();
    cluster.reassign("t", None).unwrap();
    let back = cluster.partition("t");
    assert_eq!((&back.replicas, &back.isr), (&nodes(&[1, 2]), &nodes(&[1, 2])));
    assert!(!back.is_reassigning());
}

#[test]
fn a_reassignment_that_would_leave_nobody_in_sync_is_not_cancelled() {
    let mut cluster = cluster(&[("min.insync.replicas", "1")]);
    cluster.reassign("t", Some(&[3, 4])).unwrap();
    cluster.alter_partition(&cluster.proposal("t", &[1, 2, 3])).unwrap();
    cluster.fence(NodeId(1));
    cluster.fence(NodeId(2));
    assert_eq!(&*cluster.partition("t").isr, &nodes(&[3])[..]);
    let refused = cluster.reassign("t", None).unwrap_err();
    assert_eq!(refused.code(), ErrorCode::InvalidReplicaAssignment);
}

/// 3 is the only one that is known to be complete, though it is in sync with nobody while it is away.
#[test]
fn the_last_eligible_replica_stays_assigned() {
    let mut cluster = cluster(&[("min.insync.replicas", "1")]);
    cluster.reassign("t", Some(&[3, 4])).unwrap();
    cluster.alter_partition(&cluster.proposal("t", &[1, 2, 3])).unwrap();
    for node in [1, 2, 3] {
        cluster.fence(NodeId(node));
    }
    let partition = cluster.partition("t");
    assert_eq!((&*partition.isr, &*partition.elr), (&[][..], &nodes(&[3])[..]));
    for target in [None, Some(&[4, 5][..])] {
        let refused = cluster.reassign("t", target).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::InvalidReplicaAssignment);
    }
    cluster.reassign("t", Some(&[3, 5])).unwrap();
}

#[test]
fn another_target_replaces_the_one_under_way() {
    let mut cluster = cluster(&[]);
    cluster.reassign("t", Some(&[3, 4])).unwrap();
    cluster.reassign("t", Some(&[4, 5])).unwrap();
    let moving = cluster.partition("t");
    assert_eq!(moving.replicas, nodes(&[4, 5, 1, 2]));
    assert_eq!((&moving.adding, &moving.removing), (&nodes(&[4, 5]), &nodes(&[1, 2])));
}

#[test]
fn strangers_repetitions_and_unknown_partitions_are_refused() {
    let mut cluster = cluster(&[]);
    for target in [&[1, 9][..], &[1, 1], &[]] {
        let refused = cluster.reassign("t", Some(target)).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::InvalidReplicaAssignment, "{target:?}");
    }
    let missing = cluster.reassign("u", Some(&[1])).unwrap_err();
    assert_eq!(missing.code(), ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn a_lower_replication_factor_waits_for_the_replicas_that_stay() {
    // With 3 fenced too, it is out of sync but still has every record.
    for fenced in [&[2][..], &[2, 3]] {
        let mut cluster = Cluster::of_brokers(3);
        cluster.create_on("t", &[1, 2, 3], &[]);
        fenced.iter().for_each(|id| cluster.fence(NodeId(*id)));
        cluster.reassign("t", Some(&[1, 2])).unwrap();
        let waiting = cluster.partition("t");
        assert_eq!((&waiting.removing, waiting.replication_factor()), (&nodes(&[3]), 2));
        // An operator who has given broker 2 up can still say so.
        cluster.reassign("t", Some(&[1])).unwrap();
        assert_eq!(cluster.partition("t").replicas, nodes(&[1]));
    }
}

#[test]
fn a_lower_replication_factor_drops_a_dead_replica_at_once() {
    let mut cluster = Cluster::of_brokers(3);
    cluster.create_on("t", &[1, 2, 3], &[]);
    cluster.fence(NodeId(2));
    cluster.reassign("t", Some(&[1, 3])).unwrap();
    assert_eq!(cluster.partition("t").replicas, nodes(&[1, 3]));
}

#[test]
fn a_new_replica_that_the_minimum_depends_on_is_not_dropped() {
    let mut cluster = cluster(&[("min.insync.replicas", "2")]);
    cluster.reassign("t", Some(&[3, 4])).unwrap();
    cluster.alter_partition(&cluster.proposal("t", &[1, 2, 3])).unwrap();
    cluster.fence(NodeId(2));
    for target in [None, Some(&[4, 5][..]), Some(&[1, 2][..])] {
        let refused = cluster.reassign("t", target).unwrap_err();
        assert!(refused.to_string().contains("new replica on broker 3"), "{refused}");
    }
    cluster.reassign("t", Some(&[1, 3])).unwrap();
    assert_eq!(cluster.partition("t").replicas, nodes(&[1, 3]));
}

#[test]
fn a_copy_under_way_is_not_one_more_replica() {
    let mut cluster = cluster(&[]);
    cluster.reassign("t", Some(&[1, 3])).unwrap();
    assert_eq!(cluster.image.topic("t").unwrap().replication_factor(), 2);
    assert!(!cluster.partition("t").is_under_replicated());
    cluster.fence(NodeId(2));
    let partition = cluster.partition("t");
    assert!(partition.is_under_replicated());
    assert_eq!(partition.out_of_sync().collect::<Vec<_>>(), nodes(&[2]));
}
