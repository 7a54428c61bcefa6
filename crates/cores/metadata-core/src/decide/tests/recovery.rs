//! Disks that went back in time: a broker's (R20), the controllers' (C6), and the recovery (C7).

use thalweg_types::{LeaderEpoch, Offset};

use super::*;
use crate::{Descent, Seen, TENURES_MAX};

impl Cluster {
    fn begin_tenure(&mut self, id: u32) {
        let decision = self.image.decide_begin_tenure(uuid(9000 + id), &self.policy);
        // Raft's blank entry takes an index, and no image stands at it.
        let mut position = self.image.position();
        position.index.0 += 2;
        decision.records.iter().for_each(|record| self.image.apply(position, record));
    }

    /// Three brokers with the topic `t`, in a tenure.
    pub(super) fn serving() -> Self {
        let mut cluster = Self::of_brokers(3);
        cluster.begin_tenure(0);
        cluster.create_on("t", &[1, 2, 3], &[]);
        cluster
    }

    /// Controllers that were copied in the state of `self`, and have elected one of them.
    pub(super) fn restored(&self) -> Self {
        let mut restored = self.clone();
        restored.registrations += 100;
        restored.topic_count += 100;
        restored.begin_tenure(77);
        restored
    }

    /// What a copy of the disk of broker `disk` would ask with now.
    fn disk(&self, disk: u32) -> RegisterNode {
        let node = self.image.node(self.image.node_id_of(DirId(uuid(disk))).unwrap()).unwrap();
        let (incarnations, seen) = (vec![node.incarnation], self.image.seen());
        let past = DiskPast { incarnations, seen, follows: None };
        RegisterNode { node_id: Some(node.id), past: Some(past), ..broker(disk) }
    }

    /// With logs as `(topic, last epoch, end)`, all of them committed.
    pub(super) fn stock(&self, disk: u32, logs: &[(&str, i32, i64)]) -> Stock {
        let log = |(topic, epoch, end): &(&str, i32, i64)| {
            let (last_epoch, end) = (LeaderEpoch(*epoch), Offset(*end));
            (self.id(topic), LogHolding { last_epoch, durable_end: end, high_watermark: end })
        };
        let logs = logs.iter().map(log).collect();
        Stock { registration: self.disk(disk), image: self.image.clone(), logs }
    }

    pub(super) fn recover(
        &mut self,
        terms: Recover,
        stocks: &[Stock],
    ) -> Result<Option<Recovery>, Error> {
        let stocks: Vec<_> = stocks.iter().collect();
        let request = Recover { execute: true, ..terms };
        let decision = self.image.decide_recover(&request, &stocks, &self.policy)?;
        self.image.check_levels(&decision.records).unwrap();
        self.commit(&decision.records);
        Ok(decision.response)
    }
}

#[test]
fn a_disk_that_missed_a_session_is_eligible_nowhere() {
    let mut cluster = Cluster::serving();
    cluster.create_on("single", &[1], &[]);
    let mut copy = cluster.disk(1);
    assert!(!cluster.register(&copy).unwrap().has_gone_back);
    cluster.unfence(NodeId(1));
    cluster.alter_partition(&cluster.proposal("t", &[1, 2, 3])).unwrap();
    [2, 3, 1].into_iter().for_each(|id| cluster.fence(NodeId(id)));
    assert_eq!(cluster.partition("t").elr, nodes(&[1, 3]));

    assert_eq!(cluster.register(&copy), Err(Error::LateRegistration(NodeId(1))));
    copy.past.as_mut().unwrap().follows = cluster.image.last_incarnation(copy.dir_id);
    assert!(cluster.register(&copy).unwrap().has_gone_back);
    cluster.unfence(NodeId(1));
    assert_eq!((cluster.partition("t").leader, &cluster.partition("t").elr), (None, &nodes(&[3])));
    assert_eq!(cluster.partition("single").leader, None);
}

