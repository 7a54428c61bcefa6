//! `thalweg mirror plan`: tries everything that the copier will read, makes the checks of a promotion, and changes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_mirror_core::configs::{changes, tells_tombstone_life, tombstone_life_ms};
use thalweg_mirror_core::follow::next_append;
use thalweg_mirror_core::survey::{Registry, Standing, Survey, Topic};
use thalweg_mirror_core::{Bounds, Direction, Obstacle, Selection};
use thalweg_notation::amounts;
use thalweg_proto::stubs::Transport;
use thalweg_types::{TopicName, TopicPartition};

use super::promote::{Need, need};
use super::{Run, is_mirrored, paused};
use crate::patience::in_words;
use crate::round::check_unheld_by;
use crate::topics::{check_unhalted, names};
use crate::{Clusters, Error, Gateway, Group, Kafka, Patience};

/// A copier that is stopped for a restart or a night must not make a topic stale.
const TOMBSTONE_LIFE_MS_MIN: i64 = 12 * 3_600_000;

/// A copier learns no more often than this that it has caught up, so with a shorter life every gap halts the topic.
const TOMBSTONE_LIFE_MS_HOPELESS: i64 = 500;

/// The default of a cluster with three brokers or more.
const REPLICAS_ASSUMED: usize = 3;

/// The default of `--timeout`.
const PROMOTION_TIME: Duration = Duration::from_secs(90);

#[derive(Debug, Default)]
pub struct Plan {
    /// Each topic, what the copier does with it, and the bytes of one replica.
    pub topics: Vec<(Topic, &'static str, Option<u64>)>,
    /// What keeps the mirror from working.
    pub problems: Vec<String>,
    pub notes: Vec<String>,
}

impl Clusters {
    /// `kafka` and `gateway` are its own two sides.
    pub async fn plan<T: Transport + Clone + Sync>(
        &self,
        kafka: &Kafka,
        gateway: &Gateway<T>,
    ) -> Result<Plan, Error> {
        let (survey, mut plan) = (self.survey().await?, Plan::default());
        let copied = Vec::from_iter(
            survey
                .topics
                .values()
                .filter(|it| matches!(it.standing, Standing::Missing | Standing::Linked)),
        );
        let sizes = sizes(kafka, &mut plan).await?;
        plan.check_names(self, &survey);
        plan.check_configs(self, &copied).await;
        plan.check_records(self, &copied).await;
        if let Err(error) = plan.check_groups(self, &survey).await {
            plan.problems.push(error.message);
        }
        self.setup.check(&mut plan).await;
        plan.check_owners(self, &survey);
        plan.check_producers(self, &copied).await;
        plan.check_way_back(self, &copied).await;
        let missing = copied.iter().filter(|it| it.standing == Standing::Missing);
        plan.check_room(gateway, missing.filter_map(|it| sizes.get(&it.name)).sum()).await?;
        plan.topics = survey
            .topics
            .values()
            .map(|it| (it.clone(), action(it), sizes.get(&it.name).copied()))
            .collect();
        Ok(plan)
    }
}

/// Names the patterns whose `.*` may be meant as MirrorMaker means it. One that matches nothing as it is, is an error.
pub(super) fn misread_patterns(
    selection: &Selection,
    survey: &Survey,
    groups: &[Group],
) -> Vec<Result<String, Error>> {
    let topics = selection.topics.misread(survey.source_names.iter().map(TopicName::as_str));
    let groups = selection.groups.misread(groups.iter().map(|it| it.id.as_str()));
    let judge = |(pattern, name, is_used): (&str, &str, bool)| {
        let text = format!(
            "{pattern:?} does not match {name}, because a dot is only a dot here; {:?} does",
            pattern.replace(".*", "*")
        );
        if is_used { Ok(text) } else { Err(Error::refusal(text)) }
    };
    topics.into_iter().chain(groups).map(judge).collect()
}

fn action(topic: &Topic) -> &'static str {
    match topic.standing {
        Standing::Missing => "create",
        Standing::Linked if topic.direction().is_some() => "go on",
        Standing::Linked => "none",
        Standing::InUse => "none: the name is in use",
        Standing::Deleted => "none: deleted here",
        Standing::Unlisted => "halt: gone at the source",
        Standing::Replaced => "halt: new at the source",
    }
}

