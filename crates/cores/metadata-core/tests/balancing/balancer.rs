//! What the balancer does over time, as brokers come and go.

use thalweg_metadata_core::*;
use thalweg_types::NodeId;

use crate::cluster::{AUTOMATIC, Cluster, MB, ids, move_to};

/// Brokers that have had the busy topic `t` for a minute.
fn busy(racks: &str, settings: Balancing) -> Cluster {
    let mut cluster = Cluster::of(racks);
    cluster.fail_over(settings);
    cluster.create("t", 3, &[100 * MB; 12]);
    cluster.run(1);
    cluster
}

impl Cluster {
    fn moving(&self) -> usize {
        self.image.reassignments().count()
    }

    fn throttle(&self) -> u64 {
        config::BrokerConfig::resolve(&self.image, NodeId(1), &StaticConfigs::default())
            .leader_catch_up_rate
    }

    /// Signals the brokers, and stops each as soon as it may. Returns whether all partitions took writes throughout.
    fn signal(&mut self, brokers: &[i32]) -> bool {
        let (mut stops, mut is_writable) = (Stops::default(), true);
        for _ in 0..60 {
            for id in brokers {
                let node = self.image.node(NodeId(*id)).unwrap();
                if node.is_live()
                    && stops.ask(&self.image, node.id, node.broker_epoch, self.now).is_ok()
                {
                    self.stop(*id);
                }
            }
            self.stopping = stops.gathered(&self.image, self.now);
            self.tick(1);
            stops.set_stranded(self.balancer.stranded());
            is_writable &=
                self.image.stored_partitions().all(|(_, it)| it.isr.len() >= it.min_isr as usize);
            self.catch_up(|| true);
        }
        assert!(brokers.iter().all(|id| !self.image.is_live(NodeId(*id))));
        is_writable
    }
}

#[test]
fn only_a_cluster_that_was_created_so_balances_unasked() {
    for (defaults, switch, elects, moves) in [
        (Defaults::Balanced, None, true, true),
        (Defaults::Balanced, Some(false), false, false),
        (Defaults::Replicated, None, true, false),
        (Defaults::Unreplicated, None, false, false),
        (Defaults::Unreplicated, Some(true), true, true),
    ] {
        let mut cluster = busy("---", Balancing { leaders: switch, replicas: switch, ..AUTOMATIC });
        cluster.apply(&[Record::ClusterCreated {
            cluster_id: cluster.image.cluster_id().unwrap(),
            defaults,
        }]);
        cluster.start_again(1);
        cluster.run(1);
        assert_eq!(cluster.leaders("t")[0] > 0, elects, "{defaults:?} {switch:?}");
        cluster.add("-");
        cluster.run(1);
        assert_eq!(cluster.replicas("t")[3] > 0, moves, "{defaults:?} {switch:?}");
    }
}

#[test]
fn a_dead_broker_holds_back_only_its_own_partitions() {
    let mut cluster = busy("---", Balancing { replicas: Some(false), ..AUTOMATIC });
    cluster.add("-");
    cluster.create("scratch", 4, &[0]);
    cluster.kill(4);
    cluster.start_again(2);
    cluster.run(1);
    assert_eq!(cluster.leaders("t"), [4, 4, 4, 0]);
}

#[test]
fn steady_load_and_a_rolling_restart_move_no_replica() {
    let mut cluster = busy("-----", AUTOMATIC);
    cluster.run(20);
    for id in 1..=5 {
        assert!(cluster.signal(&[id]));
        cluster.start_again(id);
        cluster.fail_over(AUTOMATIC);
        cluster.run(1);
    }
    cluster.run(20);
    assert_eq!(cluster.copies, []);
}

#[test]
fn uneven_traffic_moves_replicas_once_it_has_lasted_and_no_restart_is_under_way() {
    let mut cluster = Cluster::of("--");
    cluster.create("t", 1, &[MB; 8]);
    for (id, _) in cluster.image.stored_partitions().filter(|(_, it)| it.replicas == [NodeId(1)]) {
        cluster.loads.get_mut(&id).unwrap().write_rate = MB;
    }
    cluster.run(9);
    cluster.start_again(2);
    cluster.run(9);
    assert_eq!(cluster.copies, []);
    cluster.run(3);
    assert_eq!(cluster.carried(NodeId(2), |it| it.write_rate) / MB, 2);
}

