//! A partition with a remote log: where its log starts for clients, what its replica drops, and when it restarts at the remote log's end.
//!
//! Nothing here waits for the bucket (O1). The partition's task in `tiering` does, and reports back.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use thalweg_log_core::compaction::{Backlog, Wait};
use thalweg_log_core::{CompactionConfig, ProducerStates};
use thalweg_metadata_core::RemoteLogProposal;
use thalweg_replication_core::{self as replication, Fitness, Metadata, Peer, Role};
use thalweg_rpc::Error;
use thalweg_storage::{Activity, CompactionStatus, StorageError};
use thalweg_tiered_storage::{BrokenObject, Retention};
use thalweg_tiered_storage_core::replica::{self as rules, LocalRetention};
use thalweg_types::{LeaderEpoch, LogIndex, Offset, RemoteLog};
use tokio::sync::oneshot;

use super::following::Cut;
use super::settle::Entered;
use super::{Partition, PartitionInner};
use crate::error::NotLeading;

/// Wait before a refused move of the start is planned again.
pub(super) const MOVE_RETRY_WAIT: Duration = Duration::from_millis(50);

/// The configs of a tiered topic. Its log has no retention of its own.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TieringPolicy {
    pub(crate) is_copying: bool,
    pub(crate) retention: Retention,
    pub(crate) local: LocalRetention,
    /// `None` unless the topic is compacted.
    pub(crate) compaction: Option<CompactionConfig>,
    /// The largest difference in age between objects that compaction joins.
    pub(crate) span_ms_max: Option<i64>,
}

#[derive(Debug)]
pub(super) struct Tiered {
    remote_log: RemoteLog,
    policy: TieringPolicy,
    /// This broker has found the records below this offset in its bucket (O4).
    read_end: Offset,
    /// The registration that the replica gets once its log has restarted (O5).
    held: Option<(LogIndex, replication::Partition, Vec<Peer>)>,
    /// An operator wants the remote log to be clean up to here.
    requested_to: Offset,
    /// `None` unless this broker leads, and has looked at the remote log.
    compaction: Option<RemoteCompaction>,
    jobs: Vec<(LeaderJob, JobAnswer)>,
}

/// Work that a caller asks the partition's leader to do, and waits for.
#[derive(Debug)]
pub(crate) enum LeaderJob {
    /// See [`thalweg_tiered_storage::ManifestRepair`].
    ManifestRepair { broken: Vec<BrokenObject>, accepts_loss: bool },
    /// Make sure that garbage collection can remove all deleted records.
    Erase,
}

pub(crate) type JobAnswer = oneshot::Sender<Result<(), String>>;

/// How far a leader has compacted its remote log.
#[derive(Debug, Clone)]
pub(crate) struct RemoteCompaction {
    pub(crate) status: CompactionStatus,
    /// Why the last step failed.
    pub(crate) failure: Option<String>,
}

/// What a partition's task plans from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TieringView {
    pub(crate) remote_log: RemoteLog,
    pub(crate) policy: TieringPolicy,
    pub(crate) read_end: Offset,
    pub(crate) requested_to: Offset,
    /// The replica waits for [`Partition::restart_at_remote_end`].
    pub(crate) awaits_restart: bool,
}

impl Partition {
    // ---- Inputs ----

    /// Applies the topic's config and the partition's fact. `None`: the topic is not tiered. Call it before [`Self::handle_metadata`].
    pub(crate) fn handle_tiering_policy(&self, tiered: Option<(TieringPolicy, RemoteLog)>) {
        self.enter(|entered| {
            let Some((policy, remote_log)) = tiered else {
                // A restart that waited for the manifest is an ordinary one now.
                if entered.inner.tiered.take().is_some() && entered.inner.cut.is_some() {
                    entered.due.cut();
                }
                return;
            };
            let new = || {
                Box::new(Tiered {
                    remote_log,
                    policy,
                    read_end: Offset::ZERO,
                    held: None,
                    requested_to: Offset::ZERO,
                    compaction: None,
                    jobs: Vec::new(),
                })
            };
            entered.inner.tiered.get_or_insert_with(new).policy = policy;
            entered.take_remote_log(remote_log);
            if !std::mem::replace(&mut entered.inner.has_tiering_task, true) {
                self.hub.awaiting_tiering_task.put(self.downgrade());
            }
        });
    }

