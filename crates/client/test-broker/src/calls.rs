//! The answers to Kafka's calls, from the state.

mod cluster;
mod configs;
mod coordination;
mod fetch;
mod offsets;
mod produce;
mod topics;

use std::cmp::Ordering;

use thalweg_kafka::fetch::FetchMemory;
use thalweg_kafka::{Reply, Request, RequestContext};
use thalweg_types::{ErrorCode, LeaderEpoch};

pub(crate) use self::coordination::Coordinator;
use crate::node::Node;
use crate::state::{Log, State, TopicKey};

/// One call at one node.
#[derive(Clone, Copy)]
pub(crate) struct Asked<'a> {
    pub(crate) node: &'a Node,
    pub(crate) context: &'a RequestContext,
}

impl Asked<'_> {
    pub(crate) async fn answer(self, request: Request) -> Reply {
        let shared = &self.node.shared;
        match request {
            Request::Produce(request) => shared.change(|state| self.produce(state, request)),
            Request::Fetch(request) => self.fetch(&request).await.into(),
            Request::ShareFetch(request) => {
                // No budget, because the batches are in memory anyway.
                let memory = FetchMemory::new(usize::MAX);
                Box::pin(self.node.sessions.fetch(self.context, request, &memory)).await.into()
            }
            Request::ShareAcknowledge(request) => {
                Box::pin(self.node.sessions.acknowledge(self.context, request)).await.into()
            }
            Request::ListOffsets(request) => self.list_offsets(&mut shared.state(), request).into(),
            Request::OffsetForLeaderEpoch(request) => {
                self.epoch_ends(&mut shared.state(), request).into()
            }
            Request::DeleteRecords(request) => {
                shared.change(|state| self.delete_records(state, request)).into()
            }
            Request::Metadata(request) => {
                shared.change(|state| self.metadata(state, request)).into()
            }
            Request::DescribeCluster(_) => self.describe_cluster(&shared.state()).into(),
            Request::FindCoordinator(request) => {
                self.find_coordinator(&shared.state(), request).into()
            }
            Request::CreateTopics(request) => {
                shared.change(|state| self.create_topics(state, request)).into()
            }
            Request::DescribeConfigs(request) => {
                self.describe_configs(&mut shared.state(), request).into()
            }
            Request::CreatePartitions(request) => {
                shared.change(|state| self.create_partitions(state, request)).into()
            }
            Request::DeleteTopics(request) => {
                shared.change(|state| self.delete_topics(state, request)).into()
            }
            request => {
                Box::pin(self.coordinate(request)).await.map_or(Reply::Close, Reply::Response)
            }
        }
    }

    /// A log that this node leads. `known_epoch` is the leader epoch that the client gives, or -1.
    fn led<'s>(
        self,
        state: &'s mut State,
        (topic, partition): (TopicKey<'_>, i32),
        known_epoch: i32,
    ) -> Result<&'s mut Log, ErrorCode> {
        let log = state.topics.log(topic, partition)?;
        match LeaderEpoch(known_epoch).cmp(&log.rules().leader_epoch()) {
            Ordering::Less if known_epoch >= 0 => Err(ErrorCode::FencedLeaderEpoch),
            Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
            _ if log.leader() != self.node.id => Err(ErrorCode::NotLeaderOrFollower),
            _ => Ok(log),
        }
    }
}
