//! Runs one round after the other, in one direction. Offsets flow only away from their owner (N6, N9).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::FutureExt as _;
use thalweg_mirror_core::round::{Offsets, Positions, has_void_offsets};
use thalweg_mirror_core::survey::{Pair, Registry, Standing, Survey};
use thalweg_mirror_core::{Direction, Obstacle, Owners};
use thalweg_types::{TopicId, TopicPartition};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Copier, INTERVAL};
use crate::groups::{GROUPS_AT_ONCE, OWNERS_TRUSTED, at_once, of_group};
use crate::patience::in_words;
use crate::round::{Round, check_unheld};
use crate::source_writer::Cause;
use crate::{Commit, Error, Group};

const POLL: Duration = Duration::from_millis(250);

/// A round that has waited for this long is reported, unless it only waits for records.
const WAIT_REPORTED_AFTER: Duration = Duration::from_secs(60);

/// How often every group and schema is looked at, although nothing seems to have changed. Offsets may have expired meanwhile.
const THOROUGH_INTERVAL: Duration = Duration::from_secs(300);

struct Rounds<'a> {
    copier: &'a Copier,
    direction: Direction,
    activity: String,
    /// The offsets that each group had at its owner in the last round.
    seen: BTreeMap<String, Offsets>,
    /// The topics of the last round, with their epochs.
    topics: BTreeSet<(TopicId, u32)>,
    thorough_at: Option<Instant>,
    /// An import ends by making the registry read-only, which may have undone what a promotion did meanwhile.
    has_imported: bool,
}

/// One group's part of a round.
struct GroupCopy {
    group: Group,
    read: Offsets,
    /// At the destination.
    present: Offsets,
    due: Offsets,
}

/// It reads every group on both sides, so with many groups it looks less often.
pub(super) async fn name_misplaced(copier: &Copier) -> ! {
    let (mut pause, mut suspects) = (INTERVAL, 0);
    loop {
        sleep(pause).await;
        let (view, began) = (copier.view(), Instant::now());
        let found = match view.survey.topics.values().any(|it| it.standing == Standing::Linked) {
            true => copier.clusters.misplaced_groups(&view.survey).await,
            false => Ok(Vec::new()),
        };
        if let Ok(found) = found {
            // A reset or a command makes a group look so until the next round or survey.
            let is_confirmed = std::mem::replace(&mut suspects, found.len()) > 0;
            copier.problems.set("groups", found.into_iter().filter(|_| is_confirmed));
            copier.report.notify_one();
        }
        pause = (began.elapsed() * 10).clamp(INTERVAL, INTERVAL * 4);
    }
}

pub(super) async fn run(copier: &Copier, direction: Direction) -> ! {
    let activity = format!("rounds {direction:?}");
    let (seen, topics) = Default::default();
    let mut rounds = Rounds {
        copier,
        direction,
        activity,
        seen,
        topics,
        thorough_at: None,
        has_imported: false,
    };
    let mut views = copier.view.subscribe();
    loop {
        if rounds.has_imported
            && matches!(copier.view().survey.registry(), Registry::Open | Registry::HandedOver)
        {
            rounds.has_imported = copier.clusters.release_registry().await.is_err();
        }
        if !views
            .borrow_and_update()
            .survey
            .topics
            .values()
            .any(|it| it.direction() == Some(direction))
        {
            rounds.seen.clear();
            copier.problems.set(&rounds.activity, []);
            let _ = views.changed().await;
            continue;
        }
        let next = Instant::now() + INTERVAL;
        let problems = rounds
            .one()
            .await
            .unwrap_or_else(|error| vec![format!("offsets are not copied: {error}")]);
        copier.problems.set(&rounds.activity, problems);
        copier.report.notify_one();
        sleep_until(next).await;
    }
}

