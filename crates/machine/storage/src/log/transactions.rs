//! Appending the batches and markers of transactions as the leader.

use bytes::BytesMut;
use thalweg_log_core::{self as core, AppendDecision, Origin};
use thalweg_record::{BatchHeader, Produced, control_batch, stamp};
use thalweg_types::{LeaderEpoch, Marker, TransactionProtocol};

use super::{Appended, Log, State, header_to_store};
use crate::error::AppendError;

impl Log {
    /// Whether the coordinator must confirm this partition before the batch is appended (X2). Fails if the log would refuse the batch
    /// anyway. The answer holds until the next append.
    pub fn needs_verification(
        &self,
        produced: &Produced,
        epoch: LeaderEpoch,
        protocol: TransactionProtocol,
    ) -> Result<bool, AppendError> {
        let (header, origin) =
            (header_to_store(produced), origin(produced, epoch, protocol, false));
        match self.inspect(|log| log.decide_append(&header, origin, self.shared.clock.now())) {
            Ok(_) => Ok(false),
            Err(core::AppendError::Unverified { .. }) => Ok(true),
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// [`Log::append_as_leader`] for a request that names a transactional id. `is_verified` says that the coordinator has confirmed this
    /// partition, under a guard that [holds](thalweg_log_core::Guards::holds).
    pub fn append_in_transaction(
        &self,
        batch: BytesMut,
        produced: &Produced,
        epoch: LeaderEpoch,
        protocol: TransactionProtocol,
        is_verified: bool,
    ) -> Result<Appended, AppendError> {
        self.append_produced(batch, produced, origin(produced, epoch, protocol, is_verified))
    }

    /// Appends a marker, unless it was written before (X5); [`Appended::duplicate`] says so. Either way it counts when the high watermark
    /// reaches `awaited_end`. Markers may use the disk's reserve, because retention waits for them.
    pub fn append_marker(
        &self,
        marker: &Marker,
        epoch: LeaderEpoch,
    ) -> Result<Appended, AppendError> {
        self.shared.check_health().map_err(AppendError::Offline)?;
        self.check_usable()?;
        let now = self.shared.clock.now();
        let mut batch = control_batch(marker, now);
        let header = BatchHeader::parse(&batch)?;
        let mut state = self.state.lock();
        state.prepare_for(&header);
        let decision = state.core.decide_marker(marker, &header, epoch, now)?;
        let (offset, duplicate) = match decision {
            AppendDecision::Duplicate { last_offset, .. } => (last_offset, true),
            AppendDecision::Append { base_offset, leader_epoch, roll, .. } => {
                stamp(&mut batch, base_offset, leader_epoch);
                let stamped = BatchHeader { base_offset, leader_epoch, ..header };
                self.append_decided(&mut state, batch, &stamped, roll, now)?;
                (base_offset, false)
            }
        };
        Ok(Appended {
            base_offset: offset,
            last_offset: offset,
            log_append_time: None,
            log_start_offset: state.core.offsets().log_start(),
            duplicate,
            awaited_end: decision.awaited_end(&header),
        })
    }
}

impl State {
    /// Call before deciding on a batch.
    pub(super) fn prepare_for(&mut self, header: &BatchHeader) {
        if self.needs_new_segment(header) {
            self.core.request_roll();
        }
    }

    /// A transaction does not continue a segment whose aborts are unknown, or its first reader would have
    /// to wait while the whole segment is read.
    pub(super) fn needs_new_segment(&self, header: &BatchHeader) -> bool {
        header.attributes.is_transactional()
            && self.unindexed == Some(self.core.active_segment().base_offset)
    }
}

fn origin(
    produced: &Produced,
    leader_epoch: LeaderEpoch,
    protocol: TransactionProtocol,
    is_verified: bool,
) -> Origin {
    let min_timestamp = produced.records.min_timestamp;
    Origin::Transaction { leader_epoch, min_timestamp, protocol, is_verified }
}
