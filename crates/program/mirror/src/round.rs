//! Carries out one round, for the copier or for a command (N6). `thalweg_mirror_core::round` has its rules.

use std::collections::BTreeMap;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use thalweg_mirror_core::round::{Offsets, obstacle, to_commit};
use thalweg_mirror_core::survey::{Pair, Standing, Survey, Topic};
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::{Offset, Timestamp, TopicName, TopicPartition};

use crate::{Cluster, Clusters, Commit, Error, Group, GroupOffsets};

const GROUPS_AT_ONCE: usize = 32;

/// The offsets that each group had at its origin in the last round.
pub(crate) type Seen = BTreeMap<String, Offsets>;

pub(crate) struct Round<'a> {
    clusters: &'a Clusters,
    direction: Direction,
    /// Once the round is complete, this is the recovery point.
    pub(crate) began: Timestamp,
    pub(crate) groups: Vec<(Group, GroupOffsets)>,
    ends: BTreeMap<TopicPartition, Offset>,
    /// The partitions whose offsets may be committed.
    pub(crate) covered: BTreeMap<TopicPartition, Pair>,
    /// The groups that could not be read or committed. The others are not held up by them.
    pub(crate) failures: Vec<Error>,
}

/// What a round has done for one group.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) has_members: bool,
    /// The partitions in which the group is further where it goes than where it comes from.
    pub(crate) ahead: Vec<TopicPartition>,
}

impl<'a> Round<'a> {
    /// Reads the groups' offsets. Unstable ones are told apart only if `must_be_stable`, because a busy program always has some.
    pub(crate) async fn begin(
        clusters: &'a Clusters,
        direction: Direction,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
        must_be_stable: bool,
    ) -> Result<Self, Error> {
        let (began, (origin, _)) = (clusters.clock.now(), clusters.sides(direction));
        let mut listed =
            origin.groups().await.map_err(|error| error.of("cannot list the groups"))?;
        listed.retain(|group| is_wanted(&group.id));
        let reads = listed.into_iter().map(|group| {
            async move { (origin.offsets(&group, must_be_stable).await, group) }.boxed()
        });
        let read: Vec<_> =
            stream::iter(reads.collect::<Vec<_>>()).buffered(GROUPS_AT_ONCE).collect().await;
        let (mut groups, mut failures) = (Vec::new(), Vec::new());
        for (offsets, group) in read {
            match offsets {
                Ok(offsets) => groups.push((group, offsets)),
                Err(error) => failures.push(error.of(format_args!("group {}", group.id))),
            }
        }
        let (ends, covered) = Default::default();
        Ok(Self { clusters, direction, began, groups, ends, covered, failures })
    }

    /// Reads the ends that the copies must reach. The survey is a new one, so that it has every topic that the groups have written to.
    pub(crate) async fn read_ends(
        &mut self,
        is_wanted: &(dyn Fn(&TopicName) -> bool + Sync),
    ) -> Result<Survey, Error> {
        let survey = self.clusters.survey().await?;
        let topics = survey.topics.values().filter(|it| is_wanted(&it.name) && self.waits_for(it));
        let mut pairs = Vec::new();
        for topic in topics {
            let (there, here) = topic.partition_counts();
            if self.direction == Direction::Back && here > there {
                return Err(Error::new(too_few_partitions(topic)));
            }
            match self.direction {
                Direction::Forward => pairs.extend(topic.source_pairs()),
                Direction::Back => pairs.extend(topic.pairs()),
            }
        }
        let bounds = self.clusters.sides(self.direction).0.bounds(&pairs).await;
        let ends = pairs.into_iter().zip(bounds).map(|(Pair { at, .. }, bounds)| match bounds {
            Ok(bounds) => Ok((at, bounds.end)),
            Err(error) => Err(error.of(at)),
        });
        self.ends = ends.collect::<Result<_, _>>()?;
        Ok(survey)
    }

    /// What the round still waits for. Without any obstacle it is complete. Partitions that have halted meanwhile are left out.
    pub(crate) async fn obstacles(&mut self, survey: &Survey) -> Vec<Obstacle> {
        let (mut obstacles, mut pairs) = (Vec::new(), Vec::new());
        for topic in survey.topics.values().filter(|topic| self.waits_for(topic)) {
            for pair in topic.source_pairs().filter(|pair| self.ends.contains_key(&pair.at)) {
                if (pair.at.partition.0 as usize) < topic.partition_counts().1 {
                    pairs.push(pair);
                } else {
                    obstacles.push(Obstacle::Other(format!("{} does not exist here yet", pair.at)));
                }
            }
        }
        let copies = self.clusters.sides(self.direction).1.bounds(&pairs).await;
        for (Pair { at, .. }, copy) in pairs.iter().zip(copies) {
            obstacles.extend(match copy {
                Ok(copy) => obstacle(at, self.ends[at], copy),
                Err(error) => Some(Obstacle::Other(error.of(at).message)),
            });
        }
        self.covered = pairs.into_iter().map(|pair| (pair.at.clone(), pair)).collect();
        obstacles
    }

