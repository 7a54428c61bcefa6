//! Makes mirror topics ordinary ones: as planned, which loses nothing or does not happen, or by force (N7).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata_core::{Mirror, MirrorChange, MirrorState};
use thalweg_mirror_core::promotion::Standstill;
use thalweg_mirror_core::survey::{Pair, Standing, Survey, TargetTopic, Topic};
use thalweg_mirror_core::{Direction, Obstacle, Selection};
use thalweg_types::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicName, TopicPartition,
};

use crate::logs::Logs;
use crate::round::{Round, too_few_partitions};
use crate::topics::{change_of, check_linked};
use crate::{Chosen, Clusters, Error, Patience, Target};

/// Open transactions whose producers a message names.
const PRODUCERS_NAMED_MAX: usize = 10;

/// A topic of a forced promotion, as it stood before.
#[derive(Debug, Clone)]
pub struct Forced {
    pub name: TopicName,
    pub mirror: Mirror,
    topic: TargetTopic,
}

struct Promotion<'a> {
    clusters: &'a Clusters,
    /// As they were when they began to drain.
    topics: BTreeMap<TopicName, TargetTopic>,
    writes_back: bool,
    standstill: Standstill,
    /// The source's ends at the last look.
    ends: Vec<(Pair, Offset)>,
    notes: Vec<String>,
}

impl Clusters {
    /// Promotes the topics together once the source's ends stand still and everything is copied. Returns their names, and what the
    /// operator must still know. If it fails or is `interrupted`, the topics go on mirroring.
    pub async fn promote(
        &self,
        chosen: &Chosen,
        writes_back: bool,
        patience: &Patience<'_>,
        interrupted: impl Future<Output = ()>,
    ) -> Result<(Vec<TopicName>, Vec<String>), Error> {
        let survey = self.survey().await.map_err(|error| match error.is_final {
            true => error,
            false => error.advising("if the source is lost for good, see --force"),
        })?;
        let chosen = chosen.of(&survey, |topic| topic.standing != Standing::InUse)?;
        let names: Vec<_> = chosen.iter().map(|topic| topic.name.clone()).collect();
        let mut topics = BTreeMap::new();
        for topic in chosen {
            if is_due(topic, writes_back)? {
                topics.extend(topic.here.clone().map(|here| (topic.name.clone(), here)));
            }
        }
        let (standstill, ends, notes) = Default::default();
        let mut promotion =
            Promotion { clusters: self, topics, writes_back, standstill, ends, notes };
        if !promotion.topics.is_empty() {
            if writes_back {
                let checked = self
                    .source
                    .check_way_back(&Vec::from_iter(promotion.topics.keys().cloned()))
                    .await;
                checked.map_err(|error| error.of("there would be no way back"))?;
            }
            let outcome = tokio::select! {
                outcome = promotion.run(patience) => outcome,
                () = interrupted => Err(Error::refusal("interrupted")),
            };
            if let Err(error) = outcome {
                promotion.call_off(error).await?;
            }
            promotion.check_late_writes().await?;
        }
        self.release_registry().await.map_err(|error| {
            error.of("the topics are promoted, but the schema registry is still read-only; repeat this command")
        })?;
        Ok((names, promotion.notes))
    }
}

/// False if the topic is promoted already, as this command would do it.
fn is_due(topic: &Topic, writes_back: bool) -> Result<bool, Error> {
    let refuse = |why: &str| Err(Error::refusal(format!("topic {} {why}", topic.name)));
    match topic.mirror().map(|mirror| (mirror.state, mirror.writes_back)) {
        Some((MirrorState::Promoted, its)) if its == writes_back => Ok(false),
        Some((MirrorState::Promoted, true)) => {
            refuse("is promoted already, with a way back; `thalweg mirror finish` gives that up")
        }
        Some((MirrorState::Promoted, false)) => refuse("is promoted already, without a way back"),
        Some((MirrorState::Demoted, _)) => refuse(
            "is demoted, and does not follow the source yet; `thalweg mirror status` shows why",
        ),
        _ => check_linked(topic).map(|()| true),
    }
}

