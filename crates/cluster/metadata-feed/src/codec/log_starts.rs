//! Committed log starts as messages: the fact, and a leader's proposal.

use thalweg_metadata_core::LogStartProposal;
use thalweg_proto::internal::controller::v1 as calls;
use thalweg_proto::internal::metadata::v1 as proto;
use thalweg_types::{LeaderEpoch, Offset, TopicIdPartition};

use super::decode::{invalid, partition_index, topic_id};
use super::{DecodeError, uuid_to_proto};

pub(super) fn fact_to_proto(id: TopicIdPartition, log_start: Offset) -> proto::LogStartMoved {
    proto::LogStartMoved {
        topic_id: uuid_to_proto(id.topic_id.0),
        partition: id.partition.0,
        log_start_offset: log_start.0,
    }
}

pub(super) fn fact_from_proto(
    fact: &proto::LogStartMoved,
) -> Result<(TopicIdPartition, Offset), DecodeError> {
    if fact.log_start_offset < 0 {
        return Err(invalid("log_start_offset", fact.log_start_offset));
    }
    let (topic_id, partition) = (topic_id(&fact.topic_id)?, partition_index(fact.partition)?);
    Ok((TopicIdPartition { topic_id, partition }, Offset(fact.log_start_offset)))
}

pub fn log_start_proposal_to_proto(proposal: &LogStartProposal) -> calls::LogStartProposal {
    calls::LogStartProposal {
        leader_epoch: proposal.leader_epoch.0,
        log_start: Some(fact_to_proto(proposal.id, proposal.log_start)),
    }
}

pub fn log_start_proposal_from_proto(
    proposal: &calls::LogStartProposal,
) -> Result<LogStartProposal, DecodeError> {
    let fact = proposal.log_start.as_ref().ok_or(DecodeError::Missing { field: "log_start" })?;
    let (id, log_start) = fact_from_proto(fact)?;
    Ok(LogStartProposal { id, leader_epoch: LeaderEpoch(proposal.leader_epoch), log_start })
}