    /// Commits the offsets of a complete round. Unless `is_thorough`, a group that has not moved since `seen` is not looked at.
    pub(crate) async fn commit(
        &mut self,
        seen: &mut Seen,
        is_thorough: bool,
    ) -> BTreeMap<String, Outcome> {
        let (destination, before) = (self.clusters.sides(self.direction).1, std::mem::take(seen));
        let mut commits = Vec::new();
        for (group, read) in &self.groups {
            let covered = read.offsets.iter().filter(|(at, _)| self.covered.contains_key(*at));
            let read: Offsets = covered.map(|(at, it)| (at.clone(), it.clone())).collect();
            let before = before.get(&group.id);
            if !read.is_empty() && (is_thorough || before != Some(&read)) {
                commits.push(
                    async move { (group, commit(destination, group, &read, before).await, read) }
                        .boxed(),
                );
            } else {
                seen.insert(group.id.clone(), read);
            }
        }
        let done: Vec<_> = stream::iter(commits).buffer_unordered(GROUPS_AT_ONCE).collect().await;
        let mut outcomes = BTreeMap::new();
        for (group, outcome, read) in done {
            match outcome {
                Ok(outcome) => {
                    seen.insert(group.id.clone(), read);
                    outcomes.insert(group.id.clone(), outcome);
                }
                Err(error) => {
                    // A reset at the origin must still be recognised in the next round.
                    seen.extend(
                        before.get_key_value(&group.id).map(|(id, it)| (id.clone(), it.clone())),
                    );
                    self.failures.push(error.of(format_args!("group {}", group.id)));
                }
            }
        }
        outcomes
    }

    /// The offsets that a command cannot move yet: those of groups that could not be read, and those that a transaction is changing.
    pub(crate) fn unsettled(
        &self,
        is_wanted: impl Fn(&TopicName) -> bool,
    ) -> Result<Vec<Obstacle>, Error> {
        if let Some(failure) = self.failures.first() {
            return Err(failure.clone());
        }
        let unstable = self
            .groups
            .iter()
            .filter(|(_, read)| read.unstable.iter().any(|at| is_wanted(&at.topic)));
        let obstacle = |(group, _): &(Group, _)| {
            Obstacle::Other(format!("group {} has offsets in an open transaction", group.id))
        };
        Ok(unstable.map(obstacle).collect())
    }

    /// Commits for a command, whose caller starts the groups next. Any failure fails it.
    pub(crate) async fn commit_for_good(&mut self) -> Result<BTreeMap<String, Outcome>, Error> {
        self.failures.clear();
        let mut outcomes = self.commit(&mut Seen::new(), true).await;
        if !outcomes.is_empty() && self.failures.is_empty() {
            // A copier's round that had read the old offsets may have committed its own, earlier ones just now.
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            outcomes = self.commit(&mut Seen::new(), true).await;
        }
        self.failures.first().map_or(Ok(outcomes), |failure| Err(failure.clone()))
    }

    fn waits_for(&self, topic: &Topic) -> bool {
        topic.direction() == Some(self.direction)
            || (self.direction == Direction::Forward && topic.standing == Standing::Missing)
    }
}

async fn commit(
    destination: &dyn Cluster,
    group: &Group,
    read: &Offsets,
    before: Option<&Offsets>,
) -> Result<Outcome, Error> {
    let present = destination.offsets(group, false).await?.offsets;
    let (mut due, mut ahead) = (Offsets::new(), Vec::new());
    for (at, read) in read {
        match to_commit(read, before.and_then(|before| before.get(at)), present.get(at)) {
            Some(offset) => drop(due.insert(at.clone(), offset)),
            None if present.get(at).is_some_and(|it| it.offset > read.offset) => {
                ahead.push(at.clone())
            }
            None => {}
        }
    }
    let has_members =
        !due.is_empty() && destination.commit(group, due).await? == Commit::HasMembers;
    Ok(Outcome { has_members, ahead })
}

/// The copier changes no topic of the source, so an operator must.
pub(crate) fn too_few_partitions(topic: &Topic) -> String {
    let (there, here) = topic.partition_counts();
    format!(
        "topic {} has {here} partitions here, but only {there} at the source; add the others there",
        topic.name
    )
}
