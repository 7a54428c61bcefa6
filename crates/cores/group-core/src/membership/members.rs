//! A group's members: who sends a request, and who has missed a deadline.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{
    AssignmentEpoch, ErrorCode, GroupEpoch, GroupId, InstanceId, MemberEpoch, MemberId, Moment,
};

use super::{Current, Member, MemberState, Metadata, Report, Set, State};
use crate::Refusal;
use crate::alarm::Alarm;
use crate::request::{CommitOffsets, FetchOffsets};
use crate::step::Step;

/// It reads as a map by member id.
#[derive(Debug, Clone, derive_more::Deref)]
pub(crate) struct Members<M, S: Set> {
    #[deref]
    by_id: BTreeMap<MemberId, Member<M, S>>,
    pub(crate) instances: BTreeMap<InstanceId, MemberId>,
    pub(crate) alarm: Alarm,
}

/// What a heartbeat says about its sender.
pub(crate) struct Caller<'a, S> {
    pub(crate) group: &'a GroupId,
    pub(crate) id: &'a MemberId,
    pub(crate) epoch: MemberEpoch,
    pub(crate) instance: Option<&'a InstanceId>,
    pub(crate) owned: Option<&'a S>,
}

/// Who the sender of a heartbeat turns out to be.
pub(crate) enum Sender {
    Known,
    New,
    /// A static or resumed member that replaces the member `before`.
    Returning {
        before: MemberId,
    },
}

impl<M: Metadata, S: Set> Members<M, S> {
    pub(crate) fn new() -> Self {
        Self { by_id: BTreeMap::new(), instances: BTreeMap::new(), alarm: Alarm::default() }
    }

    // ---- Applying records ----

    /// Adds the member if it is missing. After compaction, any of its records may come first.
    pub(crate) fn entry(&mut self, id: &MemberId) -> &mut Member<M, S> {
        self.by_id.entry(id.clone()).or_insert_with(Member::new)
    }

    pub(crate) fn get_mut(&mut self, id: &MemberId) -> Option<&mut Member<M, S>> {
        self.by_id.get_mut(id)
    }

    pub(crate) fn set_metadata(&mut self, id: &MemberId, metadata: M) {
        if let Some(instance) = metadata.instance() {
            self.instances.insert(instance.clone(), id.clone());
        }
        self.entry(id).metadata = metadata;
    }

    pub(crate) fn remove(&mut self, id: &MemberId) -> Option<Member<M, S>> {
        let member = self.by_id.remove(id)?;
        if let Some(instance) = member.instance()
            && self.instances.get(instance) == Some(id)
        {
            self.instances.remove(instance);
        }
        Some(member)
    }

    // ---- Accessors ----

    pub(crate) fn static_member(
        &self,
        instance: &InstanceId,
    ) -> Option<(&MemberId, &Member<M, S>)> {
        self.get_key_value(self.instances.get(instance)?)
    }

    /// The member whose metadata the sender has, or inherits.
    pub(crate) fn of_sender(&self, id: &MemberId, sender: &Sender) -> Option<&Member<M, S>> {
        match sender {
            Sender::Known => self.get(id),
            Sender::New => None,
            Sender::Returning { before } => self.get(before),
        }
    }

    pub(crate) fn state(&self, epoch: GroupEpoch, assignment_epoch: AssignmentEpoch) -> State {
        if self.is_empty() {
            State::Empty
        } else if epoch.0 > assignment_epoch.0 {
            State::Assigning
        } else if self.values().all(|member| member.current.is_reconciled_to(assignment_epoch)) {
            State::Stable
        } else {
            State::Reconciling
        }
    }

    // ---- Heartbeats ----

