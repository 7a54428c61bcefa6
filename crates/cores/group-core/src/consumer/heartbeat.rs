//! ConsumerGroupHeartbeat: the one request with which a member joins, stays and leaves.
//!
//! The steps are: identify the sender, update its metadata, compute a new target if needed, and reconcile. All checks come before the first
//! change, so a refused heartbeat changes nothing.

use std::sync::Arc;

use thalweg_client_core::PartitionSet;
use thalweg_client_core::Pattern;
use thalweg_types::{ErrorCode, InstanceId, MemberId, PartitionIndex, TopicId, Uuid};

use super::group::Group;
use super::member::{Current, Member};
use super::sizes::RecordLimits;
use crate::Refusal;
use crate::membership::{AWAY, Caller, LEAVING, Metadata as _, Report, Sender, Target};
use crate::record::{MemberMetadata, Record};
use crate::request::{Client, ConsumerHeartbeat};
use crate::response::ConsumerHeartbeatAnswer;
use crate::step::Step;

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
        let id = if request.member.is_empty() {
            MemberId::from(fresh.to_string())
        } else {
            request.member.clone()
        };
        let owned = request.owned.as_deref().map(PartitionSet::from);
        let caller = Caller {
            group: &request.group,
            id: &id,
            epoch: request.member_epoch,
            instance: request.instance.as_ref(),
            owned: owned.as_ref(),
        };
        if caller.epoch == LEAVING || caller.epoch == AWAY {
            return self.leave(&caller, step);
        }
        let is_newcomer = caller.joins() && !self.members.contains_key(&id);
        let sender = match self.resumed(client, caller.instance).filter(|_| is_newcomer) {
            Some(before) => Sender::Returning { before: before.clone() },
            None => self.members.check_sender(&caller, step)?,
        };
        let updated = self.updated_metadata(&id, &sender, request, client)?;
        if let Some(updated) = &updated {
            RecordLimits::of_records(step.config.records_bytes_max).check(updated, step.topics)?;
        }

        // A member sends all fields when it joins, and after it has missed an answer.
        let is_full = request.rebalance_timeout_ms.is_some()
            && (request.subscribed_names.is_some() || request.subscribed_regex.is_some())
            && owned.is_some();
        let is_unsure = is_full || self.members.may_have_missed_answer(&caller);
        if let Sender::Returning { before } = sender {
            self.replace_member(&before, &id, step);
        }
        let is_subscription_changed = self.store_metadata(&id, updated, step);
        let own = self.members.get(&id).and_then(|member| member.metadata.subscribed_regex.clone());
        self.raise_epoch_for(own.as_deref(), is_subscription_changed, step);
        self.assign_if_outdated(step);
        let report = match &owned {
            None => Report::Unchanged,
            Some(owned) if caller.joins() => Report::Complete(owned),
            Some(owned) if is_unsure => Report::Repeated(owned),
            Some(owned) => Report::Acknowledged(owned),
        };
        let is_assignment_changed = self.reconcile(&id, &report, step);
        self.renew_session(&id, step);
        let is_up_to_date = !is_full
            && !caller.joins()
            && self.members.get(&id).is_some_and(|it| owned.as_ref() == Some(&it.current.assigned));
        Ok(self.answer(&id, is_unsure && !is_up_to_date || is_assignment_changed, step))
    }

    fn answer(
        &self,
        id: &MemberId,
        with_assignment: bool,
        step: &Step<'_>,
    ) -> ConsumerHeartbeatAnswer {
        let new = Current::new();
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

    /// The member that a gateway resumes for its client.
    pub(super) fn resumed<'a>(
        &self,
        client: &'a Client,
        instance: Option<&InstanceId>,
    ) -> Option<&'a MemberId> {
        let is_same = |member: &Member| member.instance() == instance;
        client.predecessors().find(|id| self.members.get(*id).is_some_and(is_same))
    }

    /// The returning member inherits the old member's metadata, target and partitions, but not its epoch.
    pub(super) fn replace_member(&mut self, before: &MemberId, id: &MemberId, step: &mut Step<'_>) {
        let Some(old) = self.members.get(before).cloned() else { return };
        let target = self.target(before).clone();
        for record in self.member_tombstones(before) {
            self.emit(step, record);
        }
        let current = old.bequeathed();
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
        sender: &Sender,
        request: &ConsumerHeartbeat,
        client: &Client,
    ) -> Result<Option<MemberMetadata>, Refusal> {
        let before = self.members.of_sender(id, sender).map(|member| &member.metadata);
        if before.is_some_and(|before| !is_changed(before, request, client)) {
            return Ok(None);
        }
        let mut updated = before.cloned().unwrap_or_else(MemberMetadata::unknown);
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

    /// Moves the member one step towards its target. Returns whether its assigned partitions changed.
    pub(super) fn reconcile(
        &mut self,
        id: &MemberId,
        report: &Report<'_, PartitionSet>,
        step: &mut Step<'_>,
    ) -> bool {
        let Some(member) = self.members.get(id) else { return false };
        let target = Target { epoch: self.assignment_epoch, items: self.target(id) };
        let is_taken =
            |(topic, index): &(TopicId, PartitionIndex)| self.is_taken(id, *topic, *index);
        let exists = |(topic, _): &(TopicId, _)| step.topics.name_of(*topic).is_some();
        let next = member.next_step(&target, report, is_taken, exists);
        let is_changed = next.as_ref().is_some_and(|next| next.assigned != member.current.assigned);
        if let Some(next) = next {
            let record = self.current_record(id, &next);
            self.emit(step, record);
        }
        self.members.note_step(id, report, self.assignment_epoch, step.now.moment);
        is_changed
    }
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
