//! What brokers commit about the bucket. Each call returns the metadata log index at which its change holds.

use thalweg_metadata_core::{BackupChange, Record, RemoteLogProposal};
use thalweg_metadata_feed::codec;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{BackupName, BrokerEpoch, ClusterId, LogIndex, NodeId};

use crate::replicas::outcomes;
use crate::{Answer, ControllerClient};

impl ControllerClient {
    /// Proposes the next revisions of remote logs that this broker leads (O2). After an error of the whole call, the metadata tells the outcome.
    pub async fn change_remote_logs(
        &self,
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        proposals: &[RemoteLogProposal],
    ) -> Result<Answer<()>, Error> {
        let request = proto::ChangeArchivesRequest {
            node_id: node_id.0,
            broker_epoch: broker_epoch.0,
            proposals: proposals.iter().map(codec::remote_log_proposal_to_proto).collect(),
        };
        let answer = self.client.clone().change_archives(self.timed(request)).await?.into_inner();
        outcomes(answer.index, answer.archives, proposals.len())
    }

    pub async fn change_backups(&self, change: &BackupChange) -> Result<LogIndex, Error> {
        let request = self.timed(codec::backup_change_to_proto(change));
        Ok(LogIndex(self.client.clone().change_backups(request).await?.into_inner().index))
    }

    /// See [`thalweg_metadata_core::Restore`].
    pub async fn restore(
        &self,
        source: ClusterId,
        backup: BackupName,
        records: &[Record],
    ) -> Result<LogIndex, Error> {
        let request = proto::RestoreRequest {
            source_cluster_id: codec::uuid_to_proto(source.0),
            backup: Some(codec::backup_name_to_proto(backup)),
            records: records.iter().map(codec::record_to_proto).collect(),
        };
        Ok(LogIndex(self.client.clone().restore(self.timed(request)).await?.into_inner().index))
    }
}
