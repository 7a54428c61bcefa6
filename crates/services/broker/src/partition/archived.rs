//! A partition with an archive: where its log starts for clients, what its replica drops, and when it restarts at the archive's end.
//!
//! Nothing here waits for the bucket (O1). The partition's task in `archiving` does, and reports back.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use thalweg_log_core::compaction::{Backlog, Wait};
use thalweg_log_core::{CompactionConfig, ProducerStates};
use thalweg_metadata_core::ArchiveProposal;
use thalweg_replication_core::{self as replication, Fitness, Metadata, Peer, Role};
use thalweg_rpc::Error;
use thalweg_storage::{Activity, CompactionStatus, StorageError};
use thalweg_tiered_storage::{Broken, Retention};
use thalweg_tiered_storage_core::replica::{self as rules, LocalRetention};
use thalweg_types::{Archive, ErrorCode, LeaderEpoch, LogIndex, Offset};
use tokio::sync::oneshot;

use super::following::Cut;
use super::settle::Entered;
use super::{Partition, PartitionInner};
use crate::error::NotLeading;

/// Wait before a refused move of the start is planned again.
const MOVE_RETRY_WAIT: Duration = Duration::from_millis(50);

/// The configs of an archived topic. Its log has no retention of its own.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ArchivePolicy {
    pub(crate) is_copying: bool,
    pub(crate) retention: Retention,
    pub(crate) local: LocalRetention,
    /// `None` unless the topic is compacted.
    pub(crate) compaction: Option<CompactionConfig>,
    /// The largest difference in age between objects that compaction joins.
    pub(crate) span_ms_max: Option<i64>,
}

#[derive(Debug)]
pub(super) struct Archived {
    archive: Archive,
    policy: ArchivePolicy,
    /// This broker has found the records below this offset in its bucket (O4).
    read_end: Offset,
    /// The registration that the replica gets once its log has restarted (O5).
    held: Option<(LogIndex, replication::Partition, Vec<Peer>)>,
    /// An operator wants the archive to be clean up to here.
    requested_to: Offset,
    /// `None` unless this broker leads, and has looked at the archive.
    compaction: Option<ArchiveCompaction>,
    chores: Vec<(Chore, ChoreAnswer)>,
}

/// What somebody asks of an archive's leader, and waits for.
#[derive(Debug)]
pub(crate) enum Chore {
    /// See [`thalweg_tiered_storage::Salvage`].
    Salvage { broken: Vec<Broken>, accepts_loss: bool },
    /// Leave nothing that is deleted where a sweep would keep it.
    Erase,
}

pub(crate) type ChoreAnswer = oneshot::Sender<Result<(), String>>;

/// How far a leader has compacted its archive.
#[derive(Debug, Clone)]
pub(crate) struct ArchiveCompaction {
    pub(crate) status: CompactionStatus,
    /// Why the last step failed.
    pub(crate) failure: Option<String>,
}

/// What a partition's task plans from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ArchiveView {
    pub(crate) archive: Archive,
    pub(crate) policy: ArchivePolicy,
    pub(crate) read_end: Offset,
    pub(crate) requested_to: Offset,
    /// The replica waits for [`Partition::restart_at_archive`].
    pub(crate) awaits_restart: bool,
}

impl Partition {
    // ---- Inputs ----

    /// Applies the topic's config and the partition's fact. `None`: the topic has no archive. Call it before [`Self::handle_metadata`].
    pub(crate) fn handle_archive_policy(&self, archived: Option<(ArchivePolicy, Archive)>) {
        self.enter(|entered| {
            let Some((policy, archive)) = archived else {
                // A restart that waited for the manifest is an ordinary one now.
                if entered.inner.archived.take().is_some() && entered.inner.cut.is_some() {
                    entered.due.cut();
                }
                return;
            };
            let new = || {
                Box::new(Archived {
                    archive,
                    policy,
                    read_end: Offset::ZERO,
                    held: None,
                    requested_to: Offset::ZERO,
                    compaction: None,
                    chores: Vec::new(),
                })
            };
            entered.inner.archived.get_or_insert_with(new).policy = policy;
            entered.take_archive(archive);
            if !std::mem::replace(&mut entered.inner.is_tended, true) {
                self.hub.untended.put(self.downgrade());
            }
        });
    }

