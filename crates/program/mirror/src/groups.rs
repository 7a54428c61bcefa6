//! Where groups stand on both sides, which of them run on the side that does not own them (N9), and how a command moves their offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use thalweg_metadata_core::MirrorState;
use thalweg_mirror_core::round::{Offsets, has_void_offsets};
use thalweg_mirror_core::survey::Survey;
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::{TopicName, TopicPartition};

use crate::source_writer::Cause;
use crate::{Clusters, Commit, Error, Group, GroupOffsets, Patience};

pub(crate) const GROUPS_AT_ONCE: usize = 32;

/// A copier commits no later than this after it has read the owners.
pub(crate) const OWNERS_TRUSTED: Duration = Duration::from_millis(500);

/// By then a commit has arrived that a copier sent before a change of owner.
const LAST_ROUND_OVER: Duration = Duration::from_millis(1_500);

/// One group on both sides, for one direction.
pub(crate) struct Position {
    /// As its origin lists it. Without members if only the destination does.
    pub(crate) group: Group,
    pub(crate) read: GroupOffsets,
    /// At the destination.
    pub(crate) present: Offsets,
    pub(crate) runs_at_destination: bool,
}

/// The offsets that groups must have at their destination.
pub(crate) type Moves = Vec<(Group, Offsets)>;

impl Position {
    /// The topics in which it has offsets on either side.
    pub(crate) fn topics(&self) -> BTreeSet<&TopicName> {
        let all = self.read.offsets.keys().chain(&self.read.unstable).chain(self.present.keys());
        all.map(|at| &at.topic).collect()
    }

    /// Its origin's offsets in these topics.
    pub(crate) fn offsets_in(&self, is_wanted: impl Fn(&TopicName) -> bool) -> Offsets {
        let wanted = self.read.offsets.iter().filter(|(at, _)| is_wanted(&at.topic));
        wanted.map(|(at, it)| (at.clone(), it.clone())).collect()
    }

    /// Whether it has come further in `topic` at its origin than at the destination.
    pub(crate) fn is_further(&self, topic: &TopicName) -> bool {
        self.read.offsets.iter().any(|(at, it)| {
            at.topic == *topic && self.present.get(at).is_none_or(|other| other.offset < it.offset)
        })
    }

    /// A partition in which it has come further at the destination than at its origin, although the origin owns it.
    pub(crate) fn ahead(
        &self,
        survey: &Survey,
        direction: Direction,
        is_wanted: impl Fn(&TopicName) -> bool,
    ) -> Option<&TopicPartition> {
        let counts = |topic: &TopicName| {
            is_wanted(topic)
                && survey.owners.flow(&self.group.id, topic) == direction
                && !(direction == Direction::Forward
                    && survey.topics.get(topic).is_some_and(has_void_offsets))
        };
        let is_ahead = |at: &&TopicPartition| {
            self.read.offsets.get(*at).is_some_and(|it| it.offset < self.present[*at].offset)
        };
        self.present.keys().filter(is_ahead).find(|at| counts(&at.topic))
    }

    /// Says that it is [`Self::ahead`], and what to do.
    pub(crate) fn conflict(&self, at: &TopicPartition, direction: Direction) -> String {
        let (id, (origin, destination)) = (&self.group.id, direction.places());
        let (read, present, sync) =
            (self.read.offsets[at].offset, self.present[at].offset, sync_command(id, direction));
        format!(
            "group {id} belongs {origin}, where it is at offset {read} of {at}, but is at {present} {destination}. If it has moved, run `{sync} --keep-offsets`. If that was a trial, it was reset, or a demotion has given its results up, move it with `{sync} --replace-offsets`, or delete it {destination}"
        )
    }

    /// The partitions in which a group of the source has offsets only here. It has not committed there yet, but a trial may have.
    pub(crate) fn tried(
        &self,
        survey: &Survey,
        is_wanted: impl Fn(&TopicName) -> bool,
    ) -> Vec<&TopicPartition> {
        let has_moved = survey.owners.moved_ids().contains(&self.group.id);
        if has_moved || !self.read.offsets.keys().any(|at| survey.topics.contains_key(&at.topic)) {
            return Vec::new();
        }
        let is_tried =
            |at: &&TopicPartition| is_wanted(&at.topic) && !self.read.offsets.contains_key(*at);
        self.present.keys().filter(is_tried).collect()
    }

    /// Says that it was [`Self::tried`], and what to do.
    pub(crate) fn trial(&self, at: &TopicPartition) -> String {
        let (id, sync) = (&self.group.id, sync_command(&self.group.id, Direction::Forward));
        format!(
            "group {id} belongs at the source, but has an offset in {at} only here. If it has moved, run `{sync} --keep-offsets`. If that was a trial, delete the group here, or move it with `{sync} --replace-offsets`, so that it begins at the log's start"
        )
    }

