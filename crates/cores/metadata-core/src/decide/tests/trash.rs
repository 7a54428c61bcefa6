//! Deletions that can be undone.

use thalweg_types::{AgreedTime, BackupName, FutureTimes, LeaderEpoch, Timestamp};

use super::*;
use crate::TopicConfig;

const DAY_MS: i64 = 86_400_000;

impl Cluster {
    fn deletion(&self, name: &str, at: i64) -> Vec<Record> {
        let topics = [TopicReference::Name(name.into())];
        self.image.decide_trash_topics(&topics, Timestamp(at), &self.policy).records
    }

    fn trash(&mut self, name: &str, at: i64) -> TopicIdPartition {
        let id = self.id(name);
        self.commit_and_store(&self.deletion(name, at));
        id
    }

    fn restore(&mut self, id: TopicId, name: &str) -> Result<(), Error> {
        self.commit_and_store(&self.image.decide_restore_topic(id, name)?.records);
        Ok(())
    }

    fn erase(&mut self, topic: TopicReference) -> ItemResult<RemovedTopic> {
        let mut decision = self.image.decide_erase_topics(&[topic], &self.policy);
        self.commit_and_store(&decision.records);
        decision.response.remove(0)
    }

    /// Checks that a snapshot, and a store that is told only of the changed keys, both give the same image.
    pub(super) fn commit_and_store(&mut self, records: &[Record]) {
        let stored = self.image.to_records().into_iter().map(|it| (it.key().to_bytes(), it));
        let mut store: BTreeMap<_, _> = stored.collect();
        let keys: Vec<_> = records.iter().flat_map(|it| self.image.keys_changed_by(it)).collect();
        self.commit(records);
        for key in keys {
            store.remove(&key.to_bytes());
            store.extend(self.image.record_at(&key).map(|it| (key.to_bytes(), it)));
        }
        assert_eq!(Image::restore(self.image.position(), store.values()), self.image);
        assert_eq!(Image::restore(self.image.position(), &self.image.to_records()), self.image);
    }

    fn names(&self) -> Vec<&str> {
        self.image.topics().map(|topic| topic.name.as_str()).collect()
    }
}

#[test]
fn without_a_grace_and_for_internal_topics_a_deletion_is_final() {
    let is_final = |cluster: &Cluster, name| {
        cluster.deletion(name, 0) == [Record::TopicDeleted { topic_id: cluster.id(name).topic_id }]
    };
    let mut cluster = Cluster::serving();
    assert!(!is_final(&cluster, "t"));
    let (topic_id, name) = (TopicId(uuid(7)), "__consumer_offsets".parse().unwrap());
    cluster.commit(&[Record::TopicCreated { topic_id, name }]);
    assert!(is_final(&cluster, "__consumer_offsets"));
    assert!(is_final(&cluster.with_settings(&[("thalweg.delete.grace.ms", "0")]), "t"));
}

#[test]
fn a_deleted_topic_is_hidden_loses_nothing_and_returns_with_its_configs_in_a_new_epoch() {
    let mut cluster = Cluster::serving();
    let configs = [("cleanup.policy", "compact,delete"), ("retention.ms", "5")];
    let old = cluster.create_on("orders", &[1], &configs);
    let cleanup = |cluster: &Cluster| {
        let config = TopicConfig::resolve(&cluster.image, old, None, &cluster.policy.settings);
        (config.cleanup_compact, config.cleanup_delete, config.retention_ms)
    };
    let id = cluster.trash("orders", 10);
    let alias = format!("__deleted-{old}");
    assert_eq!((cluster.names(), cluster.image.topic_count()), (vec!["t"], 1));
    assert_eq!((cluster.image.topic_by_id(old), cluster.image.topic(&alias)), (None, None));
    assert_eq!(cleanup(&cluster), (false, false, None));
    assert_eq!(cluster.image.transactions_abandoned_before(id), Some(LeaderEpoch(i32::MAX)));

    let new = cluster.create_on("orders", &[2], &[]);
    cluster.restore(old, "old").unwrap();
    assert_eq!((cluster.id("old").topic_id, cluster.id("orders").topic_id), (old, new));
    assert_eq!(cleanup(&cluster), (true, true, Some(5)));
    assert_eq!(cluster.partition("old").leader_epoch, LeaderEpoch(1));
    assert_eq!(cluster.image.transactions_abandoned_before(id), Some(LeaderEpoch(1)));
    cluster.erase(TopicReference::Name("old".into())).unwrap();
    assert!(cluster.image.renamed_topics().is_empty());
}

