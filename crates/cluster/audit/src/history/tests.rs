//! What the history says of a cluster, and which node writes it.

use thalweg_metadata_core::{
    CreateTopic, Endpoint, Heartbeat, Policy, Position, Record, RegisterNode, samples,
};
use thalweg_types::{ClusterId, DirId, IncarnationId, LogIndex, TopicId, Uuid};

use super::*;

/// Three brokers, each of which keeps the history.
struct Cluster {
    image: Image,
    now: Timestamp,
    histories: Vec<History>,
    outage: Option<BTreeSet<NodeId>>,
    /// As `WRITER ACTION: DETAIL`.
    written: Vec<String>,
}

impl Cluster {
    fn new() -> Self {
        let (image, now) = (Image::default(), Timestamp(1_000_000));
        let mut cluster =
            Self { image, now, histories: Vec::new(), outage: None, written: Vec::new() };
        cluster
            .commit(cluster.image.decide_activate(ClusterId(uuid(1)), &Policy::default()).records);
        cluster.commit(vec![Record::FeatureSet {
            name: THALWEG_VERSION.into(),
            level: HISTORY_LEVEL,
        }]);
        for id in 1..=3 {
            let request = RegisterNode {
                endpoints: vec![Endpoint {
                    listener: Endpoint::INTERNAL.to_owned(),
                    host: format!("h{id}"),
                    port: 1,
                }],
                ..samples::register_node(DirId(uuid(10 + id)), IncarnationId(uuid(20 + id)))
            };
            cluster.commit(cluster.image.decide_register_node(&request).unwrap().records);
            cluster.revive(id);
        }
        cluster.histories =
            (1..=3).map(|id| History::new(NodeId(id), &cluster.image, now)).collect();
        cluster
    }

    fn commit(&mut self, records: Vec<Record>) {
        let position = self.image.position();
        let position = Position { index: LogIndex(position.index.0 + 1), ..position };
        records.iter().for_each(|record| self.image.apply(position, record));
    }

    fn create(&mut self, name: &str, partition_count: i32, replication_factor: i16) {
        let topic = CreateTopic {
            name: name.to_owned(),
            partition_count,
            replication_factor,
            assignments: std::collections::BTreeMap::new(),
            configs: Vec::new(),
            new_topic_id: TopicId(uuid(100 + partition_count)),
        };
        self.commit(
            self.image.decide_create_topics(&[topic], false, 1, &Policy::default()).records,
        );
        assert!(self.image.topic(name).is_some());
    }

    fn kill(&mut self, id: i32) {
        self.histories.retain(|history| history.me != NodeId(id));
        self.commit(self.image.decide_fence(NodeId(id)).unwrap().records);
    }

    fn revive(&mut self, id: i32) {
        let beat = Heartbeat {
            node_id: NodeId(id),
            broker_epoch: self.image.node(NodeId(id)).unwrap().broker_epoch,
            applied: self.image.position().index,
            want_shutdown: false,
            others_applied: None,
        };
        self.commit(self.image.decide_heartbeat(&beat).unwrap().records);
    }

    fn pass(&mut self, seconds: usize) -> Vec<String> {
        for _ in 0..seconds {
            for history in &mut self.histories {
                let due = history.look(&self.image, self.outage.clone(), self.now);
                let line = |it: Counted| {
                    format!("{} {}: {}", history.me, it.event.action, it.event.detail)
                };
                self.written.extend(due.into_iter().map(line));
            }
            self.now.0 += 1_000;
        }
        std::mem::take(&mut self.written)
    }
}

fn uuid(number: i32) -> Uuid {
    Uuid::from_random_bits(u128::from(number.unsigned_abs()) << 8)
}

#[test]
fn a_thousand_partitions_that_fail_together_are_one_event_of_one_writer() {
    let mut cluster = Cluster::new();
    cluster.create(AUDIT_TOPIC, -1, -1);
    cluster.create("lone", 3_000, 1);
    assert_eq!(cluster.pass(5), [""; 0]);
    cluster.kill(3);
    assert_eq!(cluster.pass(32), ["1 node-down: broker 3 has stopped responding"]);
    cluster.revive(3);
    assert_eq!(
        cluster.pass(100),
        [
            "1 node-up: broker 3 is up",
            "1 no-writes: 1000 partitions took no writes for 32 s, without broker 3"
        ]
    );
}

#[test]
fn a_successor_writes_what_a_dead_writer_may_have_missed_and_nothing_older() {
    let mut cluster = Cluster::new();
    cluster.create(AUDIT_TOPIC, -1, -1);
    for (seconds, expected) in [(4, 0), (600, 1)] {
        cluster.outage = Some(BTreeSet::new());
        assert_eq!(cluster.pass(seconds), [""; 0]);
        cluster.outage = None;
        assert_eq!(cluster.pass(20).len(), expected);
    }
    cluster.outage = Some(BTreeSet::new());
    cluster.pass(10);
    cluster.histories.remove(0);
    cluster.outage = Some([NodeId(1)].into());
    cluster.pass(20);
    cluster.outage = None;
    assert_eq!(cluster.pass(9), [""; 0]);
    cluster.kill(1);
    assert_eq!(
        cluster.pass(20),
        [
            "2 no-quorum: the controllers had no quorum for 30 s; writes also lacked broker 1",
            "2 node-down: broker 1 has stopped responding"
        ]
    );
}

#[test]
fn a_new_cluster_gets_its_topic_after_a_minute_or_after_an_outage() {
    for (has_partitions, seconds) in [(false, 60), (true, 4)] {
        let mut cluster = Cluster::new();
        if has_partitions {
            cluster.create("lone", 3, 1);
        }
        cluster.kill(3);
        let mut early = cluster.pass(4);
        cluster.revive(3);
        early.extend(cluster.pass(seconds - 4));
        assert_eq!(early, [""; 0]);
        assert_eq!(cluster.pass(1).len(), 2 + usize::from(has_partitions));
    }
}
