//! ConsumerGroupHeartbeat: the one request with which a member joins, stays and leaves.
//!
//! The steps are: identify the sender, update its metadata, compute a new target if needed, and reconcile. All checks come before the first
//! change, so a refused heartbeat changes nothing.

use std::sync::Arc;

use thalweg_client_core::PartitionSet;
use thalweg_client_core::Pattern;
use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{ErrorCode, InstanceId, MemberEpoch, MemberId, Uuid};

use super::group::Group;
use super::member::{AWAY, LEAVING, Member};
use super::reconcile::{Current, MayTakeUp, MemberState, OwnedReport, Target};
use super::sizes::RecordLimits;
use crate::Refusal;
use crate::record::{MemberMetadata, Record};
use crate::request::{Client, ConsumerHeartbeat};
use crate::response::ConsumerHeartbeatAnswer;
use crate::step::Step;

enum HeartbeatSender {
    Known,
    New,
    /// A static or resumed member that replaces the member `before`.
    Returning {
        before: MemberId,
    },
}

/// Accepts the current epoch. Also accepts the previous one, since the last answer may have been lost, if the member reports only
/// partitions that are assigned to it. Epoch 0 always passes: a fenced member gives up its partitions and rejoins under its id
/// (KAFKA-19233).
fn check_epoch(
    member: &Member,
    received: MemberEpoch,
    owned: Option<&PartitionSet>,
) -> Result<(), Refusal> {
    let Current { epoch, previous_epoch, assigned, .. } = &member.current;
    let is_repeated = received == *previous_epoch
        && received < *epoch
        && owned.is_some_and(|owned| owned.is_subset(assigned));
    if received == *epoch || received.0 == 0 || is_repeated || mutant!(Mutant::M21) {
        return Ok(());
    }
    let message = format!(
        "the member epoch is {epoch}, not {received}: the member must give up its partitions and \
         rejoin"
    );
    Err(Refusal::new(ErrorCode::FencedMemberEpoch, message))
}

// ---- Deciding ----

impl Group {
    /// Decides a heartbeat that has passed [`check_request`](super::request::check_request). `fresh` becomes the id of a member that has
    /// none.
    pub(crate) fn heartbeat(
        &mut self,
        request: &ConsumerHeartbeat,
        client: &Client,
        fresh: Uuid,
        step: &mut Step<'_>,
    ) -> Result<ConsumerHeartbeatAnswer, Refusal> {
        if request.member_epoch == LEAVING || request.member_epoch == AWAY {
            return self.leave(request, step);
        }
        let id = if request.member.is_empty() {
            MemberId::from(fresh.to_string())
        } else {
            request.member.clone()
        };
        let owned = request.owned.as_deref().map(PartitionSet::from);
        let sender = self.check_sender(&id, request, client, owned.as_ref(), step)?;
        let updated = self.updated_metadata(&id, &sender, request, client)?;
        if let Some(updated) = &updated {
            RecordLimits::of_records(step.config.records_bytes_max).check(updated, step.topics)?;
        }
        self.check_unknown_state(&id, owned.as_ref())?;

        let joins = !matches!(sender, HeartbeatSender::Known);
        if let HeartbeatSender::Returning { before } = sender {
            self.replace_member(&before, &id, step);
        }
        let is_subscription_changed = self.store_metadata(&id, updated, step);
        let own = self.members.get(&id).and_then(|member| member.metadata.subscribed_regex.clone());
        self.raise_epoch_for(own.as_deref(), is_subscription_changed, step);
        self.assign_if_outdated(step);
        // A member sends all fields when it joins, and after it has missed an answer.
        let is_full = request.member_epoch.0 == 0
            || request.rebalance_timeout_ms.is_some()
                && (request.subscribed_names.is_some() || request.subscribed_regex.is_some())
                && owned.is_some();
        let member = self.members.get(&id).filter(|m| m.current.epoch == request.member_epoch);
        let may_take_up = match member {
            Some(member) if is_full => MayTakeUp::Only(member.assigned_with_epoch.clone()),
            Some(_) => MayTakeUp::All,
            None => MayTakeUp::NOTHING,
        };
        let report = OwnedReport { owned: owned.as_ref(), may_take_up: &may_take_up };
        let is_assignment_changed = self.reconcile(&id, report, step);
        self.renew_session(&id, step);
        Ok(self.answer(&id, joins || is_full || is_assignment_changed, step))
    }