#[test]
fn brokers_that_are_only_signalled_leave_all_writable_and_are_then_replaced_and_unregistered() {
    let mut cluster = busy("------", AUTOMATIC);
    cluster.create("single", 1, &[MB; 6]);
    cluster.create("strict", 3, &[MB; 6]);
    cluster.configure(ConfigTarget::Topic("strict".to_owned()), "min.insync.replicas", Some("3"));
    assert!(cluster.signal(&[4, 5, 6]));
    assert!(cluster.copies.iter().all(|(reason, _)| *reason == Reason::Stopping));
    cluster.run(35);
    assert_eq!((cluster.replicas("t"), cluster.leaders("t")), (vec![12; 3], vec![4; 3]));
    assert_eq!(cluster.image.rebalance(), None);
}

#[test]
fn an_overdue_broker_waits_for_its_moves_even_if_its_turn_comes_meanwhile() {
    let mut cluster = busy("-----", AUTOMATIC);
    cluster.create("single", 1, &[MB; 5]);
    cluster.stop(5);
    let (mut stops, session) =
        (Stops::default(), (NodeId(4), cluster.image.node(NodeId(4)).unwrap().broker_epoch));
    let mut ask = |turn, is_overdue| {
        stops.ask_beside_turn(&cluster.image, session, turn, is_overdue, cluster.now)
    };
    let behind = Err(NotYet::Behind { broker: NodeId(5), partition: "t-0".to_owned() });
    assert_eq!((ask(behind.clone(), false), ask(Ok(()), true)), (behind.clone(), Ok(())));
    assert!(matches!(ask(behind, true), Err(NotYet::Needed(_))));
    assert!(matches!(ask(Ok(()), true), Err(NotYet::Needed(_))));
}

#[test]
fn brokers_do_not_wait_for_moves_that_cannot_be_made() {
    for (racks, stopping) in [("------", &[1, 2, 3, 4, 5, 6][..]), ("aabbcc", &[1, 2, 3, 4])] {
        let mut cluster = busy(racks, AUTOMATIC);
        assert!(!cluster.signal(stopping));
        assert_eq!(cluster.copies, [], "{racks}");
    }
}

#[test]
fn a_lost_broker_is_replaced_after_the_delay_unless_many_have_vanished() {
    let mut cluster = busy("------", AUTOMATIC);
    cluster.kill(6);
    cluster.run(29);
    cluster.kill(5);
    cluster.run(5);
    assert_eq!(
        (cluster.copies.len(), cluster.balancer.obstacles()[0].kind),
        (0, ObstacleKind::ManyDown)
    );
    cluster.start_again(5);
    cluster.run(3);
    assert_eq!(cluster.copies, [(Reason::Lost, 100 * MB); 6]);
    assert!(cluster.image.is_removed(NodeId(6)));
}

#[test]
fn a_lost_broker_is_not_unregistered_while_it_starts_again() {
    let mut cluster = Cluster::of("--");
    cluster.stop(2);
    cluster.tick(1);
    cluster.now = cluster.now.saturating_add_ms(AUTOMATIC.repair_delay_ms);
    let late = cluster.balancer.step(&cluster.image, cluster.now);
    assert_eq!(late.emptied.len(), 1);
    cluster.register(cluster.image.node(NodeId(2)).unwrap().dir_id, None);
    cluster.commit(cluster.image.decide_balance(&late, &Policy::default()));
    cluster.run(5);
    assert!(!cluster.image.is_removed(NodeId(2)));
}

#[test]
fn a_new_controller_finishes_a_decommission_even_if_another_replica_dies() {
    let mut cluster = busy("------", Balancing::MANUAL);
    cluster.configure(ConfigTarget::Cluster, "min.insync.replicas", Some("3"));
    cluster.commit(cluster.image.decide_decommission(&ids(&[6]), Decommission::Remove).unwrap());
    cluster.tick(1);
    let moving = cluster.image.reassignments().next().unwrap();
    let other = *moving.replicas.iter().find(|id| !moving.adding.contains(id)).unwrap();
    cluster.kill(other.0);
    cluster.fail_over(Balancing::MANUAL);
    cluster
        .commit(cluster.image.decide_decommission(&[other].into(), Decommission::Remove).unwrap());
    cluster.run(3);
    assert!(cluster.image.is_removed(NodeId(6)) && cluster.image.is_removed(other));
    assert!(!cluster.balancer.is_busy(&cluster.image));
}

