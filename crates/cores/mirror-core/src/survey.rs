//! How each selected topic stands between the two clusters.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata_core::{Mirror, MirrorSource, MirrorState};
use thalweg_types::{LeaderEpoch, NodeId, PartitionIndex, TopicId, TopicName, TopicPartition};

use crate::{Direction, Selection};

/// The source's topics, as far as the copier may see them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SourceView {
    pub cluster_id: String,
    pub topics: BTreeMap<TopicName, SourceTopic>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceTopic {
    /// Zero if the cluster has no topic ids.
    pub id: TopicId,
    /// By partition. A partition without a leader has [`NodeId::NONE`].
    pub leaders: Vec<(NodeId, LeaderEpoch)>,
}

/// A topic of this cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetTopic {
    pub id: TopicId,
    pub partition_count: usize,
    pub mirror: Option<Mirror>,
}

/// One partition on both sides, as of one survey.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pair {
    pub at: TopicPartition,
    /// Zero while the topic does not exist here.
    pub topic_id: TopicId,
    /// See [`Mirror::epoch`].
    pub epoch: u32,
    pub source_topic_id: TopicId,
    pub leader: NodeId,
    pub leader_epoch: LeaderEpoch,
}

/// A name that is selected, and what each cluster has under it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    pub name: TopicName,
    pub standing: Standing,
    pub there: Option<SourceTopic>,
    pub here: Option<TargetTopic>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// Only the source has it.
    Missing,
    /// This cluster has a topic of that name which has nothing to do with this source. The two are never merged.
    InUse,
    /// The topic here is tied to the one there.
    Linked,
    /// It is tied to one that the source does not list.
    Unlisted,
    /// The source has deleted its topic, and made a new one.
    Replaced,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Survey {
    pub cluster_id: String,
    pub topics: BTreeMap<TopicName, Topic>,
    /// Of all topics here that have this source, also those of other files. They share one registry and one set of ACLs.
    pub mirrors: Vec<Mirror>,
}

/// Who gives out schema ids. Two registries that both do would give one id to two schemas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Registry {
    /// The source's does, so this one must be read-only.
    Follows,
    /// The same after a demotion, so this one has schemas already.
    FollowsAgain,
    /// Some topics have moved. This one follows unless somebody has opened it.
    FollowsIfReadOnly,
    /// This one does.
    Open,
}

impl Survey {
    pub fn new(
        selection: &Selection,
        SourceView { cluster_id, topics: mut there }: SourceView,
        mut here: BTreeMap<TopicName, TargetTopic>,
    ) -> Self {
        let names =
            there.keys().chain(here.keys()).filter(|name| selection.has_topic(name.as_str()));
        let names: BTreeSet<_> = names.cloned().collect();
        let mirrors = here.values().filter_map(|it| it.mirror.clone());
        let mirrors = mirrors.filter(|it| it.source.cluster_id == cluster_id).collect();
        let topic = |name: TopicName| {
            let (there, here) = (there.remove(&name), here.remove(&name));
            let tied = here.as_ref().and_then(|here| here.mirror.as_ref()).map(|it| &it.source);
            let standing = match (&there, tied.filter(|it| it.cluster_id == cluster_id)) {
                (None, None) => return None,
                (Some(_), None) if here.is_none() => Standing::Missing,
                (Some(_), None) => Standing::InUse,
                (None, Some(_)) => Standing::Unlisted,
                // An upgraded source has given ids to topics that had none.
                (Some(it), Some(tied)) if tied.topic_id.is_zero() || tied.topic_id == it.id => {
                    Standing::Linked
                }
                (Some(_), Some(_)) => Standing::Replaced,
            };
            Some((name.clone(), Topic { name, standing, there, here }))
        };
        let topics = names.into_iter().filter_map(topic).collect();
        Self { cluster_id, topics, mirrors }
    }

    /// What a topic here must name as its source.
    pub fn source_of(&self, topic: &Topic) -> Option<MirrorSource> {
        let topic_id = topic.there.as_ref()?.id;
        Some(MirrorSource { cluster_id: self.cluster_id.clone(), topic_id })
    }

    pub fn registry(&self) -> Registry {
        let any = |holds: fn(&Mirror) -> bool| self.mirrors.iter().any(holds);
        if any(|it| it.is_forced) || !any(Mirror::is_copied) {
            Registry::Open
        } else if any(|it| it.state == MirrorState::Promoted) {
            Registry::FollowsIfReadOnly
        } else if any(|it| it.state == MirrorState::Demoted || it.epoch > 1) {
            Registry::FollowsAgain
        } else {
            Registry::Follows
        }
    }
}

impl Topic {
    /// The fact that ties it to this source.
    pub fn mirror(&self) -> Option<&Mirror> {
        self.here.as_ref()?.mirror.as_ref().filter(|_| self.standing != Standing::InUse)
    }

    /// The way that its records flow now, if they do.
    pub fn direction(&self) -> Option<Direction> {
        let mirror = self.mirror().filter(|_| self.standing == Standing::Linked)?;
        let back = mirror.writes_back.then_some(Direction::Back);
        back.or_else(|| mirror.state.admits_copier().then_some(Direction::Forward))
    }

    /// The source's partitions that have not halted, whether or not they exist here.
    pub fn source_pairs(&self) -> impl Iterator<Item = Pair> {
        let (mirror, leaders) = (self.mirror(), self.there.iter().flat_map(|it| &it.leaders));
        let all = (0..).map(PartitionIndex).zip(leaders);
        let going = all.filter(move |(index, _)| mirror.is_none_or(|it| !it.is_halted(*index)));
        going.map(move |(partition, &(leader, leader_epoch))| Pair {
            at: TopicPartition { topic: self.name.clone(), partition },
            topic_id: self.here.as_ref().map_or(TopicId::ZERO, |here| here.id),
            epoch: mirror.map_or(0, |mirror| mirror.epoch),
            source_topic_id: self.there.as_ref().map_or(TopicId::ZERO, |there| there.id),
            leader,
            leader_epoch,
        })
    }

    /// Those of them that exist here.
    pub fn pairs(&self) -> impl Iterator<Item = Pair> {
        let count = self.partition_counts().1;
        self.source_pairs().filter(move |pair| (pair.at.partition.0 as usize) < count)
    }

    /// At the source, and here.
    pub fn partition_counts(&self) -> (usize, usize) {
        let there = self.there.as_ref().map_or(0, |there| there.leaders.len());
        (there, self.here.as_ref().map_or(0, |here| here.partition_count))
    }
}
