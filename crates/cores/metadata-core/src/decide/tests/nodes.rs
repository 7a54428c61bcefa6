//! Registration, heartbeats, fencing.

use super::*;

#[test]
fn a_new_disk_gets_the_next_id_and_a_known_one_its_own_with_a_new_epoch() {
    let mut cluster = Cluster::new();
    let first = cluster.register(&broker(1)).unwrap();
    let second = cluster.register(&broker(2)).unwrap();
    assert_eq!((first.node_id, second.node_id), (NodeId(1), NodeId(2)));
    let epoch = cluster.epoch(NodeId(1));
    assert_eq!(epoch, BrokerEpoch(2), "the log index of the registration");

    let again = RegisterNode {
        node_id: Some(first.node_id),
        cluster_id: Some(first.cluster_id),
        ..broker(1)
    };
    assert_eq!(cluster.register(&again), Ok(first));
    assert!(cluster.epoch(NodeId(1)) > epoch);
    assert!(cluster.image.node(NodeId(1)).unwrap().fenced);
}

/// Its answer was lost, or it came late, on another way than one that was sent again.
#[test]
fn a_process_that_registers_again_changes_nothing_and_is_told_what_it_is() {
    let mut cluster = Cluster::of_brokers(1);
    cluster.create_on("t", &[1], &[]);
    let node = cluster.image.node(NodeId(1)).unwrap();
    let again = RegisterNode { incarnation: node.incarnation, ..broker(1) };
    let decision = cluster.image.decide_register_node(&again).unwrap();
    assert!(decision.records.is_empty());
    assert_eq!(decision.response.node_id, NodeId(1));
    assert_eq!(decision.response.broker_epoch, Some(node.broker_epoch));
}

/// R13.1.
#[test]
fn a_new_disk_where_one_with_replicas_was_is_refused_unless_somebody_says_that_it_is_lost() {
    let mut cluster = Cluster::of_brokers(2);
    let endpoints = broker(1).endpoints;
    let wiped = RegisterNode { endpoints, ..broker(3) };
    assert!(cluster.image.decide_register_node(&wiped).is_ok(), "there is nothing to lose");

    cluster.create_on("t", &[1, 2], &[]);
    let accepted = RegisterNode { accept_empty_dir: true, ..wiped.clone() };
    for request in [&wiped, &accepted] {
        let early = cluster.image.decide_register_node(request).unwrap_err();
        assert_eq!(early, Error::SessionHeld(NodeId(1)), "it may be alive");
    }
    cluster.fence(NodeId(1));
    let refused = cluster.register(&wiped).unwrap_err();
    assert_eq!(refused.code(), ErrorCode::InvalidRegistration);
    let said = refused.to_string();
    assert!(
        said.contains("node 1 was registered at the same address (127.0.0.1:9093)")
            && said.contains("1 partitions"),
        "{said}"
    );
    assert!(cluster.image.decide_register_node(&broker(3)).is_ok(), "somewhere else");

    assert_eq!(cluster.register(&accepted).unwrap().node_id, NodeId(3));
    assert!(cluster.register(&broker(1)).is_ok(), "the old disk may come back all the same");
}

/// R13.1.
#[test]
fn an_operators_word_admits_one_new_disk_and_only_the_clients_address_counts() {
    let mut cluster = Cluster::of_brokers(2);
    cluster.create_on("t", &[1, 2], &[]);
    let wiped = |number| RegisterNode { endpoints: broker(1).endpoints, ..broker(number) };
    let vouch = |cluster: &mut Cluster| {
        let (resource, name) =
            (ConfigResource::Broker(NodeId(1)), crate::config::DISK_LOST_CONFIG.into());
        cluster.commit(&[Record::ConfigSet { resource, name, value: "true".into() }]);
    };
    vouch(&mut cluster);
    cluster.register(&broker(1)).unwrap();
    cluster.fence(NodeId(1));
    assert!(
        matches!(cluster.register(&wiped(3)), Err(Error::DiskMissing(_))),
        "it came back since"
    );
    vouch(&mut cluster);
    assert_eq!(cluster.register(&wiped(3)).unwrap().node_id, NodeId(3));
    assert!(matches!(cluster.register(&wiped(4)), Err(Error::DiskMissing(_))));

    let internal =
        Endpoint { listener: Endpoint::INTERNAL.into(), host: "10.0.0.7".into(), port: 9190 };
    let at_that_address = |number| {
        let mut request = broker(number);
        request.endpoints.push(internal.clone());
        request
    };
    cluster.register(&at_that_address(2)).unwrap();
    assert!(cluster.register(&at_that_address(5)).is_ok());
}

