//! A partition as a follower: it handles the leader's answers and pushes, and prepares handshakes and reports.
//!
//! A partition with something to send puts itself on the list of its leader's stream. When the stream can send, it takes the newest
//! handshake and report from here.

use bytes::Bytes;
use thalweg_log_core::TruncateError;
use thalweg_log_core::compaction::Adoption;
use thalweg_record::{BatchError, Batches};
use thalweg_replication_core::{
    BatchSpan, Handshake, HandshakeAnswer, Push, PushRefusal, Replica, Report, Role,
};
use thalweg_storage::{AppendError, StorageError};
use thalweg_types::{BATCH_BYTES_MAX, Durability, LeaderEpoch, NodeId, Offset, Timestamp};

use super::settle::Entered;
use super::{Partition, PartitionInner};

/// What a follower has to send to its leader.
#[derive(Debug, Default)]
pub(super) struct ToLeader {
    /// The newest handshake, if it was not sent yet.
    pub(super) handshake: Option<(NodeId, Handshake)>,
    /// The leader on whose list the partition is.
    pub(super) listed_at: Option<NodeId>,
    /// The log start has moved, and must be flushed before it is reported to the leader.
    pub(super) has_moved_start: bool,
}

/// A truncation or reset of the log that the replica has ordered. It waits for the disk, so a separate task makes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cut {
    Truncate { to: Offset, unclean: bool },
    Restart { at: Offset },
    Adopt(Adoption),
}

/// A push from the leader, with the offsets of its batches.
#[derive(Debug)]
pub(crate) struct ReceivedPush {
    pub(crate) session: u32,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) high_watermark: Offset,
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    /// When the leader had appended the batches, unless they are live.
    appended_at: Option<Timestamp>,
    spans: Vec<BatchSpan>,
    slices: Vec<Bytes>,
}

/// Why a push was not appended, or only in part.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PushError {
    /// The push breaks the protocol, so the stream must be closed.
    #[error(transparent)]
    Refused(PushRefusal),
    /// A batch is corrupt, so the stream must be closed.
    #[error(transparent)]
    Damaged(BatchError),
    /// The log cannot append now. The replica sends a new handshake after a while.
    #[error(transparent)]
    Log(thalweg_storage::AppendError),
}

impl ReceivedPush {
    /// Parses the batch headers. Checksums are verified later, when the batches are appended.
    pub(crate) fn new(
        session: u32,
        leader_epoch: LeaderEpoch,
        high_watermark: Offset,
        log_start: Offset,
        log_end: Offset,
        slices: Vec<Bytes>,
    ) -> Result<Self, BatchError> {
        let mut spans = Vec::new();
        for batch in slices.iter().flat_map(|slice| Batches::new(slice)) {
            let (header, bytes) = batch?;
            spans.push(BatchSpan {
                base_offset: header.base_offset,
                end_offset: header.next_offset(),
                leader_epoch: header.leader_epoch,
                size_bytes: bytes.len(),
            });
        }
        let appended_at = None;
        Ok(Self {
            session,
            leader_epoch,
            high_watermark,
            log_start,
            log_end,
            appended_at,
            spans,
            slices,
        })
    }

    pub(crate) fn dated(self, appended_at: Option<Timestamp>) -> Self {
        Self { appended_at, ..self }
    }

    pub(crate) fn has_batches(&self) -> bool {
        !self.spans.is_empty()
    }
}

impl Partition {
    // ---- Inputs ----

    pub(crate) fn handle_answer(&self, answer: &HandshakeAnswer) {
        self.enter(|entered| {
            let (replica, now) = (&mut entered.inner.replica, entered.now);
            self.log.inspect(|core| replica.handle_answer(answer, core.into(), now));
            // Report what was flushed since the handshake.
            entered.list_for_leader();
        });
    }

