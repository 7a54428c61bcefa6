//! One broker's replica of one partition, and its changes of role.

use std::collections::VecDeque;

use thalweg_invariants::{EPOCHS, Mutant, check, mutant};
use thalweg_types::{Acks, LeaderEpoch, Moment, NodeId, Offset, PartitionEpoch};

use crate::action::{AckFailure, Action};
use crate::follower::{Follower, PushRefusal};
use crate::leader::{AppendRefusal, HandshakeRefusal, Leader, ReportRefusal, check_epoch};
use crate::lease::Lease;
use crate::log_ends::LogView;
use crate::message::{
    AlterOutcome, Fitness, Handshake, HandshakeAnswer, Push, PushCursor, Report, Verdict,
};
use crate::partition::{Identity, Metadata, Partition, Timing};

/// A replica and its role. The crate's documentation lists the driver's duties.
#[derive(Debug, Clone, Hash)]
pub struct Replica {
    me: Identity,
    timing: Timing,
    fitness: Fitness,
    /// The epoch in which it last became suspect. That epoch's leader may still trust its earlier reports.
    suspect_since: LeaderEpoch,
    role: Role,
    lease: Lease,
    is_stopping: bool,
    /// Counts handshakes across all follower roles, so that no answer matches two of them.
    attempts: u32,
    /// When to report again that this damaged replica cannot lead. A report may be lost, and only this replica knows of the damage.
    report_unfit_at: Option<Moment>,
    actions: VecDeque<Action>,
}

#[derive(Debug, Clone, Hash)]
pub enum Role {
    /// The partition has no leader, or no metadata has arrived yet, or the metadata makes this damaged replica the leader.
    Idle {
        epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
    },
    Leader(Box<Leader>),
    Follower(Box<Follower>),
}

impl Replica {
    /// `fitness` is the result of the log's recovery.
    pub fn new(me: Identity, fitness: Fitness, timing: Timing) -> Self {
        let (epoch, partition_epoch) = (LeaderEpoch::NONE, PartitionEpoch::NONE);
        Self {
            me,
            timing,
            fitness,
            suspect_since: LeaderEpoch::NONE,
            role: Role::Idle { epoch, partition_epoch },
            lease: Lease::Sure,
            is_stopping: false,
            attempts: 0,
            report_unfit_at: None,
            actions: VecDeque::new(),
        }
    }

    // ---- Inputs: metadata and machine ----

    /// Applies new metadata. Ignores it if it is stale or does not yet contain this broker's registration (R13.5). A new leader epoch
    /// starts a new role, even with the same leader.
    pub fn handle_metadata(&mut self, metadata: &Metadata<'_>, log: LogView<'_>, now: Moment) {
        let partition = metadata.partition;
        let is_registered =
            i64::try_from(metadata.applied.0).unwrap_or(i64::MAX) >= self.me.broker_epoch.0;
        if !is_registered || partition.leader_epoch < self.epoch() {
            return;
        }
        if partition.leader_epoch > self.epoch() {
            self.change_role(metadata, log, now);
            return;
        }
        self.check_leader(partition);
        match &mut self.role {
            Role::Leader(leader) => {
                leader.apply_registration(partition, Some(metadata.peers), now, &mut self.actions);
            }
            Role::Follower(follower) => follower.apply_registration(partition),
            Role::Idle { partition_epoch, .. } => {
                *partition_epoch = partition.partition_epoch.max(*partition_epoch);
            }
        }
    }

    /// One epoch has one leader.
    fn check_leader(&self, partition: &Partition) {
        let known = match &self.role {
            Role::Leader(_) => Some(self.me.node),
            Role::Follower(follower) => Some(follower.leader()),
            Role::Idle { .. } => return,
        };
        check!(EPOCHS, known == partition.leader, "{known:?} leads, and so does {partition:?}");
    }

    fn change_role(&mut self, metadata: &Metadata<'_>, log: LogView<'_>, now: Moment) {
        let partition = metadata.partition;
        if let Role::Leader(_) = self.role {
            self.actions.push_back(Action::FailWaiting(AckFailure::LeadershipLost));
        }
        self.report_unfit_at = None;
        self.role = match partition.leader {
            Some(leader) if leader == self.me.node => self.lead(metadata, log, now),
            Some(leader) => self.follow(leader, partition, log, now),
            None => idle(partition),
        };
        if let Role::Leader(leader) = &mut self.role {
            leader.handle_deadline(now, &mut self.actions);
        }
    }

