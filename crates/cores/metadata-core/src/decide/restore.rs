//! Filling a cluster from another one's backup. The facts come in several calls, and each call can be repeated.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{
    BackupName, ClusterId, LeaderEpoch, NodeId, ObjectName, ProducerId, RemoteLog, TopicIdPartition,
};

use super::recovery::EPOCHS_SKIPPED;
use super::{Decision, PARTITIONS_PER_REQUEST_MAX, Policy};
use crate::access::SecurityFact;
use crate::config::{TopicConfig, check_buckets};
use crate::error::Error;
use crate::image::{CORDON_CONFIG, Image, Partition, Position, REBALANCE_CONFIG, Topic};
use crate::is_internal_topic;
use crate::placement::Placement;
use crate::record::{ConfigResource, Record, Restoration};

/// Producers that outlive the source may have ids that it gave out after the backup.
const PRODUCER_IDS_SKIPPED: i64 = 1 << 32;

/// Some facts of a backup. A topic comes whole, with its partitions, configs and remote logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    pub source: ClusterId,
    pub backup: BackupName,
    pub records: Vec<Record>,
}

impl Image {
    /// Nodes, their configs, the system's own topics and the backup's trash are passed over. `seed` turns the order of equally loaded brokers.
    pub fn decide_restore(
        &self,
        request: &Restore,
        seed: u64,
        policy: &Policy,
    ) -> Result<Decision<()>, Error> {
        let Restore { source, backup, .. } = *request;
        let mut records = Vec::new();
        match self.restoration().filter(|it| (it.source, it.backup) == (source, backup)) {
            Some(same) if same.is_finished => return Ok(Decision { records, response: () }),
            Some(_) => {}
            None => {
                self.check_restorable(source)?;
                let begun = Restoration { source, backup, is_finished: false, is_adopted: false };
                records.push(Record::RestorationChanged(begun));
            }
        }
        check_buckets(self)?;
        for record in &request.records {
            records.extend(self.restored_setting(record, policy)?);
        }
        let backup = Self::restore(Position::START, &request.records);
        let topics: Vec<_> = backup.topics().filter(|topic| self.lacks(topic)).collect();
        let given = topics.iter().map(|topic| topic.partitions.len()).sum();
        if given > PARTITIONS_PER_REQUEST_MAX {
            return Err(Error::TooManyPartitions { given, max: PARTITIONS_PER_REQUEST_MAX });
        }
        let mut placement = Placement::new(self, seed, policy);
        let mut image = self.with(&records);
        for topic in topics {
            records.extend(image.restore_topic(&backup, topic, &mut placement, policy)?);
        }
        records.extend(image.partitions_following_configs(policy));
        self.check_levels(&records)?;
        Ok(Decision { records, response: () })
    }

    /// Whether a restore from `source` may begin here.
    pub fn check_restorable(&self, source: ClusterId) -> Result<(), Error> {
        if self.cluster_id() == Some(source) {
            return Err(Error::RestoreOfItself);
        }
        // The first restore's topics could not return, and garbage collection would delete their objects.
        if let Some(first) = self.restoration().filter(|_| !mutant!(Mutant::M80)) {
            return Err(Error::RestoredBefore {
                cluster: first.source,
                backup: first.backup.number,
            });
        }
        match self.topics().find(|topic| !is_internal_topic(&topic.name)) {
            Some(topic) => Err(Error::RestoreOverTopics(topic.name.clone())),
            None => Ok(()),
        }
    }

    /// A topic that was restored and deleted does not return: garbage collection deletes everything in its folders.
    fn lacks(&self, topic: &Topic) -> bool {
        let id = |&partition| TopicIdPartition { topic_id: topic.id, partition };
        !is_internal_topic(&topic.name)
            && self.stored_topic(topic.id).is_none()
            && topic.partitions.keys().all(|index| self.remote_log(id(index)).is_none())
    }

    /// What a fact that is not about a topic becomes here.
    fn restored_setting(&self, record: &Record, policy: &Policy) -> Result<Option<Record>, Error> {
        let restored = match record {
            Record::Security(SecurityFact::CredentialSet { .. })
                if policy.credentials.is_none() =>
            {
                return Err(Error::RestoreOfPasswords);
            }
            Record::Security(SecurityFact::SaltSecretSet(_)) if self.salt_secret().is_some() => {
                None
            }
            Record::ConfigSet { name, .. } if name == CORDON_CONFIG || name == REBALANCE_CONFIG => {
                None
            }
            Record::Security(_)
            | Record::ConfigSet {
                resource: ConfigResource::Cluster | ConfigResource::Group(_),
                ..
            } => Some(record.clone()),
            Record::ProducerIdsAllocated { next_producer_id: ProducerId(next) } => {
                let next =
                    next.checked_add(PRODUCER_IDS_SKIPPED).ok_or(Error::ProducerIdsExhausted)?;
                let next_producer_id = ProducerId(next).max(self.next_producer_id());
                Some(Record::ProducerIdsAllocated { next_producer_id })
            }
            _ => None,
        };
        Ok(restored.filter(|it| self.record_at(&it.key()).as_ref() != Some(it)))
    }

    /// Takes the topic in, and returns its facts. It gets fewer replicas than it had while there are fewer brokers.
    fn restore_topic(
        &mut self,
        backup: &Self,
        topic: &Topic,
        placement: &mut Placement,
        policy: &Policy,
    ) -> Result<Vec<Record>, Error> {
        let topic_id = topic.id;
        if self.topic(topic.name.as_str()).is_some() {
            return Err(Error::TopicExists(topic.name.clone()));
        }
        let mut records = vec![Record::TopicCreated { topic_id, name: topic.name.clone() }];
        let resource = ConfigResource::Topic(topic_id);
        records.extend(backup.configs(&resource).map(|(name, value)| Record::ConfigSet {
            resource: resource.clone(),
            name: name.to_owned(),
            value: value.to_owned(),
        }));
        self.take_in(&records);
        let config = TopicConfig::resolve(self, topic_id, None, &policy.settings);
        let had = topic.partitions.values().map(Partition::replication_factor).max();
        let factor = had.unwrap_or(1).min(placement.replication_factor_max()).max(1);
        let factor = i16::try_from(factor).unwrap_or(i16::MAX);
        let (count, minimum) = (topic.partitions.len(), config.min_in_sync_replicas);
        let placed = super::topics::place(self, placement, None, count, factor, minimum)?;
        let described = records.len();
        for ((&partition, old), replicas) in topic.partitions.iter().zip(placed) {
            let is_live = |id: NodeId| self.is_live(id);
            let leader_epoch = LeaderEpoch(old.leader_epoch.0.saturating_add(EPOCHS_SKIPPED));
            let (min, max) = match old.factor_range {
                Some(range) => (replicas.len().min(range.min.into()), range.max.into()),
                None => (replicas.len(), old.replication_factor()),
            };
            let new =
                Partition::new(replicas, is_live, config.min_in_sync_replicas, config.durability);
            // A repeated request is looked for where its keys led before the topic grew.
            let (factor_range, added_at) = (self.factor_range(min, max), old.added_at);
            let state = Partition { leader_epoch, factor_range, added_at, ..new };
            records.push(Record::PartitionRegistered { topic_id, partition, state });
            let id = TopicIdPartition { topic_id, partition };
            records.extend(backup.remote_log(id).map(|old| Record::RemoteLogChanged {
                id,
                remote_log: RemoteLog { settled: ObjectName::first_of(leader_epoch), ..*old },
            }));
        }
        self.take_in(&records[described..]);
        Ok(records)
    }
}
