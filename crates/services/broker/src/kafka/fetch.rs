//! Fetch for consumers: full, or incremental within a session (KIP-227). See [`Sessions`](thalweg_kafka::fetch::Sessions).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_env::Random;
use thalweg_kafka::RequestContext;
use thalweg_kafka::fetch::{BYTES_MAX, Bounds, Call, FetchSession, Topic, Wanted};
use thalweg_kafka::messages::fetch::{LeaderIdAndEpoch, PartitionData};
use thalweg_kafka::messages::{FetchRequest, FetchResponse};
use thalweg_routes::{EpochEnd, Fetched, kafka};
use thalweg_types::{IsolationLevel, LeaderEpoch, NodeId, Offset, TopicId};

use super::{Readers, hints};
use crate::broker::{Broker, TopicRef};
use crate::error::{FetchError, Unknown};
use crate::fetch::{FetchCall, FetchPartition, Replicas};

/// The fetch sessions of this broker's consumers.
pub(super) type Sessions = thalweg_kafka::fetch::Sessions<FetchCall>;

/// First version in which a leader can name another replica (KIP-392).
const FOLLOWERS_SINCE: i16 = 11;

pub(super) fn new_sessions(slots_max: usize, random: Arc<dyn Random>) -> Sessions {
    Sessions::new(slots_max, BYTES_MAX, random)
}

pub(super) async fn fetch(
    broker: &Broker,
    readers: &Readers,
    context: &RequestContext,
    request: FetchRequest,
) -> FetchResponse {
    let version = context.api_version;
    let mut exchange =
        match readers.sessions.begin(&request, version, broker.options().fetch_bytes_max) {
            Ok(exchange) => exchange,
            Err(response) => return response,
        };
    let session = exchange.session();
    session.call_mut().replicas = replicas(broker, version, &request);
    drop(request);
    resolve(broker, context, session);
    let mut diverged = diverged(session);
    if !diverged.is_empty() {
        session.call_mut().bounds.max_wait = Duration::ZERO;
    }
    let fetched = read(broker, readers, session.call_mut(), context).await;
    let results = fetched.into_iter().enumerate().map(|(place, one)| {
        diverged.remove(&place).unwrap_or_else(|| partition_data(broker.node_id(), one))
    });
    let mut response = exchange.answer(results);
    response.node_endpoints =
        hints::fetch_endpoints(broker, &context.caller.listener, &response.responses);
    response
}

/// Which replicas may serve the fetch (KIP-392). A client of such a version goes back to the leader when a follower refuses it.
fn replicas(broker: &Broker, version: i16, request: &FetchRequest) -> Replicas {
    if version < FOLLOWERS_SINCE {
        return Replicas::default();
    }
    Replicas { followers_too: true, preferred: broker.nearer_than_here(&request.rack_id) }
}

async fn read(
    broker: &Broker,
    readers: &Readers,
    call: &mut FetchCall,
    context: &RequestContext,
) -> Vec<Result<Fetched, FetchError>> {
    let memory = Some(&readers.memory);
    if let Some(fetched) = context.hurry.interrupt(broker.fetch_within(call, memory)).await {
        return fetched;
    }
    call.bounds.max_wait = Duration::ZERO;
    broker.fetch_within(call, memory).await
}

fn resolve(broker: &Broker, context: &RequestContext, session: &mut FetchSession<FetchCall>) {
    let mut check = context.permit.read_checker();
    session.resolve(|topic, partition, asked| {
        let allowed = check(topic).map_err(Unknown::Withheld);
        let topic = match topic {
            Topic::Name(name) => TopicRef::Name(name),
            Topic::Id(id) => TopicRef::Id(TopicId(*id)),
        };
        asked.target = allowed.and_then(|()| broker.partition(&topic, partition));
    });
}

/// The responses for the partitions whose reader has seen another history, by their places. The read reports all other errors.
fn diverged(session: &FetchSession<FetchCall>) -> BTreeMap<usize, PartitionData> {
    let check = |(place, last_fetched): (usize, LeaderEpoch)| {
        let FetchPartition { target, wanted } = session.call().partitions.get(place)?;
        let end = target.as_ref().ok()?.epoch_end(last_fetched, wanted.reader_epoch).ok()?;
        let end = end.map(|end| EpochEnd { epoch: end.epoch, end_offset: end.end_offset });
        Some((place, kafka::divergence(wanted.offset, last_fetched, end)?))
    };
    session.last_fetched_epochs().into_iter().filter_map(check).collect()
}

/// The session fills in the partition index.
fn partition_data(broker: NodeId, result: Result<Fetched, FetchError>) -> PartitionData {
    match result {
        Ok(fetched) => kafka::partition_data(fetched),
        Err(error) => PartitionData {
            current_leader: leader_hint(broker, &error),
            ..kafka::refused_partition(error.code())
        },
    }
}

/// The leader to ask instead (KIP-951).
fn leader_hint(broker: NodeId, error: &FetchError) -> LeaderIdAndEpoch {
    let leader = match error {
        FetchError::NotLeading(error) => hints::of_not_leading(broker, *error),
        FetchError::Unknown(error) => hints::of_unknown(error),
        _ => None,
    };
    leader.map_or_else(LeaderIdAndEpoch::default, |(leader, epoch)| LeaderIdAndEpoch {
        leader_id: leader.0,
        leader_epoch: epoch.0,
    })
}

impl Call for FetchCall {
    type Partition = FetchPartition;

    fn new() -> Self {
        Self {
            partitions: Vec::new(),
            first: 0,
            bounds: Bounds {
                min_bytes: 0,
                max_bytes: 0,
                max_wait: Duration::ZERO,
                isolation: IsolationLevel::ReadUncommitted,
            },
            replicas: Replicas::default(),
        }
    }

    fn unresolved() -> FetchPartition {
        FetchPartition {
            target: Err(Unknown::TopicOrPartition),
            wanted: Wanted { offset: Offset::ZERO, max_bytes: 0, reader_epoch: LeaderEpoch::NONE },
        }
    }

    fn ask(partition: &mut FetchPartition, wanted: Wanted) {
        partition.wanted = wanted;
    }

    /// A session must not keep the files of a topic that was deleted.
    fn release(partition: &mut FetchPartition) {
        partition.target = Err(Unknown::TopicOrPartition);
    }

    fn partitions_mut(&mut self) -> &mut Vec<FetchPartition> {
        &mut self.partitions
    }

    fn set_bounds(&mut self, bounds: Bounds) {
        self.bounds = bounds;
    }

    fn first_mut(&mut self) -> &mut usize {
        &mut self.first
    }
}