#[test]
fn replicas_in_the_trash_are_elected_and_leave_a_broker_that_is_emptied() {
    let mut cluster = Cluster::serving();
    cluster.create_on("orders", &[1, 2], &[]);
    let id = cluster.trash("orders", 0);
    cluster.fence(NodeId(1));
    assert_eq!(cluster.image.partition_by_id(id).unwrap().leader, Some(NodeId(2)));

    let goal = crate::Goal { leaving: [NodeId(1)].into(), ..Default::default() };
    let plan = cluster.image.plan(&crate::Usage::default(), &goal);
    let plan: Vec<_> = plan.moves.iter().map(crate::Move::to_reassign).collect();
    cluster.commit(&cluster.image.decide_reassign(&plan, &cluster.policy).records);
    let moving: Vec<_> = cluster.image.reassignments().map(|it| (it.adding, it.removing)).collect();
    assert_eq!(moving, [(nodes(&[3]), nodes(&[1]))]);
    assert!(cluster.image.partition_by_id(id).unwrap().is_reassigning());
}

#[test]
fn a_restore_needs_a_deleted_topic_and_a_free_valid_name() {
    let mut cluster = Cluster::serving();
    let live = cluster.create_on("a.b", &[1], &[]);
    let id = cluster.trash("t", 0).topic_id;
    for (name, code, says) in [
        ("a.b", ErrorCode::TopicAlreadyExists, "--as"),
        ("a_b", ErrorCode::InvalidTopicException, "a.b"),
        ("a b", ErrorCode::InvalidTopicException, "ASCII"),
        ("__consumer_offsets", ErrorCode::InvalidTopicException, "reserved"),
        ("__deleted-x", ErrorCode::InvalidTopicException, "reserved"),
    ] {
        let error = cluster.restore(id, name).unwrap_err();
        assert!(error.code() == code && error.to_string().contains(says), "{error}");
    }
    assert_eq!(cluster.restore(live, "x"), Err(Error::NotInTrash(live)));
    cluster.restore(id, "t").unwrap();
    assert_eq!(cluster.restore(id, "u"), Err(Error::NotInTrash(id)));
}

#[test]
fn only_an_unambiguous_name_or_an_id_erases() {
    let mut cluster = Cluster::serving();
    let first = cluster.trash("t", 20).topic_id;
    let second = cluster.create_on("t", &[1], &[]);
    let by_name = || TopicReference::Name("t".into());
    let ambiguous = Err(Error::AmbiguousTopicName { name: "t".into(), count: 2 });
    assert_eq!(cluster.erase(by_name()), ambiguous);
    cluster.trash("t", 30);
    assert_eq!(cluster.image.trashed_as("t"), [second, first]);
    assert_eq!(cluster.erase(by_name()), ambiguous);
    assert_eq!(cluster.erase(TopicReference::Id(second)).unwrap().name.as_str(), "t");
    assert_eq!(cluster.erase(by_name()).unwrap().topic_id, first);
    assert_eq!(cluster.image.stored_topics().count(), 0);
}

#[test]
fn the_grace_or_a_low_disk_erases_only_what_it_concerns() {
    let mut cluster = Cluster::serving();
    cluster.create_on("early", &[1], &[]);
    cluster.create_on("late", &[2], &[]);
    let [early, late] = [("early", 5), ("late", 6)]
        .map(|(name, at)| Record::TopicDeleted { topic_id: cluster.trash(name, at).topic_id });
    let expired = |at| {
        cluster
            .image
            .decide_erase_expired(
                AgreedTime::assumed(Timestamp(at)),
                &mut FutureTimes::default(),
                &cluster.policy,
            )
            .records
    };
    assert_eq!((expired(DAY_MS + 4), expired(DAY_MS + 5)), (vec![], vec![early]));
    assert_eq!(cluster.image.decide_erase_trash_on(NodeId(2)).records, [late]);
    assert_eq!(cluster.image.decide_erase_trash_on(NodeId(3)).records, []);
}