    /// Appends what the leader pushed. A stale push is ignored and is not an error.
    pub(crate) fn handle_push(&self, push: &ReceivedPush) -> Result<(), PushError> {
        self.enter(|entered| {
            let now = entered.now;
            self.begin_at_batch(entered, push);
            let said = Push {
                session: push.session,
                leader_epoch: push.leader_epoch,
                batches: &push.spans,
                high_watermark: push.high_watermark,
                log_start: push.log_start,
                log_end: push.log_end,
            };
            match entered.inner.replica.handle_push(&said, BATCH_BYTES_MAX, now) {
                Ok(()) => {}
                Err(
                    PushRefusal::NotFollowing
                    | PushRefusal::OtherEpoch { .. }
                    | PushRefusal::UnknownSession(_),
                ) => return Ok(()),
                Err(refusal) => return Err(PushError::Refused(refusal)),
            }
            // Each batch is copied out of its frame. Otherwise one batch would keep the whole frame in memory.
            let mut slices = push.slices.iter();
            let appended = slices
                .try_for_each(|slice| self.log.append_dated(slice, push.appended_at).map(drop));
            if push.has_batches() {
                entered.handle_local();
            }
            if let Err(error) = appended {
                // Any further push of this session would leave a gap.
                entered.inner.replica.handle_leader_gone(now);
                return Err(match error {
                    AppendError::Batch(error) => PushError::Damaged(error),
                    error => PushError::Log(error),
                });
            }
            if self.log.config().durability == Durability::Replicated {
                entered.list_for_leader();
            }
            Ok(())
        })
    }

    /// Whether [`Self::handle_push`] may reset the log first, which waits for the disk.
    pub(crate) fn may_restart_for(&self, push: &ReceivedPush) -> bool {
        push.spans.first().is_some_and(|first| first.base_offset < self.log.offsets().log_start())
    }

    /// The leader's log start may lie inside a batch, and batches are pushed whole. So an empty log that starts there is reset to the
    /// batch's base offset. The records below the log start are then dropped, as on the leader.
    fn begin_at_batch(&self, entered: &mut Entered<'_>, push: &ReceivedPush) {
        let is_pushed = entered.inner.is_pushed(push);
        let Some(first) = push.spans.first().filter(|_| is_pushed) else { return };
        let offsets = self.log.offsets();
        let is_empty = offsets.log_start() == offsets.log_end();
        let begins = first.base_offset < offsets.log_end() && offsets.log_end() < first.end_offset;
        // This log start may come from an earlier leader, which failed before the current one learned of it.
        let is_in_range = push.log_start <= offsets.log_end();
        if !(is_empty && begins && is_in_range) {
            return;
        }
        let to = first.base_offset.max(Offset::ZERO);
        if let Err(error) = self.log.restart(to) {
            tracing::warn!(
                partition = %self.name, %error,
                "cannot reset the follower's log to the leader's first batch"
            );
            entered.inner.replica.handle_leader_gone(entered.now);
            return;
        }
        entered.handle_cut();
    }

    /// The stream to `leader` has ended, or no longer carries this partition.
    pub(crate) fn handle_leader_gone(&self, leader: NodeId) {
        self.enter(|entered| {
            let now = entered.now;
            if followed(&entered.inner.replica) == Some(leader) {
                entered.inner.replica.handle_leader_gone(now);
            }
        });
    }

    /// Makes the pending cut, if it is still due. Waits for the disk without the partition's lock, so clients that still take this broker
    /// for the leader are refused without delay.
    ///
    /// # Errors
    ///
    /// The cut could not be made now. Call again.
    pub(crate) fn make_cut(&self) -> Result<(), StorageError> {
        let _cutting = self.cutting.lock();
        let Some((epoch, cut)) = self.inner.lock().due_cut() else { return Ok(()) };
        if matches!(cut, Cut::Restart { .. }) && self.inner.lock().restarts_at_remote_end() {
            self.remote_log_changes.send_replace(());
            return Ok(());
        }
        match cut {
            Cut::Adopt(Adoption::Extend(_)) => {}
            Cut::Adopt(Adoption::Restart { at, .. }) => tracing::info!(
                partition = %self.name, %epoch, %at,
                "the leader has compacted records that this replica needs; copying the log from its start"
            ),
            Cut::Truncate { .. } | Cut::Restart { .. } => tracing::info!(
                partition = %self.name, %epoch, ?cut,
                "truncating the log to match the leader"
            ),
        }
        match cut {
            Cut::Truncate { to, unclean } => match self.log.truncate(to, unclean) {
                // If the cleaner passed the offset after the replica decided, the next handshake leads to a restart (K7).
                Ok(_) | Err(StorageError::Truncate(TruncateError::Compacted { .. })) => {}
                Err(error) => return Err(error),
            },
            Cut::Adopt(adoption) => self.log.adopt(adoption)?,
            Cut::Restart { at } => self.log.restart(at)?,
        }
        self.enter(|entered| {
            entered.inner.cut = None;
            entered.handle_cut();
        });
        Ok(())
    }

