//! After each survey: creates and grows topics, keeps their configs, and watches those whose records do not flow.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use thalweg_metadata_core::{HaltCause, MirrorChange, MirrorState};
use thalweg_mirror_core::configs::Configs;
use thalweg_mirror_core::promotion::before_following;
use thalweg_mirror_core::survey::{Pair, Standing, Survey, Topic};
use thalweg_mirror_core::way_back::check_not_overtaken;
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::{Offset, PartitionIndex, TopicId, TopicName, TopicPartition};
use tokio::time::Instant;

use super::{Copier, INTERVAL, View};
use crate::Error;
use crate::logs::Logs;
use crate::round::too_few_partitions;
use crate::topics::{change_of, new_topic};

/// Between two tries to create a topic that was refused, and between two copies of the settings.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

struct Upkeep<'a> {
    copier: &'a Copier,
    refused: BTreeMap<TopicName, (Instant, String)>,
    /// The source's configs as they were last followed. An operator's own change here stands until they change.
    followed: BTreeMap<TopicId, Configs>,
    /// Since when the source has lacked each topic. One node's stale metadata must not halt it.
    doubted: BTreeMap<TopicId, Instant>,
    /// Of promoted topics: the source's end at the last comparison, and whether it had foreign records.
    compared: BTreeMap<TopicPartition, (Offset, bool)>,
    settings_at: Option<Instant>,
    /// The last copy of the ACLs has succeeded.
    has_rights: bool,
}

pub(super) async fn run(copier: &Copier) -> Infallible {
    let (refused, followed, doubted, compared) = Default::default();
    let mut upkeep = Upkeep {
        copier,
        refused,
        followed,
        doubted,
        compared,
        settings_at: None,
        has_rights: false,
    };
    let (mut views, problems) = (copier.view.subscribe(), &copier.problems);
    loop {
        let _ = views.changed().await;
        let view = copier.view();
        if upkeep.copy_settings(&view.survey).await {
            problems.set("create", upkeep.create(&view).await);
        }
        problems.set("configs", upkeep.follow(&view).await);
        problems.set("gone", upkeep.halt_deleted(&view.survey).await);
        problems.set("demoted", upkeep.release_demoted(&view.survey).await);
        upkeep.halt_overtaken(&view.survey).await;
        problems.set("promoted", upkeep.watch_promoted(&view.survey).await);
    }
}

