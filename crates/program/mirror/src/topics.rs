//! Chooses the topics of a command, creates mirror topics, and keeps their configs.

use std::collections::BTreeSet;

use thalweg_metadata_core::{AlterMirror, Mirror, MirrorChange, MirrorState};
use thalweg_mirror_core::configs::{self, Configs};
use thalweg_mirror_core::survey::{Registry, Standing, Survey, TargetTopic, Topic};
use thalweg_types::TopicName;

use crate::{Clusters, Error, NewTopic};

/// The topics that a command names.
#[derive(Debug, Clone)]
pub enum Chosen {
    /// All those of the file to which the command can apply.
    All,
    Named(BTreeSet<TopicName>),
}

impl Chosen {
    /// Fails for a name that the survey lacks, and if nothing is chosen.
    pub(crate) fn of<'a>(
        &self,
        survey: &'a Survey,
        applies: fn(&Topic) -> bool,
    ) -> Result<Vec<&'a Topic>, Error> {
        let topics: Vec<_> = match self {
            Self::All => survey.topics.values().filter(|topic| applies(topic)).collect(),
            Self::Named(names) => {
                let find = |name| {
                    survey.topics.get(name).ok_or_else(|| {
                        Error::refusal(format!(
                            "topic {name} is not among the source's topics that the file selects"
                        ))
                    })
                };
                names.iter().map(find).collect::<Result<_, _>>()?
            }
        };
        if topics.is_empty() {
            return Err(Error::refusal("the file selects no topic to which this command applies"));
        }
        Ok(topics)
    }
}

impl Clusters {
    /// Deletes mirror topics and begins them again. Returns their names. With `is_plan`, it changes nothing.
    pub async fn recopy(&self, chosen: &Chosen, is_plan: bool) -> Result<Vec<TopicName>, Error> {
        let survey = self.survey().await?;
        let topics = chosen.of(&survey, |topic| {
            topic
                .mirror()
                .is_some_and(|it| !it.halts.is_empty() && it.state != MirrorState::Promoted)
        })?;
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        let mut wanted = Vec::new();
        for (topic, configs) in topics.into_iter().zip(self.source.configs(&names).await) {
            let Some(new) = new_topic(&survey, topic, configs.as_ref().unwrap_or(&Configs::new()))
            else {
                return Err(Error::refusal(format!(
                    "the source has no topic {}, so this copy is the only one",
                    topic.name
                )));
            };
            if topic.mirror().is_none_or(|mirror| mirror.state == MirrorState::Promoted) {
                return Err(Error::refusal(format!(
                    "topic {} is not a mirror of this source, or is promoted; `thalweg mirror demote` makes it one",
                    topic.name
                )));
            }
            configs.map_err(|error| error.of(format_args!("topic {}", topic.name)))?;
            wanted.push(NewTopic { replaces: topic.here.as_ref().map(|here| here.id), ..new });
        }
        if !is_plan {
            for (name, created) in names.iter().zip(self.target.create(wanted).await) {
                created.map_err(|error| error.of(format_args!("topic {name}")))?;
            }
        }
        Ok(names)
    }

    /// Gives up the way back, and opens the registry if no other topic needs the source's. Returns the topics.
    pub async fn finish(&self, chosen: &Chosen) -> Result<Vec<TopicName>, Error> {
        // The source may be gone already.
        let here = self.target.describe().await?;
        let is_promoted = |name: &&TopicName| {
            here.get(*name)
                .filter(|_| self.selection.has_topic(name.as_str()))
                .and_then(|it| it.mirror.as_ref())
                .is_some_and(|it| it.state == MirrorState::Promoted)
        };
        let names: Vec<_> = match chosen {
            Chosen::All => here.keys().filter(is_promoted).cloned().collect(),
            Chosen::Named(names) => match names.iter().find(|name| !is_promoted(name)) {
                Some(name) => {
                    return Err(Error::refusal(format!(
                        "topic {name} is not a promoted topic of this file"
                    )));
                }
                None => names.iter().cloned().collect(),
            },
        };
        if names.is_empty() {
            return Err(Error::refusal("the file selects no promoted topic"));
        }
        let changes = names.iter().map(|name| change_of(&here[name], MirrorChange::Finish));
        self.target.alter(&changes.collect::<Vec<_>>()).await?;
        let source_of = |name| here[name].mirror.as_ref().map(|it| &it.source.cluster_id);
        let needs_source = |(name, topic): (_, &TargetTopic)| {
            !names.contains(name)
                && topic.mirror.as_ref().is_some_and(Mirror::is_copied)
                && source_of(name) == source_of(&names[0])
        };
        if !here.iter().any(needs_source) {
            // The source's registry has taken schemas all along. If it cannot be read, the ids that it may have given out are skipped.
            let imported = self.setup.import_schemas(Registry::FollowsIfReadOnly, true).await;
            self.setup.open_registry(imported.is_err()).await?;
        }
        Ok(names)
    }

    /// Sets the followed configs of these topics to `source`'s values. Returns what went wrong with each.
    pub(crate) async fn follow_configs(
        &self,
        source: &[(TopicName, Configs)],
    ) -> Vec<Result<(), Error>> {
        let names: Vec<_> = source.iter().map(|(name, _)| name.clone()).collect();
        let mut results = Vec::new();
        for ((name, source), present) in source.iter().zip(self.target.configs(&names).await) {
            let followed = async {
                let configs::Changes { set, refused } = configs::changes(source, Some(&present?));
                refused
                    .iter()
                    .for_each(|reason| tracing::warn!(topic = %name, reason, "config left out"));
                if set.is_empty() { Ok(()) } else { self.target.configure(name, set).await }
            };
            results.push(
                followed
                    .await
                    .map_err(|error| error.of(format_args!("the configs of topic {name}"))),
            );
        }
        results
    }
}

/// `None` if the source lacks the topic.
pub(crate) fn new_topic(survey: &Survey, topic: &Topic, source: &Configs) -> Option<NewTopic> {
    Some(NewTopic {
        name: topic.name.clone(),
        partition_count: topic.partition_counts().0,
        configs: configs::changes(source, None).set,
        source: survey.source_of(topic)?,
        replaces: None,
    })
}

pub(crate) fn change_of(topic: &TargetTopic, change: MirrorChange) -> AlterMirror {
    AlterMirror {
        topic_id: topic.id,
        epoch: topic.mirror.as_ref().map_or(0, |it| it.epoch),
        change,
    }
}

/// Why a topic cannot be compared or promoted, unless it is tied to the source's.
pub(crate) fn check_linked(topic: &Topic) -> Result<(), Error> {
    let why = match topic.standing {
        Standing::Linked => return Ok(()),
        Standing::Missing => "does not exist here; `thalweg mirror run` creates it",
        Standing::InUse => "exists here, but is not a mirror of this source",
        Standing::Unlisted => {
            "is not listed by the source: it was deleted there, or this user may not describe it; `thalweg mirror promote --force` keeps this copy"
        }
        Standing::Replaced => {
            "was deleted at the source and created again; see `thalweg mirror recopy`"
        }
    };
    Err(Error::refusal(format!("topic {} {why}", topic.name)))
}
