//! Stops the writers of topics here, so that the other cluster can take over: for a standby's switch, or for the return to Kafka (N8).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::FutureExt as _;
use thalweg_metadata_core::{
    HaltCause, MirrorChange, MirrorProgress, MirrorState, Owned, Owner, Ownership,
};
use thalweg_mirror_core::configs::keeps_longer;
use thalweg_mirror_core::survey::{Pause, Standing, Survey, Topic};
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::{Offset, TopicName, TopicPartition};

use super::{Chosen, Done, Run, again, refuse_all, unchanged};
use crate::groups::{Moves, at_once, queue_notes, sync_command};
use crate::logs::Logs;
use crate::round::{Round, check_unheld_by};
use crate::topics::{Changes, check_linked, check_unhalted, here, names, too_few_partitions};
use crate::{Clusters, Error};

/// For a source that is not known to copy this cluster, but may.
const CATCH_UP: Duration = Duration::from_secs(10);

const NO_WAY_BACK: &str = "the source lacks records, and there is no way back. --accept-data-loss leaves the records here";

/// What the operator gives up in a demotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    None,
    /// The new records that the source lacks.
    Unsent,
    /// Those, and the old records that the source no longer keeps.
    History,
}

/// How a topic's records come to be at the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route {
    /// It is a mirror topic, so they come from there.
    None,
    WayBack,
    /// The source is a standby of this cluster.
    Standby,
    /// Nothing is known, so they must be there already.
    Unknown,
    /// An operator has accepted their loss, now or by forcing the source.
    Lost,
}

struct Demotion<'a> {
    clusters: &'a Clusters,
    topics: Vec<(&'a Topic, Route)>,
    notes: Vec<String>,
}

impl Clusters {
    /// Makes the topics read-only, and waits until the source has all their records. With a way back, their stopped groups return too.
    pub async fn demote(&self, chosen: &Chosen, loss: Loss, run: &Run<'_>) -> Result<Done, Error> {
        let survey = self.survey().await.map_err(|error| match error.is_final {
            true => error,
            false => error.advising("to return while this cluster is down, see --force"),
        })?;
        let reverse = self.reverse_mirrors().await?;
        let topics = chosen.of(&survey, |it| {
            it.is(|it| it.writes_back) || (it.there.is_some() && it.here.is_some())
        })?;
        let route = |topic: &Topic| match reverse.get(&topic.name) {
            _ if topic.is(|it| it.writes_back) => Route::WayBack,
            _ if topic.is(|it| it.state.admits_copier()) => Route::None,
            Some(theirs) if theirs.state.admits_copier() && theirs.halts.is_empty() => {
                Route::Standby
            }
            theirs if loss != Loss::None || theirs.is_some_and(|it| it.is_forced) => Route::Lost,
            _ => Route::Unknown,
        };
        let routed = topics.iter().map(|it| (*it, route(it))).collect();
        let mut demotion = Demotion { clusters: self, topics: routed, notes: Vec::new() };
        let mut changes = demotion.check(&survey, loss, run).await.map_err(unchanged)?;
        if matches!(chosen, Chosen::All) {
            // The source owns these names again, and the groups' offsets in them.
            for topic in survey
                .topics
                .values()
                .filter(|it| it.standing == Standing::Deleted && it.here.is_none())
            {
                changes.owners.extend(survey.owners.change(Owned::Topic(topic.name.clone()), None));
                changes.owners.extend(survey.owners.return_groups(|name| *name == topic.name));
                demotion.notes.push(format!(
                    "topic {} was deleted here, but the source still has it, so it is copied again",
                    topic.name
                ));
            }
        }
        if !run.is_dry {
            self.make(changes).await?;
            let undo = if demotion.by(&[Route::WayBack]).is_empty() { "--force" } else { "--back" };
            demotion.complete(run).await.map_err(|error| {
                error.advising(format_args!("the topics stay read-only here. Repeat this command, or take them back with `thalweg mirror promote {undo}`"))
            })?;
        }
        Ok(Done { topics: names(&topics), notes: demotion.notes })
    }

