//! `thalweg mirror plan`: tries everything that the copier will read, and changes nothing.

use std::collections::BTreeMap;
use std::io::Write as _;

use serde_json::json;
use thalweg_metadata_core::MIRROR_VERSION;
use thalweg_mirror::{Cluster as _, Source as _};
use thalweg_mirror_core::configs::{changes, tombstone_life_ms};
use thalweg_mirror_core::survey::{Standing, Survey, Topic};
use thalweg_notation::hidden;
use thalweg_proto::admin::v1::DescribeFeaturesRequest;
use thalweg_types::{TopicName, TopicPartition};

use super::Sides;
use super::file::Acls;
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::commands::schema::import;
use crate::output;
use crate::pipes::Stdout;

/// A copier that is stopped for a restart or a night must not make a topic stale.
const TOMBSTONE_LIFE_MS_MIN: i64 = 12 * 3_600_000;

/// The default of a cluster with three brokers or more.
const REPLICAS_ASSUMED: usize = 3;

#[derive(Default)]
struct Findings {
    /// What keeps the mirror from working.
    problems: Vec<String>,
    notes: Vec<String>,
}

pub(super) async fn run(
    server: &Server,
    sides: &Sides,
    format: OutputFormat,
) -> Result<(), Failure> {
    let (survey, mut found) = (sides.clusters.survey().await?, Findings::default());
    let copied: Vec<_> = survey
        .topics
        .values()
        .filter(|it| matches!(it.standing, Standing::Missing | Standing::Linked))
        .collect();
    let sizes = sizes(sides, &mut found).await?;
    found.check_names(sides, &survey);
    found.check_topics(sides, &copied).await;
    found.check_the_rest(sides, &copied).await;
    let missing = copied.iter().filter(|it| it.standing == Standing::Missing);
    found.check_room(server, sides, missing.filter_map(|it| sizes.get(&it.name)).sum()).await?;

    let rows = survey.topics.values().map(|topic| (topic, action(topic), sizes.get(&topic.name)));
    if format == OutputFormat::Json {
        let facts = rows.map(|(topic, action, size)| {
            json!({ "topic": topic.name.as_str(), "partitions": topic.partition_counts().0, "bytes": size, "action": action })
        });
        let topics: Vec<_> = facts.collect();
        output::write_json(
            &json!({ "topics": topics, "problems": found.problems, "notes": found.notes }),
        )?;
    } else {
        let rows = rows.map(|(topic, action, size)| {
            let size = output::known(size.map(|bytes| output::bytes(*bytes)));
            vec![
                topic.name.to_string(),
                topic.partition_counts().0.to_string(),
                size,
                action.to_owned(),
            ]
        });
        writeln!(
            Stdout,
            "{}",
            output::table(&["TOPIC", "PARTITIONS", "SIZE", "ACTION"], rows.collect())
        )?;
        for (kind, texts) in [("note", &found.notes), ("problem", &found.problems)] {
            texts
                .iter()
                .try_for_each(|text| writeln!(Stdout, "{kind}: {}", hidden::escaped(text, &[])))?;
        }
    }
    match found.problems.len() {
        0 => Ok(()),
        count => {
            Err(Failure::Found(format!("the mirror has {}", output::counted(count, "problem"))))
        }
    }
}

fn action(topic: &Topic) -> &'static str {
    match topic.standing {
        Standing::Missing => "create",
        Standing::Linked if topic.direction().is_some() => "go on",
        Standing::Linked => "none",
        Standing::InUse => "none: the name is in use",
        Standing::Unlisted => "halt: gone at the source",
        Standing::Replaced => "halt: new at the source",
    }
}

