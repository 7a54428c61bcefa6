//! R22: committed log starts.

use thalweg_types::{LeaderEpoch, Offset, Timestamp};

use super::*;
use crate::THALWEG_VERSION;

impl Cluster {
    /// Proposes these starts for topic `t` in one call. Returns the first refusal, or else the number of facts.
    fn move_start(&mut self, leader: i32, epoch: i32, starts: &[i64]) -> Result<usize, Error> {
        let (leader, id, leader_epoch) = (NodeId(leader), self.id("t"), LeaderEpoch(epoch));
        let proposal =
            |start: &i64| LogStartProposal { id, leader_epoch, log_start: Offset(*start) };
        let proposals: Vec<_> = starts.iter().map(proposal).collect();
        let decision = self.image.decide_move_log_starts(leader, self.epoch(leader), &proposals)?;
        self.commit(&decision.records);
        decision.response.into_iter().collect::<Result<(), _>>().map(|()| decision.records.len())
    }

    fn start(&self) -> i64 {
        self.image.log_start(self.id("t")).0
    }
}

#[test]
fn only_the_present_leader_moves_a_log_start_and_never_back() {
    let mut cluster = Cluster::serving();
    assert_eq!((cluster.move_start(1, 0, &[20, 50, 30]), cluster.start()), (Ok(1), 50));
    assert_eq!((cluster.move_start(1, 0, &[50, 10, -1]), cluster.start()), (Ok(0), 50));
    assert!(matches!(cluster.move_start(2, 0, &[60]), Err(Error::InvalidProposal(_))));
    cluster.fence(NodeId(1));
    assert!(matches!(cluster.move_start(1, 0, &[60]), Err(Error::FencedLeaderEpoch { .. })));
    assert_eq!((cluster.start(), cluster.move_start(2, 1, &[60])), (50, Ok(1)));

    cluster.commit(&[Record::FeatureSet { name: THALWEG_VERSION.to_owned(), level: 5 }]);
    assert!(matches!(cluster.move_start(2, 1, &[70]), Err(Error::LevelTooLow(_))));
}

#[test]
fn a_log_start_outlasts_snapshots_and_the_trash_and_goes_with_its_topic() {
    let mut cluster = Cluster::serving();
    cluster.move_start(1, 0, &[50]).unwrap();
    let (id, name) = (cluster.id("t"), cluster.image.topic("t").unwrap().name.clone());
    let topic_id = id.topic_id;
    cluster.commit(&[Record::TopicTrashed { topic_id, name, at: Timestamp(1) }]);
    let mut stored = cluster.image.to_records();
    stored.sort_by_key(|record| record.key().to_bytes());
    cluster.image = Image::restore(cluster.image.position(), &stored);
    cluster.commit(&cluster.image.decide_restore_topic(topic_id, "t").unwrap().records);
    assert_eq!(cluster.start(), 50);

    let deletion = Record::TopicDeleted { topic_id };
    assert!(cluster.image.keys_changed_by(&deletion).contains(&Key::LogStart(id)));
    cluster.commit(&[deletion]);
    assert_eq!(cluster.image.record_at(&Key::LogStart(id)), None);
}

#[test]
fn a_recovery_takes_the_log_starts_of_the_history_that_it_restores() {
    // What the restored controllers have committed since belongs to other records.
    for (lost, own) in [(50, 0), (50, 70), (0, 70)] {
        let mut cluster = Cluster::serving();
        let mut restored = cluster.restored();
        restored.move_start(1, 0, &[own]).unwrap();
        cluster.create_on("later", &[1], &[]);
        cluster.move_start(1, 0, &[lost]).unwrap();
        let stocks = [1, 2, 3].map(|disk| cluster.stock(disk, &[("t", 0, 100)]));
        assert!(restored.recover(Recover::default(), &stocks).unwrap().is_some());
        assert_eq!(restored.start(), lost);
    }
}
