//! Entering a partition, and executing the replica's actions.
//!
//! A caller takes the lock, gives one input to the replica, and settles: every action is executed in order before the lock is released.
//! Nothing here waits. Waiters that become due are collected, and woken after the lock is released.

use parking_lot::MutexGuard;
use thalweg_invariants::{ACK_DURABILITY, check};
use thalweg_panics::Critical;
use thalweg_replication_core::{AckFailure, Action, Halt, Lease, Metadata};
use thalweg_types::{Moment, Offset};

use super::following::Cut;
use super::waiters::Wakeups;
use super::{Partition, PartitionInner};
use crate::error::AckError;

/// How often to recheck a lease in doubt while waiters need it for their acknowledgement.
const DOUBT_CHECK_INTERVAL_MS: u64 = 50;

/// The holder of a partition's lock.
pub(super) struct Entered<'a> {
    pub(super) partition: &'a Partition,
    pub(super) inner: MutexGuard<'a, PartitionInner>,
    pub(super) now: Moment,
    pub(super) due: Wakeups,
}

impl Partition {
    /// Runs `input` under the lock, settles, and then wakes the waiters that are due.
    pub(super) fn enter<T>(&self, input: impl FnOnce(&mut Entered<'_>) -> T) -> T {
        let now = self.hub.now();
        let mut entered =
            Entered { partition: self, inner: self.lock(now), now, due: Wakeups::default() };
        // A replica that is half changed could acknowledge records that it does not have.
        let _critical = Critical::enter("a change to a partition");
        let result = input(&mut entered);
        entered.settle();
        let Entered { inner, due, .. } = entered;
        drop(inner);
        due.wake(self);
        result
    }

    /// Takes the lock, and gives the replica the current state of the lease.
    pub(super) fn lock(&self, now: Moment) -> MutexGuard<'_, PartitionInner> {
        let mut inner = self.inner.lock();
        let lease = self.hub.lease.at(now);
        inner.replica.handle_lease(lease);
        if lease != Lease::Sure {
            let rule = self.hub.lease.rule();
            inner.replica.handle_confirmations(|broker| rule.is_confirmed_by(broker, now));
        }
        inner
    }
}

impl Entered<'_> {
    pub(super) fn take_role(&mut self, metadata: &Metadata<'_>) {
        let (replica, now) = (&mut self.inner.replica, self.now);
        self.partition.log.inspect(|core| replica.handle_metadata(metadata, core.into(), now));
    }

    /// The log was appended to or flushed, or its start has moved.
    pub(super) fn handle_local(&mut self) {
        let (replica, now) = (&mut self.inner.replica, self.now);
        self.partition.log.inspect(|core| replica.handle_local(core.into(), now));
    }

    /// Executes the replica's actions, collects the pushes and waiters that are due, and sets the next deadline.
    pub(super) fn settle(&mut self) {
        while let Some(action) = self.inner.replica.poll_action() {
            self.execute(action);
        }
        self.list_pushes();
        self.answer();
        self.arrange_deadline();
    }

    fn execute(&mut self, action: Action) {
        let partition = self.partition;
        match action {
            Action::BeginEpoch(epoch) => {
                self.inner.unbegun = Some(epoch);
                if let Err(error) = self.inner.begin_epoch(&partition.log) {
                    tracing::warn!(
                        partition = %partition.name, %epoch, %error,
                        "cannot start the leader epoch; will retry"
                    );
                }
            }
            Action::Commit(to) => self.commit(to),
            Action::FailWaiting(failure) => {
                match failure {
                    AckFailure::LeadershipLost => {
                        self.inner.acks.fail_all(AckError::from(failure), &mut self.due);
                    }
                    // Waiters for the leader alone need no other replica, so they keep waiting.
                    AckFailure::NotEnoughReplicas => {
                        self.inner.acks.fail_replicated(AckError::from(failure), &mut self.due);
                    }
                }
                self.due.readers(&self.inner.readers);
            }
            Action::Propose(proposal) => partition.hub.proposals.put((partition.id, proposal)),
            Action::FollowHighWatermark(to) => {
                partition.log.follow_high_watermark(to);
                self.due.readers(&self.inner.readers);
            }
            Action::MoveLogStart(to) => {
                match partition.log.move_log_start(to) {
                    Ok(_) => self.list_log_start(),
                    // The replica will order it again.
                    Err(error) => {
                        tracing::debug!(
                            partition = %partition.name, %to, %error,
                            "cannot advance the log start offset; will retry"
                        );
                    }
                }
            }
            Action::Halt(halt) => self.halt(&halt),
            Action::ReportUnfit(fitness) => partition.hub.unfit.put((partition.id, fitness)),
            Action::Handshake { leader, handshake } => {
                self.inner.to_leader.handshake = Some((leader, handshake));
                self.list_for_leader();
            }
            Action::Truncate { to, unclean } => self.order_cut(Cut::Truncate { to, unclean }),
            Action::Adopt(adoption) => self.order_cut(Cut::Adopt(adoption)),
            Action::Restart { at } => self.order_cut(Cut::Restart { at }),
        }
    }

    fn order_cut(&mut self, cut: Cut) {
        self.inner.cut = Some((self.inner.replica.epoch(), cut));
        self.due.cut();
    }

    /// Advances the high watermark. Checks in every build that whatever becomes acknowledged and readable is durable.
    fn commit(&mut self, to: Offset) {
        let log = &self.partition.log;
        let durable_end = log.offsets().durable_end();
        check!(
            ACK_DURABILITY,
            to <= durable_end,
            "high watermark {to} above durable end {durable_end}"
        );
        log.advance_high_watermark(to);
        self.due.readers(&self.inner.readers);
    }

    fn halt(&self, halt: &Halt) {
        let Partition { name, id, hub, .. } = self.partition;
        let Halt { leader, leader_epoch, cut, high_watermark, .. } = halt;
        tracing::error!(
            partition = %name, %leader, %leader_epoch, %cut, %high_watermark,
            "leader lacks records that are committed on this replica, perhaps because its disk was \
             restored from a snapshot; the replica has halted and keeps its records; run `thalweg \
             doctor`"
        );
        let fitness = thalweg_replication_core::Fitness::HaltedDiverged;
        hub.unfit.put((*id, fitness));
    }

    fn answer(&mut self) {
        if !self.inner.deletions.is_empty() {
            self.answer_deletions();
        }
        if self.inner.acks.is_empty() {
            return;
        }
        let reached = self.inner.reached(self.partition.log.offsets());
        self.inner.acks.reached(reached, &mut self.due);
    }

    fn arrange_deadline(&mut self) {
        // Renewing the lease does not wake this partition, so it must poll.
        let is_awaited = !self.inner.acks.is_empty() && !self.inner.replica.may_acknowledge_alone();
        let next_look = is_awaited.then(|| self.now.saturating_add_ms(DOUBT_CHECK_INTERVAL_MS));
        let of_replica = self.inner.replica.next_deadline(self.now);
        let Some(deadline) = of_replica.into_iter().chain(next_look).min() else { return };
        let deadline = deadline.max(self.now.saturating_add_ms(1));
        if self.inner.wake_at.is_none_or(|at| deadline < at) {
            self.inner.wake_at = Some(deadline);
            self.partition.hub.deadlines.put(deadline, self.partition.id);
        }
    }
}
