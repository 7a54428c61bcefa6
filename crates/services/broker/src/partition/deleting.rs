//! DeleteRecords: the leader moves its log start, and commits it in the metadata. A replica that becomes leader first moves its own log start
//! to the committed one (R22).
//!
//! The caller also waits until no live replica has the records, because followers serve readers too. A move's copy does not until it is in
//! sync, so it is not waited for.

use std::sync::Arc;

use tokio::sync::{Notify, oneshot};

use thalweg_metadata_core::LogStartProposal;
use thalweg_replication_core::{Fitness, Metadata};
use thalweg_storage::StorageError;
use thalweg_types::{LeaderEpoch, Offset};

use super::settle::Entered;
use super::tiered::MOVE_RETRY_WAIT;
use super::{Partition, PartitionInner};
use crate::error::{DeleteRecordsError, NotCurrent, NotLeading};

/// The waiting callers, each with the low watermark that it needs.
#[derive(Debug, Default)]
pub(super) struct DeletionWaiters(Vec<(Offset, oneshot::Sender<()>)>);

/// Is notified of a partition's changes until it is dropped.
struct Reader<'a> {
    partition: &'a Partition,
    changed: Arc<Notify>,
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        self.partition.forget_reader(&self.changed);
    }
}

impl Partition {
    /// Notes the log start that the metadata has. Call it before [`Self::handle_metadata`].
    pub(crate) fn handle_committed_start(&self, log_start: Offset) {
        self.inner.lock().committed_start = log_start;
    }

    /// Moves the log start up to `to`, which must be committed; [`Offset::NONE`] means the high watermark. Returns the log start. May wait
    /// for the disk. With a remote log it only checks `to`, and [`Self::move_remote_log_start`] makes the move.
    pub(crate) fn delete_records(&self, to: Offset) -> Result<Offset, DeleteRecordsError> {
        let view = self.view(LeaderEpoch::NONE)?;
        if !view.is_current() {
            return Err(NotCurrent.into());
        }
        if self.name().topic.is_internal() {
            return Err(DeleteRecordsError::InternalTopic(self.name().topic.to_string()));
        }
        // Only the copier gets here with a read-only topic, and it follows the source whatever the policy is.
        if self.is_compacted()
            && !self.log.config().cleanup_policy.delete
            && self.read_only().is_none()
        {
            return Err(DeleteRecordsError::CompactedOnly);
        }
        let (high_watermark, stable) = (view.offsets.high_watermark(), view.offsets.last_stable());
        let to = if to == Offset::NONE { high_watermark } else { to };
        if stable < to && to <= high_watermark {
            return Err(DeleteRecordsError::Unstable { to, stable });
        }
        if self.remote_log().is_some() {
            self.log.inspect(|log| log.decide_log_start(to)).map_err(StorageError::from)?;
            return Ok(to.max(view.start));
        }
        let log_start = self.log.delete_records(to)?;
        // This pushes the new log start to the followers.
        self.enter(|entered| entered.handle_local());
        Ok(log_start)
    }

    /// Waits until every transaction below `to` is decided, or this broker no longer leads.
    pub(crate) async fn stable_up_to(&self, to: Offset) {
        let reader = Reader { partition: self, changed: Arc::default() };
        self.notify_on_change(Arc::clone(&reader.changed));
        while self.view(LeaderEpoch::NONE).is_ok_and(|view| view.offsets.last_stable() < to) {
            reader.changed.notified().await;
        }
    }

    /// As the leader: waits until the metadata has `log_start` or a higher one. The caller bounds the wait.
    pub(crate) async fn commit_log_start(&self, log_start: Offset) -> Result<(), NotLeading> {
        while let Some(proposal) = self.log_start_proposal(log_start)? {
            if self.hub.log_start_proposals.commit(proposal).await.is_ok() {
                break;
            }
            tokio::time::sleep(MOVE_RETRY_WAIT).await;
        }
        Ok(())
    }