    fn answer(
        &self,
        id: &MemberId,
        with_assignment: bool,
        step: &Step<'_>,
    ) -> ConsumerHeartbeatAnswer {
        let new = Current::NEW;
        let current = self.members.get(id).map_or(&new, |member| &member.current);
        let own = step.topics.own_times(&self.id).heartbeat_interval_ms;
        let interval_ms = own.unwrap_or(step.config.consumer_heartbeat_interval_ms);
        ConsumerHeartbeatAnswer {
            error: ErrorCode::None,
            error_message: None,
            member: Some(id.clone()),
            member_epoch: current.epoch,
            heartbeat_interval_ms: i32::try_from(interval_ms).unwrap_or(i32::MAX),
            assignment: with_assignment.then(|| current.assigned.to_lists()),
        }
    }

    // ---- Identifying the sender ----

    fn check_sender(
        &self,
        id: &MemberId,
        request: &ConsumerHeartbeat,
        client: &Client,
        owned: Option<&PartitionSet>,
        step: &Step<'_>,
    ) -> Result<HeartbeatSender, Refusal> {
        let joins = request.member_epoch.0 == 0;
        if joins
            && !self.members.contains_key(id)
            && let Some(before) = self.resumed(client, request.instance.as_ref())
        {
            return Ok(HeartbeatSender::Returning { before: before.clone() });
        }
        let members_max = step.config.consumer_members_max;
        if self.members.len() >= members_max && !self.members.contains_key(id) {
            let message = format!("group is full: at most {members_max} members");
            // A returning static member replaces itself, so the group does not grow.
            let instance = request.instance.as_ref();
            if !instance.is_some_and(|instance| self.instances.contains_key(instance)) {
                return Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message));
            }
        }
        match &request.instance {
            Some(instance) => self.check_static(id, instance, request, owned, step),
            None => match self.members.get(id) {
                Some(member) => check_epoch(member, request.member_epoch, owned)
                    .map(|()| HeartbeatSender::Known),
                None if joins => Ok(HeartbeatSender::New),
                None => Err(self.unknown_member(id)),
            },
        }
    }

    fn check_static(
        &self,
        id: &MemberId,
        instance: &InstanceId,
        request: &ConsumerHeartbeat,
        owned: Option<&PartitionSet>,
        step: &Step<'_>,
    ) -> Result<HeartbeatSender, Refusal> {
        let joins = request.member_epoch.0 == 0;
        let Some((before, member)) = self.static_member(instance) else {
            return match self.members.get(id) {
                // This member id has joined without an instance id, or with another one.
                Some(_) if joins => Err(fenced_instance(id, instance)),
                None if joins => Ok(HeartbeatSender::New),
                _ => Err(self.unknown_member(id)),
            };
        };
        if before == id && !(joins && member.is_away()) {
            return check_epoch(member, request.member_epoch, owned)
                .map(|()| HeartbeatSender::Known);
        }
        if !joins {
            return Err(fenced_instance(id, instance));
        }
        if before != id && self.members.contains_key(id) {
            return Err(fenced_instance(id, instance));
        }
        if !member.is_away() && member.classic().is_none() && !step.has_lost_its_holder(before) {
            let message = format!(
                "instance id {instance} is in use by another member that has not left the group"
            );
            return Err(Refusal::new(ErrorCode::UnreleasedInstanceId, message));
        }
        Ok(HeartbeatSender::Returning { before: before.clone() })
    }

    /// The member that a gateway resumes for its client.
    pub(super) fn resumed<'a>(
        &self,
        client: &'a Client,
        instance: Option<&InstanceId>,
    ) -> Option<&'a MemberId> {
        let is_same = |member: &Member| member.instance() == instance;
        client.predecessors().find(|id| self.members.get(*id).is_some_and(is_same))
    }

    pub(super) fn static_member(&self, instance: &InstanceId) -> Option<(&MemberId, &Member)> {
        let id = self.instances.get(instance)?;
        self.members.get_key_value(id)
    }

    pub(super) fn unknown_member(&self, id: &MemberId) -> Refusal {
        let message = format!("{id:?} is not a member of group {:?}", self.id);
        Refusal::new(ErrorCode::UnknownMemberId, message)
    }

    /// The returning member inherits the old member's metadata, target and partitions, but not its epoch.
    pub(super) fn replace_member(&mut self, before: &MemberId, id: &MemberId, step: &mut Step<'_>) {
        let Some(old) = self.members.get(before).cloned() else { return };
        let target = self.target(before).clone();
        for record in self.member_tombstones(before) {
            self.emit(step, record);
        }
        let current =
            Current { epoch: MemberEpoch(0), previous_epoch: MemberEpoch(0), ..old.current };
        self.emit(step, Record::ConsumerMember(self.key(id), Some(old.metadata)));
        self.emit(step, Record::Target(self.key(id), Some(target.to_lists())));
        let record = self.current_record(id, &current);
        self.emit(step, record);
    }

    // ---- Updating the member's metadata ----

    /// The member's new metadata; `None` if it is unchanged.
    fn updated_metadata(
        &self,
        id: &MemberId,
        sender: &HeartbeatSender,
        request: &ConsumerHeartbeat,
        client: &Client,
    ) -> Result<Option<MemberMetadata>, Refusal> {
        let before = match sender {
            HeartbeatSender::Known => self.members.get(id),
            HeartbeatSender::New => None,
            HeartbeatSender::Returning { before } => self.members.get(before),
        };
        let before = before.map(|member| &member.metadata);
        if before.is_some_and(|before| !is_changed(before, request, client)) {
            return Ok(None);
        }
        let mut updated = before.cloned().unwrap_or_else(|| Member::new().metadata);
        let old_regex = updated.subscribed_regex.clone();
        update_from_heartbeat(&mut updated, request, client);
        if updated.subscribed_regex != old_regex
            && let Some(expression) = &updated.subscribed_regex
        {
            Pattern::new(expression).map_err(|error| {
                let message = format!("invalid subscription regex: {error}");
                Refusal::new(ErrorCode::InvalidRegularExpression, message)
            })?;
        }
        Ok(Some(updated))
    }

    /// Stores the member's new metadata. Returns whether a new assignment is needed: its subscription or the group's assignor has changed.
    pub(super) fn store_metadata(
        &mut self,
        id: &MemberId,
        updated: Option<MemberMetadata>,
        step: &mut Step<'_>,
    ) -> bool {
        let Some(updated) = updated else { return false };
        let is_subscription_changed = self.members.get(id).is_none_or(|member| {
            let before = &member.metadata;
            (&before.subscribed_names, &before.subscribed_regex)
                != (&updated.subscribed_names, &updated.subscribed_regex)
        });
        let assignor = self.assignor(step.config.consumer_assignor);
        self.emit(step, Record::ConsumerMember(self.key(id), Some(updated)));
        is_subscription_changed || self.assignor(step.config.consumer_assignor) != assignor
    }

    // ---- Reconciling ----

    /// A member whose state was written by a newer version must rejoin without partitions.
    fn check_unknown_state(
        &self,
        id: &MemberId,
        owned: Option<&PartitionSet>,
    ) -> Result<(), Refusal> {
        let is_unknown =
            self.members.get(id).is_some_and(|m| m.current.state == MemberState::Unknown);
        if is_unknown && owned.is_none_or(|owned| !owned.is_empty()) {
            let message =
                "the member's state was written by a newer version: the member must rejoin";
            return Err(Refusal::new(ErrorCode::FencedMemberEpoch, message));
        }
        Ok(())
    }

    /// Moves the member one step towards its target. Returns whether its assigned partitions changed.
    pub(super) fn reconcile(
        &mut self,
        id: &MemberId,
        report: OwnedReport<'_>,
        step: &mut Step<'_>,
    ) -> bool {
        let Some(member) = self.members.get(id) else { return false };
        let target = Target { epoch: self.assignment_epoch, partitions: self.target(id) };
        let is_taken = |topic, partition| self.is_taken(id, topic, partition);
        let Ok(Some(next)) = member.current.reconcile(target, report, is_taken) else {
            return false;
        };
        let is_assignment_changed = next.assigned != member.current.assigned;
        let speaks_classic = member.classic().is_some();
        let timeout_ms = member.rebalance_timeout_ms();
        let record = self.current_record(id, &next);
        self.emit(step, record);
        let deadline = (next.state == MemberState::UnrevokedPartitions && !speaks_classic)
            .then(|| step.now.moment.saturating_add_ms(timeout_ms));
        if let Some(member) = self.members.get_mut(id) {
            member.deadlines.revocation = deadline;
        }
        if let Some(deadline) = deadline {
            self.alarm.no_later_than(deadline);
        }
        is_assignment_changed
    }
}