impl Rounds<'_> {
    /// Returns what it had to leave out.
    async fn one(&mut self) -> Result<Vec<String>, Error> {
        let (copier, clusters, began) = (self.copier, &self.copier.clusters, Instant::now());
        let point = clusters.clock.now();
        let (groups, mut failures) = self.read().await?;
        let survey = clusters.survey().await?;
        let (surveyed, round) =
            (Instant::now(), Round::begin(clusters, self.direction, &survey).await);
        let is_thorough = self.thorough_at.is_none_or(|at| at.elapsed() >= THOROUGH_INTERVAL);
        let mut problems = Vec::new();
        // With topics in both directions, the forward round does this.
        if self.direction == Direction::Forward
            || !survey.topics.values().any(|it| it.direction() == Some(Direction::Forward))
        {
            self.has_imported |=
                !matches!(survey.registry(), Registry::Open | Registry::HandedOver);
            problems = clusters.setup.import_schemas(survey.registry(), is_thorough).await?;
        }
        if is_thorough {
            self.thorough_at = Some(began);
            self.topics.clear();
        }
        let mut round = round?;
        loop {
            let view = copier.view();
            let latest = if view.at > Some(surveyed) { &view.survey } else { &survey };
            if let Err(held) = check_unheld(&survey, self.direction)
                .and_then(|()| check_unheld(latest, self.direction))
            {
                failures.push(held);
                break;
            }
            let mut obstacles = round.obstacles(latest).await;
            if obstacles.is_empty() {
                let topics =
                    BTreeSet::from_iter(round.covered.values().map(|it| (it.topic_id, it.epoch)));
                let copies = self
                    .plan(latest, groups, &round.covered, topics != self.topics, &mut failures)
                    .await;
                self.commit(latest, copies, &round.covered, &mut failures).await?;
                if failures.is_empty() {
                    topics.iter().for_each(|topic| copier.tracked.lock().recovered(*topic, point));
                    self.topics = topics;
                }
                break;
            }
            if began.elapsed() >= WAIT_REPORTED_AFTER {
                obstacles.retain(|it| !matches!(it, Obstacle::Behind { .. }));
                let waiting = (!obstacles.is_empty())
                    .then(|| format!("offsets wait: {}", in_words(&obstacles)));
                copier.problems.set(&self.activity, waiting);
            }
            sleep(POLL.max(began.elapsed() / 10).min(INTERVAL)).await;
        }
        problems.extend(failures.iter().map(|error| format!("offsets are not copied: {error}")));
        Ok(problems)
    }

    /// The offsets that the origin owns. A group that cannot be read does not hold up the others.
    async fn read(&mut self) -> Result<(Vec<(Group, Offsets)>, Vec<Error>), Error> {
        let (clusters, direction) = (&self.copier.clusters, self.direction);
        // The owners come first. What a side had before it became the owner may be from a trial.
        let owners = Owners::new(
            &self.copier.view().survey.cluster_id,
            &clusters.target.describe().await?.owners,
        );
        let (origin, moved) = (clusters.sides(direction).0, owners.moved_ids());
        let mut listed =
            origin.groups().await.map_err(|error| error.of("cannot list the groups"))?;
        listed.retain(|it| match direction {
            Direction::Forward => clusters.selection.has_group(&it.id),
            Direction::Back => moved.contains(it.id.as_str()),
        });
        let ids = BTreeSet::from_iter(listed.iter().map(|it| &it.id));
        self.seen.retain(|id, _| ids.contains(id));
        let read = at_once(listed.iter().map(|group| origin.offsets(group, false)).collect()).await;
        let (mut groups, mut failures) = (Vec::new(), Vec::new());
        for (group, read) in listed.into_iter().zip(read) {
            match read.map(|it| it.offsets) {
                Ok(mut offsets) => {
                    offsets.retain(|at, _| owners.flow(&group.id, &at.topic) == direction);
                    groups.push((group, offsets));
                }
                Err(error) => failures.push(of_group(error, &group.id)),
            }
        }
        Ok((groups, failures))
    }

    /// Unless it `is_thorough`, a group that has not moved since the last round is not looked at.
    async fn plan(
        &self,
        survey: &Survey,
        mut groups: Vec<(Group, Offsets)>,
        covered: &BTreeMap<TopicPartition, Pair>,
        is_thorough: bool,
        failures: &mut Vec<Error>,
    ) -> Vec<GroupCopy> {
        groups.retain_mut(|(group, read)| {
            read.retain(|at, _| covered.contains_key(at));
            is_thorough || self.seen.get(&group.id) != Some(read)
        });
        let plans = groups.into_iter().map(|(group, read)| {
            async move {
                let (present, due) =
                    self.due(survey, &group, &read).await.map_err(|it| of_group(it, &group.id))?;
                Ok(GroupCopy { group, read, present, due })
            }
            .boxed()
        });
        let planned = at_once(plans.collect()).await;
        planned.into_iter().filter_map(|it| it.map_err(|error| failures.push(error)).ok()).collect()
    }

    /// What the destination has, and what it gets.
    async fn due(
        &self,
        survey: &Survey,
        group: &Group,
        read: &Offsets,
    ) -> Result<(Offsets, Offsets), Error> {
        if read.is_empty() {
            return Ok(Default::default());
        }
        let (origin, destination) = self.copier.clusters.sides(self.direction);
        let (present, mut due) = (destination.offsets(group, false).await?.offsets, read.clone());
        let is_ahead =
            read.iter().any(|(at, it)| present.get(at).is_some_and(|copy| copy.offset > it.offset));
        let latest =
            if is_ahead { origin.offsets(group, false).await?.offsets } else { Offsets::new() };
        due.retain(|at, read| {
            let positions = Positions {
                read,
                before: self.seen.get(&group.id).and_then(|it| it.get(at)),
                latest: latest.get(at).unwrap_or(read).offset,
                present: present.get(at),
                is_void: self.direction == Direction::Forward
                    && survey.topics.get(&at.topic).is_some_and(has_void_offsets),
            };
            positions.is_due()
        });
        Ok((present, due))
    }

    /// Leaves out whatever a command has moved since the round began.
    async fn commit(
        &mut self,
        survey: &Survey,
        copies: Vec<GroupCopy>,
        covered: &BTreeMap<TopicPartition, Pair>,
        failures: &mut Vec<Error>,
    ) -> Result<(), Error> {
        let (clusters, direction, mut known) = (&self.copier.clusters, self.direction, None);
        let (idle, copies): (Vec<_>, Vec<_>) = copies.into_iter().partition(|it| it.due.is_empty());
        self.seen.extend(idle.into_iter().map(|it| (it.group.id, it.read)));
        for copies in copies.chunks(GROUPS_AT_ONCE) {
            let (at, owners, topics) = match known.take() {
                Some((at, owners, topics)) if Instant::elapsed(&at) < OWNERS_TRUSTED => {
                    (at, owners, topics)
                }
                _ => {
                    let view = clusters.target.describe().await?;
                    (Instant::now(), Owners::new(&survey.cluster_id, &view.owners), view.topics)
                }
            };
            let commits = copies.iter().map(|GroupCopy { group, present, due, .. }| {
                let mut due = due.clone();
                due.retain(|at, _| {
                    let link = topics
                        .get(&at.topic)
                        .and_then(|it| Some((it.id, it.mirror.as_ref()?.epoch)));
                    link == Some((covered[at].topic_id, covered[at].epoch))
                        && owners.flow(&group.id, &at.topic) == direction
                });
                clusters.commit(direction, Cause::Round(survey), group, present, due).boxed()
            });
            let commits = commits.collect();
            for (copy, outcome) in copies.iter().zip(at_once(commits).await) {
                // After anything else, the next round tries again, and still recognises a reset.
                match outcome {
                    Ok(Commit::Done) => {
                        drop(self.seen.insert(copy.group.id.clone(), copy.read.clone()))
                    }
                    Ok(Commit::HasMembers) => {}
                    Err(error) => failures.push(of_group(error, &copy.group.id)),
                }
            }
            known = Some((at, owners, topics));
        }
        Ok(())
    }
}