    /// The log start that clients see, if this broker leads and the metadata has a lower one.
    pub(crate) fn uncommitted_start(&self) -> Option<Offset> {
        let start = self.view(LeaderEpoch::NONE).ok()?.start;
        // Retention commits the start of a remote log there.
        let proposal = self.log_start_proposal(start).ok()?.filter(|_| self.remote_log().is_none());
        proposal.map(|it| it.log_start)
    }

    /// `None`: there is nothing to commit.
    fn log_start_proposal(
        &self,
        log_start: Offset,
    ) -> Result<Option<LogStartProposal>, NotLeading> {
        let inner = self.lock(self.hub.now());
        let leader_epoch = inner.leading()?;
        // After an unclean election, this broker may lead again with other records at these offsets.
        if inner.visible_start(self.log.offsets().log_start()) < log_start {
            return Err(NotLeading::SelfFenced);
        }
        let is_due = self.hub.commits_log_starts() && inner.committed_start < log_start;
        Ok(is_due.then_some(LogStartProposal { id: self.id, leader_epoch, log_start }))
    }

    /// Waits until no live replica has records below `log_start`.
    pub(crate) async fn deleted_everywhere(&self, log_start: Offset) -> Result<(), NotLeading> {
        while let Some(news) = self.await_deletion(log_start)? {
            // Check again, whether the sender fired or was dropped.
            let _ = news.await;
        }
        Ok(())
    }

    /// `None`: there is nothing to wait for.
    fn await_deletion(
        &self,
        log_start: Offset,
    ) -> Result<Option<oneshot::Receiver<()>>, NotLeading> {
        let mut inner = self.lock(self.hub.now());
        inner.leading()?;
        inner.replica.require_log_start(log_start);
        if inner.low_watermark() >= Some(log_start) {
            return Ok(None);
        }
        Ok(Some(inner.deletions.add(log_start)))
    }
}

impl PartitionInner {
    fn low_watermark(&self) -> Option<Offset> {
        Some(self.replica.as_leader()?.low_watermark(&self.adding))
    }
}

impl Entered<'_> {
    /// R22: drops the records below the committed log start, if the metadata makes this replica the leader. Followers learn the log start
    /// from their leader instead, because a log that may have diverged must keep the epochs by which it is compared.
    ///
    /// A log that ends below that offset begins again there, which waits for the disk. It has lost records, as after an unclean election.
    pub(super) fn drop_deleted(&mut self, metadata: &Metadata<'_>) -> Result<(), StorageError> {
        let Partition { name, log, hub, .. } = self.partition;
        let PartitionInner { replica, committed_start, .. } = &mut *self.inner;
        let (to, offsets) = (*committed_start, log.offsets());
        let begins_to_lead = metadata.partition.leader == Some(hub.me().node)
            && metadata.partition.leader_epoch > replica.epoch()
            && replica.fitness() == Fitness::Fit;
        if !begins_to_lead || to <= offsets.log_start() {
            return Ok(());
        }
        // If the log cannot be changed now, the replica serves nobody until the next attempt.
        replica.step_aside();
        if to <= offsets.log_end() {
            log.move_log_start(to)?;
        } else {
            log.restart(to)?;
        }
        tracing::info!(
            partition = %name, log_start = %to,
            "dropped records that had been deleted, before leading the partition"
        );
        Ok(())
    }

    /// Wakes the waiters that the low watermark has reached, or all of them if this broker no longer leads.
    pub(super) fn answer_deletions(&mut self) {
        let low_watermark = self.inner.low_watermark();
        let is_due = |log_start: Offset| low_watermark.is_none_or(|reached| reached >= log_start);
        let waiters = &mut self.inner.deletions.0;
        self.due.deletions(
            waiters.extract_if(.., |(log_start, _)| is_due(*log_start)).map(|(_, waiter)| waiter),
        );
    }
}

impl DeletionWaiters {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn add(&mut self, log_start: Offset) -> oneshot::Receiver<()> {
        // Drop the waiters that have given up.
        self.0.retain(|(_, waiter)| !waiter.is_closed());
        let (waiter, news) = oneshot::channel();
        self.0.push((log_start, waiter));
        news
    }
}
