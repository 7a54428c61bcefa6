//! Remote logs, their configs, backups and restores.

use thalweg_types::{
    BackupName, BackupStage, Durability, LeaderEpoch, ObjectId, ObjectName, Offset, RemoteLog,
    Timestamp,
};

use super::configs::alter;
use super::*;
use crate::HAS_BUCKET;

const ON: (&str, &str) = ("remote.storage.enable", "true");

impl Cluster {
    fn with_buckets(count: u32) -> Self {
        let mut cluster = Self::new();
        let features = SupportedFeatures::known().with_next_level(HAS_BUCKET);
        for disk in 1..=count {
            let request = RegisterNode { features: features.clone(), ..broker(disk) };
            let node_id = cluster.register(&request).unwrap().node_id;
            cluster.unfence(node_id);
        }
        cluster
    }

    /// What topic `t` says to these changes: nothing, or why it refuses them.
    fn set(&mut self, changes: &[(&str, &str)]) -> String {
        let changes: Vec<_> = changes.iter().map(|(name, value)| (*name, Some(*value))).collect();
        let result = self.alter(&alter(ConfigTarget::Topic("t".to_owned()), &changes)).remove(0);
        result.map_or_else(|error| error.to_string(), |_| String::new())
    }

    fn propose(&mut self, leader: i32, epoch: i32, remote_log: RemoteLog) -> Result<(), ErrorCode> {
        let (leader, id) = (NodeId(leader), self.id("t"));
        let proposal = RemoteLogProposal { id, leader_epoch: LeaderEpoch(epoch), remote_log };
        let mut decision =
            self.image.decide_change_remote_logs(leader, self.epoch(leader), &[proposal]).unwrap();
        self.commit(&decision.records);
        decision.response.remove(0).map_err(|error| error.code())
    }

    fn back_up(&mut self, change: BackupChange) -> Result<Vec<u64>, Error> {
        let decision = self.image.decide_change_backups(&change)?;
        self.commit(&decision.records);
        Ok(self.image.backups().map(|backup| backup.name.number).collect())
    }
}

/// The remote log after the leader of epoch 0 has uploaded ten records this often.
fn uploaded(times: u32) -> RemoteLog {
    let name = |number| ObjectName { epoch: LeaderEpoch(0), number, random: 7 };
    let revision = u64::from(times);
    RemoteLog {
        revision,
        end: Offset(10 * i64::from(times)),
        manifest: Some(ObjectId { cluster: ClusterId(uuid(0)), name: name(revision) }),
        settled: name(revision + 1),
        ..RemoteLog::NONE
    }
}

