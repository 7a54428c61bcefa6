//! Balancing, by plan and by itself: what it may never do, and that it ends.

use proptest::prelude::*;

use super::*;

/// A cluster as it may have come to be: who is in which rack, and where each partition is.
#[derive(Debug, Clone)]
struct Drawn {
    racks: Vec<Option<u8>>,
    /// Numbers that choose brokers.
    partitions: Vec<Vec<u8>>,
    moves_max: usize,
    seed: u64,
}

fn drawn() -> impl Strategy<Value = Drawn> {
    let racks = prop_oneof![
        proptest::collection::vec(Just(None), 1..7),
        proptest::collection::vec((0_u8..3).prop_map(Some), 1..7),
        proptest::collection::vec(proptest::option::of(0_u8..3), 1..7),
    ];
    let partitions = proptest::collection::vec(proptest::collection::vec(any::<u8>(), 1..4), 0..24);
    (racks, partitions, 1_usize..5, any::<u64>()).prop_map(
        |(racks, partitions, moves_max, seed)| Drawn { racks, partitions, moves_max, seed },
    )
}

impl Drawn {
    /// Topic `t0` and so on, of one partition each, everything in sync.
    fn cluster(&self) -> Cluster {
        let mut cluster = Cluster::new();
        for (at, rack) in self.racks.iter().enumerate() {
            let rack = rack.map(|rack| format!("rack-{rack}"));
            let request = RegisterNode { rack, ..broker(at as u32 + 1) };
            let node_id = cluster.register(&request).unwrap().node_id;
            cluster.unfence(node_id);
        }
        for (at, choices) in self.partitions.iter().enumerate() {
            let mut replicas = Vec::new();
            for choice in choices {
                let id = i32::from(*choice) % self.racks.len() as i32 + 1;
                if !replicas.contains(&id) {
                    replicas.push(id);
                }
            }
            cluster.create_on(&format!("t{at}"), &replicas, &[]);
        }
        cluster
    }

    fn limits(&self) -> BalanceLimits {
        BalanceLimits { leaders: Some(true), replicas: true, moves_max: self.moves_max }
    }
}

impl Cluster {
    fn placements(&self) -> BTreeMap<String, Vec<NodeId>> {
        let topics = self.image.topics();
        let first = PartitionIndex(0);
        topics
            .map(|topic| (topic.name.to_string(), topic.partitions[&first].replicas.clone()))
            .collect()
    }

    /// How many racks they are in; a broker that does not say where it is counts as one of its own.
    fn racks(&self, replicas: &[NodeId]) -> usize {
        let rack = |id: &NodeId| {
            self.image.node(*id).unwrap().rack.clone().unwrap_or_else(|| id.to_string())
        };
        replicas.iter().map(rack).collect::<BTreeSet<_>>().len()
    }

    /// Replicas, or preferred leaders only, of the broker that has most less those of the broker that has least.
    fn spread(&self, placements: &BTreeMap<String, Vec<NodeId>>, leaders: bool) -> usize {
        let taken = |replicas: &[NodeId]| if leaders { 1 } else { replicas.len() };
        let has = |id: NodeId| {
            let held = placements.values().filter(|r| r[..taken(r)].contains(&id));
            held.count()
        };
        let loads: Vec<_> = self.image.placeable_brokers().map(|node| has(node.id)).collect();
        loads.iter().max().unwrap() - loads.iter().min().unwrap()
    }

    /// The sums of the squares of what brokers have when all moves have ended: replicas, then preferred leaderships.
    fn unevenness(&self) -> (usize, usize) {
        let mut loads: BTreeMap<NodeId, (usize, usize)> = BTreeMap::new();
        for partition in self.image.topics().flat_map(|topic| topic.partitions.values()) {
            let staying = partition.replicas.iter().filter(|id| !partition.removing.contains(id));
            for (at, id) in staying.enumerate() {
                let (replicas, leaders) = loads.entry(*id).or_default();
                *replicas += 1;
                *leaders += usize::from(at == 0);
            }
        }
        let sum = |load: fn(&(usize, usize)) -> usize| loads.values().map(|l| load(l).pow(2)).sum();
        (sum(|load| load.0), sum(|load| load.1))
    }

