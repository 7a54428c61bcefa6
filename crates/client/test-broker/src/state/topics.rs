//! The topics and their logs.

use std::collections::BTreeMap;

use thalweg_group_core::TopicFacts;
use thalweg_log_core::LogConfig;
use thalweg_types::{ErrorCode, NodeId, TopicId, TopicName, Uuid};

use super::{Log, Refused, State};

/// Partitions of one topic. It keeps a mistyped number from using up the test's memory.
const PARTITIONS_MAX: i32 = 100_000;

#[derive(Default)]
pub(crate) struct Topics(BTreeMap<TopicName, Topic>);

pub(crate) struct Topic {
    pub(crate) name: TopicName,
    pub(crate) id: TopicId,
    pub(crate) logs: Vec<Log>,
    config: LogConfig,
}

/// How a request names a topic.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TopicKey<'a> {
    Name(&'a str),
    Id(TopicId),
}

impl<'a> TopicKey<'a> {
    /// A request has one of the two, by its version.
    pub(crate) fn of(name: &'a str, id: Uuid) -> Self {
        if id.is_zero() { Self::Name(name) } else { Self::Id(TopicId(id)) }
    }
}

impl Topics {
    pub(crate) fn get(&mut self, key: TopicKey<'_>) -> Result<&mut Topic, ErrorCode> {
        match key {
            TopicKey::Name(name) => self.0.get_mut(name).ok_or(ErrorCode::UnknownTopicOrPartition),
            TopicKey::Id(id) => {
                self.0.values_mut().find(|topic| topic.id == id).ok_or(ErrorCode::UnknownTopicId)
            }
        }
    }

    pub(crate) fn log(&mut self, key: TopicKey<'_>, index: i32) -> Result<&mut Log, ErrorCode> {
        let logs = &mut self.get(key)?.logs;
        let log = usize::try_from(index).ok().and_then(|index| logs.get_mut(index));
        log.ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Topic> {
        self.0.values()
    }

    pub(super) fn logs_mut(&mut self) -> impl Iterator<Item = &mut Log> {
        self.0.values_mut().flat_map(|topic| &mut topic.logs)
    }
}

impl thalweg_group_core::Topics for Topics {
    fn topic(&self, name: &str) -> Option<TopicFacts> {
        self.0
            .get(name)
            .map(|topic| TopicFacts { id: topic.id, partitions: topic.logs.len() as i32 })
    }

    fn name_of(&self, id: TopicId) -> Option<TopicName> {
        self.iter().find(|topic| topic.id == id).map(|topic| topic.name.clone())
    }

    fn for_each_name(&self, visit: &mut dyn FnMut(&TopicName)) {
        self.0.keys().for_each(visit);
    }
}

impl State {
    /// Whether such a topic could be created.
    pub(crate) fn check_new_topic(
        &self,
        name: &str,
        partitions: i32,
    ) -> Result<TopicName, Refused> {
        let name = TopicName::new(name)
            .map_err(|invalid| (ErrorCode::InvalidTopicException, invalid.to_string()))?;
        if self.topics.0.contains_key(&name) {
            return Err((ErrorCode::TopicAlreadyExists, format!("topic {name} exists already")));
        }
        check_count(0, partitions)?;
        Ok(name)
    }

    pub(crate) fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        config: LogConfig,
    ) -> Result<TopicId, Refused> {
        let name = self.check_new_topic(name, partitions)?;
        let id = TopicId(Uuid::from_random_bits(self.next_number().into()));
        let topic = Topic { name: name.clone(), id, logs: Vec::new(), config };
        self.topics.0.insert(name.clone(), topic);
        self.grow_topic(name.as_str(), partitions, false).map(|()| id)
    }

    pub(crate) fn grow_topic(
        &mut self,
        name: &str,
        partitions: i32,
        validate_only: bool,
    ) -> Result<(), Refused> {
        let (nodes, now) = (self.running_nodes(), self.clock.wall());
        let topic = self.topics.get(TopicKey::Name(name));
        let topic = topic.map_err(|code| (code, format!("topic {name} does not exist")))?;
        check_count(topic.logs.len() as i32, partitions)?;
        if validate_only {
            return Ok(());
        }
        for index in topic.logs.len()..partitions as usize {
            let leader = nodes.get(index % nodes.len().max(1)).copied().unwrap_or(NodeId(1));
            topic.logs.push(Log::new(topic.config.clone(), leader, now));
        }
        self.show_topics_to_groups();
        Ok(())
    }

    pub(crate) fn delete_topic(&mut self, key: TopicKey<'_>) -> Result<Topic, ErrorCode> {
        let name = self.topics.get(key)?.name.clone();
        let topic = self.topics.0.remove(&name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.show_topics_to_groups();
        Ok(topic)
    }
}

fn check_count(present: i32, wanted: i32) -> Result<(), Refused> {
    if wanted <= present || wanted > PARTITIONS_MAX {
        let first = present + 1;
        let message =
            format!("the topic may have {first} to {PARTITIONS_MAX} partitions, not {wanted}");
        return Err((ErrorCode::InvalidPartitions, message));
    }
    Ok(())
}
