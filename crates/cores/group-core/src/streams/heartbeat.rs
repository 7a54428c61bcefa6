//! StreamsGroupHeartbeat: the one request with which a member joins, stays and leaves.
//!
//! All checks come before the first change, so a refused heartbeat changes nothing. A long append can be interrupted between any two
//! records. So the group's epoch rises before the change that calls for it, and the assignment's epoch after the targets.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_types::{AssignmentEpoch, ErrorCode, MemberId};

use super::assignor::{self, Candidate};
use super::group::{Group, member_tombstones};
use super::layout::Layout;
use super::topology::invalid;
use super::{
    Answer, Config, Heartbeat, Pairs, Status, StatusCode, TASKS_MAX, Task, TaskOffsets, Tasks,
    Topology,
};
use crate::Refusal;
use crate::membership::{
    AWAY, Caller, LEAVING, MemberState, Report, Sender, after, check_lengths, check_names,
};
use crate::record::{Record, StreamsGroupMetadata, StreamsMember, StreamsRecord};
use crate::request::Client;
use crate::step::Step;

/// The heartbeat interval of a member that waits for tasks. Nobody processes a task between its release and that member's next heartbeat.
const WAITING_INTERVAL_MS: u64 = 500;

/// The checks that do not depend on the state of the group.
pub(super) fn check_request(request: &Heartbeat, record_bytes_max: usize) -> Result<(), Refusal> {
    let refuse = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let Heartbeat { group, member, member_epoch, .. } = request;
    let (instance, rack) = (request.instance.as_ref(), request.rack.as_deref());
    check_names(group.as_str(), member.as_str(), *member_epoch, instance, rack)?;
    if member.is_empty() {
        return refuse("the member id must not be empty");
    }
    let topology = match &request.topology {
        Some(topology) if member_epoch.0 == 0 => topology,
        Some(_) => return refuse("only a joining member may send a topology"),
        None if member_epoch.0 == 0 => return refuse("a joining member must send its topology"),
        None => return Ok(()),
    };
    if request.rebalance_timeout_ms.is_none() {
        return refuse("a joining member must set a rebalance timeout");
    }
    if request.owned.as_ref().is_none_or(|owned| !owned.is_empty()) {
        return refuse("a joining member must send empty lists of tasks");
    }
    let record = StreamsRecord::Topology(Some(Arc::clone(topology)));
    let bytes = Record::Streams(group.clone(), record).encoded_bytes();
    if bytes > record_bytes_max {
        return Err(invalid(format!(
            "the topology is too large: it has {bytes} bytes, and the limit is {record_bytes_max}"
        )));
    }
    topology.check()
}

impl Group {
    /// Decides a heartbeat that has passed [`check_request`].
    pub(super) fn heartbeat(
        &mut self,
        request: &Heartbeat,
        client: &Client,
        step: &mut Step<'_>,
    ) -> Result<Answer, Refusal> {
        let id = &request.member;
        let caller = Caller {
            group: &request.group,
            id,
            epoch: request.member_epoch,
            instance: request.instance.as_ref(),
            owned: request.owned.as_ref(),
        };
        if caller.epoch == LEAVING || caller.epoch == AWAY {
            return self.leave(&caller, request.shuts_down, step);
        }
        let sender = self.members.check_sender(&caller, step)?;
        let topology = self.check_topology(request)?;
        let make = || Arc::new(Layout::new(&topology, step.topics));
        let layout = self.unstored.layout.clone().unwrap_or_else(make);
        self.check_tasks(&caller, &layout)?;
        let before = self.members.of_sender(id, &sender).map(|member| member.metadata.clone());
        let metadata = updated(before.as_ref(), request, client);
        let is_updated = before.as_ref() != Some(&metadata);
        if is_updated {
            self.check_size(id, &metadata, step)?;
        }

        let config = step.topics.streams_config(&self.id);
        let is_unsure = self.members.may_have_missed_answer(&caller) || caller.joins();
        if self.members.is_empty() {
            let delay_ms = config.initial_rebalance_delay_ms;
            self.unstored.delayed_until = step.now.moment.saturating_add_ms(delay_ms);
        }
        if self.topology.is_none() {
            self.emit(step, StreamsRecord::Topology(Some(Arc::clone(&topology))));
        }
        self.unstored.layout = Some(Arc::clone(&layout));
        let is_misplaced = before.is_none_or(|before| placement(&before) != placement(&metadata));
        self.raise_epoch(is_misplaced, &topology, &layout, &config, step);
        if let Sender::Returning { before } = &sender {
            self.replace_member(before, id, metadata, step);
        } else if is_updated {
            self.emit(step, StreamsRecord::Member(id.clone(), Some(metadata)));
        }
        if is_misplaced && caller.joins() {
            self.drop_shared_tasks(id, step);
        }
        self.note_reports(request, &topology);
        if step.now.moment >= self.unstored.delayed_until {
            self.assign_if_outdated(&topology, &layout, &config, step);
        }
        // After a failed heartbeat a member repeats its report, and nothing shows that it is a repeat.
        let report = match caller.owned {
            None => Report::Unchanged,
            Some(owned) if caller.joins() => Report::Complete(owned),
            Some(owned) => Report::Repeated(owned),
        };
        let is_changed = self.reconcile(id, &report, step);
        self.members.renew_session(id, config.session_timeout_ms, step.now.moment);
        Ok(self.answer(request, is_unsure || is_changed, &topology, &layout, config))
    }