fn fenced_instance(id: &MemberId, instance: &InstanceId) -> Refusal {
    let message = format!("member {id:?} is fenced: it does not own instance id {instance}");
    Refusal::new(ErrorCode::FencedInstanceId, message)
}

/// Whether the request changes the member's metadata.
fn is_changed(before: &MemberMetadata, request: &ConsumerHeartbeat, client: &Client) -> bool {
    let text = |new: &Option<Arc<str>>, old: &Option<Arc<str>>| new.is_some() && new != old;
    let regex = request.subscribed_regex.as_ref().map(some_text);
    let instance = request.instance.is_some() && request.instance != before.instance;
    let timeout = request.rebalance_timeout_ms;
    instance
        || before.classic.is_some()
        || before.client_id != client.id
        || before.client_host != client.host
        || text(&request.rack, &before.rack)
        || text(&request.server_assignor, &before.server_assignor)
        || timeout.is_some_and(|timeout| timeout != before.rebalance_timeout_ms)
        || regex.is_some_and(|regex| regex != before.subscribed_regex)
        || request.subscribed_names.as_ref().is_some_and(|names| {
            *names != before.subscribed_names && {
                let mut names = names.clone();
                sort(&mut names);
                names != before.subscribed_names
            }
        })
}

/// Overwrites the member's metadata with the fields that the request sets.
fn update_from_heartbeat(
    updated: &mut MemberMetadata,
    request: &ConsumerHeartbeat,
    client: &Client,
) {
    updated.client_id = Arc::clone(&client.id);
    updated.client_host = Arc::clone(&client.host);
    updated.classic = None;
    if request.instance.is_some() {
        updated.instance.clone_from(&request.instance);
    }
    if request.rack.is_some() {
        updated.rack.clone_from(&request.rack);
    }
    if request.server_assignor.is_some() {
        updated.server_assignor.clone_from(&request.server_assignor);
    }
    if let Some(timeout) = request.rebalance_timeout_ms {
        updated.rebalance_timeout_ms = timeout;
    }
    if let Some(names) = &request.subscribed_names {
        updated.subscribed_names.clone_from(names);
        sort(&mut updated.subscribed_names);
    }
    if let Some(regex) = &request.subscribed_regex {
        updated.subscribed_regex = some_text(regex);
    }
}

/// An empty expression means no expression.
fn some_text(text: &Arc<str>) -> Option<Arc<str>> {
    (!text.is_empty()).then(|| Arc::clone(text))
}

fn sort(names: &mut Vec<thalweg_types::TopicName>) {
    names.sort_unstable();
    names.dedup();
}
