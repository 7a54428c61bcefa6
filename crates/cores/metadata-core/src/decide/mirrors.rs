//! Creates mirror topics, and moves them from state to state.

use std::collections::BTreeMap;

use thalweg_types::{Offset, PartitionIndex, Timestamp, TopicId};

use super::{CreateTopic, CreatedTopic, Decision, ItemResult, Policy, TopicReference};
use crate::config::TopicConfig;
use crate::error::{Error, MirrorRefusal};
use crate::features::{SOURCE_RULES_LEVEL, THALWEG_VERSION};
use crate::image::{Image, Topic};
use crate::is_internal_topic;
use crate::mirror::{Halt, HaltCause, Mirror, MirrorSource, MirrorState, Owned, Owner, Ownership};
use crate::record::Record;

/// The copier reports every few seconds. Only progress of this size is stored, so that a thousand topics do not fill the metadata log.
const RENEWAL_MS: i64 = 10 * 60_000;

/// Every copier reads them all, every few seconds.
const OWNERS_MAX: usize = 100_000;

/// A topic that is a mirror from its first moment, so that no client can write to it before the copier does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateMirror {
    pub topic: CreateTopic,
    pub source: MirrorSource,
    /// The mirror topic of the same name that is deleted in the same step.
    pub replaces: Option<TopicId>,
}

/// A change of one topic, as of the [`Mirror::epoch`] that its author has seen. An ordinary topic has epoch 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterMirror {
    pub topic_id: TopicId,
    pub epoch: u32,
    pub change: MirrorChange,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorChange {
    /// Begins a planned promotion.
    Drain,
    /// Gives it up.
    Undrain,
    /// Ends it. The caller has seen that nothing is missing (N7).
    Promote {
        writes_back: bool,
    },
    /// Promotes the topic as it is.
    Force,
    /// Stops the writers of a topic that takes clients. A mirror topic only gets this source, and is compared with it anew.
    Demote(MirrorSource),
    /// The copier has seen that the source has all that a demoted topic has.
    Follow,
    /// Gives up the way back.
    Finish,
    Halt {
        partitions: Vec<PartitionIndex>,
        cause: HaltCause,
        reason: String,
    },
    /// Raises [`Mirror::source_ends`].
    SourceEnds(BTreeMap<PartitionIndex, Offset>),
    FollowedConfigs(BTreeMap<String, String>),
    KeepsHistory(bool),
}

/// How far the copier has come with a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MirrorProgress {
    pub topic_id: TopicId,
    pub epoch: u32,
    pub current_at: Timestamp,
    pub recovery_point: Option<Timestamp>,
}

impl Image {
    /// The answers are in the order of the request. A topic is replaced only if its successor is created.
    pub fn decide_create_mirrors(
        &self,
        topics: &[CreateMirror],
        seed: u64,
        now: Timestamp,
        policy: &Policy,
    ) -> Result<Decision<Vec<ItemResult<CreatedTopic>>>, Error> {
        let mut replaced = Vec::new();
        for CreateMirror { topic, source, replaces } in topics {
            self.check_source(&topic.name, source)?;
            let Some(id) = *replaces else { continue };
            let old = self.topic_by_id(id).filter(|old| old.name.as_str() == topic.name);
            let old = old.ok_or(Error::UnknownTopicId(id))?;
            if self.mirror(id).is_none_or(|mirror| mirror.state.admits_clients()) {
                return Err(refusal(old, MirrorRefusal::TakesClients));
            }
            replaced.push(TopicReference::Id(id));
        }
        let Decision { mut records, response } = self.decide_trash_topics(&replaced, now, policy);
        response.into_iter().try_for_each(|removed| removed.map(drop))?;
        let wanted: Vec<_> = topics.iter().map(|it| it.topic.clone()).collect();
        let created = self.with(&records).decide_create_topics(&wanted, false, seed, policy);
        records.extend(created.records);
        for (asked, result) in topics.iter().zip(&created.response) {
            match result {
                Ok(topic) => records.push(Record::MirrorChanged {
                    topic_id: topic.topic_id,
                    mirror: first_fact(asked.source.clone(), MirrorState::Mirroring, now),
                }),
                Err(error) if asked.replaces.is_some() => return Err(error.clone()),
                Err(_) => {}
            }
        }
        let made = topics.iter().zip(&created.response).filter_map(|(asked, result)| {
            let owned = Owned::Topic(result.as_ref().ok()?.name.clone());
            Some(Ownership { source: asked.source.cluster_id.clone(), owned, owner: None })
        });
        records.extend(self.changed_owners(made)?);
        Ok(Decision { records, response: created.response })
    }