#[test]
fn only_a_decommission_gives_a_partition_without_a_leader_a_replica_to_elect() {
    let mut cluster = busy("----", AUTOMATIC);
    cluster.create("single", 1, &[MB; 16]);
    cluster.kill(4);
    cluster.run(35);
    assert_eq!(
        (cluster.moving(), cluster.balancer.obstacles()[0].kind),
        (0, ObstacleKind::NoLeader)
    );
    cluster.image.check_decommission(&ids(&[4]), &cluster.usage()).unwrap();
    cluster.commit(cluster.image.decide_decommission(&ids(&[4]), Decommission::Remove).unwrap());
    cluster.run(2);
    assert_eq!(
        (cluster.moving(), cluster.balancer.obstacles()[0].kind),
        (4, ObstacleKind::NoLeader)
    );
    cluster.start_again(4);
    cluster.run(2);
    assert!(cluster.image.is_removed(NodeId(4)));
}

#[test]
fn lifting_the_cordon_cancels_a_decommission_for_good() {
    let mut cluster = busy("----", Balancing::MANUAL);
    cluster.commit(cluster.image.decide_decommission(&ids(&[4]), Decommission::Remove).unwrap());
    cluster.tick(1);
    let started = cluster.copies.len();
    for value in [None, Some("*")] {
        cluster.configure(ConfigTarget::Broker(NodeId(4)), "cordoned.log.dirs", value);
        cluster.run(2);
    }
    assert!(cluster.copies.len() == started && cluster.replicas("t")[3] > 0);
}

#[test]
fn a_requested_rebalance_keeps_its_limits_through_a_failover_and_its_throttle_ends_with_it() {
    let mut cluster = busy("---", Balancing::MANUAL);
    cluster.add("-");
    let limits = RebalanceLimits { moves: Some(3), at_once: Some(1), throttle: Some(500) };
    cluster.commit(cluster.image.decide_rebalance(Some(limits)));
    for _ in 0..3 {
        cluster.fail_over(Balancing::MANUAL);
        cluster.tick(5);
        cluster.tick(600);
        assert_eq!((cluster.moving(), cluster.throttle()), (1, 500));
        cluster.catch_up(|| true);
    }
    cluster.run(1);
    assert_eq!((cluster.copies.len(), cluster.throttle()), (3, i64::MAX.unsigned_abs()));
}

#[test]
fn progress_has_a_reason_and_the_time_left() {
    let mut cluster = busy("---", AUTOMATIC);
    cluster.add("-");
    [1, 30, 1].into_iter().for_each(|seconds| drop(cluster.tick(seconds)));
    cluster.arrived_bytes = 25 * MB;
    cluster.tick(10);
    let progress = cluster.balancer.progress(&cluster.image, cluster.now);
    let first = &progress.moves[0];
    assert_eq!(
        (first.reason, first.copied_bytes, first.seconds_left),
        (Reason::Balance, 25 * MB, Some(30))
    );
    assert_eq!(
        (progress.moves.len(), progress.bytes_left, progress.seconds_left),
        (2, 850 * MB, Some(170))
    );
}

#[test]
fn a_move_is_cancelled_if_its_target_fills_or_stays_down_or_degraded() {
    let mishaps: [fn(&mut Cluster); 3] =
        [|it| it.disks.extend([(NodeId(4), 105 * MB)]), |it| it.kill(4), |it| it.degrade(4)];
    for (mishap, minutes) in mishaps.into_iter().zip([0, 1, 15]) {
        let mut cluster = busy("---", AUTOMATIC);
        cluster.add("-");
        (0..3).for_each(|_| drop(cluster.tick(30)));
        let moving = cluster.image.stored_partitions().filter(|(_, it)| it.is_reassigning());
        cluster.copied_bytes = moving.map(|(id, _)| ((id, NodeId(4)), 50 * MB)).collect();
        mishap(&mut cluster);
        (0..2 * minutes).for_each(|_| drop(cluster.tick(30)));
        assert_eq!(cluster.moving(), 2, "after {minutes} minutes");
        cluster.tick(30);
        assert_eq!(cluster.replicas("t"), [12, 12, 12, 0]);
    }
}

#[test]
fn a_restart_of_its_target_does_not_throw_a_copy_away() {
    let mut cluster = busy("---", AUTOMATIC);
    cluster.add("-");
    (0..3).for_each(|_| drop(cluster.tick(30)));
    cluster.stop(4);
    assert_eq!((cluster.tick(1).cancelled, cluster.tick(30).cancelled), (vec![], vec![]));
    cluster.start_again(4);
    assert_eq!((cluster.tick(30).cancelled, cluster.moving()), (vec![], 2));
}