    /// Identifies the sender of a heartbeat that joins or stays.
    pub(crate) fn check_sender(
        &self,
        caller: &Caller<'_, S>,
        step: &Step<'_>,
    ) -> Result<Sender, Refusal> {
        let members_max = step.config.consumer_members_max;
        // A returning static member replaces itself, so the group does not grow.
        let returns = caller.instance.is_some_and(|instance| self.instances.contains_key(instance));
        if self.len() >= members_max && !self.contains_key(caller.id) && !returns {
            let message = format!("group is full: at most {members_max} members");
            return Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message));
        }
        match (caller.instance, self.get(caller.id)) {
            (Some(instance), _) => self.check_static(caller, instance, step),
            (None, Some(member)) => check_epoch(member, caller),
            (None, None) if caller.joins() => Ok(Sender::New),
            (None, None) => Err(caller.unknown()),
        }
    }

    fn check_static(
        &self,
        caller: &Caller<'_, S>,
        instance: &InstanceId,
        step: &Step<'_>,
    ) -> Result<Sender, Refusal> {
        let (id, joins) = (caller.id, caller.joins());
        let Some((before, member)) = self.static_member(instance) else {
            return match self.get(id) {
                // This member id has joined without an instance id, or with another one.
                Some(_) if joins => Err(caller.fenced(instance)),
                None if joins => Ok(Sender::New),
                _ => Err(caller.unknown()),
            };
        };
        if before == id && !(joins && member.is_away()) {
            return check_epoch(member, caller);
        }
        if !joins || before != id && self.contains_key(id) {
            return Err(caller.fenced(instance));
        }
        if !member.is_away() && !member.speaks_classic() && !step.has_lost_its_holder(before) {
            let message = format!(
                "instance id {instance} is in use by another member that has not left the group"
            );
            return Err(Refusal::new(ErrorCode::UnreleasedInstanceId, message));
        }
        Ok(Sender::Returning { before: before.clone() })
    }

    /// Identifies the sender of a heartbeat that leaves.
    pub(crate) fn check_leaver(&self, caller: &Caller<'_, S>) -> Result<&Member<M, S>, Refusal> {
        let Some(instance) = caller.instance else {
            return self.get(caller.id).ok_or_else(|| caller.unknown());
        };
        match self.static_member(instance) {
            Some((owner, member)) if owner == caller.id => Ok(member),
            Some(_) => Err(caller.fenced(instance)),
            None => {
                let message = format!("the group has no member with instance id {instance}");
                Err(Refusal::new(ErrorCode::UnknownMemberId, message))
            }
        }
    }

    /// Whether the sender may not know its assignment, although its heartbeat changes nothing.
    pub(crate) fn may_have_missed_answer(&self, caller: &Caller<'_, S>) -> bool {
        self.get(caller.id).is_none_or(|member| {
            member.current.epoch != caller.epoch
                || member.is_just_loaded && caller.owned != Some(&member.current.assigned)
        })
    }

    /// Takes note of a member's report, after its step towards the target of `epoch`.
    pub(crate) fn note_step(
        &mut self,
        id: &MemberId,
        report: &Report<'_, S>,
        epoch: AssignmentEpoch,
        now: Moment,
    ) {
        let Some(member) = self.by_id.get_mut(id) else { return };
        member.is_just_loaded = false;
        if let Some(owned) = report.owned() {
            let revoked = member.confirmed.select(|item| member.current.revoking.has(item));
            member.confirmed = owned.select(|item| member.current.holds(item)).plus(&revoked);
        }
        member.expect_revocation(member.current.epoch.0 < epoch.0, now);
        member.deadlines.next().into_iter().for_each(|at| self.alarm.no_later_than(at));
    }

    // ---- Timeouts ----

    pub(crate) fn renew_session(&mut self, id: &MemberId, timeout_ms: u64, now: Moment) {
        let Some(member) = self.by_id.get_mut(id) else { return };
        member.renew_session(timeout_ms, now);
        member.deadlines.session.into_iter().for_each(|at| self.alarm.no_later_than(at));
    }

    /// After the replay, each member gets a full session timeout, and a full rebalance timeout for a pending revocation.
    pub(crate) fn start(&mut self, timeout_ms: u64, now: Moment) {
        self.by_id.values_mut().for_each(|member| member.start(timeout_ms, now));
        self.set_alarm(&BTreeSet::new());
    }

    /// The members that have missed a deadline. The caller must remove them.
    pub(crate) fn overdue(&mut self, now: Moment) -> BTreeSet<MemberId> {
        if self.alarm.at().is_none_or(|alarm| alarm > now) {
            return BTreeSet::new();
        }
        let over = self.iter().filter(|(_, it)| it.deadlines.next().is_some_and(|at| at <= now));
        let over = over.map(|(id, _)| id.clone()).collect();
        self.set_alarm(&over);
        over
    }

    fn set_alarm(&mut self, except: &BTreeSet<MemberId>) {
        self.alarm.clear();
        let staying = self.by_id.iter().filter(|(id, _)| !except.contains(*id));
        let deadlines = staying.filter_map(|(_, member)| member.deadlines.next());
        deadlines.for_each(|at| self.alarm.no_later_than(at));
    }

    // ---- Offsets ----

    /// A commit must name a member and its current epoch. This fences former owners: a member that has revoked an item has a later epoch,
    /// and a removed member is unknown. Tools may commit while the group is empty.
    pub(crate) fn check_commit(&self, request: &CommitOffsets) -> Result<(), ErrorCode> {
        self.check_committer(request, request.knows_consumer_protocol)
    }

    /// Checks a commit through a producer. The request's version does not show which protocol the consumer uses.
    pub(crate) fn check_transactional_commit(
        &self,
        request: &CommitOffsets,
    ) -> Result<(), ErrorCode> {
        self.check_committer(request, true)
    }

    fn check_committer(
        &self,
        request: &CommitOffsets,
        knows_consumer_protocol: bool,
    ) -> Result<(), ErrorCode> {
        if request.generation_or_epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self.get(&request.member).ok_or(ErrorCode::UnknownMemberId)?;
        if let Some(instance) = &request.instance
            && self.static_member(instance).is_some_and(|(owner, _)| *owner != request.member)
        {
            return Err(ErrorCode::FencedInstanceId);
        }
        if !member.speaks_classic() && !knows_consumer_protocol {
            return Err(ErrorCode::UnsupportedVersion);
        }
        check_current(member, MemberEpoch(request.generation_or_epoch))
    }

    /// A caller that names no member may read.
    pub(crate) fn check_fetch(&self, request: &FetchOffsets) -> Result<(), ErrorCode> {
        let Some(id) = &request.member else { return Ok(()) };
        if id.is_empty() && request.member_epoch.0 < 0 {
            return Ok(());
        }
        check_current(self.get(id).ok_or(ErrorCode::UnknownMemberId)?, request.member_epoch)
    }
}

