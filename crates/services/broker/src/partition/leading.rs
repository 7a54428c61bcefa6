//! A partition as the leader: it handles its followers' handshakes and reports, and prepares their pushes.
//!
//! Each follower with an accepted handshake has a link to the stream that the handshake came on. Any change that the follower needs puts
//! the partition on that stream's list, once. The stream takes it from there when its window has room.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_record::{Batches, start_hole_at};
use thalweg_replication_core::{
    AlterOutcome, Fitness, Handshake, OutOfSync, PushCursor, Replica, Report, ReportRefusal, Role,
    Verdict,
};
use thalweg_rpc::Error;
use thalweg_storage::{Chunk, ReadError, ReadSlice};
use thalweg_types::{
    LeaderEpoch, Moment, NodeId, Offset, Timestamp, TopicIdPartition, TopicPartition,
};

use super::settle::Entered;
use super::{Downstream, Partition, PartitionInner};
use crate::trace::Stage;

/// A follower that is pushed to.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) node: NodeId,
    /// Session numbers restart in each epoch.
    pub(super) epoch: LeaderEpoch,
    pub(super) session: u32,
    pub(super) stream: Arc<dyn Downstream>,
    /// The partition is on the stream's list, or its next push is being read.
    pub(super) is_listed: bool,
    /// The stream will call [`Partition::end_deferral`].
    is_deferred: bool,
    /// Its next push is being read. An entry of an earlier session on the stream's list must not start that read again.
    is_reading: bool,
    /// Set while a move adds the follower and it is far behind. Never set again in the same session.
    copy: Option<Copying>,
}

#[derive(Debug)]
struct Copying {
    /// The log's size when the stream was last told of its growth.
    log_bytes: u64,
}

/// What a stream should send next for a partition.
#[derive(Debug)]
pub(crate) enum NextPush {
    Nothing,
    /// The follower gets a move's copy. Call [`Partition::next_copy`] in its turn.
    Copy,
    Ready {
        push: OwnedPush,
        /// More is ready to be pushed.
        more: bool,
    },
    /// The batches must be read from disk first. Call [`Partition::finish_push`] afterwards.
    Cold {
        cursor: PushCursor,
        slice: ReadSlice,
    },
    /// The follower's place in the log is gone, or was compacted: it must send a new handshake.
    Closed {
        session: u32,
    },
}

/// A push with the bytes it carries.
#[derive(Debug)]
pub(crate) struct OwnedPush {
    pub(crate) cursor: PushCursor,
    pub(crate) batches: Vec<Bytes>,
    pub(crate) bytes: usize,
    /// No batch was appended later. `None` for live records, which the follower dates itself.
    pub(crate) appended_at: Option<Timestamp>,
}

/// A replica that is not in sync with its leader here.
#[derive(Debug, Clone)]
pub(crate) struct OutOfSyncReplica {
    pub(crate) id: TopicIdPartition,
    pub(crate) name: TopicPartition,
    pub(crate) node: NodeId,
    pub(crate) why: OutOfSync,
}

impl Partition {
    // ---- Inputs ----

    /// Notes the replicas that a move is adding. Call it before [`Self::handle_metadata`], which admits their handshakes.
    pub(crate) fn handle_adding(&self, adding: &[NodeId]) {
        adding.clone_into(&mut self.inner.lock().adding);
    }

    /// Handles a follower's handshake and answers it on `stream`, unless a newer stream of that follower has replaced this one.
    ///
    /// # Errors
    ///
    /// The follower has too many unacknowledged responses.
    pub(crate) fn handle_handshake(
        &self,
        handshake: &Handshake,
        stream: &Arc<impl Downstream>,
    ) -> Result<(), Error> {
        self.enter(|entered| {
            // A newer stream closes the older one before it handles any handshake.
            if stream.is_closed() {
                return Ok(());
            }
            let (node, now) = (stream.node(), entered.now);
            entered.unlink(node);
            let replica = &mut entered.inner.replica;
            let mut answer = self
                .log
                .inspect(|core| replica.handle_handshake(node, handshake, core.into(), now));
            if let Verdict::Accepted { session, ref mut log_start, .. } = answer.verdict {
                *log_start = (*log_start).min(entered.inner.shared_start_max());
                let (epoch, stream) = (handshake.leader_epoch, Arc::clone(stream));
                let is_copy = entered.inner.adding.contains(&node)
                    && is_far_behind(&entered.inner.replica, node, handshake.log_end);
                let link = Link {
                    node,
                    epoch,
                    session,
                    stream,
                    is_listed: false,
                    is_deferred: false,
                    is_reading: false,
                    copy: is_copy.then(|| Copying { log_bytes: self.log.size_bytes() }),
                };
                entered.inner.links.push(link);
            }
            // Queue the answer under the lock, so that it precedes every push of the session.
            stream.answer(self.id, &answer)
        })
    }