    fn lead(&mut self, metadata: &Metadata<'_>, log: LogView<'_>, now: Moment) -> Role {
        let partition = metadata.partition;
        if self.fitness != Fitness::Fit && !mutant!(Mutant::M30) {
            self.report_unfit(now);
            return idle(partition);
        }
        self.actions.push_back(Action::BeginEpoch(partition.leader_epoch));
        let mut leader =
            Leader::begin(self.me, self.timing, partition, metadata.peers, log.ends, now);
        leader.handle_lease(self.lease);
        if self.is_stopping {
            leader.handle_shutdown();
        }
        Role::Leader(Box::new(leader))
    }

    fn report_unfit(&mut self, now: Moment) {
        self.actions.push_back(Action::ReportUnfit(self.fitness));
        self.report_unfit_at = Some(now.saturating_add_ms(self.timing.retry_ms * 10));
    }

    fn follow(
        &mut self,
        leader: NodeId,
        partition: &Partition,
        log: LogView<'_>,
        now: Moment,
    ) -> Role {
        if self.fitness == Fitness::HaltedDiverged {
            // The halt was under an earlier leader epoch. The handshake will show whether the logs still diverge.
            self.fitness = Fitness::Fit;
        }
        let mut follower = Follower::begin(
            self.me,
            self.timing,
            self.fitness,
            leader,
            partition,
            log,
            self.attempts,
        );
        follower.forget_doubtful_start(partition, &mut self.actions);
        follower.connect(now, &mut self.actions);
        self.attempts = follower.attempts();
        Role::Follower(Box::new(follower))
    }

    /// Ends the present role without taking the next, so that the log can be restarted before a newer leader epoch is applied (O5).
    pub fn step_aside(&mut self) {
        if let Role::Leader(_) = self.role {
            self.actions.push_back(Action::FailWaiting(AckFailure::LeadershipLost));
        }
        self.role = Role::Idle { epoch: self.epoch(), partition_epoch: PartitionEpoch::NONE };
    }

    /// The log was appended to or flushed. A leader's log is never cut.
    pub fn handle_local(&mut self, log: LogView<'_>, now: Moment) {
        match &mut self.role {
            Role::Leader(leader) => leader.handle_local(log.ends, now, &mut self.actions),
            Role::Follower(follower) => follower.handle_local(log, now, &mut self.actions),
            Role::Idle { .. } => {}
        }
    }

    /// [`Action::Truncate`], [`Action::Restart`] or [`Action::Adopt`] was executed and is durable. A new role starts from the log as it is,
    /// so the driver must not pass metadata during a cut; other inputs are allowed. If the replica has changed role before the cut starts,
    /// drop the action and do not report it.
    pub fn handle_cut(&mut self, log: LogView<'_>, now: Moment) {
        if let Role::Follower(follower) = &mut self.role {
            follower.handle_cut(log, now, &mut self.actions);
            self.attempts = follower.attempts();
        }
    }

    /// Damage was found in the log, or has been repaired. A damaged leader resigns, and repeats its report until it is replaced.
    pub fn handle_fitness(&mut self, fitness: Fitness) {
        if fitness == Fitness::Suspect && self.fitness != fitness {
            self.suspect_since = self.epoch();
        }
        self.fitness = fitness;
        let is_unfit = fitness != Fitness::Fit && !mutant!(Mutant::M30);
        if is_unfit {
            self.actions.push_back(Action::ReportUnfit(fitness));
        }
        match &mut self.role {
            Role::Leader(leader) if is_unfit => {
                self.actions.push_back(Action::FailWaiting(AckFailure::LeadershipLost));
                self.role = idle(leader.partition());
                // Report again at the next deadline, and periodically after that.
                self.report_unfit_at = Some(Moment(0));
            }
            Role::Follower(follower) => follower.set_fitness(fitness),
            Role::Leader(_) | Role::Idle { .. } => {}
        }
    }

    /// The state of the broker's lease with the controller has changed (R11).
    pub fn handle_lease(&mut self, lease: Lease) {
        self.lease = lease;
        if let Role::Leader(leader) = &mut self.role {
            leader.handle_lease(lease);
        }
    }

    /// Which brokers confirm this one at present. It counts only for a leader that is not sure of its lease (R11).
    pub fn handle_confirmations(&mut self, confirms: impl Fn(NodeId) -> bool) {
        if let Role::Leader(leader) = &mut self.role {
            leader.handle_confirmations(confirms);
        }
    }

    /// The broker is shutting down, so further appends are refused (R12).
    pub fn handle_shutdown(&mut self) {
        self.is_stopping = true;
        if let Role::Leader(leader) = &mut self.role {
            leader.handle_shutdown();
        }
    }