    pub(crate) fn unstable(&self, is_wanted: impl Fn(&TopicName) -> bool) -> Option<Obstacle> {
        let is_unstable = self.read.unstable.iter().any(|at| is_wanted(&at.topic));
        is_unstable.then(|| {
            Obstacle::Other(format!("group {} has offsets in an open transaction", self.group.id))
        })
    }

    /// Names a group of the source that waits there for records which only this cluster gets. It sees no lag, so nothing else would tell.
    fn starvation(&self, survey: &Survey, mirrored_back: &BTreeSet<TopicName>) -> Option<String> {
        let id = &self.group.id;
        let is_cut_off = |at: &&TopicPartition| {
            let Some(topic) = survey.topics.get(&at.topic) else { return false };
            // After a promotion for good, a group that has moved without a command looks like one that has only stopped.
            let is_reader = self.group.has_members || topic.is(|it| it.writes_back);
            is_reader
                && survey.owners.flow(id, &at.topic) == Direction::Forward
                && topic.is(|it| it.state == MirrorState::Promoted)
                && topic.pause.is_none()
                && !topic.is_written_back(at.partition)
                && !mirrored_back.contains(&at.topic)
        };
        let at = self.read.offsets.keys().find(is_cut_off)?;
        Some(format!(
            "group {id} reads {at} at the source, which gets no more records from here; stop it, run `{}`, and start it here",
            sync_command(id, Direction::Forward)
        ))
    }

    fn misplacement(&self, survey: &Survey, direction: Direction) -> Option<String> {
        let (id, (origin, destination)) = (&self.group.id, direction.places());
        let flows = |topic: &TopicName| survey.direction(topic).is_some();
        if let Some(at) = self.ahead(survey, direction, flows) {
            return Some(self.conflict(at, direction));
        }
        let is_copied = |topic: &TopicName| {
            direction == Direction::Forward && survey.direction(topic) == Some(direction)
        };
        if let Some(at) = self.tried(survey, is_copied).first() {
            return Some(self.trial(at));
        }
        let (sync, copied) = (
            sync_command(id, direction),
            self.read.offsets.keys().map(|at| &at.topic).collect::<BTreeSet<_>>(),
        );
        let mut owned = self
            .topics()
            .into_iter()
            .filter(|it| flows(it) && survey.owners.flow(id, it) == direction);
        owned.find_map(|topic| match copied.contains(topic) {
            true => self.runs_at_destination.then(|| format!(
                "group {id} belongs {origin}, but runs {destination}. Stop it, or, if it has moved, run `{sync} --keep-offsets`"
            )),
            false => (direction == Direction::Forward && survey.direction(topic) == Some(Direction::Back)).then(|| format!(
                "group {id} reads topic {topic} only here, and was not handed over, so its offsets do not go back. Run `{sync}`, or add it to exclude_groups"
            )),
        })
    }
}

impl Clusters {
    /// The groups of either side. The destination is read first, so an offset that looks ahead there is ahead.
    pub(crate) async fn positions(
        &self,
        direction: Direction,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
        must_be_stable: bool,
    ) -> Result<Vec<Result<Position, Error>>, Error> {
        let (origin, destination) = self.sides(direction);
        let (from, to) = tokio::join!(origin.groups(), destination.groups());
        let mut listed = BTreeMap::<_, [Option<Group>; 2]>::new();
        for (side, groups) in [from, to].into_iter().enumerate() {
            let groups = groups.map_err(|error| error.of("cannot list the groups"))?;
            for group in groups.into_iter().filter(|it| is_wanted(&it.id)) {
                listed.entry(group.id.clone()).or_default()[side].replace(group);
            }
        }
        let reads = listed.into_iter().map(|(id, [from, to])| {
            async move {
                let (mut present, mut read) = <(GroupOffsets, GroupOffsets)>::default();
                if let Some(group) = &to {
                    present =
                        destination.offsets(group, false).await.map_err(|it| of_group(it, &id))?;
                }
                if let Some(group) = &from {
                    read = origin
                        .offsets(group, must_be_stable)
                        .await
                        .map_err(|it| of_group(it, &id))?;
                }
                let is_queue = to.as_ref().is_some_and(|it| it.is_queue);
                Ok(Position {
                    group: from.unwrap_or(Group { id, is_queue, has_members: false }),
                    read,
                    present: present.offsets,
                    runs_at_destination: to.is_some_and(|it| it.has_members),
                })
            }
            .boxed()
        });
        Ok(at_once(reads.collect()).await)
    }