    /// Handles a follower's progress report.
    ///
    /// # Errors
    ///
    /// The report has an impossible position. A stale report is not an error.
    pub(crate) fn handle_report(
        &self,
        report: &Report,
        follower: NodeId,
    ) -> Result<(), ReportRefusal> {
        self.enter(|entered| {
            let now = entered.now;
            match entered.inner.replica.handle_report(follower, report, now) {
                Err(refusal @ ReportRefusal::InvalidPosition { .. })
                    if entered.inner.has_link(follower, report.session) =>
                {
                    Err(refusal)
                }
                Err(_) => Ok(()),
                Ok(()) => {
                    entered.inner.acks.trace(Stage::Replicated(follower), || report.flushed_end);
                    Ok(())
                }
            }
        })
    }

    /// Unlinks the follower if it was served on this stream, which has ended.
    pub(crate) fn handle_stream_gone(&self, stream: &Arc<impl Downstream>) {
        self.enter(|entered| {
            let links = &entered.inner.links;
            if links.iter().any(|link| link.is_on(stream)) {
                entered.unlink(stream.node());
            }
        });
    }

    /// Handles the outcome of an ISR proposal.
    pub(crate) fn handle_alter_outcome(
        &self,
        epoch: LeaderEpoch,
        attempt: u32,
        outcome: &AlterOutcome,
    ) {
        self.enter(|entered| {
            let now = entered.now;
            entered.inner.replica.handle_alter_outcome(epoch, attempt, outcome, now);
            self.align_durability(&entered.inner);
        });
    }

    /// Stops leading if this replica leads in an epoch before `epoch`. It takes its next role when the metadata is applied.
    pub(crate) fn resign_before(&self, epoch: LeaderEpoch) {
        self.enter(|entered| {
            let replica = &mut entered.inner.replica;
            if replica.as_leader().is_some_and(|leader| leader.epoch() < epoch) {
                replica.step_aside();
            }
        });
    }

    /// The log directory has failed, so this replica becomes suspect and lets the others go on. An only replica stays readable.
    pub(crate) fn handle_log_dir_failed(&self) {
        self.enter(|entered| {
            let inner = &mut *entered.inner;
            let replica = &mut inner.replica;
            let has_others = match replica.role() {
                // A copy that is not in sync yet cannot take over.
                Role::Leader(leader) => {
                    let state = leader.partition();
                    let counts =
                        |id: &&NodeId| !inner.adding.contains(id) || state.isr.contains(id);
                    state.replicas.iter().filter(counts).count() > 1
                }
                Role::Follower(_) => true,
                Role::Idle { .. } => false,
            };
            if has_others {
                replica.handle_fitness(Fitness::Suspect);
            }
        });
    }

    // ---- Outputs ----

    /// The next push for `stream`: at most `bytes_max` bytes, or one batch. Takes the partition off the stream's list, unless the result
    /// has `more` or asks for another call. With `more`, the caller must list it again.
    pub(crate) fn next_push(&self, stream: &Arc<impl Downstream>, bytes_max: usize) -> NextPush {
        self.next_of_kind(stream, bytes_max, false)
    }

    /// The same after [`NextPush::Copy`]. Batches come as [`NextPush::Cold`] even from memory, because they are not sent at once.
    pub(crate) fn next_copy(&self, stream: &Arc<impl Downstream>, bytes_max: usize) -> NextPush {
        self.next_of_kind(stream, bytes_max, true)
    }