#[test]
fn a_topic_that_was_deleted_in_the_future_gets_its_grace_from_now() {
    let (mut cluster, mut times) = (Cluster::serving(), FutureTimes::default());
    cluster.trash("t", 365 * DAY_MS);
    let counts = [5, DAY_MS + 4, DAY_MS + 5].map(|at| {
        let now = AgreedTime::assumed(Timestamp(at));
        cluster.image.decide_erase_expired(now, &mut times, &cluster.policy).records.len()
    });
    assert_eq!(counts, [0, 0, 1]);

    let (emptied, now) = (Cluster::serving(), AgreedTime::assumed(Timestamp(DAY_MS + 6)));
    assert_eq!(emptied.image.decide_erase_expired(now, &mut times, &emptied.policy).records, []);
    assert!(times.is_empty(), "the time of an erased topic is forgotten");
}

#[test]
fn a_full_trash_loses_its_oldest_topics() {
    let mut cluster = Cluster::serving();
    let oldest = cluster.trash("t", 1).topic_id;
    let due = |it: &Cluster| {
        it.image
            .decide_erase_expired(
                AgreedTime::assumed(Timestamp(9)),
                &mut FutureTimes::default(),
                &it.policy,
            )
            .records
    };
    let mut delete = |name, partition_count, at| {
        let topic = CreateTopic { partition_count, replication_factor: 1, ..cluster.topic(name) };
        cluster.create_one(topic).unwrap();
        cluster.commit(&cluster.deletion(name, at));
        due(&cluster)
    };
    assert_eq!(delete("large", 9_999, 2), []);
    assert_eq!(delete("last", 1, 3), [Record::TopicDeleted { topic_id: oldest }]);
}

#[test]
fn a_recovery_takes_the_trash_from_the_brokers() {
    let mut cluster = Cluster::serving();
    cluster.create_on("back", &[1], &[]);
    let back = cluster.trash("back", 0).topic_id;
    let mut controllers = cluster.restored();
    let mut stocks = [1, 2, 3].map(|disk| cluster.stock(disk, &[("t", 0, 9)]));
    let old = cluster.trash("t", 1);
    cluster.create_on("unheard", &[1], &[]);
    let unheard = cluster.trash("unheard", 2).topic_id;
    cluster.restore(back, "t").unwrap();
    for stock in &mut stocks {
        stock.image = cluster.image.clone();
        stock.registration.past.as_mut().unwrap().seen = cluster.image.seen();
    }
    [1, 2, 3].into_iter().for_each(|id| controllers.fence(NodeId(id)));

    let recovery = controllers.recover(Recover::default(), &stocks).unwrap().unwrap();
    let named_t = vec!["t".parse().unwrap()];
    assert_eq!((&recovery.topics_restored, &recovery.topics_removed), (&named_t, &named_t));
    assert_eq!((controllers.names(), controllers.id("t").topic_id), (vec!["t"], back));
    assert_eq!(controllers.image.trashed_as("t"), [old.topic_id]);
    assert_eq!(controllers.image.trashed_as("unheard"), [unheard]);
    assert_eq!(controllers.image.partition_by_id(old).unwrap().elr.len(), 1);
}

#[test]
fn a_cluster_restore_passes_over_the_trash_of_the_backup_and_keeps_its_own() {
    let mut source = Cluster::serving();
    source.trash("t", 0);
    source.create_on("gone", &[1], &[]);
    source.trash("gone", 0);
    source.create_on("t", &[1], &[]);
    let mut target = Cluster::serving();
    let own = target.trash("t", 0).topic_id;
    for node in target.image.clone().nodes() {
        let features = SupportedFeatures::known().with_next_level(crate::HAS_BUCKET);
        target.commit(&[Record::NodeRegistered(crate::Registration {
            features,
            ..node.registration()
        })]);
    }

    let backup = BackupName { number: 1, random: 1 };
    let request =
        Restore { source: ClusterId(uuid(9)), backup, records: source.image.to_records() };
    target.commit(&target.image.decide_restore(&request, 0, &target.policy).unwrap().records);
    assert_eq!((target.names(), target.id("t")), (vec!["t"], source.id("t")));
    assert_eq!(target.image.trash().map(|(topic, _)| topic.id).collect::<Vec<_>>(), [own]);
}