    /// Makes all changes or none, so that topics which are written together are promoted together.
    pub fn decide_alter_mirrors(
        &self,
        changes: &[AlterMirror],
        owners: &[Ownership],
        now: Timestamp,
    ) -> Result<Decision<()>, Error> {
        let mut changed = BTreeMap::<TopicId, Mirror>::new();
        for AlterMirror { topic_id, epoch, change } in changes {
            let topic = self.topic_by_id(*topic_id).ok_or(Error::UnknownTopicId(*topic_id))?;
            if let MirrorChange::Demote(source) = change {
                self.check_source(topic.name.as_str(), source)?;
            }
            let stored = self.mirror(*topic_id).map(|mirror| &**mirror);
            let old = changed.get(topic_id).or(stored);
            let next = match (old, change) {
                _ if old.map_or(0, |old| old.epoch) != *epoch => Err(MirrorRefusal::Changed),
                (Some(old), change) => after(old, change, topic, now),
                (None, MirrorChange::Demote(source)) => Ok(Mirror {
                    current_at: NEVER,
                    ..first_fact(source.clone(), MirrorState::Demoted, now)
                }),
                (None, _) => Err(MirrorRefusal::NotMirrored),
            };
            changed.insert(*topic_id, next.map_err(|reason| refusal(topic, reason))?);
        }
        changed.retain(|id, mirror| self.mirror(*id).is_none_or(|stored| **stored != *mirror));
        let of_topics = changed.iter().filter_map(|(id, mirror)| {
            Some(Ownership {
                source: mirror.source.cluster_id.clone(),
                owned: Owned::Topic(self.topic_by_id(*id)?.name.clone()),
                owner: (mirror.state == MirrorState::Promoted).then_some(Owner::Here),
            })
        });
        let owners = self.changed_owners(of_topics.chain(owners.iter().cloned()))?;
        let record = |(topic_id, mirror)| Record::MirrorChanged { topic_id, mirror };
        Ok(Decision {
            records: changed.into_iter().map(record).chain(owners).collect(),
            response: (),
        })
    }

    fn changed_owners(
        &self,
        wanted: impl Iterator<Item = Ownership>,
    ) -> Result<Vec<Record>, Error> {
        let mut wanted: BTreeMap<_, _> =
            wanted.map(|it| ((it.source, it.owned), it.owner)).collect();
        wanted.retain(|(source, owned), owner| self.owner(source, owned) != *owner);
        let added =
            wanted.keys().filter(|(source, owned)| self.owner(source, owned).is_none()).count();
        let has_rules = wanted.keys().any(|(_, owned)| matches!(owned, Owned::Rule(_)));
        if has_rules && self.feature_level(THALWEG_VERSION) < SOURCE_RULES_LEVEL.level {
            return Err(Error::LevelTooLow(SOURCE_RULES_LEVEL));
        } else if self.owners().len() + added > OWNERS_MAX {
            return Err(Error::TooManyOwners(OWNERS_MAX));
        }
        let record =
            |((source, owned), owner)| Record::OwnerChanged(Ownership { source, owned, owner });
        Ok(wanted.into_iter().map(record).collect())
    }

    /// Stores the progress that is worth a fact. A compacted topic needs it sooner, or a restarted copier would take it for stale.
    pub fn decide_mirror_progress(
        &self,
        reports: &[MirrorProgress],
        policy: &Policy,
    ) -> Decision<()> {
        let renewed = |report: &MirrorProgress| {
            let topic_id = report.topic_id;
            let old = self.mirror(topic_id).filter(|old| old.epoch == report.epoch)?;
            let gained_ms = report.current_at.ms_since(old.current_at);
            let is_due_for_tombstones = || {
                let config = TopicConfig::resolve(self, topic_id, None, &policy.settings);
                config.cleanup_compact && gained_ms >= config.delete_retention_ms / 4
            };
            let has_new_point = report.recovery_point.is_some_and(|point| {
                old.recovery_point.is_none_or(|stored| point.ms_since(stored) >= RENEWAL_MS)
            });
            let is_due = has_new_point
                || gained_ms >= RENEWAL_MS
                || (gained_ms > 0 && is_due_for_tombstones());
            is_due.then(|| Record::MirrorChanged {
                topic_id,
                mirror: Mirror {
                    current_at: old.current_at.max(report.current_at),
                    recovery_point: old.recovery_point.max(report.recovery_point),
                    ..Mirror::clone(old)
                },
            })
        };
        Decision { records: reports.iter().filter_map(renewed).collect(), response: () }
    }

    fn check_source(&self, topic: &str, source: &MirrorSource) -> Result<(), Error> {
        let reason = if self.cluster_id().is_some_and(|own| own.to_string() == source.cluster_id) {
            MirrorRefusal::OwnCluster
        } else if topic.parse().is_ok_and(|name| is_internal_topic(&name)) {
            MirrorRefusal::Internal
        } else {
            return Ok(());
        };
        Err(Error::Mirror { topic: topic.to_owned(), reason })
    }
}