    /// Applies a new fact alone.
    pub(crate) fn handle_remote_log(&self, remote_log: RemoteLog) {
        self.enter(|entered| entered.take_remote_log(remote_log));
    }

    /// This broker has found the objects of its records below `end`.
    pub(crate) fn handle_confirmed(&self, end: Offset) {
        if let Some(tiered) = &mut self.inner.lock().tiered {
            tiered.read_end = tiered.read_end.max(end);
        }
    }

    pub(crate) fn handle_remote_compaction(&self, compaction: Option<RemoteCompaction>) {
        if let Some(tiered) = &mut self.inner.lock().tiered {
            tiered.compaction = compaction;
        }
    }

    /// Has all that is stable now compacted, in the log or in the remote log. Returns the offset that this replica's clean part will reach.
    pub(crate) fn request_compaction(&self) -> Offset {
        let (to, is_leader) = (self.log.offsets().last_stable(), self.is_leader());
        let requested = self.inner.lock().tiered.as_mut().map(|it| it.requested_to = to);
        self.remote_log_changes.send_replace(());
        match requested {
            Some(()) if is_leader => to,
            Some(()) => Offset::ZERO,
            None => self.log.request_compaction(),
        }
    }

    /// Waits until the partition's task has done the job.
    pub(crate) async fn request_leader_job(&self, job: LeaderJob) -> Result<(), String> {
        let (answer, answered) = oneshot::channel();
        {
            let mut inner = self.inner.lock();
            let Some(tiered) = &mut inner.tiered else { return Ok(()) };
            tiered.jobs.retain(|(_, answer)| !answer.is_closed());
            tiered.jobs.push((job, answer));
        }
        self.remote_log_changes.send_replace(());
        answered.await.unwrap_or_else(|_| Err("its leader is changing".to_owned()))
    }

    /// Moves the local start towards `to`, as far as O4 allows. The segments go with the next retention.
    pub(crate) fn drop_uploaded(&self, to: Offset) {
        self.enter(|entered| entered.drop_below(to));
    }

    /// Empties the log and begins it where `remote_log` ends, if the replica still waits for that. Waits for the disk.
    pub(crate) fn restart_at_remote_end(
        &self,
        remote_log: &RemoteLog,
        producers: ProducerStates,
    ) -> Result<(), StorageError> {
        let _cutting = self.cutting.lock();
        let at = remote_log.next_offset();
        if self.inner.lock().restart_from(self.hub.me().node).is_none_or(|lowest| at < lowest) {
            return Ok(());
        }
        self.log.restart_with(at, rules::restarted_producers(producers))?;
        tracing::info!(partition = %self.name, %at, "the log now begins at the end of its remote log");
        self.enter(|entered| {
            entered.inner.cut = None;
            entered.handle_cut();
            let held = entered.inner.tiered.as_mut().and_then(|tiered| {
                tiered.read_end = tiered.read_end.max(remote_log.end);
                tiered.held.take()
            });
            if let Some((applied, partition, peers)) = held {
                entered.take_role(&Metadata { applied, partition: &partition, peers: &peers });
            }
        });
        Ok(())
    }

    /// As the leader of `epoch`: proposes the remote log's next revision, and waits until this replica has it or a later one.
    pub(crate) async fn commit_remote_log(
        &self,
        epoch: LeaderEpoch,
        mut remote_log: RemoteLog,
    ) -> Result<(), Error> {
        if self.hub.commits_remote_erasures() {
            // This log may have been compacted before it was tiered. A replica that begins at the remote log's end would not learn of that.
            remote_log.erased_to = remote_log.erased_to.max(self.log.erased_to());
        } else {
            (remote_log.clean_to, remote_log.erased_to) = (Offset::ZERO, Offset::ZERO);
        }
        let mut changes = self.remote_log_changes.subscribe();
        let proposal = RemoteLogProposal { id: self.id, leader_epoch: epoch, remote_log };
        self.hub.remote_log_proposals.commit(proposal).await?;
        while self.remote_log().is_some_and(|known| known.revision < remote_log.revision) {
            // The partition holds the sender.
            let _ = changes.changed().await;
        }
        Ok(())
    }

