//! Replicas of new partitions: given by the client and checked, or placed.

use thalweg_types::{NodeId, PartitionIndex};

use crate::error::Error;
use crate::image::{Image, Topic};
use crate::placement::Placement;
use crate::record::NodeRole;

/// Checks one partition's replicas as a client gave them. `replica_count` is what the topic's other partitions have, if any.
pub(in crate::decide) fn check(
    image: &Image,
    partition: PartitionIndex,
    replicas: &[NodeId],
    replica_count: Option<usize>,
) -> Result<(), Error> {
    let refuse = |reason: String| Err(Error::InvalidAssignment { partition, reason });
    if replicas.is_empty() {
        return refuse("it has no replicas".to_owned());
    }
    if let Some(count) = replica_count.filter(|count| *count != replicas.len()) {
        return refuse(format!(
            "it has {} replicas, but other partitions have {count}",
            replicas.len()
        ));
    }
    for (at, id) in replicas.iter().enumerate() {
        if replicas[..at].contains(id) {
            return refuse(format!("broker {id} is listed more than once"));
        }
        if image.node(*id).is_none_or(|node| node.role != NodeRole::Broker) {
            return refuse(no_broker(image, *id));
        }
    }
    if !replicas.iter().any(|id| image.is_live(*id)) {
        return refuse("all of its brokers are fenced".to_owned());
    }
    Ok(())
}

/// Kafka clients may mistake other nodes for brokers, so the error lists the nodes that can host replicas.
fn no_broker(image: &Image, id: NodeId) -> String {
    let Some(node) = image.node(id) else { return format!("there is no broker {id}") };
    let brokers: Vec<_> = image.live_brokers().map(|broker| broker.id.to_string()).collect();
    format!(
        "node {id} is a {} and cannot host replicas; the brokers are {}",
        node.role,
        brokers.join(", ")
    )
}

/// Places new partitions on live brokers, and on others if those are too few: topics are made during rolling restarts too.
pub(in crate::decide) fn place(
    image: &Image,
    placement: &mut Placement,
    grown: Option<&Topic>,
    partition_count: usize,
    replication_factor: i16,
    min_in_sync: Option<u32>,
) -> Result<Vec<Vec<NodeId>>, Error> {
    let live = placement.live_count();
    let factor = usize::try_from(replication_factor)
        .map_err(|_| Error::InvalidReplicationFactor(replication_factor))?;
    if factor > placement.replication_factor_max() {
        let registered = image.brokers().count();
        return Err(Error::TooFewBrokers { given: replication_factor, live, registered });
    }
    Ok(placement.place(grown, partition_count, factor, min_in_sync))
}