/// The bytes of one replica of each topic, if the source tells them. This also tries every node.
async fn sizes(kafka: &Kafka, found: &mut Plan) -> Result<BTreeMap<TopicName, u64>, Error> {
    let admin = kafka.admin().await?;
    let nodes = admin.describe_cluster().await?.nodes;
    let described =
        admin.describe_log_dirs(&Vec::from_iter(nodes.iter().map(|node| node.id))).await;
    let (mut largest, mut untold) = (BTreeMap::<&TopicPartition, u64>::new(), None);
    for node in &nodes {
        match described.get(&node.id) {
            Some(Ok(dirs)) => {
                for (at, replica) in dirs.iter().flat_map(|dir| &dir.replicas) {
                    let size = largest.entry(at).or_default();
                    *size = replica.size_bytes.max(*size);
                }
            }
            Some(Err(error)) if error.code.is_none() && error.retriable => {
                let (id, host, port) = (node.id, &node.host, node.port);
                found.problems.push(format!(
                    "the source's node {id} cannot be reached at {host}:{port}: {}",
                    error.message()
                ));
            }
            other => untold = other.and_then(|it| it.as_ref().err()),
        }
    }
    found.notes.extend(
        untold.map(|error| format!("the source does not tell all sizes: {}", error.message())),
    );
    let mut sizes = BTreeMap::new();
    largest
        .into_iter()
        .for_each(|(at, bytes)| *sizes.entry(at.topic.clone()).or_default() += bytes);
    Ok(sizes)
}

impl Plan {
    fn check_names(&mut self, clusters: &Clusters, survey: &Survey) {
        let patterns = &clusters.selection.topics;
        let excluded = survey.source_names.iter().filter(|it| patterns.excludes(it.as_str()));
        let unused = patterns.unused(survey.topics.keys().chain(excluded).map(TopicName::as_str));
        self.problems.extend(unused.iter().map(|pattern| {
            format!("{pattern:?} selects no topic that the source's user may describe")
        }));
        let in_use = survey.topics.values().filter(|topic| topic.standing == Standing::InUse);
        self.problems.extend(in_use.map(|topic| {
            format!("this cluster has another topic {}; delete it, exclude the name, or see `thalweg mirror demote`", topic.name)
        }));
        for topic in survey.topics.values().filter(|it| is_mirrored(it) && it.mirror().is_some()) {
            let checked = match topic.pause {
                Some(pause) => Err(Error::refusal(paused(topic, pause))),
                None if topic.is(|it| it.state.admits_copier()) => need(topic, false).map(drop),
                None => check_unhalted(topic),
            };
            self.problems.extend(checked.err().map(|it| it.message));
        }
    }

    async fn check_configs(&mut self, clusters: &Clusters, topics: &[&Topic]) {
        let names = names(topics);
        for (name, configs) in names.iter().zip(clusters.source.configs(&names).await) {
            let configs = match configs {
                Ok(configs) => configs,
                Err(error) => {
                    self.problems.push(format!("cannot read the configs of topic {name}: {error}"));
                    continue;
                }
            };
            self.notes.extend(
                changes(&configs, None)
                    .refused
                    .iter()
                    .map(|why| format!("topic {name} keeps a default: {why}")),
            );
            match tombstone_life_ms(&configs) {
                Some(_) if !tells_tombstone_life(&configs) => self.problems.push(format!(
                    "the source does not say how long topic {name} keeps tombstones, so its copy would halt as stale; set source.delete_retention_ms in the file"
                )),
                Some(life_ms @ ..TOMBSTONE_LIFE_MS_HOPELESS) => self.problems.push(format!(
                    "topic {name} keeps tombstones for {life_ms} ms, so its copy would halt as stale; raise delete.retention.ms at the source"
                )),
                Some(life_ms @ ..TOMBSTONE_LIFE_MS_MIN) => self.notes.push(format!(
                    "topic {name} halts as stale if its copy is behind for {}; raise delete.retention.ms at the source",
                    amounts::age(Some(life_ms))
                )),
                _ => {}
            }
        }
    }

    /// Reads each partition's first batch, where old formats are, and finds the open transactions.
    async fn check_records(&mut self, clusters: &Clusters, topics: &[&Topic]) {
        let pairs = Vec::from_iter(topics.iter().flat_map(|topic| topic.source_pairs()));
        let (mut by_leader, mut failures, mut open) =
            (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new(), Vec::new());
        for (pair, bounds) in pairs.iter().zip(clusters.source.bounds(&pairs).await) {
            match bounds {
                Ok(Bounds { start, stable, end }) => {
                    by_leader.entry(pair.leader).or_default().push((pair.clone(), start));
                    open.extend(
                        (stable < end).then(|| Obstacle::OpenTransaction {
                            at: pair.at.clone(),
                            first: stable,
                        }),
                    );
                }
                Err(error) => drop(failures.insert(&pair.at.topic, error)),
            }
        }
        for wanted in by_leader.values() {
            for ((pair, start), fetched) in
                wanted.iter().zip(clusters.source.fetch(wanted, 1).await)
            {
                let read = async {
                    let mut fetched = fetched?;
                    if fetched.is_short_of(*start) {
                        fetched.batches = clusters.source.read(pair, *start, 1).await?;
                    }
                    Ok::<_, Error>(next_append(
                        Bounds { start: *start, stable: *start, end: *start },
                        fetched,
                        false,
                    )?)
                };
                // Retention may just have taken that batch.
                let failure = read
                    .await
                    .err()
                    .filter(|it| it.code != Some(thalweg_types::ErrorCode::OffsetOutOfRange));
                failures.extend(failure.map(|error| (&pair.at.topic, error)));
            }
        }
        self.problems.extend(
            failures.iter().map(|(name, error)| format!("cannot read topic {name}: {error}")),
        );
        clusters.name_open_transactions(&mut open).await;
        if !open.is_empty() {
            self.notes.push(format!(
                "no group can move until these transactions have ended: {}",
                in_words(&open)
            ));
        }
    }