/// The sessions of a controller that took over at moment 0, and last heard these brokers at these moments. They last an hour.
fn long_sessions(cluster: &Cluster, heard: &[(i32, u64)]) -> crate::Sessions {
    let timing = crate::SessionTiming { timeout_ms: 3_600_000, return_ms: 1_000 };
    let image = &cluster.image;
    let mut sessions = crate::Sessions::take_over(image, timing, thalweg_types::Moment(0));
    for &(id, ms) in heard {
        let node = (NodeId(id), image.node(NodeId(id)).unwrap().broker_epoch);
        sessions.heard(image, node, image.position().index, thalweg_types::Moment(ms));
    }
    sessions
}

#[test]
fn a_broker_that_may_have_stopped_unheard_holds_up_the_turns_for_its_whole_session() {
    let mut cluster = Cluster::of_brokers(4);
    cluster.create_on("t", &[1, 2, 3], &[]);
    let mut turns = crate::Turns::default();
    let mut ask = |cluster: &Cluster, id, heard: &[(i32, u64)], ms| {
        let epoch = cluster.image.node(NodeId(id)).unwrap().broker_epoch;
        let (sessions, now) = (long_sessions(cluster, heard), thalweg_types::Moment(ms));
        turns.ask(&cluster.image, NodeId(id), epoch, &sessions, now)
    };
    let silent = |id| Err(crate::NotYet::Silent(NodeId(id)));
    assert_eq!(ask(&cluster, 1, &[(3, 9_000), (4, 9_000)], 100_000), silent(2));
    assert_eq!(ask(&cluster, 1, &[(2, 4_999), (3, 9_000), (4, 9_000)], 100_000), silent(2));
    assert_eq!(ask(&cluster, 1, &[(2, 5_000), (3, 9_000)], 100_000), silent(4));
    cluster.fence(NodeId(4));
    assert_eq!(ask(&cluster, 1, &[(2, 5_000), (3, 9_000)], 100_000), Ok(()));

    let stopping = Err(crate::NotYet::Stopping(NodeId(1)));
    assert_eq!(ask(&cluster, 2, &[(1, 104_999), (3, 900_000)], 900_000), stopping);
    assert_eq!(ask(&cluster, 2, &[(1, 105_000), (3, 900_000)], 900_000), Ok(()), "it has hung");
}

#[test]
fn brokers_stop_in_turn_and_are_ready_when_they_have_caught_up() {
    let mut cluster = Cluster::of_brokers(4);
    cluster.create_on("t", &[1, 2, 3], &[]);
    let mut turns = crate::Turns::default();
    let mut ask = |cluster: &Cluster, id, ms| {
        let epoch = cluster.image.node(NodeId(id)).unwrap().broker_epoch;
        let sessions = long_sessions(cluster, &[1, 2, 3, 4].map(|id| (id, ms)));
        let now = thalweg_types::Moment(ms);
        turns.ask(&cluster.image, NodeId(id), epoch, &sessions, now).map_err(|it| it.to_string())
    };
    assert!(ask(&cluster, 1, 9_999).unwrap_err().contains("controller has just changed"));
    assert_eq!(ask(&cluster, 4, 9_999), Ok(()), "it has no replica");
    assert_eq!([1, 4, 1].map(|id| ask(&cluster, id, 10_000)), [Ok(()), Ok(()), Ok(())]);
    assert_eq!(ask(&cluster, 2, 69_999).unwrap_err(), "broker 1 is stopping");
    assert_eq!(ask(&cluster, 3, 70_000), Ok(()), "broker 1 has hung");

    let in_sync = cluster.image.clone();
    cluster.fence(NodeId(3));
    assert_eq!(ask(&cluster, 2, 70_000).unwrap_err(), "broker 3 is not in sync on t-0");
    assert_eq!(ask(&cluster, 3, 70_000), Ok(()), "nothing counts on it");
    let mut catching_up = crate::CatchingUp::new(&cluster.image, NodeId(3));
    let behind = [&cluster.image, &in_sync, &cluster.image].map(|image| catching_up.behind(image));
    assert_eq!(behind, [1, 0, 0]);

    cluster.fence(NodeId(2));
    cluster.fence(NodeId(1));
    assert_eq!(
        crate::CatchingUp::new(&cluster.image, NodeId(3)).behind(&cluster.image),
        0,
        "no leader"
    );
}

