//! A cluster in which the real decisions are made, while disks, traffic and copies are arithmetic.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata_core::*;
use thalweg_types::{
    ClusterId, DirId, IncarnationId, Moment, NodeId, PartitionIndex, TopicId, TopicIdPartition,
    Uuid,
};

pub(crate) const MB: u64 = 1_000_000;
pub(crate) const ROOMY: u64 = 1_000_000 * MB;

pub(crate) const AUTOMATIC: Balancing = Balancing {
    leaders: None,
    replicas: None,
    moves_max: None,
    interval_ms: 30_000,
    repair_delay_ms: 1_800_000,
};

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) image: Image,
    pub(crate) balancer: Balancer,
    pub(crate) now: Moment,
    pub(crate) disks: BTreeMap<NodeId, u64>,
    /// All brokers are on one file system, of the size that `disks` gives for each.
    pub(crate) is_disk_shared: bool,
    pub(crate) dead_disks: BTreeSet<NodeId>,
    pub(crate) loads: BTreeMap<TopicIdPartition, PartitionUsage>,
    pub(crate) silent: BTreeSet<NodeId>,
    pub(crate) stopping: BTreeSet<NodeId>,
    /// The size of every new replica that `copied_bytes` lacks.
    pub(crate) arrived_bytes: u64,
    pub(crate) copied_bytes: BTreeMap<(TopicIdPartition, NodeId), u64>,
    /// The reason and size of each copy that the balancer has started.
    pub(crate) copies: Vec<(Reason, u64)>,
    traffic: BTreeMap<(TopicIdPartition, NodeId), (u64, u64)>,
}

impl Cluster {
    /// With a broker for each letter of `racks`; `-` is no rack.
    pub(crate) fn of(racks: &str) -> Self {
        let mut cluster = Self {
            image: Image::default(),
            balancer: Balancer::new(AUTOMATIC, Moment(0)),
            now: Moment(0),
            disks: BTreeMap::new(),
            is_disk_shared: false,
            dead_disks: BTreeSet::new(),
            loads: BTreeMap::new(),
            silent: BTreeSet::new(),
            stopping: BTreeSet::new(),
            arrived_bytes: 0,
            copied_bytes: BTreeMap::new(),
            copies: Vec::new(),
            traffic: BTreeMap::new(),
        };
        cluster
            .commit(cluster.image.decide_activate(ClusterId(cluster.new_id()), &Policy::default()));
        cluster.add(racks);
        cluster
    }

    fn new_id(&self) -> Uuid {
        Uuid::from_bytes((u128::from(self.image.position().index.0) + (1 << 100)).to_be_bytes())
    }

    pub(crate) fn commit<R>(&mut self, decision: Decision<R>) -> R {
        self.apply(&decision.records);
        decision.response
    }

    pub(crate) fn apply(&mut self, records: &[Record]) {
        let mut position = self.image.position();
        position.index.0 += 1;
        records.iter().for_each(|record| self.image.apply(position, record));
    }

    pub(crate) fn add(&mut self, racks: &str) {
        for rack in racks.chars() {
            let id = self.register(DirId(self.new_id()), (rack != '-').then(|| rack.to_string()));
            self.heartbeat(id, false);
            self.disks.insert(id, ROOMY);
        }
    }

    pub(crate) fn register(&mut self, dir_id: DirId, rack: Option<String>) -> NodeId {
        let request = RegisterNode {
            role: NodeRole::Broker,
            dir_id,
            incarnation: IncarnationId(self.new_id()),
            cluster_id: None,
            node_id: None,
            accept_empty_dir: false,
            previous_broker_epoch: None,
            endpoints: Vec::new(),
            rack,
            features: SupportedFeatures::known(),
            sender: None,
            suspect: BTreeSet::new(),
            past: None,
        };
        self.commit(self.image.decide_register_node(&request).unwrap()).node_id
    }

    pub(crate) fn heartbeat(&mut self, node_id: NodeId, want_shutdown: bool) {
        let (broker_epoch, applied) =
            (self.image.node(node_id).unwrap().broker_epoch, self.image.position().index);
        let request =
            Heartbeat { node_id, broker_epoch, applied, want_shutdown, others_applied: None };
        self.commit(self.image.decide_heartbeat(&request).unwrap());
    }

    pub(crate) fn stop(&mut self, id: i32) {
        self.heartbeat(NodeId(id), true);
    }

    pub(crate) fn kill(&mut self, id: i32) {
        self.commit(self.image.decide_fence(NodeId(id)).unwrap());
    }

    pub(crate) fn start_again(&mut self, id: i32) {
        let node = self.image.node(NodeId(id)).unwrap().clone();
        self.traffic.retain(|(_, broker), _| *broker != node.id);
        self.register(node.dir_id, node.rack.clone());
        self.heartbeat(node.id, false);
    }

    pub(crate) fn degrade(&mut self, id: i32) {
        self.apply(&[Record::BrokerDegraded {
            node_id: NodeId(id),
            cause: Some(Degradation::DiskSlow),
        }]);
    }

