//! The target assignment: computed when the group epoch was raised, by the assignor that most members ask for.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_client_core::PartitionSet;
use thalweg_client_core::assignor::{Assignor, Subscriber};
use thalweg_types::{AssignmentEpoch, MemberId, TopicId, TopicName};

use super::group::Group;
use super::member::Member;
use super::sizes::RecordLimits;
use crate::record::Record;
use crate::step::Step;
use crate::topics::Topics;

/// A member's topic names and expression. Many members have the same.
type SubscriptionKey<'a> = (&'a [TopicName], Option<&'a Arc<str>>);

impl Group {
    /// Computes new targets if the group epoch is ahead of the assignment epoch. Stores only the targets that change.
    pub(super) fn assign_if_outdated(&mut self, step: &mut Step<'_>) {
        if self.epoch.0 <= self.assignment_epoch.0 {
            return;
        }
        let limits = RecordLimits::of_records(step.config.records_bytes_max);
        for (member, target) in self.new_targets(step.topics, step.config.consumer_assignor, limits)
        {
            let record = Record::Target(self.key(&member), Some(target.to_lists()));
            self.emit(step, record);
        }
        let epoch = AssignmentEpoch(self.epoch.0);
        self.emit(step, Record::TargetEpoch(self.id.clone(), Some(epoch)));
    }

    /// The targets that differ from the current ones.
    fn new_targets(
        &self,
        topics: &dyn Topics,
        default: Assignor,
        limits: RecordLimits,
    ) -> Vec<(MemberId, PartitionSet)> {
        let mut resolver = SubscriptionResolver {
            group: self,
            topics,
            known: BTreeMap::new(),
            partition_counts: BTreeMap::new(),
        };
        let subscribers: Vec<Subscriber<'_>> = self
            .members
            .iter()
            .map(|(id, member)| Subscriber {
                member_id: id.as_str(),
                instance_id: member.instance().map(|instance| instance.as_str()),
                topics: resolver.resolve(member),
                target: self.target(id),
            })
            .collect();
        let assignor = self.assignor(default);
        let targets = assignor.assign(&subscribers, &resolver.partition_counts);
        let changed = self
            .members
            .keys()
            .zip(targets.into_iter().map(|target| limits.cut(target)))
            .filter(|(id, target)| self.targets.get(*id) != Some(target));
        changed.map(|(id, target)| (id.clone(), target)).collect()
    }

    pub(super) fn target(&self, member: &MemberId) -> &PartitionSet {
        const NOTHING: &PartitionSet = &PartitionSet::EMPTY;
        self.targets.get(member).unwrap_or(NOTHING)
    }

    /// The assignor that most members ask for; members that ask for none do not vote. At a tie, the first of [`Assignor::ALL`].
    pub(super) fn assignor(&self, default: Assignor) -> Assignor {
        let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
        for member in self.members.values() {
            let preferred = member.metadata.server_assignor.as_deref();
            if let Some(assignor) = preferred.and_then(|name| name.parse::<Assignor>().ok()) {
                *votes.entry(assignor).or_default() += 1;
            }
        }
        // The last of equals wins in `max_by_key`.
        let most = votes.into_iter().rev().max_by_key(|(_, count)| *count);
        most.map_or(default, |(assignor, _)| assignor)
    }
}

/// Resolves names and expressions to topics, once for each distinct subscription.
struct SubscriptionResolver<'a> {
    group: &'a Group,
    topics: &'a dyn Topics,
    known: BTreeMap<SubscriptionKey<'a>, Rc<[TopicId]>>,
    /// For every topic resolved so far.
    partition_counts: BTreeMap<TopicId, i32>,
}

impl<'a> SubscriptionResolver<'a> {
    /// The topics that a member subscribes to and that exist, ascending.
    fn resolve(&mut self, member: &'a Member) -> Rc<[TopicId]> {
        let metadata = &member.metadata;
        let key: SubscriptionKey<'_> =
            (&metadata.subscribed_names, metadata.subscribed_regex.as_ref());
        if let Some(known) = self.known.get(&key) {
            return Rc::clone(known);
        }
        let matched = key.1.and_then(|expression| self.group.expressions.get(expression));
        let mut ids = Vec::new();
        for name in metadata.subscribed_names.iter().chain(matched.into_iter().flatten()) {
            if let Some(facts) = self.topics.topic(name.as_str()) {
                self.partition_counts.insert(facts.id, facts.partitions);
                ids.push(facts.id);
            }
        }
        ids.sort_unstable();
        ids.dedup();
        let ids: Rc<[TopicId]> = ids.into();
        self.known.insert(key, Rc::clone(&ids));
        ids
    }
}
