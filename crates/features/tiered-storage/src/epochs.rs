//! Where a leader epoch ends in a remote log. It has no index of its epochs, so its batches are searched by halves, one block for each step.

use thalweg_log_core::EpochEnd;
use thalweg_record::{BatchHeader, Batches};
use thalweg_types::{LeaderEpoch, Offset, RemoteLog, TopicIdPartition};

use crate::cache::Need;
use crate::{TieredStorage, TieredStorageError};

impl TieredStorage {
    /// The largest epoch at or below `epoch`, and where it ends. An epoch from before all records ends at the start, and is returned as
    /// itself. The remote log must have records.
    pub async fn epoch_end(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        epoch: LeaderEpoch,
    ) -> Result<EpochEnd, TieredStorageError> {
        if remote_log.end_epoch <= epoch {
            return Ok(EpochEnd { epoch: remote_log.end_epoch, end_offset: remote_log.end });
        }
        let mut found = EpochEnd { epoch, end_offset: remote_log.start };
        let mut later_from = remote_log.end;
        while found.end_offset < later_from {
            let middle = Offset(found.end_offset.0.midpoint(later_from.0));
            let mut header = self.header_at(id, remote_log, middle).await?;
            let base_offset = header.base_offset;
            // A hole for lost records has the epoch at which the remote log ended then, so the batches after it decide.
            while header.is_hole()
                && header.leader_epoch > epoch
                && header.next_offset() < later_from
            {
                header = self.header_at(id, remote_log, header.next_offset()).await?;
            }
            if header.leader_epoch > epoch {
                later_from = base_offset;
            } else {
                found = EpochEnd { epoch: header.leader_epoch, end_offset: header.next_offset() };
            }
        }
        Ok(found)
    }

    /// Of the batch that holds `offset`.
    async fn header_at(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        offset: Offset,
    ) -> Result<BatchHeader, TieredStorageError> {
        let absent = || TieredStorageError::NotInRemoteLog { id, offset };
        let located = self.locate(id, remote_log, offset, Need::Now).await?;
        let block = located.footer.blocks_from(offset).first().ok_or_else(absent)?;
        let bytes = self.block(located.address, block).await?;
        let mut headers = Batches::new(&bytes).flatten().map(|(header, _)| header);
        headers.find(|header| header.next_offset() > offset).ok_or_else(absent)
    }
}