    /// Applies a new fact alone.
    pub(crate) fn handle_archive(&self, archive: Archive) {
        self.enter(|entered| entered.take_archive(archive));
    }

    /// This broker has found the objects of its records below `end`.
    pub(crate) fn handle_confirmed(&self, end: Offset) {
        if let Some(archived) = &mut self.inner.lock().archived {
            archived.read_end = archived.read_end.max(end);
        }
    }

    pub(crate) fn handle_archive_compaction(&self, compaction: Option<ArchiveCompaction>) {
        if let Some(archived) = &mut self.inner.lock().archived {
            archived.compaction = compaction;
        }
    }

    /// Has all that is stable now compacted, in the log or in the archive. Returns the offset that this replica's clean part will reach.
    pub(crate) fn request_compaction(&self) -> Offset {
        let (to, is_leader) = (self.log.offsets().last_stable(), self.is_leader());
        let requested = self.inner.lock().archived.as_mut().map(|it| it.requested_to = to);
        self.archive_changes.send_replace(());
        match requested {
            Some(()) if is_leader => to,
            Some(()) => Offset::ZERO,
            None => self.log.request_compaction(),
        }
    }

    /// Waits until the partition's task has done it.
    pub(crate) async fn request_chore(&self, chore: Chore) -> Result<(), String> {
        let (answer, answered) = oneshot::channel();
        {
            let mut inner = self.inner.lock();
            let Some(archived) = &mut inner.archived else { return Ok(()) };
            archived.chores.retain(|(_, answer)| !answer.is_closed());
            archived.chores.push((chore, answer));
        }
        self.archive_changes.send_replace(());
        answered.await.unwrap_or_else(|_| Err("its leader is changing".to_owned()))
    }

    /// Moves the local start towards `to`, as far as O4 allows. The segments go with the next retention.
    pub(crate) fn drop_archived(&self, to: Offset) {
        self.enter(|entered| entered.drop_below(to));
    }

    /// Empties the log and begins it where `archive` ends, if the replica still waits for that. Waits for the disk.
    pub(crate) fn restart_at_archive(
        &self,
        archive: &Archive,
        producers: ProducerStates,
    ) -> Result<(), StorageError> {
        let _cutting = self.cutting.lock();
        let at = archive.next_offset();
        if self.inner.lock().restart_from(self.hub.me().node).is_none_or(|lowest| at < lowest) {
            return Ok(());
        }
        self.log.restart_with(at, rules::restarted_producers(producers))?;
        tracing::info!(partition = %self.name, %at, "the log now begins at the end of its archive");
        self.enter(|entered| {
            entered.inner.cut = None;
            entered.handle_cut();
            let held = entered.inner.archived.as_mut().and_then(|archived| {
                archived.read_end = archived.read_end.max(archive.end);
                archived.held.take()
            });
            if let Some((applied, partition, peers)) = held {
                entered.take_role(&Metadata { applied, partition: &partition, peers: &peers });
            }
        });
        Ok(())
    }

    /// As the leader of `epoch`: proposes the archive's next revision, and waits until this replica has it or a later one.
    pub(crate) async fn commit_archive(
        &self,
        epoch: LeaderEpoch,
        archive: Archive,
    ) -> Result<(), Error> {
        let mut changes = self.archive_changes.subscribe();
        let (answer, answered) = oneshot::channel();
        let proposal = ArchiveProposal { id: self.id, leader_epoch: epoch, archive };
        self.hub.archive_proposals.put((proposal, answer));
        let stopping = |_| Error::new(ErrorCode::BrokerNotAvailable, "the broker is stopping");
        answered.await.map_err(stopping)??;
        while self.archive().is_some_and(|known| known.revision < archive.revision) {
            // The partition holds the sender.
            let _ = changes.changed().await;
        }
        Ok(())
    }

