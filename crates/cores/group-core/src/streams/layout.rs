//! Lays a topology over the cluster's topics: how many tasks each subtopology has, and how large its internal topics must be.
//!
//! A subtopology has as many tasks as its widest input has partitions, and so have its changelogs. A repartition topic gets the size of the
//! widest source upstream, unless the application has fixed its size or joins it with other topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_types::TopicName;

use super::topology::picked;
use super::{InternalTopic, Status, StatusCode, Subtopology, TASKS_MAX, Task, Topology};
use crate::topics::{Topics, hash_of};

/// Topics that a status names. It counts the others.
const NAMED_MAX: usize = 5;

type Sizes<'a> = BTreeMap<&'a TopicName, i32>;

#[derive(Debug, Clone, Default)]
pub(super) struct Layout {
    /// The hash of the topics that it was made from.
    pub(super) metadata_hash: i64,
    /// Why no task can run. The two maps are then empty.
    pub(super) problem: Option<Status>,
    /// The internal topics to create, if nothing else is wrong.
    pub(super) missing: Vec<InternalTopic>,
    /// By subtopology.
    pub(super) task_counts: BTreeMap<Arc<str>, i32>,
    /// The partitions of every required topic.
    pub(super) sizes: BTreeMap<TopicName, i32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bound {
    Smallest,
    Largest,
}

impl Layout {
    pub(super) fn new(topology: &Topology, topics: &dyn Topics) -> Self {
        let existing = |name: &TopicName| topics.topic(name.as_str()).map(|it| it.partitions);
        let layout = Self::of(topology, &existing)
            .unwrap_or_else(|problem| Self { problem: Some(problem), ..Self::default() });
        Self { metadata_hash: hash_of(topology.required_topics(), topics), ..layout }
    }

    fn of(
        topology: &Topology,
        existing: &dyn Fn(&TopicName) -> Option<i32>,
    ) -> Result<Self, Status> {
        let mut sizes = input_sizes(topology, existing)?;
        let mut task_counts = BTreeMap::new();
        for part in &topology.subtopologies {
            let widest = part.inputs().filter_map(|name| sizes.get(name)).max();
            task_counts.insert(Arc::clone(&part.id), widest.copied().unwrap_or(0));
        }
        let tasks: u64 = task_counts.values().map(|count| u64::from(count.unsigned_abs())).sum();
        if tasks > TASKS_MAX as u64 {
            return Err(wrong_size(format!(
                "the topology would have {tasks} tasks, but a group has at most {TASKS_MAX}"
            )));
        }
        for (part, count) in topology.subtopologies.iter().zip(task_counts.values()) {
            for topic in &part.changelogs {
                let size = sizes.entry(&topic.name).or_default();
                *size = (*size).max(*count);
            }
        }
        let mut missing = BTreeMap::new();
        for topic in topology.internal_topics() {
            let (name, partitions) = (&topic.name, sizes.get(&topic.name).copied().unwrap_or(0));
            match existing(name) {
                None => drop(missing.insert(name, InternalTopic { partitions, ..topic.clone() })),
                Some(found) if found == partitions => {}
                Some(found) => {
                    return Err(wrong_size(format!(
                        "the topic {name} has {found} partitions, but the topology needs \
                         {partitions}"
                    )));
                }
            }
        }
        if !missing.is_empty() {
            let detail = format!("internal topics are missing: {}", listed(missing.keys()));
            let problem = Some(Status::new(StatusCode::MissingInternalTopics, detail));
            return Ok(Self {
                problem,
                missing: missing.into_values().collect(),
                ..Self::default()
            });
        }
        let sizes = sizes.into_iter().map(|(name, size)| (name.clone(), size)).collect();
        Ok(Self { task_counts, sizes, ..Self::default() })
    }

