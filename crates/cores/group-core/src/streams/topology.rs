//! A topology as its application describes it, and the checks that do not depend on the cluster's topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_types::{ErrorCode, TopicName};

use super::Pairs;
use super::layout::{Bound, derive_sizes};
use crate::Refusal;
use crate::membership::check_lengths;

/// A member's record may name each subtopology four times, with up to [`LIST_BYTES`] beside its id.
const IDS_BYTES_MAX: usize = 32 * 1024;
const LIST_BYTES: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Topology {
    pub epoch: i32,
    /// Sorted by id.
    pub subtopologies: Vec<Subtopology>,
}

/// A part of the application that is connected to the others only through topics.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Subtopology {
    pub id: Arc<str>,
    pub sources: Vec<TopicName>,
    /// The format has them, but they are refused, as in Kafka.
    pub source_patterns: Vec<Arc<str>>,
    pub changelogs: Vec<InternalTopic>,
    pub repartition_sinks: Vec<TopicName>,
    pub repartition_sources: Vec<InternalTopic>,
    pub copartition_groups: Vec<CopartitionGroup>,
}

/// A topic that is created for the application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InternalTopic {
    pub name: TopicName,
    /// 0: derived from the sources.
    pub partitions: i32,
    /// 0 or -1: the cluster's default.
    pub replication_factor: i16,
    pub configs: Pairs,
}

/// Topics that are joined, and so need the same number of partitions. The numbers are indexes into the subtopology's lists.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CopartitionGroup {
    pub sources: Vec<i16>,
    pub source_patterns: Vec<i16>,
    pub repartition_sources: Vec<i16>,
}

impl Topology {
    pub(super) fn find(&self, id: &str) -> Option<&Subtopology> {
        let at = self.subtopologies.binary_search_by(|part| (*part.id).cmp(id));
        self.subtopologies.get(at.ok()?)
    }

    /// The topics that tasks read, and commit offsets for.
    pub(super) fn inputs(&self) -> impl Iterator<Item = &TopicName> {
        self.subtopologies.iter().flat_map(Subtopology::inputs)
    }

    pub(super) fn internal_topics(&self) -> impl Iterator<Item = &InternalTopic> {
        let parts = self.subtopologies.iter();
        parts.flat_map(|part| part.repartition_sources.iter().chain(&part.changelogs))
    }

    /// The topics that must exist before a task runs.
    pub(super) fn required_topics(&self) -> BTreeSet<&TopicName> {
        self.inputs().chain(self.internal_topics().map(|topic| &topic.name)).collect()
    }

    pub(super) fn check(&self) -> Result<(), Refusal> {
        let parts = &self.subtopologies;
        if parts.iter().any(|part| !part.source_patterns.is_empty()) {
            let message = "a streams group cannot read topics by a pattern: name the topics, or \
                           set group.protocol=classic";
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        if self.epoch < 0 {
            return Err(invalid(format!("the topology's epoch is negative: {}", self.epoch)));
        }
        if parts.iter().map(|part| part.id.len() + LIST_BYTES).sum::<usize>() > IDS_BYTES_MAX {
            return Err(invalid(format!(
                "the topology is too large: the ids of its {} subtopologies, with {LIST_BYTES} \
                 bytes for each, exceed {IDS_BYTES_MAX} bytes",
                parts.len()
            )));
        }
        if let Some(pair) = parts.windows(2).find(|pair| pair[0].id >= pair[1].id) {
            return Err(invalid(format!("two subtopologies have the id {:?}", pair[1].id)));
        }
        parts.iter().try_for_each(Subtopology::check)?;
        let configs = self.internal_topics().flat_map(|topic| &topic.configs);
        check_lengths(configs.flat_map(|(key, value)| [&**key, &**value]))?;
        let sizes = derive_sizes(self, |_| 1, Bound::Largest);
        let mut read = parts.iter().flat_map(|part| &part.repartition_sources);
        match read.find(|topic| !sizes.contains_key(&topic.name)) {
            Some(topic) => Err(invalid(format!(
                "the size of the repartition topic {} cannot be derived, because no source topic \
                 leads to it",
                topic.name
            ))),
            None => Ok(()),
        }
    }
}

impl Subtopology {
    pub(super) fn inputs(&self) -> impl Iterator<Item = &TopicName> {
        self.sources.iter().chain(self.repartition_sources.iter().map(|topic| &topic.name))
    }

    fn check(&self) -> Result<(), Refusal> {
        let id = &self.id;
        if self.inputs().next().is_none() {
            return Err(invalid(format!("subtopology {id:?} reads no topic")));
        }
        if let Some(topic) = self.changelogs.iter().find(|topic| topic.partitions != 0) {
            return Err(invalid(format!(
                "the changelog {} asks for {} partitions, but its size follows from its sources",
                topic.name, topic.partitions
            )));
        }
        if let Some(topic) = self.repartition_sources.iter().find(|topic| topic.partitions < 0) {
            let InternalTopic { name, partitions, .. } = topic;
            return Err(invalid(format!("the topic {name} asks for {partitions} partitions")));
        }
        let is_whole = |group: &CopartitionGroup| {
            group.source_patterns.is_empty()
                && picked(&self.sources, &group.sources).count() == group.sources.len()
                && picked(&self.repartition_sources, &group.repartition_sources).count()
                    == group.repartition_sources.len()
        };
        if !self.copartition_groups.iter().all(is_whole) {
            return Err(invalid(format!("subtopology {id:?} joins a topic that it does not read")));
        }
        Ok(())
    }
}

/// The items at those indexes that exist.
pub(super) fn picked<'a, T>(list: &'a [T], indexes: &'a [i16]) -> impl Iterator<Item = &'a T> {
    indexes.iter().filter_map(|at| list.get(usize::try_from(*at).ok()?))
}

pub(super) fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::StreamsInvalidTopology, message)
}