#[test]
fn a_session_of_an_earlier_release_is_judged_by_its_marker() {
    let at_level = |level| [Record::FeatureSet { name: crate::THALWEG_VERSION.into(), level }];
    let mut cluster = Cluster::new();
    cluster.commit(&at_level(0));
    let known = SupportedFeatures::known();
    let earlier = known.iter().filter(|(name, _)| *name != crate::THALWEG_VERSION);
    let features = earlier.map(|(name, levels)| (name.to_owned(), levels.clone())).collect();
    let old = RegisterNode { features, ..broker(1) };
    let id = cluster.register(&old).unwrap().node_id;
    let first = cluster.epoch(id);
    cluster.register(&old).unwrap();
    let last = cluster.epoch(id);
    cluster.commit(&at_level(6));
    for (marker, has_gone_back) in [(None, false), (Some(last), false), (Some(first), true)] {
        let follows = cluster.image.last_incarnation(old.dir_id);
        let past = Some(DiskPast { follows, ..DiskPast::default() });
        let upgraded = RegisterNode { previous_broker_epoch: marker, past, ..broker(1) };
        assert_eq!(cluster.clone().register(&upgraded).unwrap().has_gone_back, has_gone_back);
    }
}

#[test]
fn restored_controllers_refuse_who_has_seen_more_however_much_they_write() {
    let mut cluster = Cluster::serving();
    let (copied, early) = (cluster.clone(), cluster.disk(2));
    cluster.create_on("late", &[1], &[]);
    let in_the_tenure = cluster.disk(1);
    cluster.begin_tenure(1);
    let mut restored = copied.restored();
    for round in 0..10 {
        for later in [&in_the_tenure, &cluster.disk(3)] {
            assert_eq!(restored.register(later), Err(Error::DiskAhead));
            let seen = later.past.as_ref().unwrap().seen;
            assert_eq!(restored.image.check_seen(seen), Err(Error::NodeOutlivedMetadata));
            assert_eq!(cluster.image.check_seen(seen), Ok(()));
        }
        assert!(restored.clone().register(&early).is_ok());
        restored.create_on(&format!("new{round}"), &[2], &[]);
    }
    assert!(restored.image.next_producer_id() > cluster.image.next_producer_id());
}

#[test]
fn restored_controllers_that_lack_only_the_last_change_are_noticed() {
    let mut cluster = Cluster::serving();
    let (restored, level) = (cluster.restored(), cluster.disk(1));
    cluster.create_on("late", &[1], &[]);
    assert_eq!(cluster.image.position().index.0 + 1, restored.image.position().index.0);
    assert_eq!(restored.clone().register(&cluster.disk(1)), Err(Error::DiskAhead));
    assert!(restored.clone().register(&level).is_ok());
}

#[test]
fn a_disk_that_slept_through_many_tenures_is_believed() {
    let mut cluster = Cluster::serving();
    let asleep = cluster.image.seen();
    (1..=2 * TENURES_MAX as u32).for_each(|id| cluster.begin_tenure(id));
    assert_eq!(cluster.image.lineage().tenures.len(), TENURES_MAX);
    assert!(cluster.image.has_passed(asleep) && cluster.image.has_passed(Seen::default()));
    let position = cluster.image.position();
    assert_eq!(Image::restore(position, &cluster.image.to_records()), cluster.image);
}