/// Nobody knows since when a demoted topic has missed the other cluster's writes.
const NEVER: Timestamp = Timestamp(0);

fn first_fact(source: MirrorSource, state: MirrorState, now: Timestamp) -> Mirror {
    Mirror {
        source,
        state,
        epoch: 1,
        writes_back: false,
        is_forced: false,
        since: now,
        current_at: now,
        recovery_point: None,
        halts: BTreeMap::new(),
        source_ends: BTreeMap::new(),
        followed_configs: None,
        keeps_history: false,
    }
}

fn after(
    old: &Mirror,
    change: &MirrorChange,
    topic: &Topic,
    now: Timestamp,
) -> Result<Mirror, MirrorRefusal> {
    use MirrorState::{Demoted, Draining, Mirroring, Promoted};

    let within_epoch = |state| Mirror { state, since: now, ..old.clone() };
    let next = |state| Mirror {
        epoch: old.epoch.saturating_add(1),
        source_ends: if state == Promoted { old.source_ends.clone() } else { BTreeMap::new() },
        keeps_history: old.keeps_history && state != Promoted,
        ..within_epoch(state)
    };
    Ok(match (change, old.state) {
        (MirrorChange::Drain | MirrorChange::Promote { .. }, _) if !old.halts.is_empty() => {
            return Err(MirrorRefusal::Halted);
        }
        (MirrorChange::Drain, Mirroring | Draining) => within_epoch(Draining),
        (MirrorChange::Undrain, Draining) => within_epoch(Mirroring),
        (MirrorChange::Undrain, Mirroring) => old.clone(),
        (&MirrorChange::Promote { writes_back }, Draining) => {
            Mirror { writes_back, current_at: now, recovery_point: Some(now), ..next(Promoted) }
        }
        // This only calls off a return. The topic has all records, and the way back goes on.
        (MirrorChange::Force, Demoted) if old.writes_back => next(Promoted),
        (MirrorChange::Force, Mirroring | Draining | Demoted) => {
            Mirror { is_forced: true, halts: BTreeMap::new(), ..next(Promoted) }
        }
        (MirrorChange::Demote(source), _) if old.writes_back && *source != old.source => {
            return Err(MirrorRefusal::WritesBack);
        }
        (MirrorChange::Demote(source), Promoted) if !old.writes_back => Mirror {
            source: source.clone(),
            is_forced: false,
            current_at: NEVER,
            recovery_point: None,
            ..next(Demoted)
        },
        (MirrorChange::Demote(source), Promoted | Demoted | Mirroring) => {
            let mut mirror = next(if old.state == Mirroring { Mirroring } else { Demoted });
            // The copier finds a contradiction again if it is still there. It could not find what was erased.
            mirror.halts.remove(&HaltCause::Diverged);
            Mirror { source: source.clone(), ..mirror }
        }
        (MirrorChange::Follow, Demoted) => Mirror { writes_back: false, ..next(Mirroring) },
        (MirrorChange::Finish, Promoted) if old.writes_back => {
            Mirror { writes_back: false, halts: BTreeMap::new(), ..next(Promoted) }
        }
        (MirrorChange::Finish, Promoted) => old.clone(),
        (MirrorChange::Halt { partitions, cause, reason }, _) if old.is_copied() => {
            let mut mirror = old.clone();
            let is_new =
                |it: &&PartitionIndex| topic.partitions.contains_key(*it) && !old.is_halted(**it);
            for partition in partitions.iter().filter(is_new) {
                let first = || Halt { partitions: [].into(), reason: reason.clone() };
                mirror.halts.entry(*cause).or_insert_with(first).partitions.insert(*partition);
            }
            mirror
        }
        (MirrorChange::SourceEnds(ends), Promoted) => {
            let mut mirror = old.clone();
            for (partition, end) in ends.iter().filter(|(it, _)| topic.partitions.contains_key(*it))
            {
                let known = mirror.source_ends.entry(*partition).or_insert(*end);
                *known = *end.max(known);
            }
            mirror
        }
        (MirrorChange::FollowedConfigs(configs), _) => {
            Mirror { followed_configs: Some(configs.clone()), ..old.clone() }
        }
        (&MirrorChange::KeepsHistory(keeps_history), Mirroring | Draining | Demoted) => {
            Mirror { keeps_history, ..old.clone() }
        }
        (_, state) => return Err(MirrorRefusal::State(state)),
    })
}

fn refusal(topic: &Topic, reason: MirrorRefusal) -> Error {
    Error::Mirror { topic: topic.name.to_string(), reason }
}
