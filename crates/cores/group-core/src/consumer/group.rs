//! The state of a consumer-protocol group (KIP-848), and how records change it.
//!
//! ```text
//!   a subscription or a topic changes      the assignor has run          members reconcile
//!            group epoch        ──────►   assignment epoch   ──────►      member epochs
//!
//!   Empty: no members · Assigning: the assignor has to run · Reconciling: members are not at their targets · Stable · Dead: deleted
//! ```
//!
//! Only [`Group::apply`] changes stored state, both live and in a replay, so the two give the same result. A request emits its records one
//! by one. [`Group::emit`] applies each at once, so the next decision sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_client_core::PartitionSet;
use thalweg_types::{
    AssignmentEpoch, GroupEpoch, GroupId, MemberId, Moment, PartitionIndex, Timestamp, TopicId,
    TopicName,
};

use super::member::{Current, Member};
use crate::membership::{LEAVING, Members, State};
use crate::record::{CurrentAssignment, MemberKey, MemberMetadata, Record};
use crate::step::Step;

/// A group. It may be incomplete during a replay.
#[derive(Debug, Clone)]
pub(crate) struct Group {
    pub(super) id: GroupId,
    pub(super) epoch: GroupEpoch,
    /// The hash of the subscribed topics when the epoch was last raised.
    pub(super) metadata_hash: i64,
    pub(super) assignment_epoch: AssignmentEpoch,
    pub(crate) members: Members<MemberMetadata, PartitionSet>,
    /// Each member's target assignment.
    pub(super) targets: BTreeMap<MemberId, PartitionSet>,
    /// The member that owns each partition or still has to revoke it. All other partitions are free.
    pub(super) owners: BTreeMap<(TopicId, PartitionIndex), MemberId>,
    /// Regular expressions of members, with the topics they matched.
    pub(super) expressions: BTreeMap<Arc<str>, BTreeSet<TopicName>>,
    /// The log has a topics record from Kafka before 4.1. It is deleted with the next epoch.
    pub(super) has_topics_record: bool,

    /// Topics may have been created, grown or deleted since the hash was computed. Not stored.
    pub(super) is_metadata_stale: bool,
    /// Expressions that must be matched again, with the permissions of a member that subscribes to them. Not stored.
    pub(super) stale_expressions: BTreeSet<Arc<str>>,
    /// When this coordinator last removed a member; an empty group has been empty since then. Not stored.
    pub(super) empty_since: Timestamp,
}

impl Group {
    pub(crate) fn new(id: GroupId) -> Self {
        Self {
            id,
            epoch: GroupEpoch(0),
            metadata_hash: 0,
            assignment_epoch: AssignmentEpoch(0),
            members: Members::new(),
            targets: BTreeMap::new(),
            owners: BTreeMap::new(),
            expressions: BTreeMap::new(),
            has_topics_record: false,
            is_metadata_stale: true,
            stale_expressions: BTreeSet::new(),
            empty_since: Timestamp::NONE,
        }
    }

    // ---- Changing ----

    /// Applies a record and queues it for the log.
    pub(super) fn emit(&mut self, step: &mut Step<'_>, record: Record) {
        self.apply(&record);
        step.record(record);
    }

