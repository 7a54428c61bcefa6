//! After each survey: creates and grows topics, keeps their configs and the ACLs, and lets demoted topics follow.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_metadata_core::{HaltCause, MirrorChange, MirrorState, Owned, Owner};
use thalweg_mirror_core::configs::Configs;
use thalweg_mirror_core::promotion::before_following;
use thalweg_mirror_core::survey::{Standing, Survey, Topic};
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::{PartitionIndex, TopicId, TopicName};
use tokio::time::Instant;

use super::{Copier, INTERVAL, View};
use crate::Error;
use crate::logs::Logs;
use crate::topics::{Changes, here, new_topic, too_few_partitions};

/// Between two tries to create a topic that was refused, and between two copies of the settings.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Between two looks at a topic's configs while the source's stay the same. One that was set here may have been unset.
const CONFIGS_INTERVAL: Duration = Duration::from_secs(300);

struct Upkeep<'a> {
    copier: &'a Copier,
    refused: BTreeMap<TopicName, (Instant, String)>,
    /// The source's configs at the last look, and whether the topic kept its history then.
    followed: BTreeMap<TopicId, (Instant, Configs, bool)>,
    /// Since when the source has lacked each topic. One node's stale metadata must not halt it.
    doubted: BTreeMap<TopicId, Instant>,
    settings_at: Option<Instant>,
    /// The last copy of the ACLs has succeeded.
    has_rights: bool,
}

pub(super) async fn run(copier: &Copier) -> ! {
    let (refused, followed, doubted) = Default::default();
    let mut upkeep =
        Upkeep { copier, refused, followed, doubted, settings_at: None, has_rights: false };
    let (mut views, problems) = (copier.view.subscribe(), &copier.problems);
    loop {
        let _ = views.changed().await;
        let view = copier.view();
        if upkeep.copy_settings(&view.survey).await {
            problems.set("create", upkeep.create(&view).await);
        }
        problems.set("partitions", upkeep.grow(&view.survey).await);
        problems
            .set("configs", upkeep.follow_configs(&view).await.into_iter().map(|it| it.message));
        problems.set("gone", upkeep.halt_deleted(&view.survey).await);
        problems.set("demoted", upkeep.release_demoted(&view.survey).await);
    }
}