    /// Commits `next`, which was built from `before`. DeleteRecords may have moved the start meanwhile, and must not undo the work.
    pub(crate) async fn commit_after(
        &self,
        epoch: LeaderEpoch,
        before: &Archive,
        mut next: Archive,
    ) -> Result<(), Error> {
        loop {
            let Err(error) = self.commit_archive(epoch, next).await else { return Ok(()) };
            tokio::time::sleep(MOVE_RETRY_WAIT).await;
            let is_moved =
                |it: &Archive| it.revision >= next.revision && it.manifest == before.manifest;
            let moved = self.archive().filter(is_moved).ok_or(error)?;
            next = Archive {
                revision: moved.revision + 1,
                start: next.start.max(moved.start),
                ..next
            };
        }
    }

    /// DeleteRecords: commits `to` as the archive's start, which needs no bucket. Does nothing without an archive.
    pub(crate) async fn move_archive_start(&self, to: Offset) -> Result<(), NotLeading> {
        while let Some(archive) = self.archive().filter(|archive| archive.start < to) {
            let epoch = self.view(LeaderEpoch::NONE)?.epoch;
            let moved = Archive { revision: archive.revision + 1, start: to, ..archive };
            // An upload may have taken that revision.
            if self.commit_archive(epoch, moved).await.is_err() {
                tokio::time::sleep(MOVE_RETRY_WAIT).await;
            }
        }
        Ok(())
    }

    // ---- Outputs ----

    /// `None` if the topic has none.
    pub(crate) fn archive(&self) -> Option<Archive> {
        self.inner.lock().archived.as_ref().map(|archived| archived.archive)
    }

    pub(crate) fn take_chore(&self) -> Option<(Chore, ChoreAnswer)> {
        self.inner.lock().archived.as_mut()?.chores.pop()
    }

    /// The offsets at which this log has the archive's records. `None` if it may be another history.
    pub(crate) fn archived_locally(&self) -> Option<Range<Offset>> {
        let (inner, offsets) = (self.inner.lock(), self.log.offsets());
        inner.is_history().then(|| offsets.log_start()..offsets.last_stable())
    }

    /// The log's own policy does not say so if the topic has an archive (O10).
    pub(crate) fn is_compacted(&self) -> bool {
        let in_archive =
            self.inner.lock().archived.as_ref().map(|it| it.policy.compaction.is_some());
        in_archive.unwrap_or_else(|| self.log.config().cleanup_policy.compact)
    }

    /// `None` unless the topic has an archive and is compacted. A follower has nothing to do.
    pub(crate) fn archive_compaction(&self) -> Option<ArchiveCompaction> {
        let is_leader = self.is_leader();
        let inner = self.inner.lock();
        let archived = inner.archived.as_ref().filter(|it| it.policy.compaction.is_some())?;
        Some(archived.compaction.clone().unwrap_or_else(|| {
            let activity = if is_leader { Activity::Due } else { Activity::Waiting(Wait::Clean) };
            let (dirty_start, oldest_dirty) = (Offset::ZERO, None);
            let backlog = Backlog { dirty_start, clean_bytes: 0, dirty_bytes: 0, oldest_dirty };
            let status = CompactionStatus { backlog, activity, last_round: None };
            ArchiveCompaction { status, failure: None }
        }))
    }

    pub(crate) fn archives(&self) -> Option<&thalweg_tiered_storage::Archives> {
        self.hub.archives.as_ref()
    }

    /// The least time that a fetch with no other records waits for the archive.
    pub(crate) fn archive_wait(&self) -> Duration {
        Duration::from_millis(self.hub.configs().archive_wait_ms)
    }

    /// `None` tells the partition's task to end.
    pub(crate) fn archive_to_tend(self: &Arc<Self>) -> Option<ArchiveView> {
        let mut inner = self.inner.lock();
        inner.is_tended = inner.archived.is_some();
        let lowest = inner.restart_from(self.hub.me().node);
        let Archived { archive, policy, read_end, requested_to, .. } = **inner.archived.as_ref()?;
        let awaits_restart = lowest.is_some_and(|lowest| archive.next_offset() >= lowest);
        Some(ArchiveView { archive, policy, read_end, requested_to, awaits_restart })
    }
}

