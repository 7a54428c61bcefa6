//! Creation of topics, one after the other: each sees the names and the placement of those before it.

use thalweg_types::{Durability, NodeId, PartitionIndex, TopicId, TopicName};

use super::{
    CreateTopic, CreatedTopic, PARTITIONS_PER_REQUEST_MAX, PARTITIONS_PER_TOPIC_MAX, assignment,
    internal, static_value,
};
use crate::config::{
    InvalidConfig, REMOTE_STORAGE_CONFIG, TopicConfig, check_compaction_lags, check_tiering,
    describe_topic, is_tiered_by_default, topic_config,
};
use crate::decide::{ItemResult, Policy};
use crate::error::Error;
use crate::image::{Image, Partition};
use crate::placement::Placement;
use crate::record::{ConfigResource, Record};

const FACTOR_SETTING: &str = "default.replication.factor";

/// Topics of one request, as far as they have been decided.
pub(super) struct Creation<'a> {
    policy: &'a Policy,
    /// With the topics accepted so far.
    image: Image,
    placement: Placement,
    records: Vec<Record>,
    partition_count: usize,
}

impl<'a> Creation<'a> {
    pub(super) fn new(image: &Image, seed: u64, policy: &'a Policy) -> Self {
        let placement = Placement::new(image, seed, policy);
        let image = image.clone();
        let records = Vec::new();
        Self { policy, image, placement, records, partition_count: 0 }
    }

    pub(super) fn into_records(self) -> Vec<Record> {
        self.records
    }

    pub(super) fn decide(&mut self, request: &CreateTopic) -> ItemResult<CreatedTopic> {
        let name = self.check_name(&request.name)?;
        self.check_id(request)?;
        let request = &*internal::completed(request, self.policy);
        let mut records =
            vec![Record::TopicCreated { topic_id: request.new_topic_id, name: name.clone() }];
        records.extend(config_records(&self.image, request, self.policy)?);
        self.settle_remote_log(request.new_topic_id, &mut records)?;
        let assigned = self.replicas(request, &records)?;
        self.reserve(assigned.len())?;

        // Nothing is refused from here on.
        self.image.take_in(&records);
        self.image.take_in(&first_partition(request.new_topic_id, &assigned));
        let settings = &self.policy.settings;
        let topic_id = request.new_topic_id;
        let config = TopicConfig::resolve(&self.image, topic_id, None, settings);
        let created = CreatedTopic {
            name,
            topic_id,
            partition_count: i32::try_from(assigned.len()).unwrap_or(i32::MAX),
            replication_factor: assigned
                .first()
                .map_or(0, |replicas| i16::try_from(replicas.len()).unwrap_or(i16::MAX)),
            configs: describe_topic(&self.image, topic_id, None, settings),
        };
        let full_factor = self.full_factor(request).map_or(0, |it| it.unsigned_abs().into());
        // Nobody has asked for the audit log, so it must not keep a cluster from shrinking.
        let least_factor = (request.name == crate::access::AUDIT_TOPIC).then_some(1);
        for (partition, replicas) in (0..).map(PartitionIndex).zip(assigned) {
            let is_live = |id| self.image.is_live(id);
            let minimum = config.min_in_sync_replicas;
            let state = Partition {
                factor_range: self
                    .image
                    .factor_range(least_factor.unwrap_or(replicas.len()), full_factor),
                ..Partition::new(replicas, is_live, minimum, config.durability)
            };
            records.push(Record::PartitionRegistered { topic_id, partition, state });
        }
        self.records.append(&mut records);
        Ok(created)
    }

    /// Checks the topic's tiered storage configs, and turns tiering on if that is the default.
    fn settle_remote_log(&self, topic_id: TopicId, records: &mut Vec<Record>) -> ItemResult<()> {
        // A request may have thousands of topics, so the image is not copied for each.
        let (mut image, settings) = (self.image.without_topics(), &self.policy.settings);
        image.take_in(records);
        if is_tiered_by_default(&image, topic_id, settings) {
            let (resource, name) =
                (ConfigResource::Topic(topic_id), REMOTE_STORAGE_CONFIG.to_owned());
            records.push(Record::ConfigSet { resource, name, value: "true".to_owned() });
            image.take_in(&records[records.len() - 1..]);
        }
        Ok(check_tiering(false, &image, topic_id, settings)?)
    }

    fn check_name(&self, given: &str) -> ItemResult<TopicName> {
        let name = super::valid_name(given)?;
        if self.image.topic(given).is_some() {
            return Err(Error::TopicExists(name));
        }
        if let Some(existing) = self.image.colliding_topic(&name).cloned() {
            return Err(Error::CollidingTopicName { name, existing });
        }
        Ok(name)
    }

    fn check_id(&self, request: &CreateTopic) -> ItemResult<()> {
        let id = request.new_topic_id;
        if id.is_zero() || self.image.stored_topic(id).is_some() {
            return Err(Error::TopicIdTaken);
        }
        Ok(())
    }