impl Upkeep<'_> {
    /// Returns whether topics may be created. The first one waits for the ACLs, so that it is never without them.
    async fn copy_settings(&mut self, survey: &Survey) -> bool {
        let any = |holds: fn(&Topic) -> bool| survey.topics.values().any(holds);
        let is_first =
            !any(|it| it.mirror().is_some()) && any(|it| it.standing == Standing::Missing);
        let follows =
            any(|it| it.direction() == Some(Direction::Forward)) && !survey.has_own_rights();
        let interval = if is_first { INTERVAL / 2 } else { RETRY_INTERVAL };
        if !(is_first || follows) {
            self.copier.problems.set("settings", []);
        } else if self.settings_at.is_none_or(|at| at.elapsed() >= interval) {
            let rights = self.copy_rights(is_first).await;
            let rights =
                rights.map_err(
                    |error| if is_first { error.of("no topic is created yet") } else { error },
                );
            (self.settings_at, self.has_rights) = (Some(Instant::now()), rights.is_ok());
            let failures = [rights.err(), self.copy_group_configs(survey).await.err()];
            self.copier
                .problems
                .set("settings", failures.into_iter().flatten().map(|it| it.message));
        }
        !is_first || self.has_rights
    }

    /// N9: they are copied for the first time only once for each source, however many files it has.
    async fn copy_rights(&self, is_files_first: bool) -> Result<(), Error> {
        let (clusters, survey) = (&self.copier.clusters, self.copier.clusters.survey().await?);
        if survey.has_own_rights() {
            return Ok(());
        }
        let (owners, is_new) = (&survey.owners, survey.mirrors.is_empty());
        let is_first = is_files_first
            && owners.get(&Owned::Rights).is_none()
            && (is_new || owners.knows_all_groups());
        let were_copied = clusters.copy_rights(&survey, is_first).await? && is_first;
        let begun = [were_copied.then_some(Owned::Rights), is_new.then_some(Owned::OtherGroups)]
            .into_iter()
            .flatten();
        clusters
            .make(Changes::of_owners(
                begun.filter_map(|it| owners.change(it, Some(Owner::Source))).collect(),
            ))
            .await
    }

    async fn copy_group_configs(&self, survey: &Survey) -> Result<(), Error> {
        let clusters = &self.copier.clusters;
        let mut ours = survey.owners.moved_ids().clone();
        // A group needs no command once its topics are promoted for good, so a later file leaves alone all that are here.
        if survey.has_own_rights() {
            ours.extend(clusters.target.groups().await?.into_iter().map(|it| it.id));
        }
        clusters.setup.copy_group_configs(&ours).await
    }

    async fn create(&mut self, View { survey, configs, .. }: &View) -> Vec<String> {
        let is_missing = |name: &TopicName| {
            survey.topics.get(name).is_some_and(|it| it.standing == Standing::Missing)
        };
        let misread = self
            .copier
            .clusters
            .selection
            .topics
            .misread(survey.source_names.iter().map(TopicName::as_str));
        let excluded = &self.copier.clusters.selection.topics.excluded;
        if let Some((pattern, name, _)) = misread
            .iter()
            .find(|(pattern, _, is_used)| !is_used && excluded.iter().any(|it| it == pattern))
        {
            return vec![format!(
                "no topic is created, because {pattern:?} may be meant to exclude {name}; see `thalweg mirror plan`"
            )];
        }
        self.refused.retain(|name, (at, _)| at.elapsed() < RETRY_INTERVAL && is_missing(name));
        let missing = survey
            .topics
            .values()
            .filter(|it| is_missing(&it.name) && !self.refused.contains_key(&it.name));
        let wanted: Vec<_> =
            missing.filter_map(|it| new_topic(survey, it, configs.get(&it.name)?)).collect();
        let names: Vec<_> = wanted.iter().map(|topic| topic.name.clone()).collect();
        let created = if wanted.is_empty() {
            Vec::new()
        } else {
            self.copier.clusters.target.create(wanted).await
        };
        for (name, result) in names.into_iter().zip(created) {
            match result {
                Ok(()) => {
                    tracing::info!(topic = %name, "mirror topic created");
                    self.copier.resurvey.notify_one();
                }
                // Another copier has created it, or this one has since the survey. The next survey tells.
                Err(error) if error.code == Some(thalweg_types::ErrorCode::TopicAlreadyExists) => {}
                Err(error) if error.code.is_some_and(|code| !code.is_retriable()) => {
                    self.refused.insert(name, (Instant::now(), error.message));
                }
                Err(error) => {
                    tracing::debug!(topic = %name, %error, "cannot create a mirror topic yet")
                }
            }
        }
        let refused = self
            .refused
            .iter()
            .map(|(name, (_, why))| format!("cannot create topic {name}: {why}"));
        let in_use = survey.topics.values().filter(|topic| topic.standing == Standing::InUse).map(|topic| {
            format!(
                "topic {} is not copied, because this cluster has another of that name; delete that one, or exclude the name",
                topic.name
            )
        });
        refused.chain(in_use).collect()
    }

    async fn grow(&self, survey: &Survey) -> Vec<String> {
        let (clusters, mut problems) = (&self.copier.clusters, Vec::new());
        for topic in survey.topics.values() {
            let (name, (there, here)) = (&topic.name, topic.partition_counts());
            let grown = match topic.direction() {
                Some(_) if there > here => clusters
                    .target
                    .grow(name, there)
                    .await
                    .map_err(|it| format!("cannot add partitions to topic {name}: {it}")),
                Some(Direction::Back) if here > there => clusters
                    .writer
                    .grow(survey, name, here)
                    .await
                    .map_err(|it| format!("{} ({it})", too_few_partitions(topic))),
                Some(Direction::Forward) if here > there => Err(too_few_partitions(topic)),
                _ => continue,
            };
            match grown {
                Ok(()) => self.copier.resurvey.notify_one(),
                Err(problem) => problems.push(problem),
            }
        }
        problems
    }

    async fn follow_configs(&mut self, View { survey, configs, .. }: &View) -> Vec<Error> {
        let (clusters, mut before, mut due) =
            (&self.copier.clusters, std::mem::take(&mut self.followed), BTreeMap::new());
        for topic in survey.topics.values().filter(|it| it.direction() == Some(Direction::Forward))
        {
            let (Some(source), id, keeps) =
                (configs.get(&topic.name), here(topic).id, topic.is(|it| it.keeps_history))
            else {
                continue;
            };
            // Where nothing can be recorded, a needless look would undo what was set here.
            let is_old = |at: &Instant| at.elapsed() >= CONFIGS_INTERVAL;
            match before
                .remove(&id)
                .filter(|(at, seen, kept)| seen == source && *kept == keeps && !is_old(at))
            {
                Some(known) => self.followed.insert(id, known),
                None => due.insert(id, (Instant::now(), source.clone(), keeps)),
            };
        }
        if due.is_empty() {
            return Vec::new();
        }
        // Another copier may have recorded other values since the last survey.
        let survey = match clusters.survey().await {
            Ok(survey) => survey,
            Err(error) => return vec![error],
        };
        let is_due = |it: &&Topic| {
            it.direction() == Some(Direction::Forward) && due.contains_key(&here(it).id)
        };
        let failures = clusters
            .follow_configs(&survey, &Vec::from_iter(survey.topics.values().filter(is_due)))
            .await;
        if failures.is_empty() {
            self.followed.extend(due);
        }
        failures
    }

    /// N4: a deletion at the source does not follow.
    async fn halt_deleted(&mut self, survey: &Survey) -> Vec<String> {
        let (clusters, before) = (&self.copier.clusters, std::mem::take(&mut self.doubted));
        let mut problems = Vec::new();
        for topic in survey
            .topics
            .values()
            .filter(|it| matches!(it.standing, Standing::Unlisted | Standing::Replaced))
        {
            let Some((here, mirror)) = topic.here.as_ref().zip(topic.mirror()) else { continue };
            let all = (0..).map(PartitionIndex).take(here.partition_count);
            let partitions: Vec<_> = all.filter(|it| !mirror.is_halted(*it)).collect();
            if partitions.is_empty() || !mirror.is_copied() {
                continue;
            }
            let reason = match topic.standing {
                Standing::Replaced => Ok(Some("the source's topic was deleted and created again")),
                _ => clusters
                    .source
                    .is_deleted(&topic.name)
                    .await
                    .map(|it| it.then_some("the source's topic was deleted")),
            };
            let halted = async {
                let Some(reason) = reason? else { return Ok(()) };
                let since = before.get(&here.id).copied().unwrap_or_else(Instant::now);
                self.doubted.insert(here.id, since);
                if since.elapsed() < INTERVAL / 2 {
                    return Ok(());
                }
                tracing::error!(topic = %topic.name, reason, "topic halted");
                let halt = MirrorChange::Halt {
                    partitions,
                    cause: HaltCause::Diverged,
                    reason: reason.to_owned(),
                };
                clusters.change(here, halt).await
            };
            problems.extend(
                halted
                    .await
                    .err()
                    .map(|error| format!("cannot copy topic {}: {error}", topic.name)),
            );
        }
        problems
    }

    /// A demoted topic begins to follow once the source has all its records.
    async fn release_demoted(&self, survey: &Survey) -> Vec<String> {
        let mut problems = Vec::new();
        for topic in survey
            .topics
            .values()
            .filter(|it| it.standing == Standing::Linked && it.pause.is_none())
        {
            let Some(mirror) = topic.mirror().filter(|mirror| mirror.state == MirrorState::Demoted)
            else {
                continue;
            };
            let waits = match self.try_to_follow(topic).await {
                // The way back is at work, and reports for itself.
                Ok(Some(_)) if mirror.writes_back => None,
                Ok(Some(Obstacle::Behind { at, lag })) => Some(format!(
                    "{at} is longer here than at the source, by {lag}. If the source has taken over by force, save those records, and run `thalweg mirror recopy FILE {}`",
                    at.topic
                )),
                Ok(obstacle) => obstacle.map(|it| it.to_string()),
                Err(error) => Some(error.message),
            };
            problems.extend(
                waits.map(|why| format!("topic {} is demoted, and waits: {why}", topic.name)),
            );
        }
        problems
    }

    async fn try_to_follow(&self, topic: &Topic) -> Result<Option<Obstacle>, Error> {
        let (clusters, (there, here)) = (&self.copier.clusters, topic.partition_counts());
        if here > there {
            return Ok(Some(Obstacle::Other(too_few_partitions(topic))));
        }
        let pairs: Vec<_> = topic.pairs().collect();
        let mut obstacles = clusters.unended(&pairs).await?;
        if !obstacles.is_empty() {
            return Ok(obstacles.pop());
        }
        let mut has_halted = pairs.len() < here;
        for (pair, logs) in pairs.iter().zip(clusters.compared(&pairs, Direction::Forward).await) {
            match logs
                .and_then(|Logs { ours, theirs }| Ok(before_following(&pair.at, ours, theirs)?))
            {
                Ok(obstacle) => obstacles.extend(obstacle),
                Err(error) if clusters.halt_for(pair, &error).await? => has_halted = true,
                Err(error) => return Err(error.of(&pair.at)),
            }
        }
        // A return must not look complete while the source lacks records.
        if has_halted && topic.direction() == Some(Direction::Back) {
            obstacles.push(Obstacle::Other("its way back has halted".to_owned()));
        }
        if let Some(here) = topic.here.as_ref().filter(|_| obstacles.is_empty()) {
            // During a switch both sides are read-only. The offsets here are still the newer ones.
            let reverse = clusters.reverse_mirrors().await?;
            if reverse.get(&topic.name).is_some_and(|it| it.state != MirrorState::Promoted) {
                return Ok(Some(Obstacle::Other("the source has not promoted it yet".to_owned())));
            }
            clusters.change(here, MirrorChange::Follow).await?;
            tracing::info!(topic = %topic.name, "the demoted topic follows the source now");
            self.copier.resurvey.notify_one();
        }
        Ok(obstacles.pop())
    }
}
