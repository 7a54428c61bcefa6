//! How each selected topic stands between the two clusters.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata_core::{Mirror, MirrorSource, MirrorState, Owned, Ownership};
use thalweg_types::{
    LeaderEpoch, Moment, NodeId, PartitionIndex, Timestamp, TopicId, TopicName, TopicPartition,
};

use crate::{Direction, Owners, Selection};

/// Kafka forgets the mark of a return with other old offsets, after a week by default. A way back that has rested for a day is not trusted.
const REST_MS_MAX: i64 = 86_400_000;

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

/// This cluster's topics, and what it has recorded about all its sources.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TargetView {
    pub topics: BTreeMap<TopicName, TargetTopic>,
    pub owners: Vec<Ownership>,
    /// The user's permissions hide a mirror topic.
    pub is_filtered: bool,
}

/// A topic of this cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetTopic {
    pub id: TopicId,
    pub partition_count: usize,
    pub mirror: Option<Mirror>,
    /// A copier has reported on it within a minute.
    pub has_copier: bool,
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
    pub pause: Option<Pause>,
    /// It only seems to be [missing](Standing::Missing) if it is among the mirror topics that the user may not describe.
    pub may_be_hidden: bool,
}

/// Why a way back must write nothing (N8).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pause {
    /// An operator has given the topic back to the source, without this cluster.
    Returned,
    /// That may have happened so long ago that the source has forgotten it.
    Rested,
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
    /// It was promoted, and then deleted here. A new topic of that name is this cluster's own.
    Deleted,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Survey {
    pub cluster_id: String,
    pub topics: BTreeMap<TopicName, Topic>,
    /// Also those that are not selected.
    pub source_names: Vec<TopicName>,
    /// Of all topics here that have this source, also those of other files. They share one registry and one set of ACLs. A promoted
    /// topic that the source no longer has is left out.
    pub mirrors: BTreeMap<TopicName, Mirror>,
    pub owners: Owners,
    /// Before the first call that it needed.
    pub began: Option<Moment>,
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
    /// This one does, although some topics still come from the source.
    HandedOver,
    /// This one does.
    Open,
}

impl Survey {
    pub fn new(
        selection: &Selection,
        SourceView { cluster_id, topics: mut there }: SourceView,
        TargetView { topics: mut here, owners, is_filtered }: TargetView,
        began: Moment,
    ) -> Self {
        let names =
            there.keys().chain(here.keys()).filter(|name| selection.has_topic(name.as_str()));
        let names: BTreeSet<_> = names.cloned().collect();
        let source_names = there.keys().cloned().collect();
        let owners = Owners::new(&cluster_id, &owners);
        let mirrors = here.iter().filter_map(|(name, it)| Some((name.clone(), it.mirror.clone()?)));
        let counts = |(name, it): &(_, Mirror)| {
            it.source.cluster_id == cluster_id && (it.is_copied() || there.contains_key(name))
        };
        let mirrors = mirrors.filter(counts).collect();
        let topic = |name: TopicName| {
            let (there, here) = (there.remove(&name), here.remove(&name));
            let tied = here.as_ref().and_then(|here| here.mirror.as_ref()).map(|it| &it.source);
            let standing = match (&there, tied.filter(|it| it.cluster_id == cluster_id)) {
                (None, None) => return None,
                (Some(_), None) if owners.is_here(&Owned::Topic(name.clone())) => Standing::Deleted,
                (Some(_), None) if here.is_none() => Standing::Missing,
                (Some(_), None) => Standing::InUse,
                (None, Some(_)) => Standing::Unlisted,
                // An upgraded source has given ids to topics that had none.
                (Some(it), Some(tied)) if tied.topic_id.is_zero() || tied.topic_id == it.id => {
                    Standing::Linked
                }
                (Some(_), Some(_)) => Standing::Replaced,
            };
            let may_be_hidden = is_filtered && standing == Standing::Missing;
            Some((name.clone(), Topic { name, standing, there, here, pause: None, may_be_hidden }))
        };
        let topics = names.into_iter().filter_map(topic).collect();
        Self { cluster_id, topics, source_names, mirrors, owners, began: Some(began) }
    }

    /// `returned` are the topics that have the mark of a return at the source.
    pub fn pause_ways_back(&mut self, returned: &BTreeSet<TopicName>, now: Timestamp) {
        for topic in self.topics.values_mut() {
            let Some(mirror) = topic.mirror().filter(|it| it.writes_back) else { continue };
            let has_rested = now.ms_since(mirror.current_at.max(mirror.since)) >= REST_MS_MAX;
            let returned = returned.contains(&topic.name).then_some(Pause::Returned);
            topic.pause = returned.or_else(|| has_rested.then_some(Pause::Rested));
        }
        // Only opening a way back clears a mark. So that of a topic without one may be old, unless it came with the others.
        if self.topics.values().any(|it| it.pause == Some(Pause::Returned)) {
            for topic in self.topics.values_mut().filter(|it| returned.contains(&it.name)) {
                if topic.standing == Standing::Linked && topic.is(|it| !it.is_copied()) {
                    topic.pause = Some(Pause::Returned);
                }
            }
        }
    }

