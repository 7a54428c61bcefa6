//! The steps that lead from one manifest to another.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use thalweg_metadata_core::Error;
use thalweg_metadata_core::access::{
    Membership, Permission, QuotaEntity, QuotaKind, Rule, RuleFilter,
};
use thalweg_types::TopicName;

use super::arguments::Section;
use super::loss::{TIERING, keeps_records};
use super::{Configs, Manifest, Topic, defaults};
use crate::commands::config::arguments::Resource;

/// One call to the cluster.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Step {
    CreateTopic(TopicName, Topic),
    AddPartitions {
        topic: TopicName,
        from: u32,
        to: u32,
    },
    /// They change together, because some limit each other.
    AlterConfigs(Resource, Vec<Difference<String, String>>),
    AlterQuota(Difference<(QuotaEntity, QuotaKind), f64>),
    /// Changes the compatibility level of a subject, or the global one if the name is empty.
    AlterLevel(Difference<String, String>),
    AddRule(Rule),
    AddMember(Membership),
    DeleteTopic(TopicName),
    RemoveMember(Membership),
    RemoveRule(Rule),
}

/// `None` is unset.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Difference<K, V> {
    pub(super) key: K,
    pub(super) from: Option<V>,
    pub(super) to: Option<V>,
}

/// Topics, ACLs and members are removed last, so a run that fails has not taken them away early. A config is unset in the same
/// step as the other configs of its resource. ACLs that deny are added before those that allow, and removed after them.
///
/// `tiers_by_default` says whether new topics are tiered once the plan is carried out.
///
/// # Errors
/// A topic that no step can bring to the wanted state, and the reason.
pub(super) fn steps(
    present: &Manifest,
    wanted: &Manifest,
    prune: bool,
    tiers_by_default: bool,
) -> Result<Vec<Step>, (TopicName, String)> {
    let Manifest { configs, topics, groups, members, rules, quotas, levels } = wanted;
    check_names(present, topics)?;
    let is_deny = |rule: &&Rule| rule.permission == Permission::Deny;
    let (denying, allowing): (Vec<_>, Vec<_>) = lacking(rules, &present.rules).partition(is_deny);
    let mut steps: Vec<_> =
        denying.into_iter().chain(allowing).cloned().map(Step::AddRule).collect();
    steps.extend(members.difference(&present.members).cloned().map(Step::AddMember));
    let defaults = differences(&present.configs, configs, prune);
    let mut of_topics = Vec::new();
    // A topic of a section that was not read looks new, and its step is dropped with the section.
    for (name, topic) in topics {
        let Some(existing) = present.topics.get(name) else {
            of_topics.push(Step::CreateTopic(name.clone(), topic.clone()));
            continue;
        };
        of_topics.extend(growth(name, existing, topic).map_err(|reason| (name.clone(), reason))?);
        let mut changes = differences(&existing.configs, &topic.configs, prune);
        // The cluster has written that config, as it would again for this file.
        changes.retain(|it| {
            !(tiers_by_default
                && it.key == TIERING
                && it.to.is_none()
                && it.from.as_deref() == Some("true"))
        });
        let turn = if must_precede(&changes, &defaults) { &mut steps } else { &mut of_topics };
        turn.extend(alter(Resource::Topic(name.clone()), changes));
    }
    steps.extend(alter(Resource::AllBrokers, defaults));
    steps.extend(of_topics);
    let none = Configs::new();
    for name in groups.keys().chain(present.groups.keys()).collect::<BTreeSet<_>>() {
        let [from, to] = [present, wanted].map(|it| it.groups.get(name).unwrap_or(&none));
        steps.extend(alter(Resource::Group(name.clone()), differences(from, to, prune)));
    }
    steps.extend(differences(&present.quotas, quotas, prune).into_iter().map(Step::AlterQuota));
    steps.extend(differences(&present.levels, levels, prune).into_iter().map(Step::AlterLevel));
    if prune {
        let gone = present.topics.keys().filter(|name| !topics.contains_key(*name));
        steps.extend(gone.cloned().map(Step::DeleteTopic));
        let (denying, allowing): (Vec<_>, Vec<_>) =
            lacking(&present.rules, rules).partition(is_deny);
        steps.extend(allowing.into_iter().chain(denying).cloned().map(Step::RemoveRule));
        steps.extend(present.members.difference(members).cloned().map(Step::RemoveMember));
    }
    Ok(steps)
}

fn alter(resource: Resource, changes: Vec<Difference<String, String>>) -> Option<Step> {
    (!changes.is_empty()).then_some(Step::AlterConfigs(resource, changes))
}

/// The cluster is asked about each new topic alone, so it cannot see that two of them collide.
fn check_names(
    present: &Manifest,
    topics: &BTreeMap<TopicName, Topic>,
) -> Result<(), (TopicName, String)> {
    let mut by_folded = BTreeMap::new();
    for name in topics.keys().filter(|name| !present.topics.contains_key(*name)) {
        if let Some(existing) = by_folded.insert(name.folded(), name).cloned() {
            let error = Error::CollidingTopicName { name: name.clone(), existing };
            return Err((name.clone(), error.to_string()));
        }
    }
    Ok(())
}