#[test]
fn a_disk_of_another_cluster_or_with_an_id_that_is_not_its_own_is_refused() {
    let mut cluster = Cluster::of_brokers(2);
    let foreign = RegisterNode { cluster_id: Some(ClusterId(uuid(77))), ..broker(3) };
    let code = |refused: Result<Registered, Error>| refused.unwrap_err().code();
    assert_eq!(code(cluster.register(&foreign)), ErrorCode::InconsistentClusterId);
    // An empty disk under an id that somebody had: the id is not given to it.
    let reused = RegisterNode { node_id: Some(NodeId(1)), ..broker(3) };
    assert_eq!(code(cluster.register(&reused)), ErrorCode::InvalidRegistration);
    let swapped = RegisterNode { node_id: Some(NodeId(2)), ..broker(1) };
    assert_eq!(code(cluster.register(&swapped)), ErrorCode::InvalidRegistration);
    let other_role = RegisterNode { role: NodeRole::Gateway, ..broker(1) };
    assert_eq!(code(cluster.register(&other_role)), ErrorCode::InvalidRegistration);
    let nameless = RegisterNode { dir_id: DirId::ZERO, ..broker(1) };
    assert_eq!(code(cluster.register(&nameless)), ErrorCode::InvalidRegistration);
    let twice = RegisterNode {
        endpoints: [broker(3).endpoints, broker(3).endpoints].concat(),
        ..broker(3)
    };
    assert_eq!(code(cluster.register(&twice)), ErrorCode::InvalidRegistration);
}

#[test]
fn a_node_is_unfenced_once_it_has_applied_its_registration() {
    let mut cluster = Cluster::new();
    cluster.register(&broker(1)).unwrap();
    let mut request = Heartbeat {
        node_id: NodeId(1),
        broker_epoch: BrokerEpoch(2),
        applied: LogIndex(1),
        want_shutdown: false,
        others_applied: None,
    };
    let behind = cluster.image.decide_heartbeat(&request).unwrap();
    assert_eq!((behind.records.len(), behind.response.fenced), (0, true));
    request.applied = LogIndex(2);
    let caught_up = cluster.image.decide_heartbeat(&request).unwrap();
    assert_eq!(caught_up.records, [Record::NodeUnfenced { node_id: NodeId(1) }]);

    request.broker_epoch = BrokerEpoch(1);
    let stale = cluster.image.decide_heartbeat(&request).unwrap_err();
    assert_eq!(stale.code(), ErrorCode::StaleBrokerEpoch);
    request.node_id = NodeId(9);
    let unknown = cluster.image.decide_heartbeat(&request).unwrap_err();
    assert_eq!(unknown.code(), ErrorCode::BrokerIdNotRegistered);
}

#[test]
fn the_only_replica_leads_again_after_a_restart_under_a_new_epoch() {
    for (durability, clean) in [("fsync", false), ("replicated", false), ("replicated", true)] {
        let mut cluster = Cluster::of_brokers(1);
        cluster.create_on("t", &[1], &[("thalweg.durability", durability)]);
        let before = cluster.partition("t").clone();
        let previous = clean.then(|| cluster.epoch(NodeId(1)));
        cluster.register(&RegisterNode { previous_broker_epoch: previous, ..broker(1) }).unwrap();
        let fenced = cluster.partition("t");
        assert_eq!((fenced.leader, &*fenced.isr, &*fenced.elr), (None, &[][..], &nodes(&[1])[..]));

        cluster.unfence(NodeId(1));
        let after = cluster.partition("t");
        assert_eq!(after.leader, Some(NodeId(1)));
        assert_eq!((&*after.isr, &*after.elr), (&nodes(&[1])[..], &[][..]));
        assert!(after.leader_epoch > before.leader_epoch);
        assert!(after.partition_epoch > before.partition_epoch);
    }
}

