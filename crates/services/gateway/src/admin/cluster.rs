//! Admin calls for nodes, the quorum and replicas. Queries are answered from the image and the quorum; commands go to the controller.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_metadata_core::{PartitionReference, Reassign};
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::internal::controller::v1 as controller;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{LogIndex, NodeId, PartitionIndex, Uuid};

use super::changes::CHANGE_TIME_MAX;
use crate::convert;
use crate::shared::Shared;

/// Partitions of one call.
const PARTITIONS_MAX: usize = 10_000;

/// Brokers of one plan.
pub(super) const BROKERS_MAX: usize = 1_000;

/// Moves of one plan.
pub(super) const MOVES_MAX: u32 = 10_000;

/// Longest time for a voter to catch up.
const VOTER_TIME_MAX: Duration = Duration::from_secs(120);

// ---- Quorum ---------------------------------------------------------------------------------------------------------------------

pub(super) async fn describe_quorum(
    shared: &Shared,
    _: proto::DescribeQuorumRequest,
    context: &CallContext,
) -> Result<proto::DescribeQuorumResponse, Error> {
    let quorum = shared.controller_for(context, CHANGE_TIME_MAX).describe_quorum().await?;
    let last_index = quorum.last_index;
    let member = |member: controller::QuorumMember| proto::QuorumMember {
        controller_id: member.node_id,
        dir_id: <[u8; 16]>::try_from(&member.dir_id[..])
            .map(|bytes| Uuid::from_bytes(bytes).to_string())
            .unwrap_or_default(),
        endpoint: member.endpoint,
        voter: member.voter,
        lag: member.matched_index.map(|matched| last_index.saturating_sub(matched)),
        last_heard_ms: member.last_heard_ms,
    };
    Ok(proto::DescribeQuorumResponse {
        leader_id: quorum.leader_id,
        controller_epoch: quorum.controller_epoch,
        committed_index: quorum.committed_index,
        answering_id: quorum.answering_id,
        members: quorum.members.into_iter().map(member).collect(),
        brokers_ahead: quorum.brokers_ahead,
        clocks: quorum.clocks,
    })
}

pub(super) async fn add_voter(
    shared: &Shared,
    request: proto::AddVoterRequest,
    context: &CallContext,
) -> Result<proto::AddVoterResponse, Error> {
    let proto::AddVoterRequest { controller_id, endpoint } = request;
    if controller_id == 0 {
        return Err(Error::invalid_request("controller_id must be at least 1").not_applied());
    }
    shared.controller_for(context, VOTER_TIME_MAX).add_voter(controller_id, endpoint).await?;
    Ok(proto::AddVoterResponse {})
}

pub(super) async fn remove_voter(
    shared: &Shared,
    request: proto::RemoveVoterRequest,
    context: &CallContext,
) -> Result<proto::RemoveVoterResponse, Error> {
    shared.controller_for(context, CHANGE_TIME_MAX).remove_voter(request.controller_id).await?;
    Ok(proto::RemoveVoterResponse {})
}

// ---- Replicas -------------------------------------------------------------------------------------------------------------------

pub(super) async fn reassign(
    shared: &Shared,
    request: proto::ReassignRequest,
    context: &CallContext,
) -> Result<proto::ReassignResponse, Error> {
    let (partitions, moves) = moves(request.reassignments)?;
    let answer = shared.controller_for(context, CHANGE_TIME_MAX).reassign(moves).await?;
    shared.see(answer.index, context.deadline).await;
    Ok(proto::ReassignResponse { results: results(partitions, answer.items) })
}

/// Checks a request's reassignments. Returns their partitions, and the moves in the controller's form.
pub(super) fn moves(
    reassignments: Vec<proto::Reassignment>,
) -> Result<(Vec<proto::TopicPartition>, Vec<Reassign>), Error> {
    convert::some_but_at_most("reassignments", reassignments.len(), PARTITIONS_MAX)?;
    let mut partitions = Vec::with_capacity(reassignments.len());
    let mut moves = Vec::with_capacity(reassignments.len());
    for reassignment in reassignments {
        let partition = named(reassignment.partition)?;
        let replicas: Vec<_> = reassignment.replicas.into_iter().map(NodeId).collect();
        moves.push(Reassign {
            topic: partition.topic.clone(),
            partition: PartitionIndex(partition.partition),
            target: (!replicas.is_empty()).then_some(replicas),
        });
        partitions.push(partition);
    }
    Ok((partitions, moves))
}

pub(super) fn results(
    partitions: Vec<proto::TopicPartition>,
    outcomes: Vec<Result<(), Error>>,
) -> Vec<proto::PartitionResult> {
    let result = |(partition, outcome)| proto::PartitionResult {
        partition: Some(partition),
        error: convert::detail(outcome),
    };
    partitions.into_iter().zip(outcomes).map(result).collect()
}