    /// The same for a command, which any failure ends.
    pub(crate) async fn stable_positions(
        &self,
        direction: Direction,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Vec<Position>, Error> {
        self.positions(direction, is_wanted, true).await?.into_iter().collect()
    }

    /// Names the groups that run, or have run, on the side that does not own them, and those that starve at the source.
    pub(crate) async fn misplaced_groups(&self, survey: &Survey) -> Result<Vec<String>, Error> {
        let (moved, mut found) = (survey.owners.moved_ids(), Vec::new());
        for direction in [Direction::Forward, Direction::Back] {
            let is_wanted = |id: &str| {
                self.selection.has_group(id)
                    && (direction == Direction::Forward || moved.contains(id))
            };
            let positions = self.positions(direction, &is_wanted, false).await?;
            if direction == Direction::Forward {
                found = self.starving(survey, positions.iter().flatten().collect()).await?;
            }
            found.extend(
                positions.iter().flatten().filter_map(|it| it.misplacement(survey, direction)),
            );
        }
        Ok(found)
    }

    /// Names those of the source's groups that get no more records there.
    pub(crate) async fn starving(
        &self,
        survey: &Survey,
        mut positions: Vec<&Position>,
    ) -> Result<Vec<String>, Error> {
        positions.retain(|it| it.starvation(survey, &BTreeSet::new()).is_some());
        if positions.is_empty() {
            return Ok(Vec::new());
        }
        let reverse = self.reverse_mirrors().await?.into_iter();
        let fed =
            reverse.filter(|(_, it)| it.state.admits_copier()).map(|(name, _)| name).collect();
        Ok(positions.iter().filter_map(|it| it.starvation(survey, &fed)).collect())
    }

    pub(crate) async fn commit(
        &self,
        direction: Direction,
        cause: Cause<'_>,
        group: &Group,
        present: &Offsets,
        mut due: Offsets,
    ) -> Result<Commit, Error> {
        due.values_mut().for_each(|it| *it = it.for_other_side());
        match direction {
            _ if due.is_empty() => Ok(Commit::Done),
            Direction::Forward => self.target.commit(group, due).await,
            Direction::Back => self.writer.commit(cause, group, present, due).await,
        }
    }

    /// Gives the groups exactly these offsets. Returns those that have others, and run at the destination.
    pub(crate) async fn apply(
        &self,
        direction: Direction,
        moves: &Moves,
    ) -> Result<Vec<String>, Error> {
        let commits = moves.iter().map(|(group, offsets)| {
            async move {
                let present = self.sides(direction).1.offsets(group, false).await?.offsets;
                let mut due = offsets.clone();
                due.retain(|at, it| {
                    present
                        .get(at)
                        .is_none_or(|old| (old.offset, &old.metadata) != (it.offset, &it.metadata))
                });
                self.commit(direction, Cause::Command, group, &present, due).await
            }
            .boxed()
        });
        let mut running = Vec::new();
        for ((group, _), outcome) in moves.iter().zip(at_once(commits.collect()).await) {
            if outcome.map_err(|error| of_group(error, &group.id))? == Commit::HasMembers {
                running.push(group.id.clone());
            }
        }
        Ok(running)
    }

    /// After a change of owner: reads the offsets again, and mends what a copier's last round has done to them.
    pub(crate) async fn confirm(
        &self,
        direction: Direction,
        moves: &Moves,
        patience: &Patience<'_>,
    ) -> Result<(), Error> {
        if moves.iter().any(|(_, offsets)| !offsets.is_empty()) {
            tokio::time::sleep(LAST_ROUND_OVER).await;
            patience.renewed().retry(async || self.apply(direction, moves).await).await?;
        }
        Ok(())
    }
}

/// The results are in the order of the calls.
pub(crate) async fn at_once<T>(calls: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    stream::iter(calls).buffered(GROUPS_AT_ONCE).collect().await
}

pub(crate) fn of_group(error: Error, id: &str) -> Error {
    let error = error.of(format_args!("group {id}"));
    if error.is_final { error.advising("or add it to exclude_groups") } else { error }
}

/// People paste it into a shell, and any client may have chosen the id.
pub(crate) fn sync_command(id: &str, direction: Direction) -> String {
    let is_plain = id.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    let id = if is_plain { id.to_owned() } else { format!("'{}'", id.replace('\'', r"'\''")) };
    format!(
        "thalweg mirror sync FILE {id}{}",
        if direction == Direction::Back { " --back" } else { "" }
    )
}

/// Kafka stores a queue's progress only now and then, and tells only where its oldest unfinished record is.
pub(crate) fn queue_notes(moves: &Moves) -> impl Iterator<Item = String> {
    let queues = moves.iter().filter(|(group, offsets)| group.is_queue && !offsets.is_empty());
    queues.map(|(group, _)| format!("queue {} goes on at its stored start offsets, so it may repeat jobs that were finished", group.id))
}