    /// Commits `next`, which was built from `before`. DeleteRecords may have moved the start meanwhile, and must not undo the work.
    pub(crate) async fn commit_after(
        &self,
        epoch: LeaderEpoch,
        before: &RemoteLog,
        mut next: RemoteLog,
    ) -> Result<(), Error> {
        loop {
            let Err(error) = self.commit_remote_log(epoch, next).await else { return Ok(()) };
            tokio::time::sleep(MOVE_RETRY_WAIT).await;
            let is_moved =
                |it: &RemoteLog| it.revision >= next.revision && it.manifest == before.manifest;
            let moved = self.remote_log().filter(is_moved).ok_or(error)?;
            next = RemoteLog {
                revision: moved.revision + 1,
                start: next.start.max(moved.start),
                ..next
            };
        }
    }

    /// DeleteRecords: commits `to` as the remote log's start, which needs no bucket. Does nothing without a remote log.
    pub(crate) async fn move_remote_log_start(&self, to: Offset) -> Result<(), NotLeading> {
        while let Some(remote_log) = self.remote_log().filter(|remote_log| remote_log.start < to) {
            let epoch = self.view(LeaderEpoch::NONE)?.epoch;
            let moved = RemoteLog { revision: remote_log.revision + 1, start: to, ..remote_log };
            // An upload may have taken that revision.
            if self.commit_remote_log(epoch, moved).await.is_err() {
                tokio::time::sleep(MOVE_RETRY_WAIT).await;
            }
        }
        Ok(())
    }

    // ---- Outputs ----

    /// `None` if the topic is not tiered.
    pub(crate) fn remote_log(&self) -> Option<RemoteLog> {
        self.inner.lock().remote_log().copied()
    }

    pub(crate) fn take_leader_job(&self) -> Option<(LeaderJob, JobAnswer)> {
        self.inner.lock().tiered.as_mut()?.jobs.pop()
    }

    /// The offsets at which the local log has the same records as the remote log. `None` if it may have diverged.
    pub(crate) fn offsets_for_repair(&self) -> Option<Range<Offset>> {
        let (inner, offsets) = (self.inner.lock(), self.log.offsets());
        inner.is_history().then(|| offsets.log_start()..offsets.last_stable())
    }

    /// The log's own policy does not say so if the topic is tiered (O10).
    pub(crate) fn is_compacted(&self) -> bool {
        let in_remote_log =
            self.inner.lock().tiered.as_ref().map(|it| it.policy.compaction.is_some());
        in_remote_log.unwrap_or_else(|| self.log.config().cleanup_policy.compact)
    }

    /// `None` unless the topic is tiered and is compacted. A follower has nothing to do.
    pub(crate) fn remote_compaction(&self) -> Option<RemoteCompaction> {
        let is_leader = self.is_leader();
        let inner = self.inner.lock();
        let tiered = inner.tiered.as_ref().filter(|it| it.policy.compaction.is_some())?;
        Some(tiered.compaction.clone().unwrap_or_else(|| {
            let activity = if is_leader { Activity::Due } else { Activity::Waiting(Wait::Clean) };
            let (dirty_start, oldest_dirty) = (Offset::ZERO, None);
            let backlog = Backlog { dirty_start, clean_bytes: 0, dirty_bytes: 0, oldest_dirty };
            let status = CompactionStatus { backlog, activity, last_round: None };
            RemoteCompaction { status, failure: None }
        }))
    }

    pub(crate) fn tiered_storage(&self) -> Option<&thalweg_tiered_storage::TieredStorage> {
        self.hub.tiered_storage.as_ref()
    }

    /// The least time that a fetch with no other records waits for the remote log.
    pub(crate) fn remote_fetch_wait(&self) -> Duration {
        Duration::from_millis(self.hub.configs().remote_fetch_wait_ms)
    }

    /// `None` tells the partition's task to end.
    pub(crate) fn tiering_view(self: &Arc<Self>) -> Option<TieringView> {
        let mut inner = self.inner.lock();
        inner.has_tiering_task = inner.tiered.is_some();
        let lowest = inner.restart_from(self.hub.me().node);
        let Tiered { remote_log, policy, read_end, requested_to, .. } = **inner.tiered.as_ref()?;
        let awaits_restart = lowest.is_some_and(|lowest| remote_log.next_offset() >= lowest);
        Some(TieringView { remote_log, policy, read_end, requested_to, awaits_restart })
    }
}

