//! Calls about replicas: ISR proposals of leaders, reports of unfit replicas, reassignments and preferred elections.

use std::collections::BTreeSet;

use thalweg_metadata_core::{
    AlterPartition, Decision, Image, ItemResult, Partition, PartitionReference, Reassign, Record,
    Sender,
};
use thalweg_metadata_feed::codec::{partition_to_proto, uuid_from_proto};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_types::{
    BrokerEpoch, LeaderEpoch, LogIndex, NodeId, PartitionEpoch, PartitionIndex, TopicId,
    TopicIdPartition,
};
use tonic::Status;

use super::Server;
use super::translate::{ToDetail as _, check_count, missing, node_ids};
use crate::drain;
use crate::error::unreadable;

// ---- Proposals and reports ------------------------------------------------------------------------------------------------------

pub(super) async fn alter_partitions(
    server: &Server,
    sender: Option<Sender>,
    request: proto::AlterPartitionsRequest,
) -> Result<proto::AlterPartitionsResponse, Status> {
    let leader = NodeId(request.node_id);
    let proposals = read_proposals(request)?;
    let policy = server.policy.clone();
    // A proposal may complete a reassignment.
    let decided = drain::decide(&server.calls, &server.brokers, move |image| {
        image.check_certificate(leader, sender)?;
        Ok(image.decide_alter_partitions(&proposals, &policy))
    })
    .await;
    let (index, results) = decided.map_err(|error| server.status(error))?;
    let partitions = results.into_iter().map(altered).collect();
    Ok(proto::AlterPartitionsResponse { partitions, index: index.0 })
}

pub(super) fn read_proposals(
    request: proto::AlterPartitionsRequest,
) -> Result<Vec<AlterPartition>, Status> {
    check_count(request.proposals.len())?;
    let leader = NodeId(request.node_id);
    let broker_epoch = BrokerEpoch(request.broker_epoch);
    let read = |proposal: proto::Proposal| {
        let member = |member: proto::ProposedMember| {
            (NodeId(member.node_id), BrokerEpoch(member.broker_epoch))
        };
        Ok(AlterPartition {
            id: read_id(proposal.partition)?,
            leader,
            broker_epoch,
            leader_epoch: LeaderEpoch(proposal.leader_epoch),
            partition_epoch: PartitionEpoch(proposal.partition_epoch),
            isr: proposal.isr.into_iter().map(member).collect(),
            recovering: proposal.recovering,
            unfit: node_ids(proposal.unfit),
            proven: node_ids(proposal.proven),
        })
    };
    request.proposals.into_iter().map(read).collect()
}

fn altered(result: ItemResult<Partition>) -> proto::AlteredPartition {
    use proto::altered_partition::Result as Altered;
    let result = match result {
        Ok(state) => Some(Altered::State(partition_to_proto(&state))),
        Err(refusal) => refusal.to_detail().map(Altered::Error),
    };
    proto::AlteredPartition { result }
}

pub(super) async fn report_unfit(
    server: &Server,
    sender: Option<Sender>,
    request: proto::ReportUnfitReplicasRequest,
) -> Result<proto::ReportUnfitReplicasResponse, Status> {
    let node_id = NodeId(request.node_id);
    let broker_epoch = BrokerEpoch(request.broker_epoch);
    let decide = if request.wants_new_epoch {
        Image::decide_replicas_discarded
    } else {
        Image::decide_replicas_unfit
    };
    let replicas = read_unfit(request)?;
    let count = replicas.len();
    let decided = server
        .calls
        .decide(move |image| {
            image.check_certificate(node_id, sender)?;
            decide(image, node_id, broker_epoch, &replicas)
        })
        .await;
    let (index, ()) = decided.map_err(|error| server.status(error))?;
    tracing::warn!(%node_id, count, "broker reported incomplete replicas");
    Ok(proto::ReportUnfitReplicasResponse { index: index.0 })
}

pub(super) fn read_unfit(
    request: proto::ReportUnfitReplicasRequest,
) -> Result<BTreeSet<TopicIdPartition>, Status> {
    check_count(request.replicas.len())?;
    request.replicas.into_iter().map(|replica| read_id(Some(replica))).collect()
}

fn read_id(id: Option<proto::TopicIdPartition>) -> Result<TopicIdPartition, Status> {
    let id = id.ok_or_else(|| missing("a partition is required"))?;
    let topic_id = uuid_from_proto("topic_id", &id.topic_id)
        .map_err(|error| Status::from(unreadable(&error)))?;
    Ok(TopicIdPartition { topic_id: TopicId(topic_id), partition: PartitionIndex(id.partition) })
}