    /// Records come in log order, but compaction may have removed some. So no record may depend on an earlier one.
    pub(crate) fn apply(&mut self, record: &Record) {
        match record {
            // The caller removes a deleted group.
            Record::ConsumerGroup(_, None)
            | Record::Offset(..)
            | Record::Group(..)
            | Record::PendingOffset(..)
            | Record::Share(..)
            | Record::Streams(..)
            | Record::FirstUse(..)
            | Record::MarkerAuthor(..) => {}
            Record::ConsumerGroup(_, Some(value)) => {
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            Record::ConsumerTopics(_, value) => self.has_topics_record = value.is_some(),
            Record::TargetEpoch(_, value) => {
                self.assignment_epoch = value.unwrap_or(AssignmentEpoch(0));
            }
            Record::Target(key, Some(value)) => {
                self.targets.insert(key.member.clone(), PartitionSet::from(value.as_slice()));
            }
            Record::Target(key, None) => {
                self.targets.remove(&key.member);
            }
            Record::RegularExpression(key, Some(value)) => {
                let topics = value.topics.iter().cloned().collect();
                self.expressions.insert(Arc::clone(&key.regular_expression), topics);
            }
            Record::RegularExpression(key, None) => {
                self.expressions.remove(&key.regular_expression);
            }
            Record::ConsumerMember(..) | Record::CurrentAssignment(..) => self.apply_member(record),
        }
    }

    fn apply_member(&mut self, record: &Record) {
        match record {
            Record::ConsumerMember(key, Some(metadata)) => {
                let mut metadata = metadata.clone();
                // Lookups use binary search. Another implementation may have stored the names unsorted.
                metadata.subscribed_names.sort_unstable();
                self.members.set_metadata(&key.member, metadata);
            }
            Record::ConsumerMember(key, None) => {
                let Some(member) = self.members.remove(&key.member) else { return };
                self.release(&key.member, &member.current);
            }
            Record::CurrentAssignment(key, Some(stored)) => {
                self.set_current(&key.member, Current::from(stored));
            }
            Record::CurrentAssignment(key, None) if self.members.contains_key(&key.member) => {
                let gone = Current { epoch: LEAVING, previous_epoch: LEAVING, ..Current::new() };
                self.set_current(&key.member, gone);
            }
            _ => {}
        }
    }

    fn set_current(&mut self, id: &MemberId, current: Current) {
        let old = self.members.entry(id).advance(current.clone());
        self.release(id, &old);
        for (topic, partition) in current.held() {
            self.owners.insert((topic, partition), id.clone());
        }
    }

    fn release(&mut self, id: &MemberId, current: &Current) {
        for place in current.held() {
            if self.owners.get(&place) == Some(id) {
                self.owners.remove(&place);
            }
        }
    }

    /// The subscribed topics may have changed.
    pub(crate) fn metadata_changed(&mut self) {
        self.is_metadata_stale = true;
    }

    // ---- Accessors ----

    pub(crate) fn state(&self) -> State {
        self.members.state(self.epoch, self.assignment_epoch)
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn member_ids(&self) -> impl Iterator<Item = &MemberId> {
        self.members.keys()
    }

    pub(crate) fn has_dynamic_member(&self, id: &MemberId) -> bool {
        self.members.get(id).is_some_and(|member| member.instance().is_none())
    }

    /// The members that have no partition, except static members that are away.
    pub(crate) fn idle_members(&self) -> impl Iterator<Item = &MemberId> {
        let is_idle = |member: &Member| !member.is_away() && member.current.assigned.is_empty();
        self.members.iter().filter(move |(_, member)| is_idle(member)).map(|(id, _)| id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The earliest time at which a member's deadline may be due.
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.members.alarm.at()
    }

    /// Whether another member owns the partition or still has to revoke it.
    pub(super) fn is_taken(
        &self,
        member: &MemberId,
        topic: TopicId,
        partition: PartitionIndex,
    ) -> bool {
        self.owners.get(&(topic, partition)).is_some_and(|owner| owner != member)
    }

    /// Every topic that a member subscribes to, by name or by expression. Some may not exist.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&TopicName> {
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(&member.metadata.subscribed_names);
        }
        for matched in self.expressions.values() {
            topics.extend(matched);
        }
        topics
    }

    pub(crate) fn is_subscribed_to(&self, topic: &TopicName) -> bool {
        self.expressions.values().any(|matched| matched.contains(topic))
            || self
                .members
                .values()
                .any(|member| member.metadata.subscribed_names.binary_search(topic).is_ok())
    }

    // ---- Records ----

    pub(super) fn key(&self, member: &MemberId) -> MemberKey {
        MemberKey::new(&self.id, member)
    }

    pub(super) fn current_record(&self, member: &MemberId, current: &Current) -> Record {
        Record::CurrentAssignment(self.key(member), Some(CurrentAssignment::from(current)))
    }

    pub(super) fn member_tombstones(&self, member: &MemberId) -> [Record; 3] {
        [
            Record::CurrentAssignment(self.key(member), None),
            Record::Target(self.key(member), None),
            Record::ConsumerMember(self.key(member), None),
        ]
    }

    /// The records that delete the group.
    pub(crate) fn tombstones(&self) -> Vec<Record> {
        let id = || self.id.clone();
        let ids: BTreeSet<&MemberId> = self.members.keys().chain(self.targets.keys()).collect();
        let mut records: Vec<Record> =
            ids.into_iter().flat_map(|member| self.member_tombstones(member)).collect();
        let expressions = self.expressions.keys();
        records.extend(expressions.map(|expression| self.expression_record(expression, None)));
        if self.has_topics_record {
            records.push(Record::ConsumerTopics(id(), None));
        }
        records.push(Record::TargetEpoch(id(), None));
        records.push(Record::ConsumerGroup(id(), None));
        records
    }
}