impl PartitionInner {
    /// Another log may hold records that were never committed.
    fn is_history(&self) -> bool {
        match self.replica.role() {
            Role::Leader(_) => true,
            Role::Follower(follower) => follower.is_following(),
            Role::Idle { .. } => false,
        }
    }

    /// The log start that clients see.
    pub(super) fn visible_start(&self, local_start: Offset) -> Offset {
        self.archived
            .as_ref()
            .map_or(local_start, |it| rules::visible_start(&it.archive, local_start))
    }

    pub(super) fn read_locally_from(&self, local_start: Offset) -> Offset {
        self.archived
            .as_ref()
            .map_or(local_start, |it| rules::read_locally_from(&it.archive, local_start))
    }

    /// The highest log start that followers may adopt. Each drops the rest by itself, or a new replica that leads would empty all disks.
    pub(super) fn shared_start_max(&self) -> Offset {
        self.archived.as_ref().map_or(Offset::MAX, |archived| archived.archive.start)
    }

    /// Whether a follower that must restart begins at the archive's end, not at its leader's local start.
    pub(super) fn restarts_at_archive(&self) -> bool {
        self.archived.as_ref().is_some_and(|archived| archived.archive.has_records())
    }

    /// The lowest offset at which the log may restart, if the replica waits for a restart at the archive's end.
    fn restart_from(&mut self, me: thalweg_types::NodeId) -> Option<Offset> {
        let cut = self.due_cut();
        let Archived { archive, held, .. } = self.archived.as_deref()?;
        match (held, cut) {
            (Some((_, next, _)), _) if next.leader == Some(me) => Some(archive.next_offset()),
            (Some(_), _) => Some(Offset::ZERO),
            // The leader has the records from `at` on. The fact may lag behind it.
            (None, Some((_, Cut::Restart { at }))) => Some(at),
            (None, _) => None,
        }
    }
}

impl Entered<'_> {
    /// Keeps a new leader epoch from the replica while its log must first restart at the archive's end. Returns whether it does.
    pub(super) fn hold_for_archive(&mut self, metadata: &Metadata<'_>) -> bool {
        let PartitionInner { archived: Some(archived), replica, .. } = &mut *self.inner else {
            return false;
        };
        let (next, archive) = (metadata.partition, &archived.archive);
        let is_new_role = next.leader_epoch > replica.epoch() && replica.fitness() == Fitness::Fit;
        let must_restart = is_new_role
            && self.partition.log.inspect(|log| match next.leader {
                Some(leader) if leader == self.partition.hub.me().node => {
                    rules::must_restart_to_lead(archive, &log.offsets(), log.epochs())
                }
                Some(_) => rules::skips_to_end(archive, &log.offsets()),
                None => false,
            });
        archived.held =
            must_restart.then(|| (metadata.applied, next.clone(), metadata.peers.to_vec()));
        if must_restart {
            replica.step_aside();
            self.partition.archive_changes.send_replace(());
        }
        must_restart
    }

    fn take_archive(&mut self, archive: Archive) {
        let Some(archived) = &mut self.inner.archived else { return };
        archived.archive = archive;
        self.drop_below(archive.start);
        self.partition.archive_changes.send_replace(());
    }

    fn drop_below(&mut self, to: Offset) {
        // Moving the start of another log would call its records committed.
        let is_history = self.inner.is_history();
        let Some(archived) = self.inner.archived.as_ref().filter(|_| is_history) else { return };
        let (log, limit) =
            (&self.partition.log, rules::drop_limit(&archived.archive, archived.read_end));
        let offsets = log.offsets();
        let to = to.min(limit).min(offsets.last_stable());
        // If the journal is full, the partition's task tries again.
        if to > offsets.log_start() && log.move_log_start(to).is_ok() {
            self.handle_local();
            self.list_log_start();
        }
    }
}