    /// Replicas of each partition, in order of index.
    fn replicas(
        &mut self,
        request: &CreateTopic,
        records: &[Record],
    ) -> ItemResult<Vec<Vec<NodeId>>> {
        if !request.assignments.is_empty() {
            return self.assigned(request);
        }
        let partition_count = self.partition_count(request.partition_count)?;
        let replication_factor = self.replication_factor(request)?;
        if self.partition_count + partition_count > PARTITIONS_PER_REQUEST_MAX {
            return Err(too_many(self.partition_count + partition_count));
        }
        let configured = self.image.without_topics().with(records);
        let config =
            TopicConfig::resolve(&configured, request.new_topic_id, None, &self.policy.settings);
        let (placement, minimum) = (&mut self.placement, config.min_in_sync_replicas);
        assignment::place(
            &self.image,
            placement,
            None,
            partition_count,
            replication_factor,
            minimum,
        )
    }

    fn assigned(&mut self, request: &CreateTopic) -> ItemResult<Vec<Vec<NodeId>>> {
        if request.partition_count != -1 || request.replication_factor != -1 {
            return Err(Error::AssignmentAndCount);
        }
        let count = i32::try_from(request.assignments.len()).unwrap_or(i32::MAX);
        if count > PARTITIONS_PER_TOPIC_MAX {
            return Err(Error::InvalidPartitionCount {
                given: count,
                max: PARTITIONS_PER_TOPIC_MAX,
            });
        }
        if !request.assignments.keys().copied().eq((0..count).map(PartitionIndex)) {
            let expected = format!("0 to {}", count - 1);
            return Err(Error::AssignedPartitionsNotDense { expected });
        }
        let replica_count = request.assignments.values().next().map(Vec::len);
        for (partition, replicas) in &request.assignments {
            assignment::check(&self.image, *partition, replicas, replica_count)?;
        }
        for replicas in request.assignments.values() {
            self.placement.count(replicas);
        }
        Ok(request.assignments.values().cloned().collect())
    }

    fn partition_count(&self, given: i32) -> ItemResult<usize> {
        let max = PARTITIONS_PER_TOPIC_MAX;
        let default = || static_value(self.policy, "num.partitions")?.trim().parse().ok();
        let count = if given == -1 { default() } else { Some(given) };
        count
            .filter(|count| (1..=max).contains(count))
            .and_then(|count| usize::try_from(count).ok())
            .ok_or(Error::InvalidPartitionCount { given, max })
    }

    /// The default that the topic gets as far as there are brokers. `None` if the request or a setting asks for a number of replicas.
    fn full_factor(&self, request: &CreateTopic) -> Option<i16> {
        if request.replication_factor != -1 || !request.assignments.is_empty() {
            return None;
        }
        let is_set = self.policy.settings.get(FACTOR_SETTING).is_some();
        internal::replication_factor(&request.name, self.policy)
            .or_else(|| (!is_set).then(|| self.image.full_replication_factor()))
    }

    fn replication_factor(&self, request: &CreateTopic) -> ItemResult<i16> {
        let given = request.replication_factor;
        let factor = match (self.full_factor(request), given) {
            (Some(full), _) => Some(self.image.within_brokers(full)),
            (None, -1) => self.policy.settings.get(FACTOR_SETTING).and_then(|it| it.parse().ok()),
            (None, _) => Some(given),
        };
        factor.filter(|factor| *factor >= 1).ok_or(Error::InvalidReplicationFactor(given))
    }

    fn reserve(&mut self, partition_count: usize) -> ItemResult<()> {
        let total = self.partition_count + partition_count;
        if total > PARTITIONS_PER_REQUEST_MAX {
            return Err(too_many(total));
        }
        self.partition_count = total;
        Ok(())
    }
}

fn too_many(given: usize) -> Error {
    Error::TooManyPartitions { given, max: PARTITIONS_PER_REQUEST_MAX }
}

/// A provisional first partition. Config defaults depend on its replica count, and the real partitions depend on the configs.
fn first_partition(topic_id: TopicId, assigned: &[Vec<NodeId>]) -> Vec<Record> {
    let registered = |replicas: &Vec<NodeId>| Record::PartitionRegistered {
        topic_id,
        partition: PartitionIndex(0),
        state: Partition::new(replicas.clone(), |_| false, None, Durability::default()),
    };
    assigned.first().map(registered).into_iter().collect()
}

fn config_records(
    image: &Image,
    request: &CreateTopic,
    policy: &Policy,
) -> ItemResult<Vec<Record>> {
    let resource = ConfigResource::Topic(request.new_topic_id);
    let mut records = Vec::with_capacity(request.configs.len());
    for (name, value) in &request.configs {
        let definition =
            topic_config(name).ok_or_else(|| InvalidConfig::unknown_of_topics(name))?;
        let value = value.clone().ok_or(InvalidConfig::Missing { name: definition.name })?;
        let value = definition.normalize(&value)?;
        // The last one counts, as in Kafka: clients with lists put overrides after their defaults.
        records
            .retain(|it| !matches!(it, Record::ConfigSet { name: earlier, .. } if earlier == name));
        let (resource, name) = (resource.clone(), name.clone());
        records.push(Record::ConfigSet { resource, name, value });
    }
    check_compaction_lags(image, &resource, &records, &policy.settings)?;
    image.check_levels(&records)?;
    Ok(records)
}
