//! What brokers tell the controller about replicas.

use std::collections::BTreeSet;

use thalweg_metadata_core::{AlterPartition, LogStartProposal, Partition};
use thalweg_metadata_feed::codec;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{BrokerEpoch, ErrorCode, LogIndex, NodeId, TopicIdPartition};

use crate::{Answer, ControllerClient};

impl ControllerClient {
    /// AlterPartition (R7) for several partitions of one leader. Returns each partition's state after the change is committed, or the
    /// reason why it was not changed. After an error of the whole call, the outcome is unknown unless the error says otherwise, and the
    /// same request must not be sent again (R8).
    pub async fn alter_partitions(
        &self,
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        proposals: &[AlterPartition],
    ) -> Result<Vec<Result<Partition, Error>>, Error> {
        let request = proto::AlterPartitionsRequest {
            node_id: node_id.0,
            broker_epoch: broker_epoch.0,
            proposals: proposals.iter().map(proposal).collect(),
        };
        let answer = self.client.clone().alter_partitions(self.timed(request)).await?.into_inner();
        if answer.partitions.len() != proposals.len() {
            return Err(unreadable("a response with the wrong number of partitions"));
        }
        Ok(answer.partitions.into_iter().map(altered).collect())
    }

    /// Tells the controller of replicas on this broker whose data may be incomplete (R13); returns the metadata log index at which they
    /// are neither in sync nor eligible any more. A broker needs a new leader epoch before it discards a replica.
    pub async fn report_unfit_replicas(
        &self,
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        replicas: &BTreeSet<TopicIdPartition>,
        wants_new_epoch: bool,
    ) -> Result<LogIndex, Error> {
        let request = proto::ReportUnfitReplicasRequest {
            wants_new_epoch,
            node_id: node_id.0,
            broker_epoch: broker_epoch.0,
            replicas: replicas.iter().map(topic_id_partition).collect(),
        };
        let answer =
            self.client.clone().report_unfit_replicas(self.timed(request)).await?.into_inner();
        Ok(LogIndex(answer.index))
    }

    /// Commits the log starts of partitions that this broker leads (R22). The call may be repeated.
    pub async fn move_log_starts(
        &self,
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        proposals: &[LogStartProposal],
    ) -> Result<Answer<()>, Error> {
        let request = proto::MoveLogStartsRequest {
            node_id: node_id.0,
            broker_epoch: broker_epoch.0,
            proposals: proposals.iter().map(codec::log_start_proposal_to_proto).collect(),
        };
        let answer = self.client.clone().move_log_starts(self.timed(request)).await?.into_inner();
        outcomes(answer.index, answer.partitions, proposals.len())
    }
}

/// The answer to `count` proposals.
pub(super) fn outcomes(
    index: u64,
    partitions: Vec<proto::AlteredResource>,
    count: usize,
) -> Result<Answer<()>, Error> {
    if partitions.len() != count {
        return Err(unreadable("a response with the wrong number of partitions"));
    }
    let result = |it: proto::AlteredResource| it.error.map(Error::from_detail).map_or(Ok(()), Err);
    Ok(Answer { index: LogIndex(index), items: partitions.into_iter().map(result).collect() })
}

fn proposal(proposal: &AlterPartition) -> proto::Proposal {
    let ids = |ids: &[NodeId]| ids.iter().map(|id| id.0).collect();
    let member = |(id, epoch): &(NodeId, BrokerEpoch)| proto::ProposedMember {
        node_id: id.0,
        broker_epoch: epoch.0,
    };
    proto::Proposal {
        partition: Some(topic_id_partition(&proposal.id)),
        leader_epoch: proposal.leader_epoch.0,
        partition_epoch: proposal.partition_epoch.0,
        isr: proposal.isr.iter().map(member).collect(),
        recovering: proposal.recovering,
        unfit: ids(&proposal.unfit),
        proven: ids(&proposal.proven),
    }
}

fn altered(partition: proto::AlteredPartition) -> Result<Partition, Error> {
    use proto::altered_partition::Result as Altered;
    match partition.result {
        Some(Altered::State(state)) => {
            codec::partition_from_proto(state).map_err(|error| unreadable(&error.to_string()))
        }
        Some(Altered::Error(error)) => Err(Error::from_detail(error)),
        None => Err(unreadable("neither a partition nor an error")),
    }
}

pub(super) fn topic_id_partition(id: &TopicIdPartition) -> proto::TopicIdPartition {
    proto::TopicIdPartition {
        topic_id: codec::uuid_to_proto(id.topic_id.0),
        partition: id.partition.0,
    }
}

/// The error for a response that cannot be decoded. The request may have been applied.
pub(super) fn unreadable(what: &str) -> Error {
    Error::new(ErrorCode::UnknownServerError, format!("the controller sent {what}"))
}