impl Upkeep<'_> {
    /// Returns whether topics may be created. The first one waits for the ACLs, because only the topics tell a restarted copier that
    /// those are done.
    async fn copy_settings(&mut self, survey: &Survey) -> bool {
        let has_mirrors = survey.topics.values().any(|topic| topic.mirror().is_some());
        let has_missing = survey.topics.values().any(|topic| topic.standing == Standing::Missing);
        let is_first = !has_mirrors && has_missing;
        // Once a topic has moved, the settings here are this cluster's own.
        let is_mirror =
            has_mirrors && survey.mirrors.iter().all(|it| it.state != MirrorState::Promoted);
        let interval = if is_first { INTERVAL / 2 } else { RETRY_INTERVAL };
        if !(is_first || is_mirror) {
            self.copier.problems.set("settings", []);
        } else if self.settings_at.is_none_or(|at| at.elapsed() >= interval) {
            let setup = &self.copier.clusters.setup;
            let rights = setup.copy_rights(is_first).await;
            let rights =
                rights.map_err(
                    |error| if is_first { error.of("no topic is created yet") } else { error },
                );
            (self.settings_at, self.has_rights) = (Some(Instant::now()), rights.is_ok());
            let failures = [rights.err(), setup.copy_group_configs().await.err()];
            self.copier
                .problems
                .set("settings", failures.into_iter().flatten().map(|it| it.message));
        }
        !is_first || self.has_rights
    }

    async fn create(&mut self, View { survey, configs, .. }: &View) -> Vec<String> {
        let is_missing = |name: &TopicName| {
            survey.topics.get(name).is_some_and(|it| it.standing == Standing::Missing)
        };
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

    /// Partitions and configs.
    async fn follow(&mut self, View { survey, configs, .. }: &View) -> Vec<String> {
        let (clusters, mut problems) = (&self.copier.clusters, Vec::new());
        let (mut changed, mut ids, mut present) = (Vec::new(), Vec::new(), BTreeSet::new());
        for topic in survey.topics.values().filter(|topic| topic.direction().is_some()) {
            let (there, here) = topic.partition_counts();
            if here > there {
                problems.push(too_few_partitions(topic));
            }
            let Some(id) = topic
                .here
                .as_ref()
                .map(|it| it.id)
                .filter(|_| topic.direction() == Some(Direction::Forward))
            else {
                continue;
            };
            if there > here {
                match clusters.target.grow(&topic.name, there).await {
                    Ok(()) => self.copier.resurvey.notify_one(),
                    Err(error) => problems
                        .push(format!("cannot add partitions to topic {}: {error}", topic.name)),
                }
            }
            present.insert(id);
            if let Some(source) =
                configs.get(&topic.name).filter(|it| self.followed.get(&id) != Some(it))
            {
                changed.push((topic.name.clone(), source.clone()));
                ids.push(id);
            }
        }
        self.followed.retain(|id, _| present.contains(id));
        let results =
            if changed.is_empty() { Vec::new() } else { clusters.follow_configs(&changed).await };
        for ((id, (_, source)), result) in ids.into_iter().zip(changed).zip(results) {
            match result {
                Ok(()) => drop(self.followed.insert(id, source)),
                Err(error) => problems.push(error.message),
            }
        }
        problems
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
                clusters.target.alter(&[change_of(here, halt)]).await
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
        for topic in survey.topics.values().filter(|topic| topic.standing == Standing::Linked) {
            let Some(mirror) = topic.mirror().filter(|mirror| mirror.state == MirrorState::Demoted)
            else {
                continue;
            };
            let waits = match self.try_to_follow(topic).await {
                // The way back is at work, and reports for itself.
                Ok(Some(_)) if mirror.writes_back => None,
                Ok(Some(Obstacle::Behind { at, lag })) => Some(format!(
                    "{at} is longer here than at the source, by {lag}. If the source was promoted by force, run `thalweg mirror recopy FILE {}`",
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
            clusters.target.alter(&[change_of(here, MirrorChange::Follow)]).await?;
            tracing::info!(topic = %topic.name, "the demoted topic follows the source now");
            self.copier.resurvey.notify_one();
        }
        Ok(obstacles.pop())
    }

    /// N8: the way back sees a foreign record only in the answer to its next batch, which an idle topic never sends.
    async fn halt_overtaken(&self, survey: &Survey) {
        let topics = survey.topics.values().filter(|it| it.direction() == Some(Direction::Back));
        let (clusters, pairs) =
            (&self.copier.clusters, Vec::from_iter(topics.flat_map(Topic::pairs)));
        if pairs.is_empty() {
            return;
        }
        for (pair, logs) in pairs.iter().zip(clusters.logs(&pairs, Direction::Back).await) {
            if let Ok(Err(halt)) = logs.map(|it| check_not_overtaken(it.ours, it.theirs)) {
                // After a failure, the next survey finds it again.
                clusters.halt_for(pair, &halt.into()).await.ok();
            }
        }
    }

    /// N7: names the partitions of promoted topics that have records at the source which are not here. The source may also mirror them.
    async fn watch_promoted(&mut self, survey: &Survey) -> Vec<String> {
        let is_watched = |it: &&Topic| {
            it.standing == Standing::Linked && it.mirror().is_some_and(|it| !it.is_copied())
        };
        let pairs: Vec<_> =
            survey.topics.values().filter(is_watched).flat_map(Topic::pairs).collect();
        let (clusters, mut before) = (&self.copier.clusters, std::mem::take(&mut self.compared));
        let mut moved = Vec::new();
        let bounds =
            if pairs.is_empty() { Vec::new() } else { clusters.source.bounds(&pairs).await };
        for (pair, theirs) in pairs.into_iter().zip(bounds) {
            let known = before.remove(&pair.at);
            self.compared.extend(known.map(|known| (pair.at.clone(), known)));
            if theirs.is_ok_and(|theirs| known.is_none_or(|(end, _)| end != theirs.end)) {
                moved.push(pair);
            }
        }
        let compared = if moved.is_empty() {
            Vec::new()
        } else {
            clusters.compared(&moved, Direction::Back).await
        };
        for (Pair { at, .. }, logs) in moved.into_iter().zip(compared) {
            match logs {
                Ok(Logs { ours, theirs }) => {
                    self.compared.insert(at, (theirs.end, theirs.end > ours.end));
                }
                // It is compared again after every survey, because a recopy at the source may mend it.
                Err(error) if error.halt.is_some() => {
                    self.compared.insert(at, (Offset::NONE, true));
                }
                Err(_) => {}
            }
        }
        let foreign = self.compared.iter().filter(|(_, (_, is_foreign))| *is_foreign);
        foreign.map(|(at, _)| format!("{at} is promoted, but the source has records that are not here; stop its producers there")).collect()
    }
}
