//! Drives the fetch core: sends its requests, and passes it the partitions' leaders.

use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use thalweg_client_core::fetches::{Answer, Leader, Request};
use thalweg_kafka_codec::messages::{FetchRequest, FetchResponse};
use thalweg_types::{ErrorCode, LeaderEpoch, NodeId, TopicId, TopicPartition};

use super::offsets;
use super::shared::{Shared, State, sleep_until};
use crate::cluster::Connection;
use crate::{Error, Operation};

/// The last version of Fetch that names topics.
const BY_NAME_MAX: i16 = 12;

/// A fetch may wait at the broker, so each node gets a connection for fetches alone.
type Connections = Mutex<BTreeMap<NodeId, Connection>>;

pub(super) async fn run(shared: &Shared) {
    let connections = Connections::default();
    let mut metadata = shared.cluster.watch();
    metadata.mark_changed();
    let mut flights = FuturesUnordered::new();
    loop {
        let now = shared.cluster.now();
        let deadline = {
            let fetches = &mut shared.state.lock().fetches;
            for (token, request) in fetches.poll_requests(now) {
                flights.push(
                    Box::pin(ask(shared, &connections, request)).map(move |answer| (token, answer)),
                );
            }
            if fetches.take_metadata_request() {
                shared.cluster.refresh_soon();
            }
            fetches.next_deadline(now)
        };
        tokio::select! {
            Some((token, answer)) = flights.next() => {
                let answer = answer.unwrap_or_else(|error| {
                    shared.report(error);
                    Answer::Lost
                });
                shared.state.lock().fetches.on_answer(token, answer, shared.cluster.now());
                shared.changed.notify_waiters();
            }
            _ = metadata.changed() => follow_leaders(shared, &mut shared.state.lock()),
            () = shared.wake_fetching.notified() => {}
            () = sleep_until(&shared.cluster, deadline) => {}
        }
    }
}

pub(super) fn follow_leaders(shared: &Shared, state: &mut State) {
    let metadata = shared.cluster.metadata();
    let assigned: Vec<TopicPartition> = state.fetches.assigned().cloned().collect();
    for partition in assigned {
        let leader = match metadata.topics.get(&partition.topic) {
            Some(Ok(topic)) => {
                let known = metadata.partition(&partition);
                Leader {
                    topic_id: topic.id,
                    node: known.and_then(|known| known.leader),
                    epoch: known.map_or(LeaderEpoch::NONE, |known| known.leader_epoch),
                }
            }
            Some(Err(code)) => {
                // A group takes the partitions of a deleted topic away by itself.
                let is_gone = *code == ErrorCode::UnknownTopicOrPartition && !shared.is_member;
                if is_gone || !code.is_retriable() {
                    state.trouble =
                        Some(Error::refused(Operation::Fetch, *code).at(partition.clone()));
                    shared.changed.notify_waiters();
                }
                Leader { topic_id: TopicId::ZERO, node: None, epoch: LeaderEpoch::NONE }
            }
            None => continue,
        };
        state.fetches.on_leader(&partition, leader);
    }
}

async fn ask(
    shared: &Shared,
    connections: &Connections,
    request: Request,
) -> Result<Answer, Error> {
    let cluster = &shared.cluster;
    Ok(match request {
        Request::Fetch { node, request, by_name } => {
            let version_max = if by_name { BY_NAME_MAX } else { i16::MAX };
            Answer::Fetch(fetch(shared, connections, (node, version_max), request).await?)
        }
        Request::Offsets(node, request) => {
            Answer::Offsets(cluster.connection(node).await?.call(request).await?)
        }
        Request::Epochs(node, request) => {
            Answer::Epochs(cluster.connection(node).await?.call(request).await?)
        }
        Request::Committed(partitions) => Answer::Committed(match &shared.group {
            Some(group) => offsets::committed(cluster, group, &partitions).await?,
            None => partitions.into_iter().map(|partition| (partition, Ok(None))).collect(),
        }),
    })
}

async fn fetch(
    shared: &Shared,
    connections: &Connections,
    (node, version_max): (NodeId, i16),
    request: FetchRequest,
) -> Result<FetchResponse, Error> {
    let idle = connections.lock().remove(&node).filter(|idle| !idle.is_closed());
    let connection = match idle {
        Some(connection) => connection,
        None => shared.cluster.dedicated(node).await?,
    };
    let version = connection.version::<FetchRequest>()?.min(version_max);
    let response = connection.call_at(version, request, shared.settings.fetch_wait_max).await?;
    connections.lock().insert(node, connection);
    // The next request replaces a lost fetch session. Other errors of the whole response are reported to the user.
    if let Err(error) = Error::check(Operation::Fetch, response.error_code, None) {
        shared.report(error);
    }
    Ok(response)
}