    /// Every replica that is being added is in sync now.
    fn finish_moves(&mut self) {
        let moving: Vec<_> = self.image.reassignments().map(|one| one.topic.to_string()).collect();
        for topic in moving {
            let isr: Vec<_> = self.partition(&topic).replicas.iter().map(|id| id.0).collect();
            let proposal = self.proposal(&topic, &isr);
            self.alter_partition(&proposal).unwrap();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn a_plan_keeps_what_partitions_have_and_leaves_nothing_to_plan(drawn in drawn()) {
        let cluster = drawn.cluster();
        let before = cluster.placements();
        let plan = cluster.image.plan_balance(usize::MAX, drawn.seed);
        let mut after = before.clone();
        for step in &plan {
            let target = step.target.clone().unwrap();
            let old = &before[&step.topic];
            prop_assert_eq!(target.len(), old.len());
            let distinct: BTreeSet<_> = target.iter().collect();
            prop_assert_eq!(distinct.len(), target.len());
            prop_assert!(cluster.racks(&target) >= cluster.racks(old), "{:?} {:?}", old, target);
            after.insert(step.topic.clone(), target);
        }
        prop_assert!(cluster.spread(&after, false) <= cluster.spread(&before, false));
        if drawn.racks.iter().all(Option::is_none) {
            prop_assert!(cluster.spread(&after, false) <= 1, "{:?}", after);
        }
        let mut moved = cluster.clone();
        let decision = moved.image.decide_reassign(&plan, &moved.policy);
        prop_assert!(decision.response.iter().all(Result::is_ok));
        moved.commit(&decision.records);
        moved.finish_moves();
        prop_assert_eq!(moved.placements(), after);
        prop_assert_eq!(moved.image.plan_balance(usize::MAX, drawn.seed ^ 1), Vec::new());
        let some = cluster.image.plan_balance(drawn.moves_max, drawn.seed);
        prop_assert!(some.len() <= drawn.moves_max);
    }

    #[test]
    fn left_to_itself_a_cluster_gets_more_even_with_every_move_and_comes_to_rest(
        drawn in drawn(),
        slow in any::<bool>(),
    ) {
        let mut cluster = drawn.cluster();
        let limits = drawn.limits();
        let mut is_even = false;
        for step in 0..400_u64 {
            let before = cluster.unevenness();
            let Decision { records, response } =
                cluster.image.decide_balance(&limits, drawn.seed.wrapping_add(step), &cluster.policy);
            cluster.commit(&records);
            prop_assert!(cluster.image.reassignments().count() <= drawn.moves_max);
            match response {
                Balanced::Even if cluster.image.reassignments().count() == 0 => {
                    is_even = true;
                    break;
                }
                Balanced::Begun(_) => prop_assert!(cluster.unevenness() < before),
                Balanced::Paused(pause) => prop_assert!(false, "{}", pause),
                _ => {}
            }
            if !slow || step % 2 == 1 {
                cluster.finish_moves();
            }
            for topic in cluster.image.topics() {
                let state = &topic.partitions[&PartitionIndex(0)];
                prop_assert!(state.isr.len() >= state.min_isr as usize && state.leader.is_some());
            }
        }
        prop_assert!(is_even);
        let led_by_others = cluster.image.decide_elect_all_preferred().response;
        prop_assert_eq!(led_by_others, 0);
        if drawn.racks.iter().all(Option::is_none) {
            prop_assert!(cluster.spread(&cluster.placements(), false) <= 1);
        }
    }
}

fn limits() -> BalanceLimits {
    BalanceLimits { leaders: Some(true), replicas: true, moves_max: 2 }
}

fn balance(cluster: &mut Cluster, limits: &BalanceLimits) -> Balanced {
    let decision = cluster.image.decide_balance(limits, 3, &cluster.policy);
    cluster.commit(&decision.records);
    decision.response
}

/// Six partitions on brokers 1 and 2, and a third broker that has nothing.
fn lopsided() -> Cluster {
    let mut cluster = Cluster::of_brokers(2);
    for at in 0..6 {
        cluster.create_on(&format!("t{at}"), &[at % 2 + 1, 2 - at % 2], &[]);
    }
    let node_id = cluster.register(&broker(3)).unwrap().node_id;
    cluster.unfence(node_id);
    cluster
}

#[test]
fn a_new_broker_is_filled_a_few_partitions_at_a_time() {
    let mut cluster = lopsided();
    assert_eq!(balance(&mut cluster, &limits()), Balanced::Begun(2));
    assert_eq!(balance(&mut cluster, &limits()), Balanced::Waiting);
    cluster.finish_moves();
    assert_eq!(balance(&mut cluster, &limits()), Balanced::Begun(2));
    cluster.finish_moves();
    while balance(&mut cluster, &limits()) != Balanced::Even {
        cluster.finish_moves();
    }
    let placements = cluster.placements();
    assert!(cluster.spread(&placements, false) <= 1 && cluster.spread(&placements, true) <= 1);
}

#[test]
fn nothing_is_moved_while_a_broker_is_away_and_leaders_go_back_when_it_returns() {
    let mut cluster = lopsided();
    cluster.fence(NodeId(1));
    assert!(matches!(balance(&mut cluster, &limits()), Balanced::Paused(Pause::OutOfSync { .. })));
    assert_eq!(cluster.image.reassignments().count(), 0);
    cluster.unfence(NodeId(1));
    for at in 0..6 {
        let proposal = cluster.proposal(&format!("t{at}"), &[2, 1]);
        cluster.alter_partition(&proposal).unwrap();
    }
    assert_eq!(balance(&mut cluster, &limits()), Balanced::Elected(3));
    let leaders_only = BalanceLimits { replicas: false, ..limits() };
    assert_eq!(balance(&mut cluster, &leaders_only), Balanced::Even);
    let replicas_only = BalanceLimits { leaders: Some(false), ..limits() };
    assert_eq!(balance(&mut cluster, &replicas_only), Balanced::Begun(2));
    // Two of three lead nothing that is not their own, and the third dies: what it led alone has no leader.
    cluster.create_on("alone", &[3], &[]);
    cluster.fence(NodeId(3));
    assert!(matches!(balance(&mut cluster, &limits()), Balanced::Paused(Pause::NoLeader { .. })));
}

#[test]
fn leaders_return_unasked_only_in_a_cluster_that_was_created_so() {
    for (defaults, leaders, expected) in [
        (Defaults::Replicated, None, Balanced::Elected(1)),
        (Defaults::Replicated, Some(false), Balanced::Even),
        (Defaults::Unreplicated, None, Balanced::Even),
        (Defaults::Unreplicated, Some(true), Balanced::Elected(1)),
    ] {
        let mut cluster = Cluster::of_brokers(2).created_with(defaults);
        cluster.create_on("orders", &[1, 2], &[]);
        cluster.fence(NodeId(1));
        cluster.unfence(NodeId(1));
        let proposal = cluster.proposal("orders", &[2, 1]);
        cluster.alter_partition(&proposal).unwrap();
        let limits = BalanceLimits { leaders, replicas: false, ..limits() };
        assert_eq!(balance(&mut cluster, &limits), expected, "{defaults:?} {leaders:?}");
    }
}

#[test]
fn leadership_is_evened_out_without_moving_a_record() {
    let mut cluster = Cluster::of_brokers(3);
    for at in 0..6 {
        cluster.create_on(&format!("t{at}"), &[1, 2, 3], &[]);
    }
    let plan = cluster.image.plan_balance(usize::MAX, 1);
    let first = |step: &Reassign| step.target.as_ref().unwrap()[0];
    assert_eq!(plan.len(), 4);
    assert_eq!(plan.iter().filter(|step| first(step) == NodeId(2)).count(), 2);
    let decision = cluster.image.decide_reassign(&plan, &cluster.policy);
    cluster.commit(&decision.records);
    assert_eq!(cluster.image.reassignments().count(), 0);
}