    /// The broker's log directory fails, and it gives up its replicas.
    pub(crate) fn fail_disk(&mut self, id: NodeId) {
        let held = self.image.stored_partitions().filter(|(_, it)| it.replicas.contains(&id));
        let (held, epoch) =
            (held.map(|(id, _)| id).collect(), self.image.node(id).unwrap().broker_epoch);
        self.commit(self.image.decide_replicas_unfit(id, epoch, &held).unwrap());
        self.dead_disks.insert(id);
    }

    pub(crate) fn fail_over(&mut self, settings: Balancing) {
        self.balancer = Balancer::new(settings, self.now);
    }

    /// A topic with a partition of each size, which is written and read at a hundredth of that size a second.
    pub(crate) fn create(&mut self, name: &str, replication_factor: i16, sizes: &[u64]) {
        let new_topic_id = TopicId(self.new_id());
        let topic = CreateTopic {
            name: name.to_owned(),
            partition_count: sizes.len() as i32,
            replication_factor,
            assignments: BTreeMap::new(),
            configs: Vec::new(),
            new_topic_id,
        };
        self.commit(self.image.decide_create_topics(&[topic], false, 7, &Policy::default()))
            .remove(0)
            .unwrap();
        for (partition, &size_bytes) in (0..).map(PartitionIndex).zip(sizes) {
            let rate = size_bytes / 100;
            let load = PartitionUsage {
                size_bytes,
                copy_bytes: size_bytes,
                write_rate: rate,
                read_rate: rate,
            };
            self.loads.insert(TopicIdPartition { topic_id: new_topic_id, partition }, load);
        }
    }

    pub(crate) fn configure(&mut self, target: ConfigTarget, name: &str, value: Option<&str>) {
        let name = name.to_owned();
        let changes = vec![match value {
            Some(value) => ConfigChange::Set { name, value: value.to_owned() },
            None => ConfigChange::Delete { name },
        }];
        let resources = vec![ConfigAlteration { target, changes, replace: false }];
        let request = AlterConfigs { resources, validate_only: false };
        self.commit(self.image.decide_alter_configs(&request, &Policy::default()))
            .remove(0)
            .unwrap();
    }

    pub(crate) fn reassign(&mut self, requests: &[Reassign]) {
        let results = self.commit(self.image.decide_reassign(requests, &Policy::default()));
        assert!(results.iter().all(Result::is_ok), "{results:?}");
    }

    pub(crate) fn carry_out(&mut self, plan: &Plan) {
        self.reassign(&plan.moves.iter().map(Move::to_reassign).collect::<Vec<_>>());
        self.catch_up(|| true);
    }

    /// The replicas on healthy brokers join the ISR, in the partitions that `is_done` picks.
    pub(crate) fn catch_up(&mut self, mut is_done: impl FnMut() -> bool) {
        let image = self.image.clone();
        self.join(|_, broker| image.is_healthy(broker), &mut is_done);
    }

    /// The replicas that `has_all` join the ISR, in the partitions that `is_done` picks.
    pub(crate) fn join(
        &mut self,
        has_all: impl Fn(TopicIdPartition, NodeId) -> bool,
        mut is_done: impl FnMut() -> bool,
    ) {
        let image = self.image.clone();
        let behind = image.stored_partitions().filter(|(_, it)| it.isr.len() < it.replicas.len());
        let proposals = behind.filter_map(|(id, state)| {
            let session = |id: &NodeId| (*id, image.node(*id).unwrap().broker_epoch);
            let isr =
                state.replicas.iter().filter(|it| state.isr.contains(it) || has_all(id, **it));
            let (isr, (leader, broker_epoch)) =
                (isr.map(session).collect::<Vec<_>>(), session(&state.leader?));
            (isr.len() > state.isr.len() && is_done()).then_some(AlterPartition {
                id,
                leader,
                broker_epoch,
                leader_epoch: state.leader_epoch,
                partition_epoch: state.partition_epoch,
                isr,
                recovering: false,
                unfit: Vec::new(),
                proven: Vec::new(),
            })
        });
        self.commit(
            image.decide_alter_partitions(&proposals.collect::<Vec<_>>(), &Policy::default()),
        );
    }

    fn reports(&self) -> BTreeMap<NodeId, StorageReport> {
        let answering = self.image.live_brokers().filter(|it| !self.silent.contains(&it.id));
        let mut reports: BTreeMap<_, _> =
            answering.map(|it| (it.id, StorageReport::default())).collect();
        let mut used_bytes = BTreeMap::<NodeId, u64>::new();
        let disk_of = |broker| if self.is_disk_shared { NodeId(1) } else { broker };
        for (id, state) in self.image.stored_partitions() {
            for broker in &state.replicas {
                let is_new = state.adding.contains(broker) && !state.isr.contains(broker);
                let copied = self.copied_bytes.get(&(id, *broker)).unwrap_or(&self.arrived_bytes);
                let size_bytes = if is_new { *copied } else { self.loads[&id].size_bytes };
                *used_bytes.entry(disk_of(*broker)).or_default() += size_bytes;
                let (bytes_in, bytes_out) =
                    self.traffic.get(&(id, *broker)).copied().unwrap_or_default();
                if let Some(report) = reports.get_mut(broker) {
                    report.replicas.insert(
                        id,
                        ReplicaReport { size_bytes, uploaded_bytes: 0, bytes_in, bytes_out },
                    );
                }
            }
        }
        for (id, report) in &mut reports {
            let (total_bytes, disk) = (self.disks[id], disk_of(*id));
            report.space = Some(DiskSpace {
                total_bytes,
                usable_bytes: total_bytes.saturating_sub(*used_bytes.get(&disk).unwrap_or(&0)),
                reserve_bytes: 0,
                file_system: Some(disk.0.unsigned_abs().into()),
            });
            if self.dead_disks.contains(id) {
                *report = StorageReport { has_failed: true, ..StorageReport::default() };
            }
        }
        reports
    }