    /// The controller is about to end the leader epoch `ending`, so appends are refused for a short time (R15.1). Returns whether the
    /// controller may go ahead. Call it again until it returns true.
    pub fn handle_drain(&mut self, ending: LeaderEpoch, now: Moment) -> bool {
        let current = self.epoch();
        match &mut self.role {
            Role::Leader(leader) if current == ending => leader.handle_drain(now),
            // An epoch that has not begun here yet would accept appends as soon as it does.
            _ => current >= ending,
        }
    }

    pub fn handle_deadline(&mut self, now: Moment) {
        match &mut self.role {
            Role::Leader(leader) => leader.handle_deadline(now, &mut self.actions),
            Role::Follower(follower) => {
                follower.handle_deadline(now, &mut self.actions);
                self.attempts = follower.attempts();
            }
            Role::Idle { .. } if self.report_unfit_at.is_some_and(|at| at <= now) => {
                self.report_unfit(now);
            }
            Role::Idle { .. } => {}
        }
    }

    // ---- Inputs as the leader ----

    /// `from` is the authenticated caller (R1).
    pub fn handle_handshake(
        &mut self,
        from: NodeId,
        handshake: &Handshake,
        log: LogView<'_>,
        now: Moment,
    ) -> HandshakeAnswer {
        let current = self.epoch();
        let verdict = match &mut self.role {
            Role::Leader(leader) => {
                leader.handle_handshake(from, handshake, log, now, &mut self.actions)
            }
            Role::Follower(_) | Role::Idle { .. } => {
                let refusal = check_epoch(handshake.leader_epoch, current);
                Verdict::Refused(refusal.err().unwrap_or(HandshakeRefusal::NotLeader))
            }
        };
        let Handshake { leader_epoch, attempt, .. } = *handshake;
        HandshakeAnswer { leader_epoch, attempt, verdict }
    }

    pub fn handle_report(
        &mut self,
        from: NodeId,
        report: &Report,
        now: Moment,
    ) -> Result<(), ReportRefusal> {
        match &mut self.role {
            Role::Leader(leader) => leader.handle_report(from, report, now, &mut self.actions),
            Role::Follower(_) | Role::Idle { .. } => {
                Err(ReportRefusal::UnknownSession(report.session))
            }
        }
    }

    /// The stream to this follower is gone.
    pub fn handle_follower_gone(&mut self, node: NodeId, session: u32) {
        if let Role::Leader(leader) = &mut self.role {
            leader.handle_disconnected(node, session);
        }
    }

    /// The outcome of the [`Action::Propose`] with this epoch and attempt.
    pub fn handle_alter_outcome(
        &mut self,
        epoch: LeaderEpoch,
        attempt: u32,
        outcome: &AlterOutcome,
        now: Moment,
    ) {
        if let Role::Leader(leader) = &mut self.role
            && leader.epoch() == epoch
        {
            leader.handle_alter_outcome(attempt, outcome, now, &mut self.actions);
        }
    }

    // ---- Inputs as a follower ----

    pub fn handle_answer(&mut self, answer: &HandshakeAnswer, log: LogView<'_>, now: Moment) {
        if let Role::Follower(follower) = &mut self.role {
            follower.handle_answer(answer, log, now, &mut self.actions);
            self.attempts = follower.attempts();
            if follower.halted().is_some() {
                self.fitness = Fitness::HaltedDiverged;
                follower.set_fitness(self.fitness);
            }
        }
    }

    /// Checks a push. If it is accepted, append the batches and report the local progress. If it is refused, close its stream. If that was
    /// the current stream, the replica repeats its handshake after a backoff.
    pub fn handle_push(
        &mut self,
        push: &Push<'_>,
        batch_bytes_max: usize,
        now: Moment,
    ) -> Result<(), PushRefusal> {
        let Role::Follower(follower) = &mut self.role else {
            return Err(PushRefusal::NotFollowing);
        };
        let checked = follower.handle_push(push, batch_bytes_max, now, &mut self.actions);
        let is_of_another_stream = matches!(
            checked,
            Err(PushRefusal::NotFollowing
                | PushRefusal::OtherEpoch { .. }
                | PushRefusal::UnknownSession(_))
        );
        if checked.is_err() && !is_of_another_stream {
            follower.handle_disconnected(now);
        }
        checked
    }

    /// The log start has durably moved, because of [`Action::MoveLogStart`] or local retention.
    pub fn handle_log_start(&mut self, log_start: Offset) {
        if let Role::Follower(follower) = &mut self.role {
            follower.handle_log_start(log_start);
        }
    }

    /// The stream to the leader is gone.
    pub fn handle_leader_gone(&mut self, now: Moment) {
        if let Role::Follower(follower) = &mut self.role {
            follower.handle_disconnected(now);
        }
    }