    fn leave(
        &mut self,
        caller: &Caller<'_, Tasks>,
        shuts_down: bool,
        step: &mut Step<'_>,
    ) -> Result<Answer, Refusal> {
        let (id, away) = (caller.id, self.members.check_leaver(caller)?.away());
        if shuts_down {
            self.unstored.shutdown_by.get_or_insert_with(|| id.clone());
        }
        if caller.epoch == AWAY {
            self.move_to(id, away, step);
            self.members.entry(id).deadlines.revocation = None;
        } else {
            self.remove_members(&BTreeSet::from([id.clone()]), step);
        }
        Ok(Answer { member_epoch: caller.epoch.0, ..Answer::default() })
    }

    // ---- Checks ----

    /// Returns the group's topology. A member with an earlier epoch of it is admitted, and gets a status.
    fn check_topology(&self, request: &Heartbeat) -> Result<Arc<Topology>, Refusal> {
        match (&self.topology, &request.topology) {
            (Some(own), Some(sent)) if sent.epoch >= own.epoch && sent != own => {
                let message = "the topology differs from the group's, and a streams group cannot \
                               change its topology: stop the application, and run it once with \
                               group.protocol=classic, which keeps its offsets";
                Err(Refusal::new(ErrorCode::InvalidRequest, message))
            }
            (Some(topology), _) | (None, Some(topology)) => Ok(Arc::clone(topology)),
            (None, None) => {
                let message = "the group has no topology: the member must rejoin";
                Err(Refusal::new(ErrorCode::FencedMemberEpoch, message))
            }
        }
    }

    /// A task that the member was given passes in any case, because a source may have been created again with fewer partitions.
    fn check_tasks(&self, caller: &Caller<'_, Tasks>, layout: &Layout) -> Result<(), Refusal> {
        let member = self.members.get(caller.id).filter(|_| layout.problem.is_none());
        let Some((member, owned)) = member.zip(caller.owned) else { return Ok(()) };
        match owned.iter().find(|held| !layout.has(&held.1) && !member.current.holds(held)) {
            Some((_, Task { subtopology, partition })) => {
                let message = format!("the topology has no task {subtopology:.64}_{partition}");
                Err(Refusal::new(ErrorCode::InvalidRequest, message))
            }
            None => Ok(()),
        }
    }