    fn next_of_kind(
        &self,
        stream: &Arc<impl Downstream>,
        bytes_max: usize,
        is_copy: bool,
    ) -> NextPush {
        let mut inner = self.inner.lock();
        let Some(at) = inner.links.iter().position(|link| link.is_on(stream) && !link.is_reading)
        else {
            return NextPush::Nothing;
        };
        let start_max = inner.shared_start_max();
        let PartitionInner { replica, links, acks, .. } = &mut *inner;
        let link = &mut links[at];
        match (&link.copy, is_copy) {
            (Some(_), false) => return NextPush::Copy,
            // The copy was of an earlier session.
            (None, true) => return NextPush::Nothing,
            _ => link.is_listed = false,
        }
        let Some(cursor) = replica.next_push(link.node).filter(|cursor| link.is_of(cursor)) else {
            return NextPush::Nothing;
        };
        // This does not touch the disk, so it fails only if retention has overtaken a slow follower.
        let slice = self.log.read(cursor.from, cursor.log_end, bytes_max, true).ok();
        let Some(slice) = slice.filter(|_| !cursor.is_outdated(&self.log.compaction().marks))
        else {
            let Link { node, session, .. } = links.swap_remove(at);
            replica.handle_follower_gone(node, session);
            return NextPush::Closed { session };
        };
        if is_copy {
            (link.is_listed, link.is_reading) = (true, true);
            return NextPush::Cold { cursor, slice };
        }
        let mut batches = Vec::with_capacity(slice.chunks.len());
        for chunk in &slice.chunks {
            match chunk {
                Chunk::Tail(bytes) => batches.push(bytes.clone()),
                Chunk::File(_) => {
                    (link.is_listed, link.is_reading) = (true, true);
                    return NextPush::Cold { cursor, slice };
                }
            }
        }
        let push = OwnedPush::new(cursor, start_max, batches);
        replica.pushed(link.node, &cursor, push.end());
        acks.trace(Stage::Sent(link.node), || push.end());
        let more = replica.next_push(link.node).is_some();
        link.is_listed = more;
        NextPush::Ready { push, more }
    }

    /// A deferred high watermark has waited long enough. Says whether the stream must now put the partition on its list.
    pub(crate) fn end_deferral(&self, stream: &Arc<impl Downstream>) -> bool {
        let mut inner = self.inner.lock();
        inner.links.iter_mut().find(|link| link.is_on(stream)).is_some_and(|link| {
            link.is_deferred = false;
            !std::mem::replace(&mut link.is_listed, true)
        })
    }

    /// Whether the pushes on this stream are a move's copy.
    pub(crate) fn is_copied_on(&self, stream: &Arc<impl Downstream>) -> bool {
        self.inner.lock().links.iter().any(|link| link.is_on(stream) && link.copy.is_some())
    }

    pub(crate) fn has_in_sync(&self, follower: NodeId) -> bool {
        let inner = self.inner.lock();
        inner.replica.as_leader().is_some_and(|leader| leader.partition().isr.contains(&follower))
    }

    /// Whether the cursor's session goes on. If so, this broker has led ever since, and has not cut its log.
    pub(crate) fn is_in_session(&self, stream: &Arc<impl Downstream>, cursor: &PushCursor) -> bool {
        let inner = self.inner.lock();
        inner.replica.as_leader().is_some_and(|leader| leader.epoch() == cursor.leader_epoch)
            && inner.links.iter().any(|link| link.is_on(stream) && link.is_of(cursor))
    }

    /// The push that [`Self::finish_push`] would return. It does not count as sent.
    pub(crate) fn preview_push(&self, cursor: PushCursor, batches: Vec<Bytes>) -> OwnedPush {
        let start_max = self.inner.lock().shared_start_max();
        self.dated(OwnedPush::new(cursor, start_max, batches))
    }

    fn dated(&self, push: OwnedPush) -> OwnedPush {
        let last = Offset(push.end().0 - 1);
        let appended_at = self.log.inspect(|log| Some(log.segment_holding(last)?.appended_at));
        OwnedPush { appended_at, ..push }
    }

    /// As the leader: the replicas that are not in sync.
    pub(crate) fn lacking(&self, now: Moment) -> Vec<OutOfSyncReplica> {
        let inner = self.inner.lock();
        let lacking = |(node, why)| OutOfSyncReplica { id: self.id, name: self.name(), node, why };
        let leader = inner.replica.as_leader();
        leader.map_or_else(Vec::new, |leader| leader.out_of_sync(now).map(lacking).collect())
    }

    /// Completes a [`NextPush::Cold`] with the batches that were read. Returns the push and whether there is more, or `None` if the
    /// follower's session has ended.
    pub(crate) fn finish_push(
        &self,
        stream: &Arc<impl Downstream>,
        cursor: PushCursor,
        batches: Vec<Bytes>,
    ) -> Option<(OwnedPush, bool)> {
        let mut inner = self.inner.lock();
        let start_max = inner.shared_start_max();
        let PartitionInner { replica, links, acks, .. } = &mut *inner;
        // Another epoch may have begun while it was read.
        let is_it = |link: &&mut Link| link.is_on(stream) && link.is_of(&cursor);
        let link = links.iter_mut().find(is_it)?;
        link.is_reading = false;
        let push = self.dated(OwnedPush::new(cursor, start_max, batches));
        replica.pushed(link.node, &cursor, push.end());
        acks.trace(Stage::Sent(link.node), || push.end());
        // Producers may wait for the follower from here on.
        link.copy.take_if(|_| {
            push.end() >= cursor.log_end || !is_far_behind(replica, link.node, push.end())
        });
        link.is_listed = replica.next_push(link.node).is_some();
        Some((push, link.is_listed))
    }