impl Promotion<'_> {
    async fn run(&mut self, patience: &Patience<'_>) -> Result<(), Error> {
        self.alter(&MirrorChange::Drain).await?;
        patience.until_clear(async || self.look().await).await?;
        self.alter(&MirrorChange::Promote { writes_back: self.writes_back }).await
    }

    async fn alter(&self, change: &MirrorChange) -> Result<(), Error> {
        let changes = self.topics.values().map(|topic| change_of(topic, change.clone()));
        self.clusters.target.alter(&changes.collect::<Vec<_>>()).await
    }

    /// Without an obstacle, everything has been copied, and the source's ends stood still until a moment ago.
    async fn look(&mut self) -> Result<Vec<Obstacle>, Error> {
        let clusters = self.clusters;
        let survey = clusters.survey().await?;
        let obstacles = self.watch(&survey, false).await?;
        if !obstacles.is_empty() {
            return Ok(obstacles);
        }
        let is_ours = |name: &TopicName| self.topics.contains_key(name);
        let is_selected = |id: &str| clusters.selection.groups.matches(id);
        let mut round = Round::begin(clusters, Direction::Forward, &is_selected, true).await?;
        let survey = round.read_ends(&is_ours).await?;
        let obstacles = [round.unsettled(is_ours)?, round.obstacles(&survey).await].concat();
        if !obstacles.is_empty() {
            return Ok(obstacles);
        }
        if let Some(left_out) =
            clusters.setup.import_schemas(survey.registry(), true).await?.first()
        {
            return Err(Error::refusal(left_out)
                .advising("to promote without it, remove [registry] from the file"));
        }
        self.follow_configs().await?;
        round.commit_for_good().await?;
        let reads_ours =
            |offsets: &crate::GroupOffsets| offsets.offsets.keys().any(|at| is_ours(&at.topic));
        let running =
            round.groups.iter().filter(|(group, read)| group.has_members && reads_ours(read));
        let running = running.map(|(group, _)| {
            format!(
                "group {} still runs at the source; when it has stopped, run `thalweg mirror sync`",
                group.id
            )
        });
        self.notes = running.collect();
        self.watch(&clusters.survey().await?, true).await
    }

    async fn watch(&mut self, survey: &Survey, compares: bool) -> Result<Vec<Obstacle>, Error> {
        let (mut obstacles, mut pairs) = (Vec::new(), Vec::new());
        for (name, before) in &self.topics {
            let topic = survey
                .topics
                .get(name)
                .filter(|it| it.here.as_ref().is_some_and(|it| it.id == before.id));
            let topic = topic
                .ok_or_else(|| Error::refusal(format!("topic {name} was deleted meanwhile")))?;
            check_draining(topic)?;
            match topic.partition_counts() {
                (there, here) if there > here => {
                    obstacles
                        .push(Obstacle::Other(format!("topic {name} has fewer partitions here")));
                }
                (there, here) if there < here && self.writes_back => {
                    return Err(Error::refusal(too_few_partitions(topic)));
                }
                _ => pairs.extend(topic.pairs()),
            }
        }
        let clusters = self.clusters;
        let logs = match compares {
            true => clusters.compared(&pairs, Direction::Forward).await,
            false => clusters.logs(&pairs, Direction::Forward).await,
        };
        let now = clusters.clock.moment();
        self.ends.clear();
        for (pair, logs) in pairs.into_iter().zip(logs) {
            let Logs { ours, theirs } = logs.map_err(|error| error.of(&pair.at))?;
            obstacles.extend(self.standstill.observe(&pair.at, (ours, theirs), now));
            self.ends.push((pair, theirs.end));
        }
        // What an operator can do something about comes first.
        obstacles.sort_by_key(|it| matches!(it, Obstacle::Other(_)));
        for obstacle in obstacles.iter_mut().take(PRODUCERS_NAMED_MAX) {
            if let Obstacle::OpenTransaction { at, .. } = obstacle {
                let ids = clusters.source.open_producers(at).await;
                let ids: Vec<_> = ids.iter().map(|id| format!(", of producer {id}")).collect();
                *obstacle = Obstacle::Other(format!("{obstacle}{}", ids.concat()));
            }
        }
        Ok(obstacles)
    }

    async fn follow_configs(&self) -> Result<(), Error> {
        let names: Vec<_> = self.topics.keys().cloned().collect();
        let read = self.clusters.source.configs(&names).await;
        let source = names.into_iter().zip(read).map(|(name, configs)| Ok((name, configs?)));
        let source = source.collect::<Result<Vec<_>, Error>>()?;
        self.clusters.follow_configs(&source).await.into_iter().collect()
    }

    /// Returns the topics to mirroring, and fails with `error`. It succeeds if the promotion has happened although its answer was lost.
    async fn call_off(&self, error: Error) -> Result<(), Error> {
        let outcome = if self.alter(&MirrorChange::Undrain).await.is_ok() {
            "nothing was promoted"
        } else {
            let present = self.clusters.target.describe().await.unwrap_or_default();
            let is_promoted = |(name, before): (_, &TargetTopic)| {
                let mirror = present
                    .get(name)
                    .filter(|it| it.id == before.id)
                    .and_then(|it| it.mirror.as_ref());
                mirror.is_some_and(|it| {
                    (it.state, it.is_forced, it.writes_back)
                        == (MirrorState::Promoted, false, self.writes_back)
                })
            };
            if self.topics.iter().all(is_promoted) {
                return Ok(());
            }
            "`thalweg mirror status` shows how the topics stand; repeat this command if they are draining"
        };
        Err(error.advising(outcome))
    }

    /// No promotion can stop a producer of the source. The copier goes on watching for this.
    async fn check_late_writes(&self) -> Result<(), Error> {
        let (pairs, ends): (Vec<_>, Vec<_>) = self.ends.iter().cloned().unzip();
        let now = self.clusters.source.bounds(&pairs).await;
        let grown = pairs
            .iter()
            .zip(ends)
            .zip(now)
            .filter(|((_, end), now)| now.as_ref().is_ok_and(|it| it.end > *end));
        let grown: BTreeSet<_> = grown.map(|((pair, _), _)| pair.at.to_string()).collect();
        // The way back makes the source grow by itself, and halts where it finds a foreign record.
        if grown.is_empty() || self.writes_back {
            return Ok(());
        }
        Err(Error::refusal(format!(
            "the topics are promoted, but {} got more records at the source just now, which are not here; stop their producers",
            Vec::from_iter(grown).join(", ")
        )))
    }
}

