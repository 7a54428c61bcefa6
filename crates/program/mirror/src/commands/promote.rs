//! A planned promotion, which loses nothing or does not happen (N7).

mod checks;
mod producers;

use std::collections::BTreeMap;

use thalweg_metadata_core::{MirrorChange, MirrorState, Owned, Owner};
use thalweg_mirror_core::promotion::before_promoting;
use thalweg_mirror_core::silence::Standstill;
use thalweg_mirror_core::survey::{Standing, Survey, Topic};
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::{Offset, PartitionIndex, TopicName};

pub(super) use checks::{Need, need};

use super::{Chosen, Done, Run, again, is_mirrored, refuse_all};
use crate::groups::Moves;
use crate::logs::Logs;
use crate::topics::{Changes, here, names};
use crate::{Clusters, Error};

const STILL_DRAINING: &str = "nothing was promoted, and producers here go on waiting. Repeat this command, or call the promotion off with `thalweg mirror demote`, which fails their records";

#[derive(Debug, Clone, Copy, Default)]
pub struct Promote {
    pub writes_back: bool,
    /// The operator's word that nothing writes to the topics at the source any more.
    pub producers_stopped: bool,
}

struct Promotion<'a> {
    clusters: &'a Clusters,
    /// As they were before they began to drain.
    topics: Vec<&'a Topic>,
    writes_back: bool,
    /// These two are in the order of the topics. The ends are the source's, at the last look.
    watches: Vec<Standstill>,
    ends: Vec<BTreeMap<PartitionIndex, Offset>>,
    moves: Moves,
    notes: Vec<String>,
}

impl Clusters {
    /// Promotes the topics together, once their producers have left the source and everything is copied. If it gives up or is
    /// `interrupted`, they stay draining, so that producers which have moved lose nothing.
    pub async fn promote(
        &self,
        chosen: &Chosen,
        options: Promote,
        run: &Run<'_>,
        interrupted: impl Future<Output = ()>,
    ) -> Result<Done, Error> {
        let survey = self.survey().await.map_err(|error| match error.is_final {
            true => error,
            false => error.advising("if the source is lost for good, see --force"),
        })?;
        let chosen = chosen.of(&survey, is_mirrored)?;
        let checked = self.check_promotion(&survey, &chosen, options, run).await;
        let (mut promotion, mut changes) =
            checked.map_err(|it| it.advising("nothing was promoted"))?;
        if run.is_dry {
            run.wait(async || promotion.watch(&survey, false).await).await?;
            return Ok(Done { topics: names(&chosen), notes: promotion.notes });
        }
        if options.writes_back {
            self.clear_marks_of_return(&chosen).await?;
        }
        promotion.topics.iter().for_each(|it| changes.push(here(it), [MirrorChange::Drain]));
        if promotion.topics.is_empty() {
            self.make(changes).await?;
        } else {
            let draining = async {
                self.make(changes).await?;
                run.patience.until_clear(async || promotion.look().await).await
            };
            let waited = tokio::select! {
                biased;
                () = interrupted => Err(Error::refusal("interrupted")),
                waited = draining => waited,
            };
            waited.map_err(|error| error.advising(STILL_DRAINING))?;
            promotion.hand_over(&survey, run).await?;
        }
        promotion
            .confirm(&chosen, run)
            .await
            .map_err(|error| error.of("the topics are promoted, but not all is well"))?;
        Ok(Done { topics: names(&chosen), notes: promotion.notes })
    }