#[test]
fn a_recovery_brings_back_topics_replicas_configs_and_brokers() {
    let mut cluster = Cluster::serving();
    cluster.create_on("gone", &[1], &[]);
    let mut restored = cluster.restored();
    let gateway = RegisterNode { role: NodeRole::Gateway, ..broker(50) };
    assert_eq!(restored.register(&gateway).unwrap().node_id, NodeId(4));
    cluster.register(&broker(4)).unwrap();
    cluster.unfence(NodeId(4));
    let late = cluster.create_on("late", &[4, 1], &[("retention.ms", "-1")]);
    cluster.commit(&[Record::TopicDeleted { topic_id: cluster.id("gone").topic_id }]);
    cluster.commit(&[Record::ProducerIdsAllocated { next_producer_id: ProducerId(1 << 40) }]);
    let stocks = [
        cluster.stock(1, &[("t", 0, 10), ("late", 0, 5)]),
        cluster.stock(2, &[("t", 0, 12)]),
        cluster.stock(3, &[("t", 0, 10)]),
        cluster.stock(4, &[("late", 0, 5)]),
    ];

    let away = restored.recover(Recover::default(), &stocks[..3]);
    assert_eq!(away, Err(Error::BrokersNotWaiting(nodes(&[4]))));
    let recovery = restored.recover(Recover::default(), &stocks).unwrap().unwrap();
    assert_eq!(recovery.topics_restored[0].as_str(), "late");
    assert_eq!(recovery.topics_removed[0].as_str(), "gone");
    assert_eq!((recovery.doubtful, recovery.displaced), (vec![], nodes(&[4])));
    assert_eq!(restored.image.config(&ConfigResource::Topic(late), "retention.ms"), Some("-1"));
    assert!(restored.image.next_producer_id() > ProducerId(1 << 40));
    for stock in &stocks {
        let again = restored.image.decide_register_node(&stock.registration).unwrap();
        assert_eq!(again.records, []);
        restored.unfence(again.response.node_id);
    }
    for (topic, leader) in [("t", 2), ("late", 4)] {
        let (now, was) = (restored.partition(topic), cluster.partition(topic));
        assert_eq!((now.leader, now.unclean_epoch), (Some(NodeId(leader)), None));
        assert!(now.leader_epoch > was.leader_epoch && now.replicas == was.replicas);
    }
    assert_eq!(restored.recover(Recover::default(), &stocks), Ok(None));
}

#[test]
fn a_complete_log_wins_over_one_that_ends_in_a_later_epoch() {
    let mut cluster = Cluster::serving();
    let mut restored = cluster.restored();
    cluster.fence(NodeId(3));
    let mut stocks = [1, 2].map(|disk| cluster.stock(disk, &[("t", 1, 20)])).to_vec();
    stocks.push(cluster.stock(3, &[("t", 2, 15)]));
    restored.recover(Recover::default(), &stocks).unwrap();
    assert_eq!(restored.partition("t").elr, nodes(&[1]));
}

#[test]
fn logs_of_the_restored_history_and_of_brokers_left_out_are_sidelined() {
    let mut cluster = Cluster::serving();
    let mut restored = cluster.restored();
    cluster.create_on("late", &[3], &[]);
    let stocks = [cluster.stock(1, &[("t", 0, 10)]), restored.stock(2, &[("t", 0, 30)])];
    let terms = Recover { without: [NodeId(3)].into(), ..Recover::default() };
    let running = restored.recover(terms.clone(), &stocks);
    assert_eq!(running, Err(Error::BrokersNotWaiting(nodes(&[3]))));
    restored.fence(NodeId(3));
    assert_eq!(restored.recover(terms.clone(), &stocks), Err(Error::RecoveryMovesRecords));

    let recovery = restored.recover(Recover { accept_data_loss: true, ..terms }, &stocks);
    let doubtful = recovery.unwrap().unwrap().doubtful;
    assert_eq!((doubtful[0].topic.as_str(), doubtful[0].leader), ("late", None));
    assert_eq!(doubtful[1].leader, Some((NodeId(1), Offset(10))));
    assert_eq!(doubtful[1].moved_aside, [(NodeId(2), Offset(30))]);
    assert_eq!(restored.partition("late").elr, nodes(&[3]), "it may still return");
    let descent = |id, seen| restored.image.descent(Some(NodeId(id)), seen);
    assert_eq!(descent(1, stocks[0].seen()), Descent::Known);
    assert_eq!(descent(2, stocks[1].seen()), Descent::Sidelined);
    assert_eq!(descent(3, cluster.image.seen()), Descent::Sidelined);
    assert_eq!(descent(3, restored.image.seen()), Descent::Known);
}
