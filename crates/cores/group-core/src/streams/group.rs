//! The state of a streams group, and how records change it.
//!
//! Its epochs work as those of a consumer-protocol group do. Only [`Group::apply`] changes stored state, both live and in a replay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_types::{
    AssignmentEpoch, GroupEpoch, GroupId, InstanceId, MemberEpoch, MemberId, Moment,
    PartitionIndex, Timestamp, TopicId, TopicName,
};

use super::endpoints::Endpoints;
use super::layout::Layout;
use super::{Described, DescribedMember, Pairs, Role, Task, TaskOffsets, Tasks, Topology};
use crate::membership::{self, LEAVING, MemberState, Members, Metadata, State, after};
use crate::offsets::Expiry;
use crate::record::{CurrentTasks, Record, StreamsGroupMetadata, StreamsMember, StreamsRecord};
use crate::request::CommitOffsets;
use crate::step::Step;
use crate::topics::Topics;

pub(super) type Current = membership::Current<Tasks>;

/// A member that joins before the first assignment needs an epoch other than 0, so a group begins at this one, as in Kafka.
const FIRST_EPOCH: i32 = 1;

/// Kafka's numbers for the states of a member. They differ from those of the consumer protocol.
const STATES: [(MemberState, i8); 3] =
    [(MemberState::Stable, 1), (MemberState::Unrevoked, 2), (MemberState::Unreleased, 3)];
const UNKNOWN_STATE: i8 = 127;

/// A group. It may be incomplete during a replay.
#[derive(Debug)]
pub(crate) struct Group {
    pub(super) id: GroupId,
    pub(super) metadata: StreamsGroupMetadata,
    pub(super) topology: Option<Arc<Topology>>,
    pub(super) assignment_epoch: AssignmentEpoch,
    pub(crate) members: Members<StreamsMember, Tasks>,
    pub(super) targets: BTreeMap<MemberId, Tasks>,
    /// The members that have each task or still have to revoke it. During the replay of a compacted log, two may have it as active.
    pub(super) holders: BTreeMap<Task, BTreeSet<(Role, MemberId)>>,
    pub(super) unstored: Unstored,
}

/// What a new coordinator does not know, or computes again.
#[derive(Debug, Default)]
pub(super) struct Unstored {
    /// `None` after a change of the cluster's topics.
    pub(super) layout: Option<Arc<Layout>>,
    /// `None` after a change that it depends on.
    pub(super) endpoints: Option<Endpoints>,
    pub(super) offsets: BTreeMap<MemberId, TaskOffsets>,
    pub(super) end_offsets: BTreeMap<MemberId, TaskOffsets>,
    /// The end of the wait for further members.
    pub(super) delayed_until: Moment,
    /// The member that has asked all others to shut down. That holds until the group is empty.
    pub(super) shutdown_by: Option<MemberId>,
    /// When this coordinator removed the last member.
    empty_since: Option<Timestamp>,
}

impl Group {
    pub(super) fn new(id: GroupId) -> Self {
        Self {
            id,
            metadata: StreamsGroupMetadata {
                epoch: GroupEpoch(FIRST_EPOCH),
                metadata_hash: 0,
                validated_topology_epoch: -1,
                assignment_configs: Pairs::new(),
            },
            topology: None,
            assignment_epoch: AssignmentEpoch(FIRST_EPOCH),
            members: Members::new(),
            targets: BTreeMap::new(),
            holders: BTreeMap::new(),
            unstored: Unstored::default(),
        }
    }

    // ---- Records ----

    /// Applies a record and queues it for the log.
    pub(super) fn emit(&mut self, step: &mut Step<'_>, record: StreamsRecord) {
        self.apply(&record);
        step.record(Record::Streams(self.id.clone(), record));
    }

