//! Creates mirror topics, keeps their configs, and changes their states.

use thalweg_metadata_core::{AlterMirror, MirrorChange, MirrorProgress, Ownership};
use thalweg_mirror_core::configs::{self, Configs, Following};
use thalweg_mirror_core::survey::{Pause, Standing, Survey, TargetTopic, Topic};
use thalweg_types::TopicName;

use crate::{Clusters, Error, NewTopic, Report, Target, TopicReport};

/// A gateway takes no more in one call.
const OWNERS_PER_CALL: usize = 10_000;

/// The ACLs and members whose changes can be followed. Half of the cluster's limit on owners, so that a promotion finds room for its own.
pub const RULES_MAX: usize = 50_000;

/// Changes that are made all or none.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    topics: Vec<AlterMirror>,
    pub(crate) owners: Vec<Ownership>,
}

impl Changes {
    pub(crate) fn of_owners(owners: Vec<Ownership>) -> Self {
        Self { topics: Vec::new(), owners }
    }

    /// Takes a topic through several states at once. Nobody sees those in between.
    pub(crate) fn push(
        &mut self,
        topic: &TargetTopic,
        steps: impl IntoIterator<Item = MirrorChange>,
    ) {
        use MirrorChange::{Demote, Finish, Follow, Force, Promote};
        let mut epoch = topic.mirror.as_ref().map_or(0, |it| it.epoch);
        for change in steps {
            let raises = matches!(change, Demote(_) | Finish | Follow | Force | Promote { .. });
            self.topics.push(AlterMirror { topic_id: topic.id, epoch, change });
            epoch += u32::from(raises);
        }
    }

    pub(crate) async fn make(self, target: &dyn Target) -> Result<(), Error> {
        if self.topics.is_empty() && self.owners.is_empty() {
            return Ok(());
        }
        target.alter(&self.topics, &self.owners).await
    }
}

impl Clusters {
    pub(crate) async fn make(&self, changes: Changes) -> Result<(), Error> {
        changes.make(&*self.target).await
    }

    /// Copies ACLs, roles and quotas as the file asks, and records which the source has. Returns whether it has copied.
    pub(crate) async fn copy_rights(&self, survey: &Survey, is_first: bool) -> Result<bool, Error> {
        let Some(present) = self.setup.copy_rights(is_first, survey.owners.rules()).await? else {
            return Ok(false);
        };
        if present.len() > RULES_MAX {
            return Err(Error::refusal(format!(
                "the source has over {RULES_MAX} ACLs and members, which is too many to follow their changes; set acls = \"once\" or \"follow\""
            )));
        }
        for owners in survey.owners.record_rules(&present).chunks(OWNERS_PER_CALL) {
            self.make(Changes::of_owners(owners.to_vec())).await?;
        }
        Ok(true)
    }

    pub(crate) async fn change(
        &self,
        topic: &TargetTopic,
        change: MirrorChange,
    ) -> Result<(), Error> {
        let mut changes = Changes::default();
        changes.push(topic, [change]);
        changes.make(&*self.target).await
    }

    /// Each topic's configs here and at the source.
    pub(crate) async fn configs(
        &self,
        topics: &[&Topic],
    ) -> Vec<Result<(Configs, Configs), Error>> {
        let names = names(topics);
        let (ours, theirs) = tokio::join!(self.target.configs(&names), self.source.configs(&names));
        let both = ours.into_iter().zip(theirs).map(|(ours, theirs)| Ok((ours?, theirs?)));
        let named = |(result, name): (Result<_, Error>, _)| {
            result.map_err(|it| it.of(format_args!("the configs of topic {name}")))
        };
        both.zip(names).map(named).collect()
    }

    /// What the topics' configs need in order to follow the source's (N9).
    pub(crate) async fn configs_to_follow(
        &self,
        survey: &Survey,
        topics: &[&Topic],
    ) -> Vec<Result<Following, Error>> {
        let plan = |(topic, read): (&&Topic, Result<_, Error>)| {
            let ((ours, theirs), mirror) = (read?, topic.mirror());
            // It followed before anything was recorded, so whatever differs now was set here.
            let is_older =
                !survey.owners.knows_all_groups() && topic.is(|it| it.recovery_point.is_some());
            let assumed = is_older.then(|| configs::follow(&theirs, &ours, None, false).followed);
            let followed = mirror.and_then(|it| it.followed_configs.as_ref()).or(assumed.as_ref());
            Ok(configs::follow(&theirs, &ours, followed, topic.is(|it| it.keeps_history)))
        };
        topics.iter().zip(self.configs(topics).await).map(plan).collect()
    }