    pub(super) fn has(&self, task: &Task) -> bool {
        let count = self.task_counts.get(&task.subtopology);
        count.is_some_and(|count| (0..*count).contains(&task.partition))
    }
}

/// The sizes that sources have, and that repartition topics must have.
fn input_sizes<'a>(
    topology: &'a Topology,
    existing: &dyn Fn(&TopicName) -> Option<i32>,
) -> Result<Sizes<'a>, Status> {
    let sources = topology.subtopologies.iter().flat_map(|part| &part.sources);
    let absent: BTreeSet<_> = sources.filter(|name| existing(name).is_none()).collect();
    if !absent.is_empty() {
        let detail = format!("source topics are missing: {}", listed(absent.iter()));
        return Err(Status::new(StatusCode::MissingSourceTopics, detail));
    }
    let of_source = |name: &TopicName| existing(name).unwrap_or(0);
    let smallest = derive_sizes(topology, of_source, Bound::Smallest);
    let mut sizes = derive_sizes(topology, of_source, Bound::Largest);
    // Kafka may have taken the size from any of the sources upstream, and an application that moves here brings that topic along.
    for (name, size) in &mut sizes {
        let range = smallest.get(name).copied().unwrap_or(*size)..=*size;
        *size = existing(name).filter(|found| range.contains(found)).unwrap_or(*size);
    }
    for part in &topology.subtopologies {
        align_joined(part, &mut sizes)?;
    }
    Ok(sizes)
}

/// Passes the sizes of sources and of fixed repartition topics downstream. Each other repartition topic gets the `bound` of those that reach
/// it. Each subtopology is visited once, so loops do no harm.
pub(super) fn derive_sizes(
    topology: &Topology,
    of_source: impl Fn(&TopicName) -> i32,
    bound: Bound,
) -> Sizes<'_> {
    let mut sizes = Sizes::new();
    let mut readers: BTreeMap<&TopicName, Vec<&Subtopology>> = BTreeMap::new();
    for part in &topology.subtopologies {
        let fixed = part.repartition_sources.iter().filter(|topic| topic.partitions > 0);
        sizes.extend(fixed.map(|topic| (&topic.name, topic.partitions)));
        sizes.extend(part.sources.iter().map(|name| (name, of_source(name))));
        part.inputs().for_each(|name| readers.entry(name).or_default().push(part));
    }
    let mut origins = Vec::from_iter(sizes.clone());
    origins.sort_by_key(|(_, size)| if bound == Bound::Largest { -size } else { *size });
    let mut visited = BTreeSet::new();
    for (origin, size) in origins {
        let mut reached = vec![origin];
        while let Some(name) = reached.pop() {
            let parts = readers.get(name).into_iter().flatten();
            let parts = parts.filter(|part| visited.insert(&part.id));
            for sink in parts.flat_map(|part| &part.repartition_sinks) {
                if !sizes.contains_key(sink) {
                    sizes.insert(sink, size);
                    reached.push(sink);
                }
            }
        }
    }
    sizes
}

/// Gives joined topics one size: that of the sources and fixed topics among them, or else the largest.
fn align_joined<'a>(part: &'a Subtopology, sizes: &mut Sizes<'a>) -> Result<(), Status> {
    for group in &part.copartition_groups {
        let (fixed, free): (Vec<_>, Vec<_>) =
            picked(&part.repartition_sources, &group.repartition_sources)
                .partition(|topic| topic.partitions > 0);
        let given = picked(&part.sources, &group.sources).chain(fixed.iter().map(|it| &it.name));
        let given: Vec<_> = given.filter_map(|name| sizes.get_key_value(name)).collect();
        if let Some([(one, size), (other, differs)]) =
            given.windows(2).find(|pair| pair[0].1 != pair[1].1)
        {
            return Err(wrong_size(format!(
                "joined topics need the same number of partitions, but {one} has {size} and \
                 {other} has {differs}"
            )));
        }
        let largest = free.iter().filter_map(|topic| sizes.get(&topic.name)).max();
        if let Some(&size) = given.first().map(|(_, size)| *size).or(largest) {
            sizes.extend(free.iter().map(|topic| (&topic.name, size)));
        }
    }
    Ok(())
}

fn wrong_size(detail: String) -> Status {
    Status::new(StatusCode::IncorrectlyPartitionedTopics, detail)
}

fn listed<'a>(names: impl ExactSizeIterator<Item = &'a &'a TopicName>) -> String {
    let others = names.len().saturating_sub(NAMED_MAX);
    let named = Vec::from_iter(names.take(NAMED_MAX).map(|name| name.as_str())).join(", ");
    if others == 0 { named } else { format!("{named} and {others} more") }
}