fn check_draining(topic: &Topic) -> Result<(), Error> {
    check_linked(topic)?;
    let why = match topic.mirror() {
        Some(Mirror { halts, .. }) if !halts.is_empty() => {
            let (cause, halt) = halts.first_key_value().expect("it is not empty");
            format!("has halted as {cause} ({})", halt.reason)
        }
        Some(Mirror { state: MirrorState::Draining, .. }) => return Ok(()),
        _ => "is no longer draining, because another command has changed it".to_owned(),
    };
    Err(Error::refusal(format!("topic {} {why}", topic.name)))
}

/// The topics that a forced promotion is about. It needs no source, so the file only selects them.
pub async fn forcible(
    target: &dyn Target,
    selection: &Selection,
    chosen: &Chosen,
) -> Result<Vec<Forced>, Error> {
    let here = target.describe().await?;
    let forced = |name: &TopicName| {
        let topic = here.get(name).filter(|_| selection.has_topic(name.as_str()))?;
        Some(Forced { name: name.clone(), mirror: topic.mirror.clone()?, topic: topic.clone() })
    };
    let topics: Vec<_> = match chosen {
        Chosen::All => here.keys().filter_map(forced).collect(),
        Chosen::Named(names) => {
            let lacking = |name| {
                Error::refusal(format!("topic {name} is not a mirror topic that the file selects"))
            };
            names
                .iter()
                .map(|name| forced(name).ok_or_else(|| lacking(name)))
                .collect::<Result<_, _>>()?
        }
    };
    if topics.is_empty() {
        return Err(Error::refusal("the file selects no mirror topic"));
    }
    Ok(topics)
}

/// Promotes the topics as they are, and waits until their leaders have aborted the source's open transactions.
pub async fn force(
    target: &dyn Target,
    topics: &[Forced],
    patience: &Patience<'_>,
) -> Result<(), Error> {
    let due: Vec<_> = topics.iter().filter(|it| it.mirror.state != MirrorState::Promoted).collect();
    if due.is_empty() {
        return Ok(());
    }
    target
        .alter(&Vec::from_iter(due.iter().map(|it| change_of(&it.topic, MirrorChange::Force))))
        .await?;
    let pairs = due.iter().flat_map(|Forced { name, mirror, topic }| {
        (0..).map(PartitionIndex).take(topic.partition_count).map(|partition| Pair {
            at: TopicPartition { topic: name.clone(), partition },
            topic_id: topic.id,
            epoch: mirror.epoch + 1,
            source_topic_id: TopicId::ZERO,
            leader: NodeId::NONE,
            leader_epoch: LeaderEpoch::NONE,
        })
    });
    let (pairs, mut ends): (Vec<_>, _) = (pairs.collect(), BTreeMap::new());
    let aborted = patience.until_clear(async || {
        let mut obstacles = Vec::new();
        for (Pair { at, .. }, bounds) in pairs.iter().zip(target.bounds(&pairs).await) {
            let bounds = bounds.map_err(|error| error.of(at))?;
            // Clients may begin transactions of their own at once.
            if bounds.stable < *ends.entry(at.clone()).or_insert(bounds.end) {
                obstacles.push(Obstacle::OpenTransaction { at: at.clone(), first: bounds.stable });
            }
        }
        Ok(obstacles)
    });
    aborted.await.map_err(|error| {
        error.of("the topics are promoted, but not all their leaders have taken over")
    })
}