/// The bytes of one replica of each topic, if the source tells them. This also tries every node.
async fn sizes(sides: &Sides, found: &mut Findings) -> Result<BTreeMap<TopicName, u64>, Failure> {
    let admin = sides.source.admin().await?;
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

impl Findings {
    fn check_names(&mut self, sides: &Sides, survey: &Survey) {
        let patterns = &sides.clusters.selection.topics;
        let unused = patterns.unused(survey.topics.keys().map(TopicName::as_str));
        self.problems.extend(unused.iter().map(|pattern| {
            format!("{pattern:?} selects no topic that the source's user may describe")
        }));
        let in_use = survey.topics.values().filter(|topic| topic.standing == Standing::InUse);
        self.problems.extend(in_use.map(|topic| {
            format!("this cluster has another topic {}; delete it, exclude the name, or see `thalweg mirror demote`", topic.name)
        }));
    }

    async fn check_topics(&mut self, sides: &Sides, topics: &[&Topic]) {
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        for (name, configs) in names.iter().zip(sides.source.configs(&names).await) {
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
            if let Some(life_ms) =
                tombstone_life_ms(&configs).filter(|ms| *ms < TOMBSTONE_LIFE_MS_MIN)
            {
                self.notes.push(format!(
                    "topic {name} halts as stale if its copy is behind for {}; raise delete.retention.ms at the source",
                    output::age(Some(life_ms))
                ));
            }
        }
        let pairs: Vec<_> = topics.iter().flat_map(|topic| topic.source_pairs()).collect();
        let (mut by_leader, mut failures) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for (pair, bounds) in pairs.iter().zip(sides.source.bounds(&pairs).await) {
            match bounds {
                Ok(bounds) => {
                    by_leader.entry(pair.leader).or_default().push((pair.clone(), bounds.end))
                }
                Err(error) => drop(failures.insert(&pair.at.topic, error)),
            }
        }
        for wanted in by_leader.values() {
            let fetched = wanted.iter().zip(sides.source.fetch(wanted, 1).await);
            failures.extend(
                fetched.filter_map(|((pair, _), result)| Some((&pair.at.topic, result.err()?))),
            );
        }
        self.problems.extend(
            failures.iter().map(|(name, error)| format!("cannot read topic {name}: {error}")),
        );
    }

    async fn check_the_rest(&mut self, sides: &Sides, topics: &[&Topic]) {
        match sides.source.groups().await {
            Ok(groups) => {
                let selected = groups
                    .iter()
                    .filter(|it| sides.clusters.selection.groups.matches(&it.id))
                    .count();
                let (selected, all) = (output::counted(selected, "group"), groups.len());
                self.notes.push(format!(
                    "the offsets of {selected} are copied; the source's user may describe {all}"
                ));
            }
            Err(error) => self.problems.push(format!("cannot list the groups: {error}")),
        }
        let mut read = vec![("the configs of groups", sides.setup.group_configs().await)];
        if sides.setup.acls == Acls::None {
            self.notes.push("ACLs and quotas stay behind".to_owned());
        } else {
            let rights = sides.setup.rights().await;
            let counts = rights.iter().map(|it| output::counted(it.rule_count(), "ACL"));
            self.notes.extend(counts.map(|rules| format!("the source has {rules}")));
            read.push(("ACLs and quotas", rights));
        }
        for (what, settings) in read {
            match settings {
                Ok(settings) => {
                    self.notes.extend(
                        settings.left_out.iter().map(|what| format!("stays behind: {what}")),
                    );
                    self.problems.extend(settings.refusal);
                }
                Err(failure) => self.problems.push(format!("cannot read {what}: {failure}")),
            }
        }
        match &sides.setup.registry {
            Some(from) => self
                .problems
                .extend(import::has_new_ids(from, None).await.err().map(|it| it.to_string())),
            None => self
                .notes
                .push("schemas stay behind, because the file has no [registry]".to_owned()),
        }
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        if !names.is_empty()
            && let Err(error) = sides.source.check_way_back(&names).await
        {
            self.notes.push(format!("`thalweg mirror promote --back` will be refused: {error}"));
        }
    }

    async fn check_room(
        &mut self,
        server: &Server,
        sides: &Sides,
        bytes: u64,
    ) -> Result<(), Failure> {
        let features = server
            .answer(server.admin().describe_features(DescribeFeaturesRequest {}).await)?
            .features;
        if !features.iter().any(|feature| feature.name == MIRROR_VERSION && feature.level > 0) {
            self.problems
                .push(format!("this cluster needs `thalweg cluster features {MIRROR_VERSION}=1`"));
        }
        let brokers = server.storage().await?;
        let replicas = sides
            .replication_factor
            .map_or_else(|| REPLICAS_ASSUMED.min(brokers.len()), usize::from);
        let (needed, free) = (
            bytes.saturating_mul(replicas as u64),
            brokers.iter().filter_map(|it| it.usable_bytes).sum(),
        );
        let text = format!(
            "the new topics need {} with {}, and the brokers have {} free",
            output::bytes(needed),
            output::counted(replicas, "replica"),
            output::bytes(free)
        );
        if needed > free { &mut self.problems } else { &mut self.notes }.push(text);
        Ok(())
    }
}
