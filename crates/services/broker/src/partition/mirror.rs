//! A partition of a mirror topic: the copier's appends, and the refusal of all others (N3).
//!
//! The topic's state is read under the lock that every append takes. So a promotion falls between two appends, and never into one.

use std::sync::Arc;

use thalweg_log_core::{MirroredBatch, is_mirrored};
use thalweg_metadata_core::{Mirror, MirrorState};
use thalweg_record::BatchHeader;
use thalweg_storage::Appended;
use thalweg_types::{Acks, CoordinatorEpoch, LeaderEpoch, Marker, Offset, Timestamp};

use super::waiters::AckPosition;
use super::{Partition, PartitionInner, Pending};
use crate::error::{AppendError, MirrorAppendError};

/// What a copier assumes when it appends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CopierTerms {
    /// See [`Mirror::epoch`].
    pub(crate) epoch: u32,
    pub(crate) expected_end: Offset,
    pub(crate) source_start: Offset,
}

impl Partition {
    pub(crate) fn handle_mirror(&self, mirror: Option<&Arc<Mirror>>) {
        self.inner.lock().mirror = mirror.cloned();
    }

    /// The fact that this partition goes by, which may be older than the broker's image.
    pub(crate) fn mirror(&self) -> Option<Arc<Mirror>> {
        self.inner.lock().mirror.clone()
    }

    /// The refusal that clients get if they may not change this log.
    pub(crate) fn read_only(&self) -> Option<MirrorAppendError> {
        self.inner.lock().read_only()
    }

    /// Appends a batch of the source as the leader, after the holes that lead up to it.
    pub(crate) fn append_mirrored(
        &self,
        batch: MirroredBatch,
        terms: CopierTerms,
        now: Timestamp,
    ) -> Result<Pending, AppendError> {
        self.enter(|entered| {
            let epoch = entered.inner.replica.admit_append(Acks::All)?;
            entered.inner.begin_epoch(&self.log)?;
            admit_copier(entered.inner.mirror.as_deref(), terms.epoch)?;
            let header = batch.header;
            let holes = self
                .log
                .inspect(|log| {
                    log.decide_mirrored(&header, terms.expected_end, terms.source_start, now)
                })
                .map_err(MirrorAppendError::from)?;
            let mut batches = holes.into_iter().chain([batch]);
            let appended = batches.try_for_each(|batch| self.log.append_mirrored(batch, epoch));
            // Some of the holes may be in the log after an error too.
            entered.handle_local();
            entered.settle();
            appended?;
            Ok(self.committed(&mut entered.inner, header.base_offset, false))
        })
    }

    /// Whether a client's batch may be appended. A batch that the log has already gets its original answer in every state.
    pub(super) fn admit_client(
        &self,
        inner: &PartitionInner,
        header: &BatchHeader,
        epoch: LeaderEpoch,
    ) -> Result<(), AppendError> {
        if inner.mirror.is_none() {
            return Ok(());
        }
        // In a mirror of this topic, a client's id may become that of the open transaction. The abort would then cover its batch too.
        let aborting = || {
            let is_open = self.log.inspect(|log| log.has_mirrored_transaction());
            is_open.then_some(MirrorAppendError::Promoting)
        };
        match inner.read_only().or_else(aborting) {
            Some(_) if self.has_already(header, epoch) => Ok(()),
            Some(refusal) => Err(refusal.into()),
            None => Ok(()),
        }
    }

    /// The answer to a marker that must not take an offset of a read-only topic, or `None` if the marker is appended.
    ///
    /// A coordinator also sends markers to partitions that refused the transaction's batches. Those have nothing to end.
    pub(super) fn pass_over_marker(
        &self,
        inner: &mut PartitionInner,
        marker: &Marker,
    ) -> Result<Option<Pending>, AppendError> {
        let Some(refusal) = inner.read_only() else { return Ok(None) };
        let id = marker.producer_id;
        let is_open =
            self.log.inspect(|log| log.producers().get(id).is_some_and(|it| it.open.is_some()));
        if is_open && !is_mirrored(id) {
            Ok(None)
        } else if marker.coordinator_epoch == CoordinatorEpoch::NONE {
            Err(refusal.into())
        } else {
            // An earlier attempt may have appended it, so the answer still waits for the commit (X4).
            Ok(Some(self.committed(inner, self.log.offsets().log_end(), true)))
        }
    }

    /// Waits until all of the log is committed.
    fn committed(
        &self,
        inner: &mut PartitionInner,
        base_offset: Offset,
        duplicate: bool,
    ) -> Pending {
        let offsets = self.log.offsets();
        let appended = Appended {
            base_offset,
            last_offset: Offset(offsets.log_end().0 - 1),
            log_append_time: None,
            log_start_offset: offsets.log_start(),
            duplicate,
            awaited_end: offsets.log_end(),
        };
        self.pending(inner, appended, Some(AckPosition::HighWatermark), None)
    }
}

impl PartitionInner {
    fn read_only(&self) -> Option<MirrorAppendError> {
        let mirror = self.mirror.as_ref().filter(|mirror| !mirror.state.admits_clients())?;
        Some(match mirror.state {
            MirrorState::Draining => MirrorAppendError::Promoting,
            _ => MirrorAppendError::ReadOnly(Arc::clone(mirror)),
        })
    }
}

/// Whether a copier that knows the mirror's `epoch` may change the log.
pub(crate) fn admit_copier(mirror: Option<&Mirror>, epoch: u32) -> Result<(), MirrorAppendError> {
    match mirror {
        Some(mirror) if mirror.epoch == epoch && mirror.state.admits_copier() => Ok(()),
        _ => Err(MirrorAppendError::NotMirroring { epoch }),
    }
}