impl<S> Caller<'_, S> {
    pub(crate) fn joins(&self) -> bool {
        self.epoch.0 == 0
    }

    fn unknown(&self) -> Refusal {
        let message = format!("{:?} is not a member of group {:?}", self.id, self.group);
        Refusal::new(ErrorCode::UnknownMemberId, message)
    }

    fn fenced(&self, instance: &InstanceId) -> Refusal {
        let message =
            format!("member {:?} is fenced: it does not own instance id {instance}", self.id);
        Refusal::new(ErrorCode::FencedInstanceId, message)
    }
}

/// Accepts the current epoch. Also accepts the previous one, since the last answer may have been lost, if the member owns only items that
/// are assigned to it. Epoch 0 always passes: a fenced member gives up its items and rejoins under its id (KAFKA-19233).
fn check_epoch<M, S: Set>(
    member: &Member<M, S>,
    caller: &Caller<'_, S>,
) -> Result<Sender, Refusal> {
    let Current { state, epoch, previous_epoch, assigned, .. } = &member.current;
    let received = caller.epoch;
    let owns_no_other = match caller.owned {
        Some(owned) => !owned.any(|item| !assigned.covers(item)),
        None => member.is_just_loaded && *state != MemberState::Unrevoked,
    };
    let is_repeated = received == *previous_epoch && received < *epoch && owns_no_other;
    let message = if received != *epoch && !caller.joins() && !is_repeated && !mutant!(Mutant::M21)
    {
        format!(
            "the member epoch is {epoch}, not {received}: the member must give up its partitions \
             and rejoin"
        )
    } else if *state == MemberState::Unknown && caller.owned != Some(&S::default()) {
        "the member's state was written by a newer version: the member must rejoin".to_owned()
    } else {
        return Ok(Sender::Known);
    };
    Err(Refusal::new(ErrorCode::FencedMemberEpoch, message))
}

fn check_current<M: Metadata, S: Set>(
    member: &Member<M, S>,
    received: MemberEpoch,
) -> Result<(), ErrorCode> {
    if received == member.current.epoch || mutant!(Mutant::M21) {
        Ok(())
    } else if member.speaks_classic() {
        Err(ErrorCode::IllegalGeneration)
    } else {
        Err(ErrorCode::StaleMemberEpoch)
    }
}