#[test]
fn the_only_replica_leads_again_after_a_crash_during_its_move() {
    for (durability, replicas) in [("fsync", &[2, 1][..]), ("replicated", &[1])] {
        let mut cluster = Cluster::of_brokers(2);
        cluster.create_on("t", &[1], &[("thalweg.durability", durability)]);
        cluster.reassign("t", Some(&[2])).unwrap();
        cluster.fence(NodeId(1));
        cluster.register(&broker(1)).unwrap();
        cluster.unfence(NodeId(1));
        let after = cluster.partition("t");
        assert_eq!((after.leader, &after.replicas), (Some(NodeId(1)), &nodes(replicas)));
    }
}

#[test]
fn a_suspect_replica_is_never_elected() {
    let mut cluster = Cluster::of_brokers(1);
    let topic_id = cluster.create_on("t", &[1], &[]);
    let suspect = BTreeSet::from([TopicIdPartition { topic_id, partition: PartitionIndex(0) }]);
    cluster.register(&RegisterNode { suspect, ..broker(1) }).unwrap();
    cluster.unfence(NodeId(1));
    let partition = cluster.partition("t");
    assert_eq!((partition.leader, &*partition.elr), (None, &[][..]));
}

#[test]
fn another_in_sync_replica_takes_over_and_the_returning_one_is_out_of_sync() {
    let mut cluster = Cluster::of_brokers(3);
    cluster.create_on("t", &[2, 3, 1], &[]);
    cluster.register(&broker(2)).unwrap();
    let partition = cluster.partition("t");
    assert_eq!(partition.leader, Some(NodeId(3)));
    assert_eq!(&*partition.isr, &nodes(&[3, 1])[..]);
    assert!(partition.elr.is_empty(), "enough are in sync");
    let epoch = partition.leader_epoch;
    cluster.unfence(NodeId(2));
    let partition = cluster.partition("t");
    assert_eq!((partition.leader, partition.leader_epoch), (Some(NodeId(3)), epoch));
    assert_eq!(&*partition.isr, &nodes(&[3, 1])[..], "only the leader adds to it");
}

#[test]
fn who_leaves_below_the_minimum_stays_eligible_and_leads_when_nobody_else_can() {
    let mut cluster = Cluster::of_brokers(3);
    cluster.create_on("t", &[1, 2, 3], &[("min.insync.replicas", "2")]);
    cluster.fence(NodeId(3));
    assert!(cluster.partition("t").elr.is_empty());
    cluster.fence(NodeId(1));
    let partition = cluster.partition("t");
    assert_eq!((partition.leader, &*partition.isr), (Some(NodeId(2)), &nodes(&[2])[..]));
    assert_eq!(&*partition.elr, &nodes(&[1])[..], "3 left while there were enough");
    cluster.fence(NodeId(2));
    let partition = cluster.partition("t");
    assert_eq!((partition.leader, &*partition.elr), (None, &nodes(&[1, 2])[..]));

    // 3 may lack what 1 and 2 acknowledged after it left.
    cluster.unfence(NodeId(3));
    assert_eq!(cluster.partition("t").leader, None);
    cluster.unfence(NodeId(2));
    let partition = cluster.partition("t");
    assert_eq!((partition.leader, &*partition.isr), (Some(NodeId(2)), &nodes(&[2])[..]));
    assert_eq!(&*partition.elr, &nodes(&[1])[..]);
}

#[test]
fn what_an_unclean_restart_leaves_eligible_depends_on_durability() {
    for (durability, clean, eligible) in [
        ("fsync", false, true),
        ("fsync", true, true),
        ("replicated", false, false),
        ("replicated", true, true),
    ] {
        let mut cluster = Cluster::of_brokers(2);
        let configs = [("thalweg.durability", durability), ("min.insync.replicas", "2")];
        cluster.create_on("t", &[1, 2], &configs);
        let previous = clean.then(|| cluster.epoch(NodeId(1)));
        cluster.register(&RegisterNode { previous_broker_epoch: previous, ..broker(1) }).unwrap();
        let elr = &cluster.partition("t").elr;
        assert_eq!(elr.contains(&NodeId(1)), eligible, "{durability} {clean}");
    }
}

#[test]
fn a_marker_of_an_older_session_proves_nothing() {
    let mut cluster = Cluster::of_brokers(2);
    let configs = [("thalweg.durability", "replicated"), ("min.insync.replicas", "2")];
    cluster.create_on("t", &[1, 2], &configs);
    let first = cluster.epoch(NodeId(1));
    let marker = RegisterNode { previous_broker_epoch: Some(first), ..broker(1) };
    cluster.register(&marker).unwrap();
    assert_eq!(&*cluster.partition("t").elr, &nodes(&[1])[..]);
    cluster.register(&marker).unwrap();
    assert!(cluster.partition("t").elr.is_empty());
}

