//! Admin calls for nodes, the quorum and replicas. Queries are answered from the image and the quorum; commands go to the controller.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_metadata_core::{PartitionReference, Reassign};
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::internal::controller::v1 as controller;
use thalweg_rpc::Error;
use thalweg_types::{LogIndex, NodeId, Uuid};

use crate::call::Call;
use crate::convert;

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
    call: &Call,
    _: proto::DescribeQuorumRequest,
) -> Result<proto::DescribeQuorumResponse, Error> {
    let quorum = call.controller().describe_quorum().await?;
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
    call: &Call,
    request: proto::AddVoterRequest,
) -> Result<proto::AddVoterResponse, Error> {
    let proto::AddVoterRequest { controller_id, endpoint } = request;
    convert::ensure(controller_id != 0, "controller_id must be at least 1")?;
    call.controller_within(VOTER_TIME_MAX).add_voter(controller_id, endpoint).await?;
    Ok(proto::AddVoterResponse {})
}

pub(super) async fn remove_voter(
    call: &Call,
    request: proto::RemoveVoterRequest,
) -> Result<proto::RemoveVoterResponse, Error> {
    call.controller().remove_voter(request.controller_id).await?;
    Ok(proto::RemoveVoterResponse {})
}

// ---- Replicas -------------------------------------------------------------------------------------------------------------------

pub(super) async fn reassign(
    call: &Call,
    request: proto::ReassignRequest,
) -> Result<proto::ReassignResponse, Error> {
    let (partitions, moves) = moves(request.reassignments)?;
    let answer = call.controller().reassign(moves).await?;
    call.see(answer.index).await;
    Ok(proto::ReassignResponse { results: results(partitions, answer.items) })
}

/// Checks a request's reassignments. Returns their partitions, and the moves in the controller's form.
pub(super) fn moves(
    reassignments: Vec<proto::Reassignment>,
) -> Result<(Vec<proto::TopicPartition>, Vec<Reassign>), Error> {
    convert::some_but_at_most("reassignments", reassignments.len(), PARTITIONS_MAX)?;
    let checked = reassignments.into_iter().map(|proto::Reassignment { partition, replicas }| {
        let named = partition.ok_or_else(|| Error::invalid_request("partition is required"))?;
        let PartitionReference { topic, partition } = reference(named.clone())?;
        let target = (!replicas.is_empty()).then(|| replicas.into_iter().map(NodeId).collect());
        Ok((named, Reassign { topic, partition, target }))
    });
    checked.collect()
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
    call: &Call,
    request: proto::ListReassignmentsRequest,
) -> Result<proto::ListReassignmentsResponse, Error> {
    let image = call.image();
    convert::at_most("the number of partitions", request.partitions.len(), PARTITIONS_MAX)?;
    let wanted = BTreeSet::from_iter(references(request.partitions)?);
    let ongoing = image.reassignments().filter(|it| {
        let reference = PartitionReference { topic: it.topic.to_string(), partition: it.partition };
        wanted.is_empty() || wanted.contains(&reference)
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
    call: &Call,
    request: proto::PlanReassignmentRequest,
) -> Result<proto::PlanReassignmentResponse, Error> {
    convert::at_most("the number of leaving brokers", request.leaving.len(), BROKERS_MAX)?;
    let moves_max = convert::at_most("moves_max", request.moves_max, MOVES_MAX)?;
    let controller = call.controller();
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
    call: &Call,
    request: proto::ElectPreferredLeadersRequest,
) -> Result<proto::ElectPreferredLeadersResponse, Error> {
    convert::at_most("the number of partitions", request.partitions.len(), PARTITIONS_MAX)?;
    let partitions = references(request.partitions)?;
    let wanted = (!partitions.is_empty()).then_some(&partitions[..]);
    let answer = call.controller().call_preferred_election(wanted).await?;
    call.see(LogIndex(answer.index)).await;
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
    partitions.into_iter().map(reference).collect()
}

pub(super) fn public_name(name: controller::PartitionName) -> proto::TopicPartition {
    proto::TopicPartition { topic: name.topic, partition: name.partition }
}

/// Checks that the topic name and the index are valid.
fn reference(named: proto::TopicPartition) -> Result<PartitionReference, Error> {
    let partition = convert::named_partition(&named.topic, named.partition)?.partition;
    Ok(PartitionReference { topic: named.topic, partition })
}

// ---- Nodes ----------------------------------------------------------------------------------------------------------------------

pub(super) async fn shut_down_broker(
    call: &Call,
    request: proto::ShutDownBrokerRequest,
) -> Result<proto::ShutDownBrokerResponse, Error> {
    let controller = call.controller();
    let epoch = controller.request_shutdown(&call.context.caller, NodeId(request.node_id)).await?;
    Ok(proto::ShutDownBrokerResponse { broker_epoch: epoch.0 })
}

pub(super) async fn unregister_broker(
    call: &Call,
    request: proto::UnregisterBrokerRequest,
) -> Result<proto::UnregisterBrokerResponse, Error> {
    let (caller, node) = (&call.context.caller, NodeId(request.node_id));
    call.see(call.controller().unregister_node(caller, node, request.disk_gone).await?).await;
    Ok(proto::UnregisterBrokerResponse {})
}