    // ---- Outputs ----

    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    pub fn next_deadline(&self, now: Moment) -> Option<Moment> {
        match &self.role {
            Role::Leader(leader) => leader.next_deadline(now),
            Role::Follower(follower) => follower.next_deadline(),
            Role::Idle { .. } => self.report_unfit_at,
        }
    }

    /// Whether a batch may be appended as the leader, and in which epoch (R4).
    pub fn admit_append(&self, acks: Acks) -> Result<LeaderEpoch, AppendRefusal> {
        match &self.role {
            Role::Leader(leader) => leader.admit_append(acks),
            Role::Follower(follower) => {
                let (leader, epoch) = (Some(follower.leader()), follower.epoch());
                Err(AppendRefusal::NotLeader { leader, epoch })
            }
            Role::Idle { epoch, .. } => {
                Err(AppendRefusal::NotLeader { leader: None, epoch: *epoch })
            }
        }
    }

    /// Whether this replica may serve readers as the leader (R11).
    pub fn may_serve_readers(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.may_serve_readers())
    }

    /// Whether this leader may acknowledge records that are not committed (R11).
    pub fn may_acknowledge_alone(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.may_acknowledge_alone())
    }

    /// Whether no other leader can have acted (R11). Otherwise this one reports no end offset as current.
    pub fn surely_leads(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.surely_leads())
    }

    /// The epoch in which this follower may serve committed records to readers (KIP-392). `None` unless its log is undamaged and a prefix
    /// of the leader's, and its lease has not ended.
    pub fn may_serve_as_follower(&self) -> Option<LeaderEpoch> {
        match &self.role {
            Role::Follower(follower)
                if follower.is_following()
                    && self.lease != Lease::Ended
                    && self.fitness == Fitness::Fit =>
            {
                Some(follower.epoch())
            }
            _ => None,
        }
    }

    /// The leader's high watermark, once it is at least as high as any that an earlier leader reported (R3). `None` means
    /// OFFSET_NOT_AVAILABLE, or that this replica does not lead.
    pub fn true_high_watermark(&self) -> Option<Offset> {
        match &self.role {
            Role::Leader(leader) => leader.true_high_watermark(),
            Role::Follower(_) | Role::Idle { .. } => None,
        }
    }

    /// Followers to ask [`Self::next_push`] for.
    pub fn followers(&self) -> impl Iterator<Item = NodeId> {
        let leader = self.as_leader();
        leader.into_iter().flat_map(Leader::followers)
    }

    /// The next push for a follower; `None` if it is disconnected or up to date. If retention has moved the log start past the cursor,
    /// close the stream. The follower's next handshake then finds that it is out of range.
    pub fn next_push(&self, node: NodeId) -> Option<PushCursor> {
        self.as_leader()?.next_push(node)
    }

    /// As the leader: a client will be told that the records below `log_start` are deleted. So a follower that is not waited for must have
    /// dropped them before it joins the ISR, or it could serve them again as the next leader (R5).
    pub fn require_log_start(&mut self, log_start: Offset) {
        if let Role::Leader(leader) = &mut self.role {
            leader.require_log_start(log_start);
        }
    }

    /// The push of `cursor` was sent with batches up to `end`.
    pub fn pushed(&mut self, node: NodeId, cursor: &PushCursor, end: Offset) {
        if let Role::Leader(leader) = &mut self.role {
            leader.pushed(node, cursor, end);
        }
    }

    /// As a follower: a report to send now, if there is progress that the leader does not know of.
    pub fn take_report(&mut self) -> Option<Report> {
        match &mut self.role {
            Role::Follower(follower) => follower.take_report(),
            Role::Leader(_) | Role::Idle { .. } => None,
        }
    }

    pub fn role(&self) -> &Role {
        &self.role
    }

    pub fn as_leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            Role::Follower(_) | Role::Idle { .. } => None,
        }
    }

    pub fn fitness(&self) -> Fitness {
        self.fitness
    }

    /// Whether the replica is suspect and may drop its log, given a registration of `epoch` in which it is neither in sync nor eligible. A
    /// leader that has seen it as fit could add it back at any moment, so that leader's epoch must be over (R5).
    pub fn may_discard_log(&self, epoch: LeaderEpoch) -> bool {
        self.fitness == Fitness::Suspect && epoch > self.suspect_since
    }

    /// The newest leader epoch that it knows of.
    pub fn epoch(&self) -> LeaderEpoch {
        match &self.role {
            Role::Idle { epoch, .. } => *epoch,
            Role::Leader(leader) => leader.epoch(),
            Role::Follower(follower) => follower.epoch(),
        }
    }
}

fn idle(partition: &Partition) -> Role {
    let Partition { leader_epoch, partition_epoch, .. } = *partition;
    Role::Idle { epoch: leader_epoch, partition_epoch }
}