    /// Carries that out. Returns what went wrong.
    pub(crate) async fn follow_configs(&self, survey: &Survey, topics: &[&Topic]) -> Vec<Error> {
        let (mut failures, mut records) = (Vec::new(), Changes::default());
        for (topic, next) in topics.iter().zip(self.configs_to_follow(survey, topics).await) {
            let followed = async {
                let Following { changes: configs::Changes { set, refused }, followed, .. } = next?;
                if !set.is_empty() {
                    let configured = self.target.configure(&topic.name, set).await;
                    configured
                        .map_err(|it| it.of(format_args!("the configs of topic {}", topic.name)))?;
                }
                if topic.is(|it| it.followed_configs.as_ref() != Some(&followed)) {
                    refused.iter().for_each(
                        |reason| tracing::warn!(topic = %topic.name, reason, "config left out"),
                    );
                    records.push(here(topic), [MirrorChange::FollowedConfigs(followed)]);
                }
                Ok::<_, Error>(())
            };
            failures.extend(followed.await.err());
        }
        failures.extend(self.make(records).await.err());
        failures
    }

    /// Tells the cluster what a command has seen of topics without a way back. For the others, a report would claim the lease.
    pub(crate) async fn report_once(
        &self,
        seen: Vec<(MirrorProgress, Option<u32>)>,
    ) -> Result<(), Error> {
        let report = |(times, late_partition_count)| TopicReport {
            times,
            progress: None,
            is_writing_back: false,
            late_partition_count,
        };
        let topics = seen.into_iter().map(report).collect();
        self.target
            .report(Report { copier: 0, topics, problems: Vec::new(), is_rescue: false })
            .await
            .map(drop)
    }
}

pub(crate) fn names(topics: &[&Topic]) -> Vec<TopicName> {
    topics.iter().map(|topic| topic.name.clone()).collect()
}

/// Of a topic that was checked to exist here.
pub(crate) fn here(topic: &Topic) -> &TargetTopic {
    topic.here.as_ref().expect("it exists here")
}

pub(crate) fn too_few_partitions(topic: &Topic) -> String {
    let (there, here) = topic.partition_counts();
    format!(
        "topic {} has {here} partitions here, but only {there} at the source; add the others there",
        topic.name
    )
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

/// Why a topic cannot be compared or promoted, unless it is tied to the source's.
pub(crate) fn check_linked(topic: &Topic) -> Result<(), Error> {
    let why = match topic.standing {
        Standing::Linked => return Ok(()),
        Standing::Missing => "does not exist here; `thalweg mirror run` creates it",
        Standing::InUse => {
            "exists here, but is not a mirror of this source; delete it here, or exclude the name"
        }
        Standing::Deleted => {
            "was promoted and then deleted here, so the source has only its old records"
        }
        Standing::Unlisted => {
            "is not listed by the source: it was deleted there, or this user may not describe it; `thalweg mirror promote --force` keeps this copy"
        }
        Standing::Replaced => {
            "was deleted at the source and created again; see `thalweg mirror recopy`"
        }
    };
    Err(Error::refusal(format!("topic {} {why}", topic.name)))
}

pub(crate) fn check_unhalted(topic: &Topic) -> Result<(), Error> {
    match topic.mirror().and_then(|it| it.halts.first_key_value()) {
        Some((cause, halt)) => Err(Error::refusal(format!(
            "topic {} has halted as {cause} ({}); `thalweg mirror status` has the cure",
            topic.name, halt.reason
        ))),
        None => Ok(()),
    }
}

/// Such a topic still looks promoted, but its clients are at the source. No command may act on that look.
pub(crate) fn check_unreturned(topic: &Topic) -> Result<(), Error> {
    match topic.pause {
        Some(pause @ Pause::Returned) => Err(Error::refusal(crate::commands::paused(topic, pause))),
        _ => Ok(()),
    }
}