    /// As a balancer would know it after a long time.
    pub(crate) fn usage(&self) -> Usage {
        let mut balancer = Balancer::new(AUTOMATIC, self.now);
        balancer.measure(&self.image, self.reports(), self.now);
        Usage {
            partitions: self.loads.clone(),
            watched_ms: 3_600_000,
            has_steady_rates: true,
            ..balancer.usage().clone()
        }
    }

    /// Lets time pass, and then has the balancer take a step if it wants to. No copy ends, but over a long time each advances.
    pub(crate) fn tick(&mut self, seconds: u64) -> Balanced {
        self.now = self.now.saturating_add_ms(seconds * 1_000);
        let before = self.image.clone();
        self.arrived_bytes += u64::from(seconds >= 30 && before.reassignments().next().is_some());
        self.traffic.retain(|(id, broker), _| {
            before.partition_by_id(*id).unwrap().replicas.contains(broker)
        });
        for (id, leader) in before.stored_partitions().filter_map(|(id, it)| Some((id, it.leader?)))
        {
            let (written, read) = self.traffic.entry((id, leader)).or_default();
            *written += self.loads[&id].write_rate * seconds;
            *read += self.loads[&id].read_rate * seconds;
        }
        if !self.balancer.observe(&before, self.stopping.clone(), self.now) {
            return Balanced::default();
        }
        self.balancer.measure(&before, self.reports(), self.now);
        let step = self.balancer.step(&before, self.now);
        for change in &step.changes {
            let old = &before.partition_by_id(change.id).unwrap().replicas;
            let added = change.target.iter().flatten().filter(|it| !old.contains(it));
            self.copies.extend(added.map(|_| (change.reason, self.loads[&change.id].size_bytes)));
        }
        let done = self.commit(before.decide_balance(&step, &Policy::default()));
        let count = done.started.len() + done.cancelled.len();
        assert_eq!(count, step.changes.len(), "a change was refused: {step:?}");
        done.to_stop.iter().for_each(|id| self.stop(id.0));
        done
    }

    /// Each copy takes five seconds.
    pub(crate) fn run(&mut self, minutes: u64) {
        let end = self.now.saturating_add_ms(minutes * 60_000);
        while self.now < end {
            self.tick(if self.balancer.is_busy(&self.image) { 5 } else { 30 });
            self.catch_up(|| true);
        }
    }

    /// Of each registered broker: how many of the topic's partitions `counts` for it.
    fn count(&self, topic: &str, counts: fn(&Partition, NodeId) -> bool) -> Vec<usize> {
        let partitions = &self.image.topic(topic).unwrap().partitions;
        self.image
            .brokers()
            .map(|node| partitions.values().filter(|it| counts(it, node.id)).count())
            .collect()
    }

    pub(crate) fn replicas(&self, topic: &str) -> Vec<usize> {
        self.count(topic, |state, id| state.replicas.contains(&id))
    }

    pub(crate) fn leaders(&self, topic: &str) -> Vec<usize> {
        self.count(topic, |state, id| state.leader == Some(id))
    }

    /// The sum of a load over a broker's replicas, including those that come and go.
    pub(crate) fn carried(&self, broker: NodeId, load: fn(&PartitionUsage) -> u64) -> u64 {
        let own = self.image.stored_partitions().filter(|(_, it)| it.replicas.contains(&broker));
        own.map(|(id, _)| load(&self.loads[&id])).sum()
    }

    pub(crate) fn racks(&self, replicas: &[NodeId]) -> usize {
        let rack = |&id| self.image.node(id).and_then(|it| it.rack.clone()).ok_or(id);
        replicas.iter().map(rack).collect::<BTreeSet<_>>().len()
    }
}

pub(crate) fn ids<T: FromIterator<NodeId>>(ids: &[i32]) -> T {
    ids.iter().copied().map(NodeId).collect()
}

pub(crate) fn move_to(topic: &str, partition: i32, target: &[i32]) -> Reassign {
    Reassign {
        topic: topic.to_owned(),
        partition: PartitionIndex(partition),
        target: Some(ids(target)),
    }
}

/// What `thalweg cluster rebalance` asks for.
pub(crate) fn balance() -> Goal {
    Goal { mends: true, evening: Evening::Always, ..Goal::default() }
}
