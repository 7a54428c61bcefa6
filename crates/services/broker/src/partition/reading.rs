//! The readers' view of a partition, and which replica may serve them.
//!
//! The leader serves committed records, and only it knows the current high watermark. A follower may serve the records that it knows to be
//! committed (KIP-392): the same records, only later. It refuses offsets that it does not have yet, so that the reader goes back to the
//! leader. It refuses all reads while its log is not known to match the leader's, and once its lease has ended.

use std::cmp::Reverse;

use thalweg_log_core::{EpochEnd, LogOffsets, PartitionLog};
use thalweg_metadata_core::LogHolding;
use thalweg_replication_core::Fitness;
use thalweg_routes::Certainty;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LeaderEpoch, NodeId, Offset};

use super::Partition;
use crate::error::NotLeading;

/// A consistent snapshot of a partition's epoch and offsets, for a reader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct View {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) offsets: LogOffsets,
    /// The log start that clients see.
    pub(crate) start: Offset,
    /// Records below this offset are read from the remote log.
    pub(crate) local_from: Offset,
    /// Of the last offset below the high watermark.
    pub(crate) last_epoch: LeaderEpoch,
    /// These two are as in [`thalweg_routes::Fetched`], for the log and its remote log together.
    pub(crate) clean_to: Offset,
    pub(crate) erased_to: Offset,
    pub(crate) certainty: Certainty,
    /// False for a follower's view, which may be behind the leader's.
    pub(crate) is_leaders: bool,
}

impl View {
    /// Whether the high watermark is at least as high as any that another leader has reported (R3).
    pub(crate) fn is_current(&self) -> bool {
        self.certainty == Certainty::Sure
    }
}

impl Partition {
    /// The leader's view. Fails unless this broker leads and the reader's epoch, if it gave one, is current (KIP-320).
    pub(crate) fn view(&self, reader_epoch: LeaderEpoch) -> Result<View, NotLeading> {
        self.look(reader_epoch, false)
    }

    /// Like [`Self::view`], but a follower may give its view too.
    pub(crate) fn any_view(&self, reader_epoch: LeaderEpoch) -> Result<View, NotLeading> {
        self.look(reader_epoch, true)
    }

    fn look(&self, reader_epoch: LeaderEpoch, followers_too: bool) -> Result<View, NotLeading> {
        let inner = self.lock(self.hub.now());
        let following = inner.replica.may_serve_as_follower().filter(|_| followers_too);
        let epoch = following.map_or_else(|| inner.leading(), Ok)?;
        if reader_epoch != LeaderEpoch::NONE {
            if reader_epoch < epoch {
                return Err(NotLeading::FencedEpoch { given: reader_epoch, current: epoch });
            }
            if reader_epoch > epoch {
                return Err(NotLeading::UnknownEpoch { given: reader_epoch, current: epoch });
            }
        }
        let certainty = match inner.replica.as_leader() {
            Some(_) if inner.replica.true_high_watermark().is_some() => Certainty::Sure,
            Some(it) if it.high_watermark() < it.epoch_start_offset() => Certainty::Behind,
            _ => Certainty::InDoubt,
        };
        let is_leaders = following.is_none();
        if !is_leaders {
            self.hub.note_follower_read();
        }
        let (offsets, committed, compaction) = self.log.inspect(|log| {
            let offsets = log.offsets();
            (offsets, log.epochs().ending_at(offsets.high_watermark()), log.compaction())
        });
        let (mut last_epoch, mut clean_to, mut erased_to) =
            (committed.epoch, compaction.clean_end, compaction.marks.erased_to);
        if let Some(remote_log) = inner.remote_log() {
            (clean_to, erased_to) = (remote_log.clean_to, erased_to.max(remote_log.erased_to));
            if last_epoch == LeaderEpoch::NONE && remote_log.end == committed.end_offset {
                last_epoch = remote_log.end_epoch;
            }
        }
        let start = inner.visible_start(offsets.log_start());
        let local_from = inner.read_locally_from(offsets.log_start());
        Ok(View {
            epoch,
            offsets,
            start,
            local_from,
            last_epoch,
            clean_to,
            erased_to,
            certainty,
            is_leaders,
        })
    }

    /// As the leader: the replica among `nodes` to which a reader at `offset` is redirected. It is the in-sync one with the longest log, if
    /// that log reaches `offset`.
    pub(crate) fn preferred_reader(&self, nodes: &[NodeId], offset: Offset) -> Option<NodeId> {
        let inner = self.inner.lock();
        let ends = inner.replica.as_leader()?.in_sync_ends();
        ends.filter(|(node, end)| nodes.contains(node) && *end >= offset)
            .max_by_key(|(node, end)| (*end, Reverse(*node)))
            .map(|(node, _)| node)
    }

    /// Where `epoch` ends in this leader's log (R1); `None` if the log does not know the epoch. Fails as [`Self::view`] does.
    pub(crate) fn epoch_end(
        &self,
        epoch: LeaderEpoch,
        reader_epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, NotLeading> {
        self.view(reader_epoch)?;
        Ok(self.log.end_offset_for_epoch(epoch))
    }

    /// Describes this replica's log, as a candidate in an unclean leader election.
    ///
    /// # Errors
    ///
    /// The replica is unfit to lead (R9).
    pub(crate) fn holding(&self) -> Result<LogHolding, Error> {
        let fitness = self.inner.lock().replica.fitness();
        match fitness {
            Fitness::Fit => Ok(self.log.inspect(holding_of)),
            Fitness::Suspect => {
                Err(Error::new(ErrorCode::KafkaStorageError, "the replica's records are damaged"))
            }
            Fitness::HaltedDiverged => Err(Error::new(
                ErrorCode::IneligibleReplica,
                "the replica has halted: its last leader's log conflicted with committed records",
            )),
        }
    }

    pub(crate) fn has_halted(&self) -> bool {
        self.inner.lock().replica.fitness() == Fitness::HaltedDiverged
    }
}

pub(crate) fn holding_of(log: &PartitionLog) -> LogHolding {
    let (offsets, epochs) = (log.offsets(), log.epochs());
    let durable_end = offsets.durable_end();
    let last = Offset(durable_end.0 - 1);
    let of_last = (durable_end > offsets.log_start()).then(|| epochs.epoch_at(last)).flatten();
    // Retention may have emptied the log, which then knows only the epoch at its end.
    let of_end = || (durable_end > Offset::ZERO).then(|| epochs.epoch_at(durable_end)).flatten();
    LogHolding {
        last_epoch: of_last.or_else(of_end).unwrap_or(LeaderEpoch::NONE),
        durable_end,
        high_watermark: offsets.high_watermark(),
    }
}