pub(super) async fn list_reassignments(
    shared: &Shared,
    request: proto::ListReassignmentsRequest,
    _: &CallContext,
) -> Result<proto::ListReassignmentsResponse, Error> {
    let image = shared.feed.image();
    convert::at_most("the number of partitions", request.partitions.len(), PARTITIONS_MAX)?;
    let wanted = request.partitions.into_iter().map(|partition| {
        named(Some(partition))
            .map(|partition| (partition.topic, PartitionIndex(partition.partition)))
    });
    let wanted = wanted.collect::<Result<BTreeSet<_>, _>>()?;
    let ongoing = image.reassignments().filter(|ongoing| {
        wanted.is_empty() || wanted.contains(&(ongoing.topic.to_string(), ongoing.partition))
    });
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    let ongoing = ongoing.map(|ongoing| {
        let topic = image.stored_topic_named(ongoing.topic.as_str());
        let state = topic.and_then(|topic| topic.partitions.get(&ongoing.partition));
        proto::OngoingReassignment {
            partition: Some(proto::TopicPartition {
                topic: ongoing.topic.to_string(),
                partition: ongoing.partition.0,
            }),
            replicas: ids(&ongoing.replicas),
            adding: ids(&ongoing.adding),
            removing: ids(&ongoing.removing),
            in_sync_replicas: state.map(|state| ids(&state.isr)).unwrap_or_default(),
        }
    });
    Ok(proto::ListReassignmentsResponse { reassignments: ongoing.collect() })
}

pub(super) async fn plan_reassignment(
    shared: &Shared,
    request: proto::PlanReassignmentRequest,
    context: &CallContext,
) -> Result<proto::PlanReassignmentResponse, Error> {
    convert::at_most("the number of leaving brokers", request.leaving.len(), BROKERS_MAX)?;
    let moves_max = convert::at_most("moves_max", request.moves_max, MOVES_MAX)?;
    let controller = shared.controller_for(context, CHANGE_TIME_MAX);
    let answer = controller.plan_moves(request.leaving.into_iter().map(NodeId), moves_max).await?;
    let planned = |step: controller::Move| proto::Reassignment {
        partition: Some(proto::TopicPartition { topic: step.topic, partition: step.partition }),
        replicas: step.target.map(|target| target.node_ids).unwrap_or_default(),
    };
    let stays = |one: controller::StayingPartition| proto::StayingPartition {
        partition: one.partition.map(public_name),
        reason: one.reason,
    };
    Ok(proto::PlanReassignmentResponse {
        reassignments: answer.moves.into_iter().map(planned).collect(),
        staying: answer.staying.into_iter().map(stays).collect(),
        effects: answer.effects,
    })
}

pub(super) async fn elect_preferred_leaders(
    shared: &Shared,
    request: proto::ElectPreferredLeadersRequest,
    context: &CallContext,
) -> Result<proto::ElectPreferredLeadersResponse, Error> {
    convert::at_most("the number of partitions", request.partitions.len(), PARTITIONS_MAX)?;
    let partitions = references(request.partitions)?;
    let wanted = (!partitions.is_empty()).then_some(&partitions[..]);
    let controller = shared.controller_for(context, CHANGE_TIME_MAX);
    let answer = controller.call_preferred_election(wanted).await?;
    shared.see(LogIndex(answer.index), context.deadline).await;
    let result = |elected: controller::ElectedLeader| proto::PartitionResult {
        partition: elected.partition.map(public_name),
        error: elected.error,
    };
    let results = answer.partitions.into_iter().map(result).collect();
    Ok(proto::ElectPreferredLeadersResponse { results })
}

pub(super) fn references(
    partitions: Vec<proto::TopicPartition>,
) -> Result<Vec<PartitionReference>, Error> {
    let reference = |partition| {
        let proto::TopicPartition { topic, partition } = named(Some(partition))?;
        Ok(PartitionReference { topic, partition: PartitionIndex(partition) })
    };
    partitions.into_iter().map(reference).collect()
}

pub(super) fn public_name(name: controller::PartitionName) -> proto::TopicPartition {
    proto::TopicPartition { topic: name.topic, partition: name.partition }
}

/// Checks that the partition is given, and that its topic name and index are valid.
fn named(partition: Option<proto::TopicPartition>) -> Result<proto::TopicPartition, Error> {
    let partition =
        partition.ok_or_else(|| Error::invalid_request("partition is required").not_applied())?;
    convert::topic_name(&partition.topic)?;
    convert::partition(partition.partition)?;
    Ok(partition)
}

// ---- Nodes ----------------------------------------------------------------------------------------------------------------------

pub(super) async fn shut_down_broker(
    shared: &Shared,
    request: proto::ShutDownBrokerRequest,
    context: &CallContext,
) -> Result<proto::ShutDownBrokerResponse, Error> {
    let controller = shared.controller_for(context, CHANGE_TIME_MAX);
    let epoch = controller.request_shutdown(&context.caller, NodeId(request.node_id)).await?;
    Ok(proto::ShutDownBrokerResponse { broker_epoch: epoch.0 })
}

pub(super) async fn unregister_broker(
    shared: &Shared,
    request: proto::UnregisterBrokerRequest,
    context: &CallContext,
) -> Result<proto::UnregisterBrokerResponse, Error> {
    let controller = shared.controller_for(context, CHANGE_TIME_MAX);
    let index = controller
        .unregister_node(&context.caller, NodeId(request.node_id), request.disk_gone)
        .await?;
    shared.see(index, context.deadline).await;
    Ok(proto::UnregisterBrokerResponse {})
}