// ---- Moves ----------------------------------------------------------------------------------------------------------------------

pub(super) async fn reassign(
    server: &Server,
    request: proto::ReassignRequest,
) -> Result<proto::ReassignResponse, Status> {
    let moves = read_moves(request)?;
    let policy = server.policy.clone();
    let decide = move |image: &Image| {
        let Decision { records, response } = image.decide_reassign(&moves, &policy);
        let placed = moves
            .iter()
            .zip(&response)
            .filter(|(it, result)| it.target.is_some() && result.is_ok());
        let placed = placed.filter_map(|(it, _)| {
            Some(TopicIdPartition {
                topic_id: image.stored_topic_named(&it.topic)?.id,
                partition: it.partition,
            })
        });
        Ok(Decision { records, response: (placed.collect(), response) })
    };
    let decided = drain::decide(&server.calls, &server.brokers, decide).await;
    let (index, (placed, results)) = decided.map_err(|error| server.status(error))?;
    // This fails only if another controller has taken over, and the moves stand all the same.
    let _held = server.balance.work(move |core, _, now| core.hold(&placed, now)).await;
    Ok(reassigned(index, results))
}

pub(super) fn reassigned(index: LogIndex, results: Vec<ItemResult<()>>) -> proto::ReassignResponse {
    let each =
        results.into_iter().map(|it| proto::ReassignedPartition { error: it.err().to_detail() });
    proto::ReassignResponse { partitions: each.collect(), index: index.0 }
}

pub(super) fn read_moves(request: proto::ReassignRequest) -> Result<Vec<Reassign>, Status> {
    check_count(request.moves.len())?;
    let read = |asked: proto::Move| Reassign {
        topic: asked.topic,
        partition: PartitionIndex(asked.partition),
        target: asked.target.map(|target| node_ids(target.node_ids)),
    };
    Ok(request.moves.into_iter().map(read).collect())
}

// ---- Elections ------------------------------------------------------------------------------------------------------------------

/// The requested partitions, each with the result of its election.
type Elected = Vec<(PartitionReference, ItemResult<()>)>;

pub(super) async fn elect_preferred(
    server: &Server,
    request: proto::ElectPreferredLeadersRequest,
) -> Result<proto::ElectPreferredLeadersResponse, Status> {
    let wanted = read_elections(request)?;
    let decided = drain::decide(&server.calls, &server.brokers, move |image| {
        Ok(match &wanted {
            Some(partitions) => elect_named(image, partitions),
            None => elect_all(image),
        })
    })
    .await;
    let (index, elected) = decided.map_err(|error| server.status(error))?;
    let partitions = elected
        .into_iter()
        .map(|(PartitionReference { topic, partition }, result)| proto::ElectedLeader {
            partition: Some(proto::PartitionName { topic, partition: partition.0 }),
            error: result.err().to_detail(),
        })
        .collect();
    Ok(proto::ElectPreferredLeadersResponse { partitions, index: index.0 })
}

/// `None`: all partitions.
pub(super) fn read_elections(
    request: proto::ElectPreferredLeadersRequest,
) -> Result<Option<Vec<PartitionReference>>, Status> {
    let proto::ElectPreferredLeadersRequest { partitions, all } = request;
    check_count(partitions.len())?;
    match (all, partitions.is_empty()) {
        (true, false) => Err(missing("set either all or partitions, not both")),
        (true, true) => Ok(None),
        (false, _) => Ok(Some(partitions.into_iter().map(reference).collect())),
    }
}

fn elect_named(image: &Image, partitions: &[PartitionReference]) -> Decision<Elected> {
    let Decision { records, response } = image.decide_elect_preferred(partitions);
    Decision { records, response: partitions.iter().cloned().zip(response).collect() }
}

fn elect_all(image: &Image) -> Decision<Elected> {
    let Decision { records, .. } = image.decide_elect_all_preferred();
    let changed = records.iter().filter_map(|record| match record {
        Record::PartitionChanged { topic_id, partition, .. } => {
            let topic = image.topic_by_id(*topic_id)?.name.to_string();
            Some((PartitionReference { topic, partition: *partition }, Ok(())))
        }
        _ => None,
    });
    let response = changed.collect();
    Decision { records, response }
}

pub(super) fn reference(name: proto::PartitionName) -> PartitionReference {
    PartitionReference { topic: name.topic, partition: PartitionIndex(name.partition) }
}