    fn check_size(
        &self,
        id: &MemberId,
        member: &StreamsMember,
        step: &Step<'_>,
    ) -> Result<(), Refusal> {
        let tags = member.tags.iter().flat_map(|(key, value)| [key, value]);
        let host = member.endpoint.iter().map(|endpoint| &endpoint.host);
        check_lengths(tags.chain(host).chain([&member.process]).map(|text| &**text))?;
        let record = StreamsRecord::Member(id.clone(), Some(member.clone()));
        let limit = step.config.records_bytes_max;
        if Record::Streams(self.id.clone(), record).encoded_bytes() > limit {
            let message = format!("the member's tags and ids exceed the limit of {limit} bytes");
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        Ok(())
    }

    // ---- Changes ----

    /// Raises the group's epoch if a member has to be placed, or if the topics or the configs have changed.
    fn raise_epoch(
        &mut self,
        is_misplaced: bool,
        topology: &Topology,
        layout: &Layout,
        config: &Config,
        step: &mut Step<'_>,
    ) {
        let replicas = config.standby_replicas.to_string();
        let mut configs = Pairs::from([("num.standby.replicas".into(), replicas.into())]);
        if !config.rack_aware_tags.is_empty() {
            let tags = config.rack_aware_tags.join(",");
            configs.insert("rack.aware.assignment.tags".into(), tags.into());
        }
        let mut metadata = StreamsGroupMetadata {
            epoch: self.metadata.epoch,
            metadata_hash: layout.metadata_hash,
            validated_topology_epoch: if layout.problem.is_none() { topology.epoch } else { -1 },
            assignment_configs: configs,
        };
        if is_misplaced || metadata != self.metadata {
            metadata.epoch = after(metadata.epoch);
            self.emit(step, StreamsRecord::Group(Some(metadata)));
        }
    }

    /// The returning member inherits the old member's target and tasks.
    fn replace_member(
        &mut self,
        before: &MemberId,
        id: &MemberId,
        metadata: StreamsMember,
        step: &mut Step<'_>,
    ) {
        let Some(old) = self.members.get(before) else { return };
        let current = self.stored(before, old.bequeathed());
        let target = self.targets.get(before).cloned().unwrap_or_default();
        member_tombstones(before).into_iter().for_each(|record| self.emit(step, record));
        self.emit(step, StreamsRecord::Member(id.clone(), Some(metadata)));
        self.emit(step, StreamsRecord::Target(id.clone(), Some(target)));
        self.emit(step, StreamsRecord::Current(id.clone(), Some(current)));
    }

    /// Keeps what a heartbeat says and no record holds. A process may have the state of an earlier topology on its disk.
    fn note_reports(&mut self, request: &Heartbeat, topology: &Topology) {
        let known = |offsets: &TaskOffsets| {
            let known = offsets.iter().filter_map(|(task, offset)| {
                Some((Task::new(&topology.find(&task.subtopology)?.id, task.partition), *offset))
            });
            (request.member.clone(), known.take(TASKS_MAX).collect())
        };
        self.unstored.offsets.extend(request.offsets.as_ref().map(known));
        self.unstored.end_offsets.extend(request.end_offsets.as_ref().map(known));
        if request.shuts_down {
            self.unstored.shutdown_by.get_or_insert_with(|| request.member.clone());
        }
    }

    /// Computes new targets if the group's epoch is ahead of the assignment's. Stores only the targets that change.
    fn assign_if_outdated(
        &mut self,
        topology: &Topology,
        layout: &Layout,
        config: &Config,
        step: &mut Step<'_>,
    ) {
        if self.metadata.epoch.0 <= self.assignment_epoch.0 {
            return;
        }
        let (no_tasks, no_offsets) = (Tasks::new(), TaskOffsets::new());
        let candidates = self.members.iter().map(|(id, member)| Candidate {
            process: &member.metadata.process,
            tags: &member.metadata.tags,
            target: self.targets.get(id).unwrap_or(&no_tasks),
            held: member.current.held().collect(),
            offsets: self.unstored.offsets.get(id).unwrap_or(&no_offsets),
        });
        let work = layout.task_counts.iter().map(|(id, count)| {
            (id, *count, topology.find(id).is_some_and(|part| !part.changelogs.is_empty()))
        });
        let targets = assignor::assign(&Vec::from_iter(candidates), work, config);
        let changed = self.members.keys().cloned().zip(targets);
        let changed = changed.filter(|(id, target)| self.targets.get(id) != Some(target));
        for (id, target) in Vec::from_iter(changed) {
            self.emit(step, StreamsRecord::Target(id, Some(target)));
        }
        let epoch = AssignmentEpoch(self.metadata.epoch.0);
        self.emit(step, StreamsRecord::TargetEpoch(Some(epoch)));
    }

    // ---- The answer ----

    fn answer(
        &mut self,
        request: &Heartbeat,
        is_news: bool,
        topology: &Topology,
        layout: &Layout,
        mut config: Config,
    ) -> Answer {
        let endpoints = self.endpoints(topology, layout);
        let Some(member) = self.members.get(&request.member) else { return Answer::default() };
        let (current, statuses) =
            (&member.current, self.statuses(&member.metadata, layout, &config));
        let is_delayed = self.metadata.epoch.0 > self.assignment_epoch.0;
        if layout.problem.is_none() && (is_delayed || current.state == MemberState::Unreleased) {
            config.heartbeat_interval_ms = config.heartbeat_interval_ms.min(WAITING_INTERVAL_MS);
        }
        // A member that reports other tasks may have missed the answer that assigned these.
        let differs = request.owned.as_ref().is_some_and(|owned| *owned != current.assigned);
        Answer {
            member_epoch: current.epoch.0,
            config: Some(config),
            statuses,
            tasks: (is_news || differs).then(|| current.assigned.clone()),
            endpoints_epoch: endpoints.epoch,
            endpoints: (request.endpoints_epoch != endpoints.epoch).then_some(endpoints.table),
            missing_topics: layout.missing.clone(),
        }
    }

    fn statuses(&self, member: &StreamsMember, layout: &Layout, config: &Config) -> Vec<Status> {
        let mut statuses = Vec::from_iter(layout.problem.clone());
        let mut add = |code, detail: String| statuses.push(Status::new(code, detail));
        if let Some(group) = self.topology.as_ref().filter(|it| it.epoch > member.topology_epoch) {
            let (own, epoch) = (member.topology_epoch, group.epoch);
            let detail =
                format!("the member's topology has the epoch {own}, and the group's {epoch}");
            add(StatusCode::StaleTopology, detail);
        }
        if self.metadata.epoch.0 > self.assignment_epoch.0 {
            let detail = "the group waits for further members (streams.initial.rebalance.delay.ms)";
            add(StatusCode::AssignmentDelayed, detail.to_owned());
        }
        if let Some(id) = &self.unstored.shutdown_by {
            let detail =
                format!("member {:.200} has asked the application to shut down", id.as_str());
            add(StatusCode::ShutdownApplication, detail);
        }
        let lacking = config.rack_aware_tags.iter().filter(|tag| !member.tags.contains_key(*tag));
        let lacking = Vec::from_iter(lacking.map(|tag| format!("client.tag.{tag}")));
        if !lacking.is_empty() {
            let detail =
                format!("the group places standby tasks by tags: set {}", lacking.join(", "));
            add(StatusCode::MissingClientTags, detail);
        }
        statuses
    }
}

/// The member's metadata, with the fields that the request sets.
fn updated(before: Option<&StreamsMember>, request: &Heartbeat, client: &Client) -> StreamsMember {
    let before = before.cloned().unwrap_or_default();
    let joins = request.member_epoch.0 == 0;
    StreamsMember {
        instance: request.instance.clone().or(before.instance),
        rack: request.rack.clone().or(before.rack),
        client_id: Arc::clone(&client.id),
        client_host: Arc::clone(&client.host),
        rebalance_timeout_ms: request.rebalance_timeout_ms.unwrap_or(before.rebalance_timeout_ms),
        topology_epoch: request.topology.as_ref().map_or(before.topology_epoch, |it| it.epoch),
        process: request.process.clone().unwrap_or(before.process),
        // A process that starts again may no longer have one.
        endpoint: request.endpoint.clone().or_else(|| before.endpoint.filter(|_| !joins)),
        tags: request.tags.clone().unwrap_or(before.tags),
    }
}

/// The part of a member's metadata that the assignor reads.
fn placement(member: &StreamsMember) -> (&str, &Pairs) {
    (&member.process, &member.tags)
}