    /// Whether following the source would delete records that only this cluster keeps, now or by a shorter retention.
    pub(super) async fn have_history(&self, topics: &[&Topic]) -> Result<Vec<bool>, Error> {
        // A source that was promoted by force has owned its log start since.
        let reverse = self.reverse_mirrors().await?;
        let pairs = Vec::from_iter(
            topics
                .iter()
                .filter(|it| !reverse.contains_key(&it.name))
                .flat_map(|it| it.all_pairs()),
        );
        let mut longer = BTreeSet::new();
        for (pair, logs) in pairs.iter().zip(self.logs(&pairs, Direction::Back).await) {
            let Logs { ours, theirs } = logs.map_err(|error| error.of(&pair.at))?;
            longer
                .extend((ours.start < theirs.start && !ours.is_empty()).then_some(&pair.at.topic));
        }
        let configs = topics.iter().zip(self.configs(topics).await);
        configs
            .map(|(topic, read)| {
                read.map(|(ours, theirs)| {
                    longer.contains(&topic.name) || keeps_longer(&ours, &theirs)
                })
            })
            .collect()
    }

    /// What the source lacks of the decided records that were here at the first look, which fills `ends`. Fails if the logs differ.
    pub(super) async fn lacking(
        &self,
        topics: &[&Topic],
        ends: &mut BTreeMap<TopicPartition, Offset>,
    ) -> Result<Vec<Obstacle>, Error> {
        let (survey, mut obstacles, mut pairs) = (self.survey().await?, Vec::new(), Vec::new());
        for topic in again(&survey, topics)? {
            check_unhalted(topic)?;
            let (there, here) = topic.partition_counts();
            obstacles.extend((there < here).then(|| Obstacle::Other(too_few_partitions(topic))));
            pairs.extend(topic.pairs());
        }
        for (pair, logs) in pairs.iter().zip(self.compared(&pairs, Direction::Back).await) {
            let (at, Logs { ours, theirs }) = (&pair.at, logs.map_err(|error| error.of(&pair.at))?);
            let lag = ends.entry(at.clone()).or_insert(ours.stable).records_since(theirs.end);
            obstacles.extend((lag > 0).then(|| Obstacle::Behind { at: at.clone(), lag }));
        }
        Ok(obstacles)
    }
}

