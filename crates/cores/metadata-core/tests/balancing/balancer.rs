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
fn a_move_is_cancelled_if_its_target_fills_degrades_or_stays_down() {
    let mishaps: [fn(&mut Cluster); 3] =
        [|it| it.disks.extend([(NodeId(4), 105 * MB)]), |it| it.degrade(4), |it| it.kill(4)];
    for mishap in mishaps {
        let mut cluster = busy("---", AUTOMATIC);
        cluster.add("-");
        cluster.arrived_bytes = 50 * MB;
        (0..3).for_each(|_| drop(cluster.tick(30)));
        assert_eq!(cluster.moving(), 2);
        mishap(&mut cluster);
        (0..4).for_each(|_| drop(cluster.tick(30)));
        assert_eq!(cluster.replicas("t"), [12, 12, 12, 0]);
    }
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
        assert_eq!(cluster.image.decide_balance(&step, &Policy::default()).response.changed, []);
    }
}