    /// Returns the promotion of the mirror topics, and the changes that open the way back of the others.
    async fn check_promotion<'a>(
        &'a self,
        survey: &Survey,
        chosen: &[&'a Topic],
        options: Promote,
        run: &Run<'_>,
    ) -> Result<(Promotion<'a>, Changes), Error> {
        let writes_back = options.writes_back;
        let misread =
            super::plan::misread_patterns(&self.selection, survey, &self.source.groups().await?);
        let misread = misread.into_iter().filter_map(Result::err);
        refuse_all(chosen.iter().filter_map(|it| need(it, writes_back).err()).chain(misread))?;
        let needing = |wanted| {
            Vec::from_iter(
                chosen
                    .iter()
                    .copied()
                    .filter(|it| need(it, writes_back).is_ok_and(|it| it == wanted)),
            )
        };
        if writes_back {
            let checked = self.source.check_way_back(&names(chosen)).await;
            checked.map_err(|error| error.of("there would be no way back"))?;
        }
        let reopened =
            self.reopening(&needing(Need::WayBack)).await.map_err(|it| match it.is_final {
                true => it
                    .advising("`thalweg mirror finish FILE --all` gives up that of the whole file"),
                false => it,
            });
        let (topics, changes) = (needing(Need::Promotion), reopened?);
        let (watches, ends, moves, notes) = Default::default();
        let mut promotion =
            Promotion { clusters: self, topics, writes_back, watches, ends, moves, notes };
        run.patience.retry(async || self.forewarn(survey, chosen, writes_back, run).await).await?;
        if !promotion.topics.is_empty() {
            run.patience
                .retry(async || promotion.check(options.producers_stopped, run).await)
                .await?;
        }
        Ok((promotion, changes))
    }
}