impl<'a> Demotion<'a> {
    fn by(&self, routes: &[Route]) -> Vec<&'a Topic> {
        self.topics
            .iter()
            .filter(|(_, route)| routes.contains(route))
            .map(|(topic, _)| *topic)
            .collect()
    }

    /// No writer is stopped until the source is seen to keep up.
    async fn check(
        &mut self,
        survey: &Survey,
        loss: Loss,
        run: &Run<'_>,
    ) -> Result<Changes, Error> {
        let (clusters, mut ends) = (self.clusters, BTreeMap::new());
        refuse_all(
            self.topics.iter().filter_map(|(topic, route)| check_topic(topic, *route).err()),
        )?;
        let (unknown, flowing) =
            (self.by(&[Route::Unknown]), self.by(&[Route::WayBack, Route::Standby]));
        if !unknown.is_empty() {
            let lacking = async || {
                let named = |it| match it {
                    Obstacle::Behind { at, lag } => {
                        Obstacle::Other(format!("{at} is longer here, by {lag}"))
                    }
                    other => other,
                };
                Ok(clusters.lacking(&unknown, &mut ends).await?.into_iter().map(named).collect())
            };
            if let Err(error) = run.patience.at_most(CATCH_UP).until_clear(lacking).await {
                let can_open = clusters.source.check_way_back(&names(&unknown)).await.is_ok()
                    && clusters.reopening(&unknown).await.is_ok();
                let cure =
                    if can_open { ", and `thalweg mirror promote --back` opens a way" } else { "" };
                return Err(error.advising(format_args!("{NO_WAY_BACK}{cure}")));
            }
        }
        run.wait(async || clusters.lacking(&flowing, &mut ends).await).await?;
        let returning = run.patience.retry(async || {
            let returning = self.returning_groups(survey).await?;
            for (group, _) in &returning.moves {
                clusters
                    .source
                    .check_commit(group)
                    .await
                    .map_err(|it| it.of(format_args!("group {}", group.id)))?;
            }
            Ok(returning)
        });
        let notes = returning.await?.notes;
        self.notes.extend(notes.into_iter().filter(|_| run.is_dry));
        self.changes(survey, loss, run).await
    }

    /// Giving up history takes a consent of its own, because the unsent records that an operator gives up may be another topic's.
    async fn changes(
        &mut self,
        survey: &Survey,
        loss: Loss,
        run: &Run<'_>,
    ) -> Result<Changes, Error> {
        let clusters = self.clusters;
        let all = Vec::from_iter(self.topics.iter().map(|(topic, _)| *topic));
        let open = Vec::from_iter(all.iter().copied().filter(|it| {
            matches!(loss, Loss::None | Loss::Unsent)
                && !it.is(|it| it.state != MirrorState::Promoted)
        }));
        let have_history = run
            .patience
            .retry(async || clusters.have_history(&again(&clusters.survey().await?, &open)?).await)
            .await?;
        let keeping = BTreeSet::from_iter(
            open.iter().zip(have_history).filter(|(_, has)| *has).map(|(it, _)| &it.name),
        );
        let mut changes = Changes::default();
        for topic in &all {
            let (name, keeps) = (&topic.name, keeping.contains(&topic.name));
            self.notes.extend(keeps.then(|| format!(
                "topic {name} keeps its own retention and log start, because the source keeps less; `thalweg mirror demote FILE {name} --drop-history --accept-data-loss` makes them follow"
            )));
            let steps = [
                topic.is(|it| it.state == MirrorState::Draining).then_some(MirrorChange::Undrain),
                survey.source_of(topic).filter(|_| !is_demoted(topic)).map(MirrorChange::Demote),
                (keeps || (loss == Loss::History && topic.is(|it| it.keeps_history)))
                    .then_some(MirrorChange::KeepsHistory(keeps)),
            ];
            changes.push(here(topic), steps.into_iter().flatten());
        }
        if self.topics.iter().any(|(_, route)| *route != Route::None) {
            let mut lost = with_unpromoted(survey, &self.by(&[Route::Lost]));
            if !lost.is_empty() {
                // Any group may have written the records that are given up, so none takes its offsets along (N6).
                let stays = |name: &&TopicName| {
                    survey
                        .topics
                        .get(*name)
                        .is_some_and(|it| it.is(|it| it.writes_back) && !all.contains(&it))
                };
                if let Some(name) = survey.owners.moved_groups().map(|it| it.1).find(stays) {
                    return Err(Error::refusal(format!(
                        "the groups of topic {name} would take their offsets back without the records that are given up; demote it too, or run `thalweg mirror finish FILE --all` first"
                    )));
                }
                lost.extend(self.by(&[Route::WayBack]));
            }
            changes.owners =
                returned_owners(survey, &all, &[self.by(&[Route::Standby]), lost].concat());
        }
        Ok(changes)
    }

    async fn complete(&mut self, run: &Run<'_>) -> Result<(), Error> {
        let (clusters, patience) = (self.clusters, run.patience.renewed());
        patience.until_clear(async || self.look().await).await?;
        patience.retry(async || self.report_current().await).await?;
        let (mut returned, mut begun) = (Returning::default(), None::<(Moves, Round<'_>)>);
        let sent = patience.until_clear(async || {
            let survey = clusters.survey().await?;
            returned = self.returning_groups(&survey).await?;
            // The groups may also have written to topics that stay here (N6).
            if !returned.moves.is_empty() {
                let survey = clusters.survey().await?;
                let mut round = match begun.take() {
                    Some((moves, round)) if moves == returned.moves => round,
                    _ => Round::begin(clusters, Direction::Back, &survey).await?,
                };
                returned.obstacles.extend(round.obstacles(&survey).await);
                begun = Some((returned.moves.clone(), round));
            }
            if returned.obstacles.is_empty() {
                if let Some(id) = clusters.apply(Direction::Back, &returned.moves).await?.first() {
                    return Err(Error::new(format!("group {id} has just started at the source")));
                }
                clusters.make(std::mem::take(&mut returned.changes)).await?;
            }
            Ok(returned.obstacles.clone())
        });
        sent.await?;
        self.notes.extend(returned.notes);
        clusters.confirm(Direction::Back, &returned.moves, &patience).await
    }

    /// Without an obstacle, no leader takes clients, the source has everything, and no copier writes there any more.
    async fn look(&self) -> Result<Vec<Obstacle>, Error> {
        let (clusters, survey) = (self.clusters, self.clusters.survey().await?);
        let topics = again(
            &survey,
            &self.by(&[Route::WayBack, Route::Standby, Route::Unknown, Route::Lost]),
        )?;
        if let Some(topic) = topics.iter().find(|it| !it.is(|it| it.state != MirrorState::Promoted))
        {
            return Err(Error::refusal(format!("topic {} was promoted meanwhile", topic.name)));
        }
        let demoted = topics.iter().filter(|it| it.is(|it| it.state == MirrorState::Demoted));
        let mut obstacles =
            clusters.unended(&Vec::from_iter(demoted.flat_map(|it| it.pairs()))).await?;
        if obstacles.is_empty() {
            obstacles = clusters
                .lacking(
                    &self.by(&[Route::WayBack, Route::Standby, Route::Unknown]),
                    &mut BTreeMap::new(),
                )
                .await?;
        }
        if obstacles.is_empty() {
            // The copier does the same, topic by topic, so a call for all or none would fail again and again.
            let returning = topics.iter().filter(|it| it.is(|it| it.writes_back));
            let calls = returning.map(|it| clusters.change(here(it), MirrorChange::Follow).boxed());
            at_once(calls.collect()).await.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(obstacles)
    }

    /// A topic that has all the source's records has missed no tombstone, and its groups have lost no results.
    async fn report_current(&self) -> Result<(), Error> {
        let (clusters, now) = (self.clusters, self.clusters.clock.now());
        let survey = clusters.survey().await?;
        let mut topics = again(&survey, &self.by(&[Route::Standby, Route::Unknown]))?;
        let pairs = Vec::from_iter(topics.iter().flat_map(|it| it.pairs()));
        for (pair, logs) in pairs.iter().zip(clusters.logs(&pairs, Direction::Forward).await) {
            if logs.map(|it| it.theirs.end != it.ours.end)? {
                topics.retain(|it| it.name != pair.at.topic);
            }
        }
        let seen = topics.iter().filter_map(|it| {
            Some((
                MirrorProgress {
                    topic_id: here(it).id,
                    epoch: it.mirror()?.epoch,
                    current_at: now,
                    recovery_point: Some(now),
                },
                None,
            ))
        });
        clusters.report_once(seen.collect()).await
    }

    /// Only the stopped groups that were handed over return, and only in topics with a way back (N9). All others are named.
    async fn returning_groups(&self, survey: &Survey) -> Result<Returning, Error> {
        let mut found = Returning::default();
        let [returning, all] =
            [&[Route::WayBack][..], &[Route::WayBack, Route::None, Route::Unknown]]
                .map(|it| BTreeSet::from_iter(names(&self.by(it))));
        if all.is_empty() {
            return Ok(found);
        }
        // The source is seen to have all records of those that need no way back.
        let unseen = survey
            .topics
            .values()
            .filter(|it| returning.contains(&it.name) || !all.contains(&it.name));
        let held = check_unheld_by(unseen, Direction::Back).err().filter(|_| !returning.is_empty());
        found.notes.extend(held.iter().map(|why| format!("no group returns: {why}")));
        let is_wanted = |id: &str| {
            self.clusters.selection.has_group(id) || survey.owners.moved_ids().contains(id)
        };
        for position in self.clusters.stable_positions(Direction::Back, &is_wanted).await? {
            let (id, sync) =
                (&position.group.id, sync_command(&position.group.id, Direction::Back));
            let is_ours = |name: &TopicName| {
                all.contains(name) && survey.owners.flow(id, name) == Direction::Back
            };
            let is_due =
                |name: &TopicName| is_ours(name) && returning.contains(name) && held.is_none();
            let topics = position.topics();
            let others = position.offsets_in(|name| returning.contains(name) && !is_ours(name));
            if others.iter().any(|(at, it)| {
                position.present.get(at).is_none_or(|there| there.offset < it.offset)
            }) {
                found.notes.push(match self.by(&[Route::Lost]).is_empty() {
                    true => format!(
                        "group {id} is further here, but was not handed over, so it stays as it is at the source. If it had moved, run `{sync} --replace-offsets`"
                    ),
                    false => format!(
                        "group {id} is further here, but its results may be among the records that are given up, so it repeats that work at the source"
                    ),
                });
            }
            if let Some(at) = position.ahead(survey, Direction::Back, is_due) {
                found.notes.push(position.conflict(at, Direction::Back));
                continue;
            }
            let runs = position.group.has_members || position.runs_at_destination;
            if topics.iter().any(|it| is_ours(it) && (runs || !is_due(it))) {
                found.notes.push(format!(
                    "group {id} still belongs here; to return it, stop it and run `{sync}`"
                ));
            }
            if !runs && topics.iter().any(|it| is_due(it)) {
                found.obstacles.extend(position.unstable(is_due));
                let due = topics.iter().filter(|it| is_due(it));
                found
                    .changes
                    .owners
                    .extend(due.filter_map(|it| survey.owners.move_group(id, it, Direction::Back)));
                found.moves.push((position.group.clone(), position.offsets_in(is_due)));
            }
        }
        found.notes.extend(queue_notes(&found.moves));
        Ok(found)
    }
}

#[derive(Default)]
struct Returning {
    moves: Moves,
    changes: Changes,
    obstacles: Vec<Obstacle>,
    notes: Vec<String>,
}

/// The groups of the topics `with_groups` belong to the source again. So do the ACLs and the registry, after the last promoted topic.
pub(super) fn returned_owners(
    survey: &Survey,
    demoted: &[&Topic],
    with_groups: &[&Topic],
) -> Vec<Ownership> {
    let (owners, [demoted, with_groups]) =
        (&survey.owners, [demoted, with_groups].map(|it| BTreeSet::from_iter(names(it))));
    let mut changes = owners.return_groups(|topic| with_groups.contains(topic));
    if survey
        .mirrors
        .iter()
        .all(|(name, it)| it.state != MirrorState::Promoted || demoted.contains(name))
    {
        changes.extend(owners.change(Owned::Rights, Some(Owner::Source)));
        changes.extend(owners.change(Owned::Registry, None));
    }
    changes.extend(
        owners
            .change(Owned::OtherGroups, Some(Owner::Source))
            .filter(|_| survey.mirrors.is_empty()),
    );
    changes
}

/// The topics whose groups return after `lost` have lost records. A group that had moved ahead of its own topic may have written those.
pub(super) fn with_unpromoted<'a>(survey: &'a Survey, lost: &[&'a Topic]) -> Vec<&'a Topic> {
    let is_unpromoted = |topic: &&Topic| topic.is(|it| it.state != MirrorState::Promoted);
    let others = survey.topics.values().filter(is_unpromoted).filter(|_| !lost.is_empty());
    others.chain(lost.iter().copied()).collect()
}

fn check_topic(topic: &Topic, route: Route) -> Result<(), Error> {
    if route == Route::WayBack || topic.here.is_none() || topic.there.is_none() {
        check_linked(topic)?;
    }
    match topic.pause {
        Some(pause) => Err(Error::refusal(paused(topic, pause))),
        None if route == Route::WayBack => {
            check_unhalted(topic).map_err(|it| it.advising("to return the other topics, name them"))
        }
        None => Ok(()),
    }
}

/// Why a way back writes nothing, and what to do.
pub(crate) fn paused(Topic { name, .. }: &Topic, pause: Pause) -> String {
    match pause {
        Pause::Returned => format!(
            "topic {name} has returned to the source without this cluster; `thalweg mirror run` demotes it"
        ),
        Pause::Rested => format!(
            "the way back of topic {name} has rested for a day, and writes nothing. If its clients are still here, run `thalweg mirror promote FILE {name} --back`. If they have returned, run `thalweg mirror demote FILE {name} --force`"
        ),
    }
}

/// Whether a demotion would change nothing, so that the command can be repeated.
fn is_demoted(topic: &Topic) -> bool {
    topic.standing == Standing::Linked
        && topic.is(|it| {
            it.state != MirrorState::Promoted && !it.halts.contains_key(&HaltCause::Diverged)
        })
}