    /// Records come in log order, but compaction may have removed some. So no record may depend on an earlier one.
    pub(super) fn apply(&mut self, record: &StreamsRecord) {
        self.unstored.endpoints = None;
        match record {
            // The caller removes a deleted group.
            StreamsRecord::Group(None) => {}
            StreamsRecord::Group(Some(metadata)) => self.metadata = metadata.clone(),
            StreamsRecord::Topology(topology) => {
                (self.topology, self.unstored.layout) = (topology.clone(), None);
            }
            StreamsRecord::TargetEpoch(epoch) => {
                self.assignment_epoch = epoch.unwrap_or(AssignmentEpoch(FIRST_EPOCH));
            }
            StreamsRecord::Target(id, Some(target)) => {
                self.targets.insert(id.clone(), target.clone());
            }
            StreamsRecord::Target(id, None) => drop(self.targets.remove(id)),
            StreamsRecord::Member(id, Some(member)) => {
                self.members.set_metadata(id, member.clone())
            }
            StreamsRecord::Current(id, Some(stored)) => self.set_current(id, stored),
            StreamsRecord::Current(id, None) | StreamsRecord::Member(id, None)
                if !self.members.contains_key(id) => {}
            StreamsRecord::Current(id, None) => {
                self.replace_current(id, Current { epoch: LEAVING, ..Current::new() });
            }
            StreamsRecord::Member(id, None) => {
                self.replace_current(id, Current::new());
                self.members.remove(id);
                self.unstored.offsets.remove(id);
                self.unstored.end_offsets.remove(id);
            }
        }
    }

    fn set_current(&mut self, id: &MemberId, stored: &CurrentTasks) {
        let state = STATES.iter().find(|(_, code)| *code == stored.state);
        let current = Current {
            state: state.map_or(MemberState::Unknown, |(state, _)| *state),
            epoch: stored.epoch,
            previous_epoch: stored.previous_epoch,
            assigned: stored.assigned.clone(),
            revoking: stored.pending_revocation.clone(),
        };
        self.replace_current(id, current);
        let epochs = stored.assignment_epochs.iter();
        self.members.entry(id).owned_since =
            epochs.map(|(task, epoch)| ((Role::Active, task.clone()), *epoch)).collect();
    }

    fn replace_current(&mut self, id: &MemberId, next: Current) {
        let member = self.members.entry(id);
        let old = std::mem::replace(&mut member.current, next);
        for (role, task) in old.held().filter(|held| !member.current.holds(held)) {
            let Some(holders) = self.holders.get_mut(&task) else { continue };
            holders.remove(&(role, id.clone()));
            if holders.is_empty() {
                self.holders.remove(&task);
            }
        }
        for (role, task) in member.current.held().filter(|held| !old.holds(held)) {
            self.holders.entry(task).or_default().insert((role, id.clone()));
        }
    }

    /// The stored form of the assignment that follows the one of the member `id`. Active tasks that stay keep their epochs.
    pub(super) fn stored(&self, id: &MemberId, next: Current) -> CurrentTasks {
        let since = |held: &(Role, Task)| self.members.get(id)?.owned_since.get(held).copied();
        let active = next.held().filter(|(role, _)| *role == Role::Active);
        let epochs = active.map(|held| (held.1.clone(), since(&held).unwrap_or(next.epoch)));
        let state = STATES.iter().find(|(state, _)| *state == next.state);
        CurrentTasks {
            assignment_epochs: epochs.collect(),
            epoch: next.epoch,
            previous_epoch: next.previous_epoch,
            state: state.map_or(UNKNOWN_STATE, |(_, code)| *code),
            assigned: next.assigned,
            pending_revocation: next.revoking,
        }
    }

    /// The records that delete the group.
    pub(crate) fn tombstones(&self) -> Vec<Record> {
        let ids: BTreeSet<&MemberId> = self.members.keys().chain(self.targets.keys()).collect();
        let of_group = [
            StreamsRecord::TargetEpoch(None),
            StreamsRecord::Topology(None),
            StreamsRecord::Group(None),
        ];
        let records = ids.into_iter().flat_map(member_tombstones).chain(of_group);
        records.map(|record| Record::Streams(self.id.clone(), record)).collect()
    }

    // ---- Removing members ----

    pub(crate) fn start(&mut self, step: &Step<'_>) {
        let timeout_ms = step.topics.streams_config(&self.id).session_timeout_ms;
        self.members.start(timeout_ms, step.now.moment);
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.members.alarm.at()
    }

    pub(crate) fn handle_deadline(&mut self, step: &mut Step<'_>) {
        let over = self.members.overdue(step.now.moment);
        if !over.is_empty() {
            self.remove_members(&over, step);
        }
    }

    /// Their tasks are free at once, and are reassigned at the next heartbeat of any member.
    pub(super) fn remove_members(&mut self, ids: &BTreeSet<MemberId>, step: &mut Step<'_>) {
        let epoch = after(self.metadata.epoch);
        let metadata = StreamsGroupMetadata { epoch, ..self.metadata.clone() };
        self.emit(step, StreamsRecord::Group(Some(metadata)));
        ids.iter().flat_map(member_tombstones).for_each(|record| self.emit(step, record));
        if self.members.is_empty() {
            self.emit(step, StreamsRecord::TargetEpoch(Some(AssignmentEpoch(epoch.0))));
            self.unstored = Unstored { empty_since: Some(step.now.wall), ..Unstored::default() };
        }
    }