impl PartitionInner {
    /// Whether the local log is known to match the leader's. Otherwise it may hold records that were never committed.
    fn is_history(&self) -> bool {
        match self.replica.role() {
            Role::Leader(_) => true,
            Role::Follower(follower) => follower.is_following(),
            Role::Idle { .. } => false,
        }
    }

    pub(super) fn remote_log(&self) -> Option<&RemoteLog> {
        self.tiered.as_ref().map(|tiered| &tiered.remote_log)
    }

    /// The log start that clients see.
    pub(super) fn visible_start(&self, local_start: Offset) -> Offset {
        self.tiered
            .as_ref()
            .map_or(local_start, |it| rules::visible_start(&it.remote_log, local_start))
    }

    pub(super) fn read_locally_from(&self, local_start: Offset) -> Offset {
        self.tiered
            .as_ref()
            .map_or(local_start, |it| rules::read_locally_from(&it.remote_log, local_start))
    }

    /// The highest log start that followers may adopt. Each follower drops the rest by itself, because otherwise a new replica that becomes
    /// leader would empty all disks.
    pub(super) fn shared_start_max(&self) -> Offset {
        self.tiered.as_ref().map_or(Offset::MAX, |tiered| tiered.remote_log.start)
    }

    /// Whether a follower that must restart begins at the remote log's end, not at its leader's local start.
    pub(super) fn restarts_at_remote_end(&self) -> bool {
        self.tiered.as_ref().is_some_and(|tiered| tiered.remote_log.has_records())
    }

    /// The lowest offset at which the log may restart, if the replica waits for a restart at the remote log's end.
    fn restart_from(&mut self, me: thalweg_types::NodeId) -> Option<Offset> {
        let cut = self.due_cut();
        let Tiered { remote_log, held, .. } = self.tiered.as_deref()?;
        match (held, cut) {
            (Some((_, next, _)), _) if next.leader == Some(me) => Some(remote_log.next_offset()),
            (Some(_), _) => Some(Offset::ZERO),
            // The leader has the records from `at` on. The fact may lag behind it.
            (None, Some((_, Cut::Restart { at }))) => Some(at),
            (None, _) => None,
        }
    }
}

impl Entered<'_> {
    /// Keeps a new leader epoch from the replica while its log must first restart at the remote log's end. Returns whether it does.
    pub(super) fn hold_for_restart(&mut self, metadata: &Metadata<'_>) -> bool {
        let PartitionInner { tiered: Some(tiered), replica, .. } = &mut *self.inner else {
            return false;
        };
        let (next, remote_log) = (metadata.partition, &tiered.remote_log);
        let is_new_role = next.leader_epoch > replica.epoch() && replica.fitness() == Fitness::Fit;
        let must_restart = is_new_role
            && self.partition.log.inspect(|log| match next.leader {
                Some(leader) if leader == self.partition.hub.me().node => {
                    rules::must_restart_to_lead(remote_log, &log.offsets(), log.epochs())
                }
                Some(_) => rules::skips_to_end(remote_log, &log.offsets()),
                None => false,
            });
        tiered.held =
            must_restart.then(|| (metadata.applied, next.clone(), metadata.peers.to_vec()));
        if must_restart {
            replica.step_aside();
            self.partition.remote_log_changes.send_replace(());
        }
        must_restart
    }

    fn take_remote_log(&mut self, remote_log: RemoteLog) {
        let Some(tiered) = &mut self.inner.tiered else { return };
        tiered.remote_log = remote_log;
        self.drop_below(remote_log.start);
        self.partition.remote_log_changes.send_replace(());
    }

    fn drop_below(&mut self, to: Offset) {
        // Moving the start of a log that may have diverged would declare its records committed.
        let is_history = self.inner.is_history();
        let Some(tiered) = self.inner.tiered.as_ref().filter(|_| is_history) else { return };
        let (log, limit) =
            (&self.partition.log, rules::drop_limit(&tiered.remote_log, tiered.read_end));
        let offsets = log.offsets();
        let to = to.min(limit).min(offsets.last_stable());
        // If the journal is full, the partition's task tries again.
        if to > offsets.log_start() && log.move_log_start(to).is_ok() {
            self.handle_local();
            self.list_log_start();
        }
    }
}