    /// The log start is flushed up to `log_start`. The log may have been reset to a lower offset in the meantime.
    pub(crate) fn handle_log_start(&self, log_start: Offset) {
        self.enter(|entered| {
            let log_start = log_start.min(self.log.offsets().log_start());
            entered.inner.replica.handle_log_start(log_start);
            entered.list_for_leader();
        });
    }

    // ---- Outputs ----

    /// Returns the log start to flush, and takes the partition off the list of those that wait for that.
    pub(crate) fn take_log_start(&self) -> Offset {
        let mut inner = self.inner.lock();
        inner.to_leader.has_moved_start = false;
        self.log.offsets().log_start()
    }

    pub(crate) fn follows(&self, leader: NodeId) -> bool {
        followed(&self.inner.lock().replica) == Some(leader)
    }

    /// Takes the partition off the list of `leader`, unless it still follows that. Returns whether it stays.
    pub(crate) fn stays_listed_at(&self, leader: NodeId) -> bool {
        let mut inner = self.inner.lock();
        let stays = followed(&inner.replica) == Some(leader);
        inner.to_leader.listed_at.take_if(|at| *at == leader && !stays);
        stays
    }

    /// Returns what to send to `leader`, and takes the partition off that leader's list.
    pub(crate) fn take_for_leader(&self, leader: NodeId) -> (Option<Handshake>, Option<Report>) {
        let mut inner = self.inner.lock();
        let PartitionInner { replica, to_leader, .. } = &mut *inner;
        if to_leader.listed_at == Some(leader) {
            to_leader.listed_at = None;
        }
        if followed(replica) != Some(leader) {
            return (None, None);
        }
        let handshake = to_leader.handshake.take_if(|(to, _)| *to == leader);
        (handshake.map(|(_, handshake)| handshake), replica.take_report())
    }
}

/// The node that a replica follows.
fn followed(replica: &Replica) -> Option<NodeId> {
    match replica.role() {
        Role::Follower(follower) => Some(follower.leader()),
        Role::Leader(_) | Role::Idle { .. } => None,
    }
}

impl PartitionInner {
    /// The pending cut. One from an earlier epoch is dropped, because the handshake with the current leader describes the uncut log.
    pub(super) fn due_cut(&mut self) -> Option<(LeaderEpoch, Cut)> {
        let follows = matches!(self.replica.role(), Role::Follower(_));
        let epoch = self.replica.epoch();
        self.cut = self.cut.filter(|(of, _)| follows && *of == epoch);
        self.cut
    }

    /// Whether this replica follows in the push's epoch, and its log is known to be a prefix of the leader's.
    fn is_pushed(&self, push: &ReceivedPush) -> bool {
        match self.replica.role() {
            Role::Follower(follower) => {
                follower.is_following() && follower.epoch() == push.leader_epoch
            }
            Role::Leader(_) | Role::Idle { .. } => false,
        }
    }
}

impl Entered<'_> {
    /// The log was truncated or reset.
    pub(super) fn handle_cut(&mut self) {
        let (replica, now) = (&mut self.inner.replica, self.now);
        self.partition.log.inspect(|core| replica.handle_cut(core.into(), now));
    }

    /// As a follower: queues the log start to be flushed and then reported to the leader.
    pub(super) fn list_log_start(&mut self) {
        let follows = followed(&self.inner.replica).is_some();
        if follows && !std::mem::replace(&mut self.inner.to_leader.has_moved_start, true) {
            self.due.log_start();
        }
    }

    /// Puts the partition on the list of the leader it follows, if it is not there yet.
    pub(super) fn list_for_leader(&mut self) {
        let Some(leader) = followed(&self.inner.replica) else { return };
        if self.inner.to_leader.listed_at != Some(leader) {
            self.inner.to_leader.listed_at = Some(leader);
            self.due.leader(leader);
        }
    }
}

#[cfg(test)]
mod tests;
