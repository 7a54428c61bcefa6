//! Fetch, for consumers: in full, or within a session (KIP-227), of which [`Sessions`](thalweg_kafka::fetch::Sessions) tells.

use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_env::Random;
use thalweg_kafka::RequestContext;
use thalweg_kafka::fetch::{
    BYTES_MAX, Bounds, Call, Hurry, NEW_SESSION, NO_SESSION, Session, Topic, WITHOUT_SESSION,
    Wanted,
};
use thalweg_kafka::messages::fetch::{LeaderIdAndEpoch, PartitionData};
use thalweg_kafka::messages::{FetchRequest, FetchResponse};
use thalweg_routes::{Fetched, kafka};
use thalweg_types::{ErrorCode, IsolationLevel, LeaderEpoch, NodeId, Offset, TopicId};

use super::{Readers, hints};
use crate::broker::{Broker, TopicRef};
use crate::error::{FetchError, Unknown};
use crate::fetch::{FetchCall, FetchPartition, Replicas};

/// What consumers read of this broker.
pub(super) type Sessions = thalweg_kafka::fetch::Sessions<FetchCall>;

/// First version in which a leader can name another replica (KIP-392).
const FOLLOWERS_SINCE: i16 = 11;

/// The sessions of a broker that has none yet.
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
    if request.replica_id >= 0 || request.replica_state.replica_id >= 0 {
        // Followers do not replicate over this listener; a client that poses as one must not move anything.
        return refuse_all(ErrorCode::ClusterAuthorizationFailed);
    }
    let Some(isolation) = IsolationLevel::from_wire(request.isolation_level) else {
        return refuse_all(ErrorCode::InvalidRequest);
    };
    let replicas = replicas(broker, version, &request);
    let reading = Reading { isolation, replicas };
    match request.session_epoch {
        NEW_SESSION | WITHOUT_SESSION => full(broker, readers, context, request, reading).await,
        _ => incremental(broker, readers, context, request, reading).await,
    }
}

/// What holds for all partitions of a request.
struct Reading {
    isolation: IsolationLevel,
    replicas: Replicas,
}

/// Who may answer (KIP-392): a client of such a version turns to the leader when a follower refuses it.
fn replicas(broker: &Broker, version: i16, request: &FetchRequest) -> Replicas {
    if version < FOLLOWERS_SINCE {
        return Replicas::default();
    }
    Replicas { followers_too: true, preferred: broker.nearer_than_here(&request.rack_id) }
}

/// Names everything the client reads and is answered with everything. Closes the session it names.
async fn full(
    broker: &Broker,
    readers: &Readers,
    context: &RequestContext,
    request: FetchRequest,
    reading: Reading,
) -> FetchResponse {
    let version = context.api_version;
    if request.session_id != NO_SESSION {
        readers.sessions.close(request.session_id);
    }
    let by_id = version >= FetchRequest::TOPIC_IDS_FROM;
    let is_new = request.session_epoch == NEW_SESSION;
    let mut session = Session::<FetchCall>::default();
    session.update(&request, by_id, reading.isolation, broker.options().fetch_bytes_max);
    session.call_mut().replicas = reading.replicas;
    drop(request);
    resolve(broker, context, &mut session);
    let fetched = read(broker, readers, session.call_mut(), &context.hurry).await;
    let told = fetched.into_iter().map(|one| partition_data(broker.node_id(), one, version));
    let responses = session.answer(told, true);
    let session_id =
        if is_new { readers.sessions.keep(session, by_id, Instant::now()) } else { NO_SESSION };
    let node_endpoints = hints::fetch_endpoints(broker, &context.caller.listener, &responses);
    FetchResponse { session_id, responses, node_endpoints, ..Default::default() }
}

/// Names what has changed in what the client reads and is answered with what is news.
async fn incremental(
    broker: &Broker,
    readers: &Readers,
    context: &RequestContext,
    request: FetchRequest,
    reading: Reading,
) -> FetchResponse {
    let version = context.api_version;
    let by_id = version >= FetchRequest::TOPIC_IDS_FROM;
    let lent =
        readers.sessions.lend(request.session_id, request.session_epoch, by_id, Instant::now());
    let mut lent = match lent {
        Ok(lent) => lent,
        Err(code) => return refuse_all(code),
    };
    let session = lent.session();
    session.update(&request, by_id, reading.isolation, broker.options().fetch_bytes_max);
    session.call_mut().replicas = reading.replicas;
    session.forget(&request.forgotten_topics_data, by_id);
    drop(request);
    if session.partition_count() == 0 {
        lent.close();
        return FetchResponse::default();
    }
    resolve(broker, context, session);
    let fetched = read(broker, readers, session.call_mut(), &context.hurry).await;
    let told = fetched.into_iter().map(|one| partition_data(broker.node_id(), one, version));
    let responses = session.answer(told, false);
    let node_endpoints = hints::fetch_endpoints(broker, &context.caller.listener, &responses);
    FetchResponse { session_id: lent.id(), responses, node_endpoints, ..Default::default() }
}

async fn read(
    broker: &Broker,
    readers: &Readers,
    call: &mut FetchCall,
    hurry: &Hurry,
) -> Vec<Result<Fetched, FetchError>> {
    let memory = Some(&readers.memory);
    if let Some(fetched) = hurry.interrupt(broker.fetch_within(call, memory)).await {
        return fetched;
    }
    call.bounds.max_wait = Duration::ZERO;
    broker.fetch_within(call, memory).await
}

fn resolve(broker: &Broker, context: &RequestContext, session: &mut Session<FetchCall>) {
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

/// Of a partition whose number the session knows.
fn partition_data(
    broker: NodeId,
    result: Result<Fetched, FetchError>,
    version: i16,
) -> PartitionData {
    match result {
        Ok(fetched) => kafka::partition_data(fetched, version),
        Err(error) => PartitionData {
            current_leader: leader_hint(broker, &error),
            ..kafka::refused_partition(error.code())
        },
    }
}

/// Whom to ask instead (KIP-951).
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

fn refuse_all(code: ErrorCode) -> FetchResponse {
    FetchResponse { error_code: code.code(), ..Default::default() }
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