#[test]
fn a_stuck_move_is_named_and_holds_up_no_other() {
    let mut cluster = busy("---", Balancing { moves_max: Some(1), ..AUTOMATIC });
    cluster.add("-");
    (0..3).for_each(|_| drop(cluster.tick(30)));
    let (stuck, _) = cluster.image.stored_partitions().find(|(_, it)| it.is_reassigning()).unwrap();
    cluster.copied_bytes.insert((stuck, NodeId(4)), MB);
    for _ in 0..30 {
        cluster.tick(30);
        cluster.join(|id, _| id != stuck, || true);
    }
    assert_eq!((cluster.moving(), cluster.replicas("t")[3]), (1, 9));
    assert!(!cluster.balancer.is_busy(&cluster.image));
    let [Obstacle { kind, message, .. }] = cluster.balancer.obstacles() else { panic!() };
    let named = format!("t:{} to broker 4", stuck.partition);
    assert!(*kind == ObstacleKind::StuckMove && message.contains(&named), "{message}");
}

#[test]
fn a_throttled_move_is_not_taken_for_stuck_between_two_batches() {
    let mut cluster = busy("---", AUTOMATIC);
    cluster.configure(ConfigTarget::Cluster, "leader.replication.throttled.rate", Some("10000"));
    cluster.add("-");
    cluster.copied_bytes = cluster.loads.keys().map(|id| ((*id, NodeId(4)), 0)).collect();
    (0..50).for_each(|_| drop(cluster.tick(30)));
    assert_eq!((cluster.moving(), cluster.balancer.obstacles()), (2, &[][..]));
    (0..20).for_each(|_| drop(cluster.tick(30)));
    assert_eq!(cluster.balancer.obstacles()[0].kind, ObstacleKind::StuckMove);
}

#[test]
fn an_operators_move_that_waits_for_a_lost_broker_is_given_another() {
    for target in [&[1, 2, 5][..], &[1, 5]] {
        let mut cluster = Cluster::of("-----");
        cluster.create("t", 3, &[MB]);
        let first = if target.len() == 3 { [1, 2, 3] } else { [1, 2, 5] };
        cluster.reassign(&[move_to("t", 0, &first)]);
        cluster.catch_up(|| true);
        cluster.kill(5);
        cluster.balancer.hold(&cluster.loads.keys().copied().collect(), cluster.now);
        cluster.reassign(&[move_to("t", 0, target)]);
        cluster.copied_bytes = cluster.loads.keys().map(|id| ((*id, NodeId(5)), 0)).collect();
        cluster.run(29);
        assert_eq!(cluster.moving(), 1, "{target:?}");
        cluster.run(3);
        let (_, state) = cluster.image.stored_partitions().next().unwrap();
        assert_eq!((state.isr.len(), cluster.moving()), (target.len(), 0), "{target:?}");
        assert!(cluster.image.is_removed(NodeId(5)));
        if first == [1, 2, 3] {
            assert_eq!(
                state.replicas,
                [1, 2, 4].map(NodeId),
                "the operator wanted it off broker 3"
            );
        }
    }
}

#[test]
fn brokers_on_one_file_system_even_out_and_leave_with_room_for_one_copy() {
    let mut cluster = busy("---", AUTOMATIC);
    cluster.add("---");
    cluster.is_disk_shared = true;
    cluster.disks.values_mut().for_each(|size| *size = 4_200 * MB);
    let run = |cluster: &mut Cluster| {
        for _ in 0..200 {
            cluster.tick(5);
            assert!(cluster.image.reassignments().filter(|it| !it.adding.is_empty()).count() <= 1);
            cluster.catch_up(|| true);
        }
    };
    run(&mut cluster);
    assert_eq!(cluster.replicas("t"), [6; 6]);
    cluster.image.check_decommission(&ids(&[4, 5, 6]), &cluster.usage()).unwrap();
    cluster
        .commit(cluster.image.decide_decommission(&ids(&[4, 5, 6]), Decommission::Remove).unwrap());
    run(&mut cluster);
    assert_eq!(cluster.replicas("t"), [12; 3]);
}