impl Promotion<'_> {
    async fn check(&mut self, producers_stopped: bool, run: &Run<'_>) -> Result<(), Error> {
        let (clusters, survey) = (self.clusters, self.clusters.survey().await?);
        let topics = again(&survey, &self.topics)?;
        self.notes = clusters.review(&survey, &topics, self.writes_back).await?.notes;
        self.watches = clusters.watch_producers(&topics, producers_stopped, run).await?;
        self.watch(&survey, true).await?;
        // This is only the copier's own work, and a schema that cannot be copied must be found before producers move.
        if run.is_dry { Ok(()) } else { self.copy_schemas(&survey).await }
    }

    /// Without an obstacle, everything has been copied, and the source's ends stood still until a moment ago.
    async fn look(&mut self) -> Result<Vec<Obstacle>, Error> {
        let (clusters, survey) = (self.clusters, self.clusters.survey().await?);
        let topics = again(&survey, &self.topics)?;
        if let Some(topic) = topics.iter().find(|it| !it.is(|it| it.state == MirrorState::Draining))
        {
            return Err(Error::refusal(format!(
                "another command has changed topic {}",
                topic.name
            )));
        }
        let obstacles = self.watch(&survey, false).await?;
        if !obstacles.is_empty() {
            return Ok(obstacles);
        }
        self.copy_schemas(&survey).await?;
        if !survey.has_own_rights() {
            clusters.copy_rights(&survey, false).await?;
        }
        clusters.follow_configs(&survey, &topics).await.pop().map_or(Ok(()), Err)?;
        let review = clusters.review(&survey, &topics, self.writes_back).await?;
        // N6: the ends are read after the offsets.
        let obstacles = [review.obstacles, self.watch(&survey, false).await?].concat();
        if !obstacles.is_empty() {
            return Ok(obstacles);
        }
        (self.moves, self.notes) = (review.moves, review.notes);
        clusters.apply(Direction::Forward, &self.moves).await?;
        self.watch(&clusters.survey().await?, true).await
    }

    async fn copy_schemas(&self, survey: &Survey) -> Result<(), Error> {
        match self.clusters.setup.import_schemas(survey.registry(), true).await?.first() {
            Some(left_out) => Err(Error::refusal(left_out)
                .advising("to promote without it, remove [registry] from the file")),
            None => Ok(()),
        }
    }

    async fn watch(&mut self, survey: &Survey, compares: bool) -> Result<Vec<Obstacle>, Error> {
        let (clusters, topics) = (self.clusters, again(survey, &self.topics)?);
        refuse_all(topics.iter().filter_map(|it| need(it, self.writes_back).err()))?;
        let pairs = Vec::from_iter(topics.iter().flat_map(|it| it.pairs()));
        let logs = match compares {
            true => clusters.compared(&pairs, Direction::Forward).await,
            false => clusters.logs(&pairs, Direction::Forward).await,
        };
        let (now, mut logs) = (clusters.clock.moment(), pairs.iter().zip(logs));
        // What an operator can do something about comes first.
        let (mut obstacles, mut waits) = (Vec::new(), Vec::new());
        self.ends.clear();
        for (topic, watch) in topics.iter().zip(&mut self.watches) {
            let (mut ends, (there, here)) = (BTreeMap::new(), topic.partition_counts());
            for (pair, logs) in logs.by_ref().take(there.min(here)) {
                let Logs { ours, theirs } = logs.map_err(|error| error.of(&pair.at))?;
                obstacles.extend(before_promoting(&pair.at, ours, theirs));
                ends.insert(pair.at.partition, theirs.end);
            }
            obstacles.extend((there > here).then(|| {
                Obstacle::Other(format!("topic {} has fewer partitions here", topic.name))
            }));
            if !watch.observe(ends.values().copied().collect(), now) {
                if watch.has_moved() { &mut obstacles } else { &mut waits }
                    .push(producers::silence(&topic.name, watch));
            }
            self.ends.push(ends);
        }
        clusters.name_open_transactions(&mut obstacles).await;
        Ok([obstacles, waits].concat())
    }

    /// The ACLs change sides with the first topic, and the registry with the last one that needs the source.
    async fn hand_over(&self, survey: &Survey, run: &Run<'_>) -> Result<(), Error> {
        let (clusters, writes_back, mut changes) =
            (self.clusters, self.writes_back, Changes::default());
        for (topic, ends) in self.topics.iter().zip(&self.ends) {
            let ends = (!writes_back).then(|| MirrorChange::SourceEnds(ends.clone()));
            changes
                .push(here(topic), [MirrorChange::Promote { writes_back }].into_iter().chain(ends));
        }
        changes.owners.extend(survey.owners.change(Owned::Rights, Some(Owner::Here)));
        let is_ours = |name: &TopicName| self.topics.iter().any(|it| it.name == *name);
        if clusters.setup.has_registry()
            && !writes_back
            && survey.mirrors.iter().all(|(name, it)| !it.is_copied() || is_ours(name))
        {
            changes.owners.extend(survey.owners.change(Owned::Registry, Some(Owner::Here)));
        }
        let Err(error) = clusters.make(changes).await else { return Ok(()) };
        // It may have happened although its answer was lost.
        let now = run.patience.renewed().retry(async || clusters.survey().await).await;
        let now = now.map_err(|it| {
            it.advising("`thalweg mirror status` shows whether the topics are promoted")
        })?;
        let is_promoted = |it: &&Topic| {
            it.is(|it| {
                it.state == MirrorState::Promoted && !it.is_forced && it.writes_back == writes_back
            })
        };
        if again(&now, &self.topics)?.iter().all(is_promoted) {
            Ok(())
        } else {
            Err(error.advising(STILL_DRAINING))
        }
    }

    /// Every leader takes clients, the groups have their offsets, and the source has nothing more.
    async fn confirm(&self, chosen: &[&Topic], run: &Run<'_>) -> Result<(), Error> {
        let (clusters, patience) = (self.clusters, run.patience.renewed());
        clusters.confirm(Direction::Forward, &self.moves, &patience).await?;
        let opened = patience.retry(async || clusters.release_registry().await).await;
        opened.map_err(|error| error.advising("repeat this command"))?;
        patience
            .retry(async || {
                let survey = clusters.survey().await?;
                let planned = again(&survey, chosen)?.into_iter().filter(|it| it.standing == Standing::Linked && it.is(|it| !it.is_forced));
                let pairs = Vec::from_iter(planned.flat_map(Topic::all_pairs));
                clusters.target.bounds(&pairs).await.into_iter().try_for_each(|it| it.map(drop))?;
                for (pair, is_late) in pairs.iter().zip(clusters.are_late(&survey, &pairs).await) {
                    if is_late? {
                        return Err(Error::refusal(format!(
                            "{} has records at the source that are not here; stop its producers there, and run `thalweg mirror rescue FILE {}`",
                            pair.at, pair.at.topic
                        )));
                    }
                }
                Ok(())
            })
            .await
    }
}