    /// A read for a follower failed. The follower sends a new handshake, and gets past damage once that is repaired.
    pub(crate) fn handle_read_failure(&self, stream: &Arc<impl Downstream>, error: &ReadError) {
        // The log dir reports each damaged place once.
        if !matches!(error, ReadError::Corrupt { .. }) {
            tracing::error!(
                partition = %self.name, %error,
                "cannot read batches to send to a follower"
            );
        }
        self.handle_stream_gone(stream);
    }

    /// The offset from which followers still need the log's tombstones (K4). Only a leader knows of any.
    pub(crate) fn erase_limit(&self) -> Offset {
        let patience_ms = self.log.config().compaction.delete_retention_ms.unsigned_abs();
        let inner = self.inner.lock();
        let leader = inner.replica.as_leader();
        leader.map_or(Offset(i64::MAX), |leader| leader.erase_limit(self.hub.now(), patience_ms))
    }

    /// Updates the log's durability, which a committed proposal may have changed.
    fn align_durability(&self, inner: &PartitionInner) {
        let config = self.log.config();
        if let Some(durability) = inner.durability()
            && durability != config.durability
        {
            self.log.configure(thalweg_log_core::LogConfig { durability, ..config });
        }
    }
}

impl PartitionInner {
    fn has_link(&self, node: NodeId, session: u32) -> bool {
        self.links.iter().any(|link| link.node == node && link.session == session)
    }
}

impl Entered<'_> {
    /// Stops pushing to the follower. Its recorded progress stays.
    fn unlink(&mut self, node: NodeId) {
        let PartitionInner { replica, links, .. } = &mut *self.inner;
        links.retain(|link| {
            if link.node == node {
                replica.handle_follower_gone(node, link.session);
            }
            link.node != node
        });
    }

    /// Puts the partition on the lists of the streams that have something to send.
    pub(super) fn list_pushes(&mut self) {
        if self.inner.links.is_empty() {
            return;
        }
        let PartitionInner { replica, links, .. } = &mut *self.inner;
        if replica.as_leader().is_none() {
            // The followers' next handshakes will be refused, and their metadata names the new leader.
            links.clear();
            return;
        }
        for Link { copy, stream, .. } in links.iter_mut() {
            let Some(Copying { log_bytes }) = copy else { continue };
            let before = std::mem::replace(log_bytes, self.partition.log.size_bytes());
            stream.extend_copy(usize::try_from(log_bytes.saturating_sub(before)).unwrap_or(0));
        }
        for link in links.iter_mut().filter(|link| !link.is_listed) {
            let Some(cursor) = replica.next_push(link.node).filter(|cursor| link.is_of(cursor))
            else {
                continue;
            };
            if !(cursor.may_wait && link.stream.defers_commits()) {
                link.is_listed = true;
                self.due.stream(&link.stream);
            } else if !std::mem::replace(&mut link.is_deferred, true) {
                self.due.deferring_stream(&link.stream);
            }
        }
    }
}

/// Whether a follower whose log ends at `end` is out of sync, and cannot join without further pushes (R5).
fn is_far_behind(replica: &Replica, node: NodeId, end: Offset) -> bool {
    replica.as_leader().is_some_and(|leader| {
        end < leader.high_watermark().max(leader.epoch_start_offset())
            && !leader.maximal_isr().any(|id| id == node)
    })
}

impl Link {
    fn is_on(&self, stream: &Arc<impl Downstream>) -> bool {
        std::ptr::addr_eq(Arc::as_ptr(&self.stream), Arc::as_ptr(stream))
    }

    fn is_of(&self, cursor: &PushCursor) -> bool {
        self.session == cursor.session && self.epoch == cursor.leader_epoch
    }
}

impl OwnedPush {
    fn new(mut cursor: PushCursor, start_max: Offset, mut batches: Vec<Bytes>) -> Self {
        cursor.log_start = cursor.log_start.min(start_max);
        // The follower's log can end inside a hole, but never inside another batch.
        if let Some(first) = batches.first_mut() {
            start_hole_at(first, cursor.from);
        }
        let bytes = batches.iter().map(Bytes::len).sum();
        Self { cursor, batches, bytes, appended_at: None }
    }

    /// Where the pushed batches end.
    fn end(&self) -> Offset {
        let last = self.batches.last().and_then(|bytes| Batches::new(bytes).flatten().last());
        last.map_or(self.cursor.from, |(header, _)| header.next_offset())
    }
}