#[test]
fn a_node_that_wants_to_stop_leads_nothing_any_more() {
    let mut cluster = Cluster::of_brokers(2);
    cluster.create_on("t", &[1, 2], &[]);
    let answer = cluster.heartbeat(NodeId(1), true);
    assert!(answer.fenced && answer.may_shut_down);
    let partition = cluster.partition("t");
    assert_eq!((partition.leader, &*partition.isr), (Some(NodeId(2)), &nodes(&[2])[..]));
    let again = cluster.heartbeat(NodeId(1), true);
    assert!(again.may_shut_down);
}

#[test]
fn producer_ids_come_in_blocks_and_never_twice() {
    let mut cluster = Cluster::of_brokers(1);
    let epoch = cluster.epoch(NodeId(1));
    let mut allocate = |epoch| {
        let decision = cluster.image.decide_allocate_producer_ids(NodeId(1), epoch)?;
        cluster.commit(&decision.records);
        Ok::<_, Error>(decision.response.first)
    };
    assert_eq!(allocate(epoch), Ok(ProducerId(0)));
    assert_eq!(allocate(epoch), Ok(ProducerId(1_000_000)));
    assert_eq!(allocate(BrokerEpoch(0)).unwrap_err().code(), ErrorCode::StaleBrokerEpoch);
}

#[test]
fn a_cluster_is_made_once() {
    let cluster = Cluster::new();
    let decision = cluster.image.decide_activate(ClusterId(uuid(9)), &cluster.policy);
    assert_eq!((decision.records.len(), decision.response), (0, ClusterId(uuid(0))));
    let refused = Image::default().decide_register_node(&broker(1)).unwrap_err();
    assert_eq!(refused, Error::NoCluster);
}

fn sender(role: NodeRole, key: u8) -> Option<crate::Sender> {
    Some(crate::Sender { role: Some(role), fingerprint: crate::Fingerprint([key; 32]) })
}

#[test]
fn a_node_id_belongs_to_its_certificate_until_it_is_unregistered() {
    let mut cluster = Cluster::new();
    let with_key = |key| RegisterNode { sender: sender(NodeRole::Broker, key), ..broker(1) };
    let id = cluster.register(&with_key(1)).unwrap().node_id;
    assert_eq!(cluster.image.check_certificate(id, sender(NodeRole::Broker, 1)), Ok(()));
    for other in [sender(NodeRole::Broker, 2), sender(NodeRole::Gateway, 1)] {
        assert_eq!(cluster.image.check_certificate(id, other), Err(Error::AnotherSender(id)));
    }
    assert!(cluster.image.check_certificate(NodeId(9), sender(NodeRole::Broker, 1)).is_err());
    assert_eq!(cluster.register(&with_key(2)), Err(Error::AnotherSender(id)));
    assert_eq!(cluster.register(&with_key(1)).unwrap().node_id, id);

    let unregistered = cluster.image.decide_unregister_node(id, false).unwrap();
    cluster.commit(&unregistered.records);
    assert_eq!(cluster.register(&with_key(2)).unwrap().node_id, id);
    assert_eq!(cluster.register(&with_key(1)), Err(Error::AnotherSender(id)));
}

#[test]
fn a_node_moves_to_tls_and_back_by_registering_but_only_in_its_role() {
    let mut cluster = Cluster::new();
    let id = cluster.register(&broker(1)).unwrap().node_id;
    assert_eq!(cluster.image.check_certificate(id, sender(NodeRole::Broker, 7)), Ok(()));
    for disk in [1, 2] {
        let posing = RegisterNode { sender: sender(NodeRole::Gateway, 1), ..broker(disk) };
        assert!(matches!(cluster.register(&posing), Err(Error::InvalidRegistration(_))));
    }
    cluster.register(&RegisterNode { sender: sender(NodeRole::Broker, 1), ..broker(1) }).unwrap();
    assert!(cluster.image.check_certificate(id, sender(NodeRole::Broker, 7)).is_err());
    cluster.register(&broker(1)).unwrap();
    assert_eq!(cluster.image.node(id).unwrap().fingerprint, None);
}
