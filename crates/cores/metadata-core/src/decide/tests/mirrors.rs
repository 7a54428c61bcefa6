//! Mirror topics through their states, and the leases of the way back.

use thalweg_types::{ControllerEpoch, Moment, Timestamp};

use super::*;
use crate::{
    HaltCause, Mirror, MirrorRefusal, MirrorSource, MirrorState, Owned, Owner, Ownership,
    WAY_BACK_LEASE_MS, WayBackLeases,
};

const NOW: Timestamp = Timestamp(1_000_000);

fn source(cluster: &str) -> MirrorSource {
    MirrorSource { cluster_id: cluster.to_owned(), topic_id: TopicId(uuid(5)) }
}

fn halt(cause: HaltCause) -> MirrorChange {
    MirrorChange::Halt { partitions: vec![PartitionIndex(0)], cause, reason: "why".to_owned() }
}

impl Cluster {
    fn create_mirror(
        &mut self,
        topic: CreateTopic,
        replaces: Option<TopicId>,
    ) -> ItemResult<TopicId> {
        let wanted = [CreateMirror { topic, source: source("kafka"), replaces }];
        let mut decision = self.image.decide_create_mirrors(&wanted, 7, NOW, &self.policy)?;
        self.commit_and_store(&decision.records);
        decision.response.remove(0).map(|created| created.topic_id)
    }

    fn mirrored(&mut self, name: &str) -> TopicId {
        let topic = self.topic(name);
        self.create_mirror(topic, None).unwrap()
    }

    fn alter_mirrors(
        &mut self,
        topics: &[TopicId],
        change: &MirrorChange,
    ) -> Result<(), MirrorRefusal> {
        let one = |&topic_id: &TopicId| {
            let epoch = self.image.mirror(topic_id).map_or(0, |mirror| mirror.epoch);
            AlterMirror { topic_id, epoch, change: change.clone() }
        };
        match self.image.decide_alter_mirrors(&Vec::from_iter(topics.iter().map(one)), &[], NOW) {
            Ok(decision) => self.commit_and_store(&decision.records),
            Err(Error::Mirror { reason, .. }) => return Err(reason),
            Err(other) => panic!("{other}"),
        }
        Ok(())
    }

    fn mirror(&self, topic: TopicId) -> &Mirror {
        self.image.mirror(topic).unwrap()
    }

    fn written_back(&mut self, name: &str) -> TopicId {
        let id = self.mirrored(name);
        self.alter_mirrors(&[id], &MirrorChange::Drain).unwrap();
        self.alter_mirrors(&[id], &MirrorChange::Promote { writes_back: true }).unwrap();
        id
    }
}

#[test]
fn topics_are_promoted_together_or_not_at_all() {
    let mut cluster = Cluster::of_brokers(1);
    let both = [cluster.mirrored("in"), cluster.mirrored("out")];
    let promote = MirrorChange::Promote { writes_back: false };
    assert_eq!(
        cluster.alter_mirrors(&both, &promote),
        Err(MirrorRefusal::State(MirrorState::Mirroring))
    );
    cluster.alter_mirrors(&both, &MirrorChange::Drain).unwrap();
    cluster.alter_mirrors(&both[1..], &halt(HaltCause::Stale)).unwrap();

    assert_eq!(cluster.alter_mirrors(&both, &promote), Err(MirrorRefusal::Halted));
    assert_eq!(cluster.mirror(both[0]).state, MirrorState::Draining);

    cluster.alter_mirrors(&both, &MirrorChange::Force).unwrap();
    assert!(
        both.iter().all(|id| cluster.mirror(*id).is_forced && !cluster.mirror(*id).is_copied())
    );
}

#[test]
fn a_copier_that_missed_a_promotion_cannot_halt_the_way_back() {
    let mut cluster = Cluster::of_brokers(1);
    let topic_id = cluster.written_back("orders");
    let late = AlterMirror { topic_id, epoch: 1, change: halt(HaltCause::Diverged) };
    let refused = cluster.image.decide_alter_mirrors(&[late], &[], NOW);
    assert!(matches!(refused, Err(Error::Mirror { reason: MirrorRefusal::Changed, .. })));
}

#[test]
fn demoting_a_mirror_topic_lifts_only_the_halts_that_can_be_found_again() {
    for (cause, stays) in [(HaltCause::Diverged, false), (HaltCause::Stale, true)] {
        let mut cluster = Cluster::of_brokers(1);
        let id = cluster.mirrored("orders");
        cluster.alter_mirrors(&[id], &halt(cause)).unwrap();
        cluster.alter_mirrors(&[id], &MirrorChange::Demote(source("other"))).unwrap();
        let mirror = cluster.mirror(id);
        assert_eq!(
            (mirror.state, mirror.is_halted(PartitionIndex(0))),
            (MirrorState::Mirroring, stays)
        );
    }
}

