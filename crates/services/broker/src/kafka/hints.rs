//! Leader hints (KIP-951): the current leader and its address, so that a client need not refresh its metadata first.

use std::collections::BTreeSet;

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::{fetch, produce};
use thalweg_metadata_core::Image;
use thalweg_types::{LeaderEpoch, NodeId};

use crate::broker::Broker;
use crate::error::{NotLeading, Unknown};

/// A leader and its epoch.
type Leader = (NodeId, LeaderEpoch);

/// The leader to name in a response with this error. A caller with an older epoch gets this broker and the current epoch.
pub(super) fn of_not_leading(broker: NodeId, error: NotLeading) -> Option<Leader> {
    match error {
        NotLeading::NotLeader { leader, epoch } => Some((leader, epoch)),
        NotLeading::FencedEpoch { current, .. } => Some((broker, current)),
        NotLeading::UnknownEpoch { .. }
        | NotLeading::SelfFenced
        | NotLeading::ShuttingDown
        | NotLeading::Draining => None,
    }
}

pub(super) fn of_unknown(error: &Unknown) -> Option<Leader> {
    match error {
        Unknown::Elsewhere { leader, epoch } => Some((*leader, *epoch)),
        Unknown::TopicOrPartition
        | Unknown::TopicId
        | Unknown::Unhosted(_)
        | Unknown::Withheld(_) => None,
    }
}

/// The endpoints of the leaders that the responses name. Usually there are none, and then this costs nothing.
pub(super) fn produce_endpoints(
    broker: &Broker,
    listener: &str,
    responses: &[produce::TopicProduceResponse],
) -> Vec<produce::NodeEndpoint> {
    let partitions = responses.iter().flat_map(|topic| &topic.partition_responses);
    let named = partitions.map(|partition| partition.current_leader.leader_id);
    endpoints(broker, listener, named, |node_id, host, port, rack| produce::NodeEndpoint {
        node_id,
        host,
        port,
        rack,
    })
}

pub(super) fn fetch_endpoints(
    broker: &Broker,
    listener: &str,
    responses: &[fetch::FetchableTopicResponse],
) -> Vec<fetch::NodeEndpoint> {
    let partitions = responses.iter().flat_map(|topic| &topic.partitions);
    let named = partitions.map(|partition| partition.current_leader.leader_id);
    endpoints(broker, listener, named, |node_id, host, port, rack| fetch::NodeEndpoint {
        node_id,
        host,
        port,
        rack,
    })
}

fn endpoints<N>(
    broker: &Broker,
    listener: &str,
    named: impl Iterator<Item = i32>,
    make: impl Fn(i32, KafkaString, i32, Option<KafkaString>) -> N,
) -> Vec<N> {
    let named: BTreeSet<_> = named.filter(|id| *id >= 0).map(NodeId).collect();
    if named.is_empty() {
        return Vec::new();
    }
    let image: &Image = &broker.image();
    let endpoint = |id: NodeId| {
        let node = image.node(id)?;
        let endpoint = node.endpoint(listener)?;
        let rack = node.rack.as_deref().map(KafkaString::from);
        Some(make(id.0, endpoint.host.as_str().into(), i32::from(endpoint.port), rack))
    };
    named.into_iter().filter_map(endpoint).collect()
}