    // ---- Topics and offsets ----

    pub(crate) fn metadata_changed(&mut self) {
        (self.unstored.layout, self.unstored.endpoints) = (None, None);
    }

    /// An empty group keeps its topology, but reads nothing. Otherwise its offsets could neither be deleted nor expire.
    fn inputs(&self) -> impl Iterator<Item = &TopicName> {
        self.topology.iter().filter(|_| !self.members.is_empty()).flat_map(|it| it.inputs())
    }

    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&TopicName> {
        self.inputs().collect()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &TopicName) -> bool {
        self.inputs().any(|input| input == topic)
    }

    pub(crate) fn expiry(&self) -> Expiry {
        match self.members.is_empty() {
            true => Expiry::SinceEmpty(self.unstored.empty_since.unwrap_or(Timestamp::NONE)),
            false => Expiry::SinceCommit,
        }
    }

    /// Whether the commit names an earlier epoch of its member, which has had the active tasks of all `partitions` ever since.
    pub(crate) fn has_kept(
        &self,
        commit: &CommitOffsets,
        partitions: &[(TopicId, PartitionIndex)],
        topics: &dyn Topics,
    ) -> bool {
        let parts = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        let readers: BTreeMap<TopicId, &Arc<str>> = parts
            .flat_map(|part| part.inputs().map(move |name| (name, &part.id)))
            .filter_map(|(name, id)| Some((topics.topic(name.as_str())?.id, id)))
            .collect();
        let task = |(topic, partition): &(TopicId, PartitionIndex)| {
            Some((Role::Active, Task::new(readers.get(topic)?, partition.0)))
        };
        let tasks: Option<Vec<_>> = partitions.iter().map(task).collect();
        let epoch = MemberEpoch(commit.generation_or_epoch);
        let member = self.members.get(&commit.member);
        member.zip(tasks).is_some_and(|(member, tasks)| member.has_kept(epoch, &tasks))
    }

    // ---- As tools see it ----

    pub(crate) fn state(&self) -> State {
        let validated = self.metadata.validated_topology_epoch;
        let is_ready = self.topology.as_ref().is_some_and(|it| it.epoch == validated);
        match self.members.state(self.metadata.epoch, self.assignment_epoch) {
            state if is_ready || state == State::Empty => state,
            _ => State::NotReady,
        }
    }

    pub(super) fn describe(&self, topics: &dyn Topics) -> Described {
        let mut topology = self.topology.as_deref().cloned().unwrap_or_default();
        let Layout { problem, sizes, .. } = Layout::new(&topology, topics);
        for part in &mut topology.subtopologies {
            for topic in part.changelogs.iter_mut().chain(&mut part.repartition_sources) {
                topic.partitions = sizes.get(&topic.name).copied().unwrap_or(topic.partitions);
            }
        }
        let members = self.members.iter().map(|(id, member)| DescribedMember {
            member: id.clone(),
            member_epoch: member.current.epoch,
            metadata: member.metadata.clone(),
            offsets: self.unstored.offsets.get(id).cloned().unwrap_or_default(),
            end_offsets: self.unstored.end_offsets.get(id).cloned().unwrap_or_default(),
            // A member holds a task until it has confirmed the revocation.
            tasks: member.current.held().collect(),
            target: self.targets.get(id).cloned().unwrap_or_default(),
        });
        let state = self.state();
        Described {
            state: state.into_str(),
            not_ready_reason: problem.filter(|_| state == State::NotReady).map(|it| it.detail),
            group_epoch: self.metadata.epoch,
            assignment_epoch: self.assignment_epoch,
            topology,
            members: members.collect(),
        }
    }
}

pub(super) fn member_tombstones(id: &MemberId) -> [StreamsRecord; 3] {
    [
        StreamsRecord::Current(id.clone(), None),
        StreamsRecord::Target(id.clone(), None),
        StreamsRecord::Member(id.clone(), None),
    ]
}

impl Metadata for StreamsMember {
    fn unknown() -> Self {
        Self::default()
    }

    fn instance(&self) -> Option<&InstanceId> {
        self.instance.as_ref()
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        self.rebalance_timeout_ms
    }
}