/// Whether a topic's changes protect its records from a new default. That default must not apply even briefly: it may delete at once.
fn must_precede(
    changes: &[Difference<String, String>],
    defaults: &[Difference<String, String>],
) -> bool {
    changes.iter().any(|Difference { key, from, to }| {
        let is_shield = from.is_none() && to.as_ref().is_some_and(|to| keeps_records(key, to));
        is_shield && defaults.iter().any(|default| defaults::name_for(key) == Some(&default.key))
    })
}

/// Those of `rules` that `others` lack. A host has several spellings, and the removal of one takes them all.
fn lacking<'a>(
    rules: &'a BTreeSet<Rule>,
    others: &'a BTreeSet<Rule>,
) -> impl Iterator<Item = &'a Rule> {
    let with_host: Vec<_> = others.iter().filter(|other| !other.host.is_any()).collect();
    rules.difference(others).filter(move |rule| {
        let same = RuleFilter::from(*rule);
        rule.host.is_any() || !with_host.iter().any(|other| same.matches(other))
    })
}

fn growth(name: &TopicName, present: &Topic, wanted: &Topic) -> Result<Option<Step>, String> {
    let Topic { partitions, replication_factor, .. } = *wanted;
    if let Some((from, to)) = present.replication_factor.zip(replication_factor)
        && from != to
    {
        return Err(format!(
            "its replication factor is {from}, not {to}; change that with thalweg cluster reassign"
        ));
    }
    let Some((from, to)) = present.partitions.zip(partitions) else { return Ok(None) };
    match to.cmp(&from) {
        Ordering::Less => Err(format!("it has {from} partitions, and none can be removed")),
        Ordering::Equal => Ok(None),
        Ordering::Greater => Ok(Some(Step::AddPartitions { topic: name.clone(), from, to })),
    }
}

fn differences<K: Ord + Clone, V: PartialEq + Clone>(
    from: &BTreeMap<K, V>,
    to: &BTreeMap<K, V>,
    prune: bool,
) -> Vec<Difference<K, V>> {
    let gone = from.keys().filter(|key| prune && !to.contains_key(*key));
    let changed = to.keys().chain(gone).filter(|key| from.get(*key) != to.get(*key));
    let difference = |key: &K| Difference {
        key: key.clone(),
        from: from.get(key).cloned(),
        to: to.get(key).cloned(),
    };
    changed.map(difference).collect()
}

impl Step {
    pub(super) fn section(&self) -> Section {
        match self {
            Self::AlterConfigs(Resource::AllBrokers | Resource::Broker(_), _) => Section::Configs,
            Self::AlterConfigs(Resource::Group(_), _) => Section::Groups,
            Self::AlterQuota(_) => Section::Quotas,
            Self::AlterLevel(_) => Section::Compatibility,
            Self::AddRule(_) | Self::RemoveRule(_) => Section::Rules,
            Self::AddMember(_) | Self::RemoveMember(_) => Section::Roles,
            Self::CreateTopic(..)
            | Self::AddPartitions { .. }
            | Self::AlterConfigs(Resource::Topic(_), _)
            | Self::DeleteTopic(_) => Section::Topics,
        }
    }

    /// The topic of the file that asks for this step.
    pub(super) fn topic(&self) -> Option<&TopicName> {
        match self {
            Self::CreateTopic(topic, _)
            | Self::AddPartitions { topic, .. }
            | Self::AlterConfigs(Resource::Topic(topic), _) => Some(topic),
            _ => None,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateTopic(name, topic) => {
                write!(out, "create topic {name}")?;
                topic
                    .partitions
                    .iter()
                    .try_for_each(|count| write!(out, ", partitions {count}"))?;
                topic
                    .replication_factor
                    .iter()
                    .try_for_each(|count| write!(out, ", replicas {count}"))?;
                topic.configs.iter().try_for_each(|(name, value)| write!(out, ", {name} {value}"))
            }
            Self::AddPartitions { topic, from, to } => {
                write!(out, "change topic {topic}, partitions {from} -> {to}")
            }
            Self::AlterConfigs(resource, differences) => {
                write!(out, "change {resource}")?;
                differences.iter().try_for_each(|it| write!(out, ", {} {}", it.key, it.arrow()))
            }
            Self::AlterQuota(it) => write!(out, "change {}, {} {}", it.key.0, it.key.1, it.arrow()),
            Self::AlterLevel(it) if it.key.is_empty() => {
                write!(out, "change all subjects, level {}", it.arrow())
            }
            Self::AlterLevel(it) => write!(out, "change subject {}, level {}", it.key, it.arrow()),
            Self::AddRule(rule) => write!(out, "add rule: {rule}"),
            Self::RemoveRule(rule) => write!(out, "remove rule: {rule}"),
            Self::AddMember(it) => write!(out, "add {} to role {}", it.member, it.role),
            Self::RemoveMember(it) => write!(out, "remove {} from role {}", it.member, it.role),
            Self::DeleteTopic(name) => write!(out, "delete topic {name} and its records"),
        }
    }
}

impl<K, V: ToString> Difference<K, V> {
    fn arrow(&self) -> String {
        let shown = |value: Option<&V>| value.map_or_else(|| "(unset)".to_owned(), V::to_string);
        format!("{} -> {}", shown(self.from.as_ref()), shown(self.to.as_ref()))
    }
}