    async fn check_groups(&mut self, clusters: &Clusters, survey: &Survey) -> Result<(), Error> {
        let (selection, groups) = (
            &clusters.selection,
            clusters.source.groups().await.map_err(|it| it.of("cannot list the groups"))?,
        );
        let selected = amounts::counted(
            groups.iter().filter(|it| selection.has_group(&it.id)).count(),
            "group",
        );
        self.notes.push(format!(
            "the offsets of {selected} are copied; the source lists {}",
            groups.len()
        ));
        if groups.iter().any(|it| it.id.is_empty()) {
            self.notes.push("the offsets under the empty group id stay behind".to_owned());
        }
        let unused = selection.groups.unused(groups.iter().map(|it| it.id.as_str()).chain([""]));
        self.notes.extend(unused.iter().map(|pattern| format!("{pattern:?} selects no group")));
        for misread in misread_patterns(selection, survey, &groups) {
            match misread {
                Ok(note) => self.notes.push(note),
                Err(error) => self.problems.push(error.message),
            }
        }
        let positions =
            clusters.positions(Direction::Forward, &|id| selection.has_group(id), false).await?;
        super::refuse_all(positions.iter().filter_map(|it| it.as_ref().err().cloned()))?;
        let positions = Vec::from_iter(positions.into_iter().flatten());
        self.problems.extend(clusters.misplaced_groups(survey).await?);
        let mirroring = Vec::from_iter(
            survey
                .topics
                .values()
                .filter(|it| need(it, false).is_ok_and(|it| it == Need::Promotion)),
        );
        if self.problems.is_empty() && !mirroring.is_empty() {
            self.notes.extend(clusters.review(survey, &mirroring, false).await?.notes);
        } else {
            self.notes.extend(clusters.gaps(survey, &positions).await?.into_notes());
        }
        Ok(())
    }

    async fn check_producers(&mut self, clusters: &Clusters, topics: &[&Topic]) {
        let topics = Vec::from_iter(
            topics.iter().copied().filter(|it| it.direction() == Some(Direction::Forward)),
        );
        let run =
            Run { is_dry: true, patience: Patience::new(PROMOTION_TIME, &|_| {}), tell: &|_| {} };
        let refusal = clusters.watch_producers(&topics, false, &run).await.err();
        self.notes.extend(
            refusal.map(|error| format!("`thalweg mirror promote` will be refused: {error}")),
        );
    }

    fn check_owners(&mut self, clusters: &Clusters, survey: &Survey) {
        if survey.topics.values().any(|it| it.is(|it| it.writes_back)) {
            let cut_off = survey.topics.values().filter(|it| it.lacks_way_back());
            self.problems
                .extend(check_unheld_by(cut_off, Direction::Back).err().map(|it| it.message));
        }
        if survey.has_own_rights() {
            self.notes.push("ACLs, roles and quotas belong to this cluster since a promotion, and are not copied".to_owned());
        }
        let has_new = survey.topics.values().any(|it| it.standing == Standing::Missing)
            && survey.owners.is_here(&thalweg_metadata_core::Owned::Registry);
        if clusters.setup.has_registry() && (has_new || survey.registry() == Registry::HandedOver) {
            self.problems.push("the schema registry belongs to this cluster, so no schema is copied; remove [registry] from the file".to_owned());
        }
    }

    async fn check_way_back(&mut self, clusters: &Clusters, topics: &[&Topic]) {
        if topics.is_empty() {
            return;
        }
        if let Err(error) = clusters.source.check_way_back(&names(topics)).await {
            self.notes.push(format!("`thalweg mirror promote --back` will be refused: {error}"));
        } else {
            self.notes.extend(
                clusters.check_marks().await.err().filter(|it| it.is_final).map(|it| it.message),
            );
        }
    }

    async fn check_room<T: Transport + Clone + Sync>(
        &mut self,
        gateway: &Gateway<T>,
        bytes: u64,
    ) -> Result<(), Error> {
        let brokers = gateway.free_bytes().await?;
        let replicas = gateway
            .replication_factor
            .map_or_else(|| REPLICAS_ASSUMED.min(brokers.len()), usize::from);
        let (needed, free) = (bytes.saturating_mul(replicas as u64), brokers.iter().sum());
        let text = format!(
            "the new topics need {} with {}, and the brokers have {} free",
            amounts::bytes(needed),
            amounts::counted(replicas, "replica"),
            amounts::bytes(free)
        );
        if needed > free { &mut self.problems } else { &mut self.notes }.push(text);
        Ok(())
    }
}
