//! What a leader says to this partition as its follower, and what there is to say to it.
//!
//! The partition puts itself on the list of its leader's stream when it has something to say; the stream's sender takes the newest
//! handshake and the newest progress from here when it can send them.

use bytes::Bytes;
use thalweg_log_core::TruncateError;
use thalweg_log_core::compaction::Adoption;
use thalweg_record::{BatchError, Batches};
use thalweg_replication_core::{
    Answer, BatchSpan, Handshake, Push, PushRefusal, Replica, Report, Role,
};
use thalweg_storage::{AppendError, StorageError};
use thalweg_types::{BATCH_BYTES_MAX, Durability, LeaderEpoch, NodeId, Offset};

use super::settle::Entered;
use super::{Inner, Partition};

/// What there is to say to the leader.
#[derive(Debug, Default)]
pub(super) struct ToLeader {
    /// The newest, if it was not sent yet.
    pub(super) handshake: Option<(NodeId, Handshake)>,
    /// The leader on whose list the partition is.
    pub(super) listed_at: Option<NodeId>,
    /// The log start has moved and is to be flushed, before the leader hears of it.
    pub(super) has_moved_start: bool,
}

/// A cut that the replica wants; it waits for the disk, so it is done by a task of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cut {
    Truncate { to: Offset, unclean: bool },
    Restart { at: Offset },
    Adopt(Adoption),
}

/// A push as it came, and where its batches belong.
#[derive(Debug)]
pub(crate) struct ReceivedPush {
    pub(crate) session: u32,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) high_watermark: Offset,
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    spans: Vec<BatchSpan>,
    slices: Vec<Bytes>,
}

/// Why a push was not taken, or not in whole.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PushError {
    /// The leader says what no leader may: its stream is of no use.
    #[error(transparent)]
    Refused(PushRefusal),
    /// A batch is not what the leader has, whose stream is of no use either.
    #[error(transparent)]
    Damaged(BatchError),
    /// The log cannot take it now. The replica asks anew after a while.
    #[error(transparent)]
    Log(thalweg_storage::AppendError),
}

impl ReceivedPush {
    /// Takes the headers of the batches; their checksums are verified as they are appended.
    pub(crate) fn new(
        session: u32,
        leader_epoch: LeaderEpoch,
        [high_watermark, log_start, log_end]: [Offset; 3],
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
        Ok(Self { session, leader_epoch, high_watermark, log_start, log_end, spans, slices })
    }

    pub(crate) fn has_batches(&self) -> bool {
        !self.spans.is_empty()
    }
}

impl Partition {
    // ---- Inputs ----

    pub(crate) fn handle_answer(&self, answer: &Answer) {
        self.enter(|entered| {
            let (replica, now) = (&mut entered.inner.replica, entered.now);
            self.log.inspect(|core| replica.handle_answer(answer, core.into(), now));
            // What was flushed since the handshake.
            entered.list_for_leader();
        });
    }

    /// Appends what the leader pushed. One that is only late changes nothing and is no error.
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
            // Each batch is copied out of the frame it came in, which would otherwise stay in memory as long as any of them.
            let mut slices = push.slices.iter();
            let appended =
                slices.try_for_each(|slice| self.log.append_as_follower(slice).map(|_end| ()));
            if push.has_batches() {
                entered.handle_local();
            }
            if let Err(error) = appended {
                // Whatever follows on this session would leave a gap.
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

    /// The leader's log start may lie in a batch, of which it has no part without the rest. A log that begins anew there begins with the
    /// whole batch; what is below the log start is given up as there.
    fn begin_at_batch(&self, entered: &mut Entered<'_>, push: &ReceivedPush) {
        let is_pushed = entered.inner.is_pushed(push);
        let Some(first) = push.spans.first().filter(|_| is_pushed) else { return };
        let offsets = self.log.offsets();
        let is_empty = offsets.log_start() == offsets.log_end();
        let begins = first.base_offset < offsets.log_end() && offsets.log_end() < first.end_offset;
        // An earlier leader may have named this log start, and failed before the current one heard of it.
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

    /// The stream to `leader` is gone, or it pushes this partition no more.
    pub(crate) fn handle_leader_gone(&self, leader: NodeId) {
        self.enter(|entered| {
            let now = entered.now;
            if followed(&entered.inner.replica) == Some(leader) {
                entered.inner.replica.handle_leader_gone(now);
            }
        });
    }

    /// Makes the cut that the replica waits for, if it still does. Waits for the disk, but not with the partition's lock: clients who
    /// still take this broker for the leader are refused meanwhile.
    ///
    /// # Errors
    ///
    /// It could not be made now. Call again.
    pub(crate) fn make_cut(&self) -> Result<(), StorageError> {
        let _cutting = self.cutting.lock();
        let Some((epoch, cut)) = self.inner.lock().due_cut() else { return Ok(()) };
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

    /// The log begins at `log_start`, and that is flushed; unless it was begun anew meanwhile.
    pub(crate) fn handle_log_start(&self, log_start: Offset) {
        self.enter(|entered| {
            let log_start = log_start.min(self.log.offsets().log_start());
            entered.inner.replica.handle_log_start(log_start);
            entered.list_for_leader();
        });
    }

    // ---- Outputs ----

    /// The log start to be flushed; the partition is off the list of those with this.
    pub(crate) fn take_log_start(&self) -> Offset {
        let mut inner = self.inner.lock();
        inner.to_leader.has_moved_start = false;
        self.log.offsets().log_start()
    }

    /// What there is to say to `leader`; the partition is off its list with this.
    pub(crate) fn take_for_leader(&self, leader: NodeId) -> (Option<Handshake>, Option<Report>) {
        let mut inner = self.inner.lock();
        let Inner { replica, to_leader, .. } = &mut *inner;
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

impl Inner {
    /// The cut that the replica waits for. One that another leader had asked for is forgotten: the present one was told of the log as it is.
    fn due_cut(&mut self) -> Option<(LeaderEpoch, Cut)> {
        let follows = matches!(self.replica.role(), Role::Follower(_));
        let epoch = self.replica.epoch();
        self.cut = self.cut.filter(|(of, _)| follows && *of == epoch);
        self.cut
    }

    /// Whether a leader of the present epoch is followed, and the log known to be a prefix of its log.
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
    /// The log was cut, or begun anew.
    fn handle_cut(&mut self) {
        let (replica, now) = (&mut self.inner.replica, self.now);
        self.partition.log.inspect(|core| replica.handle_cut(core.into(), now));
    }

    /// As a follower: has the log start flushed, and then told to the leader.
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