    pub fn direction(&self, topic: &TopicName) -> Option<Direction> {
        self.topics.get(topic)?.direction()
    }

    /// Whether the ACLs here are this cluster's own. A planned promotion makes them so, also one from before owners were recorded.
    pub fn has_own_rights(&self) -> bool {
        self.owners.is_here(&Owned::Rights)
            || self.mirrors.values().any(|it| it.state == MirrorState::Promoted && !it.is_forced)
    }

    /// What a topic here must name as its source.
    pub fn source_of(&self, topic: &Topic) -> Option<MirrorSource> {
        let topic_id = topic.there.as_ref()?.id;
        Some(MirrorSource { cluster_id: self.cluster_id.clone(), topic_id })
    }

    pub fn registry(&self) -> Registry {
        let any = |holds: fn(&Mirror) -> bool| self.mirrors.values().any(holds);
        if self.owners.is_here(&Owned::Registry) {
            if any(|it| it.state.admits_copier()) { Registry::HandedOver } else { Registry::Open }
        } else if !any(Mirror::is_copied) {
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
        self.here
            .as_ref()?
            .mirror
            .as_ref()
            .filter(|_| !matches!(self.standing, Standing::InUse | Standing::Deleted))
    }

    /// The way that its records flow now, if they do.
    pub fn direction(&self) -> Option<Direction> {
        let mirror =
            self.mirror().filter(|_| self.standing == Standing::Linked && self.pause.is_none())?;
        let back = mirror.writes_back.then_some(Direction::Back);
        back.or_else(|| mirror.state.admits_copier().then_some(Direction::Forward))
    }

    /// Whether clients here may have written records that the source's topic will never get.
    pub fn lacks_way_back(&self) -> bool {
        match self.standing {
            Standing::Linked | Standing::Replaced => {
                self.is(|it| !it.writes_back && !it.state.admits_copier())
            }
            Standing::Deleted => self.here.is_some(),
            Standing::Missing | Standing::InUse | Standing::Unlisted => false,
        }
    }

    /// The source's partitions that have not halted, whether or not they exist here.
    pub fn source_pairs(&self) -> impl Iterator<Item = Pair> {
        self.all_source_pairs()
            .filter(|pair| self.mirror().is_none_or(|it| !it.is_halted(pair.at.partition)))
    }

    /// The partitions that both sides have, also the halted ones.
    pub fn all_pairs(&self) -> impl Iterator<Item = Pair> {
        self.all_source_pairs().take(self.partition_counts().1)
    }

    /// The source's partitions that have no counterpart here. A topic that was created again has only such.
    pub fn unpaired(&self) -> impl Iterator<Item = Pair> {
        let is_new = self.standing == Standing::Replaced;
        self.all_source_pairs().skip(if is_new { 0 } else { self.partition_counts().1 })
    }

    fn all_source_pairs(&self) -> impl Iterator<Item = Pair> {
        // The leaders here go by the topic's epoch, whatever its source is.
        let mirror = self.here.as_ref().and_then(|here| here.mirror.as_ref());
        let leaders = self.there.iter().flat_map(|it| &it.leaders);
        (0..).map(PartitionIndex).zip(leaders).map(move |(partition, &(leader, leader_epoch))| {
            Pair {
                at: TopicPartition { topic: self.name.clone(), partition },
                topic_id: self.here.as_ref().map_or(TopicId::ZERO, |here| here.id),
                epoch: mirror.map_or(0, |mirror| mirror.epoch),
                source_topic_id: self.there.as_ref().map_or(TopicId::ZERO, |there| there.id),
                leader,
                leader_epoch,
            }
        })
    }

    /// The partitions that both sides have, and that have not halted.
    pub fn pairs(&self) -> impl Iterator<Item = Pair> {
        let count = self.partition_counts().1;
        self.source_pairs().filter(move |pair| (pair.at.partition.0 as usize) < count)
    }

    pub fn is_written_back(&self, partition: PartitionIndex) -> bool {
        self.direction() == Some(Direction::Back) && self.is(|it| !it.is_halted(partition))
    }

    pub fn is(&self, holds: impl FnOnce(&Mirror) -> bool) -> bool {
        self.mirror().is_some_and(holds)
    }

    /// At the source, and here.
    pub fn partition_counts(&self) -> (usize, usize) {
        let there = self.there.as_ref().map_or(0, |there| there.leaders.len());
        (there, self.here.as_ref().map_or(0, |here| here.partition_count))
    }
}