#[test]
fn only_a_topic_without_clients_is_replaced_and_its_restored_self_mirrors_nothing() {
    let mut cluster = Cluster::of_brokers(1);
    let (old, promoted) = (cluster.mirrored("orders"), cluster.written_back("moved"));
    let again = cluster.topic("moved");
    assert!(cluster.create_mirror(again, Some(promoted)).is_err());
    let too_wide = CreateTopic { replication_factor: 9, ..cluster.topic("orders") };
    assert!(cluster.create_mirror(too_wide, Some(old)).is_err());
    assert_eq!(cluster.id("orders").topic_id, old);

    let again = cluster.topic("orders");
    let new = cluster.create_mirror(again, Some(old)).unwrap();
    let restored = cluster.image.decide_restore_topic(old, "old").unwrap();
    cluster.commit_and_store(&restored.records);
    assert!(cluster.image.mirror(new).is_some() && cluster.image.mirror(old).is_none());
}

#[test]
fn a_mirror_needs_its_level_another_cluster_and_an_ordinary_name() {
    let mut cluster = Cluster::of_brokers(1);
    let id = cluster.create_on("orders", &[1], &[]);
    let own = source(&cluster.image.cluster_id().unwrap().to_string());
    assert_eq!(
        cluster.alter_mirrors(&[id], &MirrorChange::Demote(own)),
        Err(MirrorRefusal::OwnCluster)
    );
    let internal = cluster.topic("__consumer_offsets");
    assert!(matches!(cluster.create_mirror(internal, None), Err(Error::Mirror { .. })));
}

#[test]
fn progress_is_stored_rarely_but_well_within_the_life_of_a_tombstone() {
    let mut cluster = Cluster::of_brokers(1);
    let plain = cluster.mirrored("plain");
    let configs = [("cleanup.policy", "compact"), ("delete.retention.ms", "40000")];
    let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into();
    let compacted = CreateTopic { configs, ..cluster.topic("compacted") };
    let compacted = cluster.create_mirror(compacted, None).unwrap();
    let is_stored = |topic_id, gained_ms| {
        let current_at = NOW.saturating_add_ms(gained_ms);
        let report = MirrorProgress { topic_id, epoch: 1, current_at, recovery_point: None };
        !cluster.image.decide_mirror_progress(&[report], &cluster.policy).records.is_empty()
    };
    assert!(!is_stored(plain, 599_999) && is_stored(plain, 600_000));
    assert!(!is_stored(compacted, 9_999) && is_stored(compacted, 10_000));
}

#[test]
fn one_copier_holds_the_way_back_also_across_a_change_of_controller() {
    let (mut cluster, mut leases) = (Cluster::of_brokers(1), WayBackLeases::default());
    leases.claim(&cluster.image, 1, &[], Moment(0));
    let id = cluster.written_back("orders");
    let mut holds = |image: &Image, copier, is_renewal, now| {
        leases.claim(image, copier, &[(id, is_renewal)], Moment(now)) == [id]
    };
    assert!(holds(&cluster.image, 1, false, 0));
    assert!(!holds(&cluster.image, 2, false, WAY_BACK_LEASE_MS - 1));
    assert!(holds(&cluster.image, 2, false, WAY_BACK_LEASE_MS));

    let position = cluster.image.position();
    cluster.image.advance(Position { controller_epoch: ControllerEpoch(99), ..position });
    assert!(!holds(&cluster.image, 1, false, WAY_BACK_LEASE_MS));
    assert!(holds(&cluster.image, 2, true, WAY_BACK_LEASE_MS));
}

#[test]
fn a_rescue_goes_on_only_if_no_other_came_in_between() {
    let (mut cluster, mut leases) = (Cluster::of_brokers(1), WayBackLeases::default());
    let id = cluster.written_back("orders");
    let (first, again, lease) = ([(id, false)], [(id, true)], WAY_BACK_LEASE_MS);
    let mut holds = |command, wanted: &[_], now| {
        leases.claim_rescue(&cluster.image, command, wanted, Moment(now)) == [id]
    };
    assert!(holds(1, &first, 0));
    assert!(!holds(2, &first, lease - 1));
    assert!(holds(1, &again, 2 * lease));
    assert!(holds(2, &first, 3 * lease));
    holds(2, &[], 3 * lease);
    assert!(!holds(1, &again, 3 * lease));
    assert!(holds(3, &first, 3 * lease));
}

#[test]
fn a_promoted_name_belongs_here_beyond_its_deletion_until_it_is_copied_again() {
    let mut cluster = Cluster::of_brokers(1);
    let owner = |it: &Cluster| it.image.owner("kafka", &Owned::Topic("orders".parse().unwrap()));
    let topic_id = cluster.written_back("orders");
    cluster.commit_and_store(&[Record::TopicDeleted { topic_id }]);
    assert_eq!(owner(&cluster), Some(Owner::Here));
    cluster.mirrored("orders");
    assert_eq!(owner(&cluster), None);
}

#[test]
fn the_rules_of_a_source_are_recorded_only_when_every_node_can_read_them() {
    let mut cluster = Cluster::of_brokers(1);
    let owners =
        [Ownership { source: "kafka".into(), owned: Owned::Rule(7), owner: Some(Owner::Source) }];
    let decided = cluster.image.decide_alter_mirrors(&[], &owners, NOW).unwrap();
    assert_eq!(decided.records.len(), 1);
    let name = crate::THALWEG_VERSION.into();
    cluster.commit_and_store(&[Record::FeatureSet { name, level: 5 }]);
    let refused = cluster.image.decide_alter_mirrors(&[], &owners, NOW);
    assert!(matches!(refused, Err(Error::LevelTooLow(_))));
    assert!(cluster.image.check_levels(&decided.records).is_err());
}