#[test]
fn only_the_leader_commits_the_next_revision_and_nothing_moves_back() {
    let mut cluster = Cluster::with_buckets(2);
    cluster.create_on("t", &[1, 2], &[ON]);
    assert_eq!(cluster.propose(1, 0, uploaded(1)), Ok(()));
    let collected =
        uploaded(1).manifest.map(|it| ObjectId { name: ObjectName { number: 0, ..it.name }, ..it });
    for (leader, remote_log, code) in [
        (1, uploaded(1), ErrorCode::InvalidUpdateVersion),
        (1, uploaded(3), ErrorCode::InvalidUpdateVersion),
        (2, uploaded(2), ErrorCode::InvalidRequest),
        (1, RemoteLog { end: Offset(9), ..uploaded(2) }, ErrorCode::InvalidRequest),
        (1, RemoteLog { cleaned_end: Offset(21), ..uploaded(2) }, ErrorCode::InvalidRequest),
        (1, RemoteLog { manifest: collected, ..uploaded(2) }, ErrorCode::InvalidRequest),
    ] {
        assert_eq!(cluster.propose(leader, 0, remote_log), Err(code), "{remote_log:?}");
    }
    cluster.fence(NodeId(1));
    assert_eq!(cluster.propose(1, 0, uploaded(2)), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(cluster.image.remote_log(cluster.id("t")), Some(&uploaded(1)));
    let image = &cluster.image;
    assert_eq!(&Image::restore(image.position(), &image.to_records()), image);
}

#[test]
fn the_configs_of_a_remote_log_are_checked_as_in_kafka() {
    let mut plain = Cluster::of_brokers(1);
    plain.create_on("t", &[1], &[]);
    assert!(plain.set(&[ON]).ends_with("broker 1 has no bucket: set its bucket.url"));

    let mut cluster = Cluster::with_buckets(1);
    cluster.create_on("t", &[1], &[ON, ("retention.ms", "100")]);
    cluster.propose(1, 0, uploaded(1)).unwrap();
    let (off, deleting) = ((ON.0, "false"), ("remote.log.delete.on.disable", "true"));
    for (changes, told) in [
        (&[("cleanup.policy", "compact,delete"), off, deleting][..], "can be switched off"),
        (
            &[("cleanup.policy", "compact"), ("remote.log.copy.disable", "true")],
            "can be switched off",
        ),
        (&[("local.retention.ms", "101")], "it must not be above retention.ms (100)"),
        (&[("local.retention.ms", "-1")], "it must not be above retention.ms (100)"),
        (
            &[("local.retention.ms", "5"), ("remote.log.copy.disable", "true")],
            "must be -2 or equal to retention.ms",
        ),
        (&[off], "set remote.log.copy.disable=true instead"),
    ] {
        let refusal = cluster.set(changes);
        assert!(refusal.ends_with(told), "{refusal}");
    }
    assert_eq!(cluster.set(&[("local.retention.ms", "5"), ("local.retention.bytes", "9")]), "");
    assert_eq!(cluster.set(&[off, deleting]), "");
    let emptied = RemoteLog { revision: 2, settled: uploaded(1).settled, ..RemoteLog::NONE };
    assert_eq!(cluster.image.remote_log(cluster.id("t")), Some(&emptied));
    assert_eq!(cluster.set(&[ON, ("thalweg.durability", "replicated")]), "");
    let state = cluster.image.partition_by_id(cluster.id("t")).unwrap();
    assert_eq!((state.leader_epoch, state.durability), (LeaderEpoch(1), Durability::Replicated));
}

#[test]
fn the_default_is_written_into_new_topics_that_can_have_a_remote_log() {
    let mut cluster =
        Cluster::with_buckets(1).with_settings(&[("thalweg.remote.storage.default", "true")]);
    for (name, configs, is_tiered) in [
        ("plain", &[][..], true),
        ("declined", &[(ON.0, "false")], false),
        ("compacted", &[("cleanup.policy", "compact")], true),
    ] {
        let id = cluster.create_on(name, &[1], configs);
        assert_eq!(cluster.image.is_tiered(id), is_tiered, "{name}");
    }
}

#[test]
fn only_the_newest_backup_is_stored_and_the_newest_complete_one_stays() {
    let mut cluster = Cluster::with_buckets(1);
    let at = Timestamp(1);
    let begin = || BackupChange::Begin { random: 7, at };
    let store = |number, is_complete| BackupChange::Store {
        name: BackupName { number, random: 7 },
        at,
        is_complete,
    };
    assert_eq!(cluster.back_up(begin()), Ok(vec![1]));
    assert_eq!(cluster.back_up(begin()), Ok(vec![2]));
    assert_eq!(cluster.back_up(store(1, true)), Err(Error::BackupOvertaken(1)));
    for (number, is_complete) in [(2, true), (3, true), (4, false)] {
        cluster.back_up(store(number, is_complete)).unwrap();
        cluster.back_up(begin()).unwrap();
    }
    assert_eq!(cluster.back_up(BackupChange::Forget { below: u64::MAX }), Ok(vec![3, 4, 5]));
    assert_eq!(cluster.image.backups().next_back().unwrap().stage, BackupStage::Begun);
}

#[test]
fn a_restore_keeps_ids_and_remote_logs_places_replicas_anew_and_can_be_repeated() {
    let mut source = Cluster::with_buckets(3);
    source.create_on("t", &[3, 2, 1], &[ON]);
    source.propose(3, 0, uploaded(1)).unwrap();
    source.commit(&[Record::ProducerIdsAllocated { next_producer_id: ProducerId(5) }]);
    let backup = BackupName { number: 1, random: 7 };
    let request =
        Restore { source: ClusterId(uuid(9)), backup, records: source.image.to_records() };
    let decide = |cluster: &Cluster, request: &Restore| {
        cluster.image.decide_restore(request, 1, &cluster.policy)
    };

    let mut cluster = Cluster::with_buckets(2);
    let own = Restore { source: ClusterId(uuid(0)), ..request.clone() };
    assert_eq!(decide(&cluster, &own), Err(Error::RestoreOfItself));
    assert!(matches!(decide(&source, &request), Err(Error::RestoreOverTopics(_))));
    let decision = decide(&cluster, &request).unwrap();
    cluster.commit(&decision.records);

    let (id, state) = (cluster.id("t"), cluster.partition("t"));
    assert_eq!((id, state.replicas.len(), state.isr.len()), (source.id("t"), 2, 2));
    assert!(state.leader_epoch > source.partition("t").leader_epoch);
    let settled = ObjectName::first_of(state.leader_epoch);
    assert_eq!(cluster.image.remote_log(id), Some(&RemoteLog { settled, ..uploaded(1) }));
    assert_eq!(cluster.image.next_producer_id(), ProducerId(5 + (1 << 32)));
    assert_eq!(decide(&cluster, &request).unwrap().records, []);
}