#[test]
fn a_removed_broker_is_departed_until_it_returns_or_its_disk_is_known_to_be_empty() {
    let departed = |it: &Cluster| Vec::from_iter(it.image.departed_brokers().map(|it| it.id.0));
    let mut cluster = busy("------", AUTOMATIC);
    let disk = cluster.image.node(NodeId(4)).unwrap().dir_id;
    cluster.apply(&[cluster.image.disk_emptied(NodeId(5)).unwrap()]);
    cluster.start_again(5);
    cluster.apply(&[cluster.image.disk_emptied(NodeId(6)).unwrap()]);
    (4..=6).for_each(|id| cluster.stop(id));
    cluster.run(35);
    assert_eq!(departed(&cluster), [4, 5], "only an empty disk of the last session counts");
    assert_eq!(
        Image::restore(cluster.image.position(), &cluster.image.to_records()),
        cluster.image
    );

    cluster.register(disk, None);
    assert_eq!(departed(&cluster), [5]);
    cluster.commit(cluster.image.decide_unregister_node(NodeId(4), false).unwrap());
    for _ in 0..2 {
        cluster.commit(cluster.image.decide_unregister_node(NodeId(5), true).unwrap());
        assert_eq!(departed(&cluster), [4]);
    }
    let refused = |id| cluster.image.decide_unregister_node(NodeId(id), true).unwrap_err();
    assert_eq!(
        (refused(1), refused(7)),
        (Error::NodeIsLive(NodeId(1)), Error::UnknownNode(NodeId(7)))
    );
}

#[test]
fn a_slow_rebalance_gives_way_to_repairs_and_then_goes_on() {
    for reason in [Reason::Stopping, Reason::Lost] {
        let mut cluster = busy("----", Balancing { moves_max: Some(1), ..AUTOMATIC });
        cluster.add("--");
        (0..3).for_each(|_| drop(cluster.tick(30)));
        assert_eq!(cluster.copies, [(Reason::Balance, 100 * MB)]);
        if reason == Reason::Stopping {
            cluster.stopping = ids(&[1, 2]);
        } else {
            cluster.kill(1);
            cluster.tick(1);
            cluster.tick(AUTOMATIC.repair_delay_ms / 1_000);
        }
        (0..2).for_each(|_| drop(cluster.tick(1)));
        assert_eq!((cluster.moving(), cluster.copies[1].0), (1, reason));

        cluster.stopping.clear();
        cluster.run(20);
        let counts = cluster.replicas("t");
        assert!(counts.iter().all(|it| it.abs_diff(36 / counts.len()) <= 1), "{counts:?}");
    }
}

#[test]
fn a_cancelled_move_keeps_its_copies_that_are_in_sync() {
    let mut cluster = busy("---", Balancing::MANUAL);
    cluster.add("--");
    cluster.reassign(&[move_to("t", 0, &[1, 4, 5])]);
    cluster.kill(5);
    cluster.catch_up(|| true);
    cluster.kill(2);
    cluster.commit(cluster.image.decide_decommission(&ids(&[5]), Decommission::Empty).unwrap());
    cluster.tick(1);
    let (_, state) = cluster.image.stored_partitions().next().unwrap();
    assert_eq!(state.replicas, ids::<Vec<_>>(&[1, 4, 3]));
}

#[test]
fn what_an_operator_has_cancelled_or_placed_is_not_undone_at_once() {
    let mut cluster = busy("---", AUTOMATIC);
    cluster.add("-");
    (0..3).for_each(|_| drop(cluster.tick(30)));
    cluster.commit(cluster.image.decide_rebalance(None));
    cluster.run(59);
    assert_eq!(cluster.copies.len(), 2);
    cluster.run(5);
    assert_eq!(cluster.replicas("t"), [9; 4]);

    cluster.balancer.hold(&cluster.loads.keys().copied().collect(), cluster.now);
    cluster.reassign(
        &(0..12).map(|partition| move_to("t", partition, &[1, 2, 3])).collect::<Vec<_>>(),
    );
    cluster.run(30);
    assert_eq!(cluster.replicas("t"), [12, 12, 12, 0]);
    assert_eq!(cluster.balancer.advise(&cluster.image, cluster.now).moves, []);
    cluster.tick(24 * 3_600);
    cluster.run(5);
    assert_eq!(cluster.replicas("t"), [9; 4]);
}

#[test]
fn a_step_is_dropped_if_the_cluster_has_changed_since_it_was_worked_out() {
    let changes: [fn(&mut Cluster); 3] =
        [|it| it.kill(1), |it| it.degrade(4), |it| it.commit(it.image.decide_rebalance(None))];
    for change in changes {
        let mut cluster = busy("---", Balancing::MANUAL);
        cluster.add("-");
        cluster.commit(cluster.image.decide_rebalance(Some(RebalanceLimits::default())));
        let step = cluster.balancer.step(&cluster.image, cluster.now);
        assert!(!step.changes.is_empty());
        change(&mut cluster);
        assert_eq!(cluster.image.decide_balance(&step, &Policy::default()).response.started, []);
    }
}
