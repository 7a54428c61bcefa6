//! Fetch: split by leader and put together again, in full or within a session (KIP-227).
//!
//! Sessions end here and not at the brokers: a client's session names partitions of all of them.

use std::time::{Duration, Instant};

use thalweg_kafka::RequestContext;
use thalweg_kafka::fetch::{
    Bounds, Call, NEW_SESSION, NO_SESSION, Session, Topic, WITHOUT_SESSION, Wanted,
};
use thalweg_kafka::messages::fetch::PartitionData;
use thalweg_kafka::messages::{FetchRequest, FetchResponse};
use thalweg_routes::kafka::{partition_data, refused_partition};
use thalweg_routes::{FetchCall, FetchPartition, Target};
use thalweg_types::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, TopicId, TopicPartition};

use super::KafkaBackend;
use super::words::{TopicRef, read_code};

/// What a client reads.
#[derive(Debug)]
pub(super) struct Reading {
    partitions: Vec<Asked>,
    first: usize,
    bounds: Bounds,
}

#[derive(Debug)]
pub(super) struct Asked {
    /// Where it is, or why it cannot be read.
    target: Result<Target, ErrorCode>,
    wanted: Wanted,
}

pub(super) async fn fetch(
    backend: &KafkaBackend,
    context: &RequestContext,
    request: FetchRequest,
) -> FetchResponse {
    if request.replica_id >= 0 || request.replica_state.replica_id >= 0 {
        // Followers do not replicate over this listener; a client that poses as one must not move anything.
        return refuse_all(ErrorCode::ClusterAuthorizationFailed);
    }
    let Some(isolation) = IsolationLevel::from_wire(request.isolation_level) else {
        return refuse_all(ErrorCode::InvalidRequest);
    };
    match request.session_epoch {
        NEW_SESSION | WITHOUT_SESSION => full(backend, context, request, isolation).await,
        _ => incremental(backend, context, request, isolation).await,
    }
}

/// Names everything the client reads and is answered with everything. Closes the session it names.
async fn full(
    backend: &KafkaBackend,
    context: &RequestContext,
    request: FetchRequest,
    isolation: IsolationLevel,
) -> FetchResponse {
    if request.session_id != NO_SESSION {
        backend.sessions.close(request.session_id);
    }
    let by_id = context.api_version >= FetchRequest::TOPIC_IDS_FROM;
    let is_new = request.session_epoch == NEW_SESSION;
    let mut session = Session::<Reading>::default();
    session.update(&request, by_id, isolation, backend.options.fetch_bytes_max);
    let rack = request.rack_id.to_string();
    drop(request);
    resolve(backend, context, &mut session);
    let results = read(backend, session.call(), rack, context).await;
    let responses = session.answer(results, true);
    let session_id =
        if is_new { backend.sessions.keep(session, by_id, Instant::now()) } else { NO_SESSION };
    FetchResponse { session_id, responses, ..Default::default() }
}

/// Names what has changed in what the client reads and is answered with what is news.
async fn incremental(
    backend: &KafkaBackend,
    context: &RequestContext,
    request: FetchRequest,
    isolation: IsolationLevel,
) -> FetchResponse {
    let by_id = context.api_version >= FetchRequest::TOPIC_IDS_FROM;
    let lent =
        backend.sessions.lend(request.session_id, request.session_epoch, by_id, Instant::now());
    let mut lent = match lent {
        Ok(lent) => lent,
        Err(code) => return refuse_all(code),
    };
    let session = lent.session();
    session.update(&request, by_id, isolation, backend.options.fetch_bytes_max);
    session.forget(&request.forgotten_topics_data, by_id);
    let rack = request.rack_id.to_string();
    drop(request);
    if session.partition_count() == 0 {
        lent.close();
        return FetchResponse::default();
    }
    resolve(backend, context, session);
    let results = read(backend, session.call(), rack, context).await;
    let responses = session.answer(results, false);
    FetchResponse { session_id: lent.id(), responses, ..Default::default() }
}

fn resolve(backend: &KafkaBackend, context: &RequestContext, session: &mut Session<Reading>) {
    let (image, mut check) = (backend.parts.feed.image(), context.permit.read_checker());
    session.resolve(|topic, partition, asked| {
        let named = match topic {
            Topic::Name(name) => TopicRef::Name(name),
            Topic::Id(id) => TopicRef::Id(*id),
        };
        let found = check(topic).and_then(|()| named.find(&image));
        asked.target = found.and_then(|name| match image.partition(name.as_str(), partition) {
            Some(_) => {
                let at = TopicPartition { topic: name, partition };
                Ok(Target { at, topic_id: named.id() })
            }
            None => Err(ErrorCode::UnknownTopicOrPartition),
        });
    });
}

/// What was found of every partition, in the order of the session. For a reader that says where it is (`client.rack`), replicas there are
/// asked: it sees gateways only, so it cannot be sent to them.
async fn read(
    backend: &KafkaBackend,
    reading: &Reading,
    rack: String,
    context: &RequestContext,
) -> Vec<PartitionData> {
    let mut results: Vec<_> = reading.partitions.iter().map(Asked::refusal).collect();
    let (call, topic_ids, places) = reading.call(rack.clone());
    let (brokers, memory) = (&backend.parts.brokers, &backend.memory);
    let fetched = match context.hurry.interrupt(brokers.fetch_within(call, topic_ids, memory)).await
    {
        Some(fetched) => fetched,
        None => {
            let (mut call, topic_ids, _) = reading.call(rack);
            call.bounds.max_wait = Duration::ZERO;
            brokers.fetch_within(call, topic_ids, memory).await
        }
    };
    for (place, fetched) in places.into_iter().zip(fetched) {
        if let Some(result) = results.get_mut(place) {
            *result = match fetched.result {
                Ok(fetched) => partition_data(fetched, context.api_version),
                Err(error) => refused_partition(read_code(&error)),
            };
        }
    }
    results
}

impl Reading {
    /// What is asked of the brokers, in the order in which it is to be answered; and of each partition the topic's id, if it was named by
    /// that, and where in the session it is.
    fn call(&self, rack: String) -> (FetchCall, Vec<Option<TopicId>>, Vec<usize>) {
        let first = self.first.min(self.partitions.len());
        let places = (first..self.partitions.len()).chain(0..first);
        let found = places.filter_map(|place| {
            let Asked { target, wanted } = self.partitions.get(place)?;
            let Target { at, topic_id } = target.clone().ok()?;
            let partition =
                FetchPartition { topic: at.topic, partition: at.partition, wanted: *wanted };
            Some(((partition, topic_id), place))
        });
        let ((partitions, topic_ids), places): ((Vec<_>, Vec<_>), Vec<_>) = found.unzip();
        // A reader should not wait to learn that it is lost.
        let is_whole = partitions.len() == self.partitions.len();
        let max_wait = if is_whole { self.bounds.max_wait } else { Duration::ZERO };
        let call = FetchCall { partitions, bounds: Bounds { max_wait, ..self.bounds }, rack };
        (call, topic_ids, places)
    }
}

impl Asked {
    /// What is told unless something is found.
    fn refusal(&self) -> PartitionData {
        refused_partition(
            self.target.as_ref().err().copied().unwrap_or(ErrorCode::NotLeaderOrFollower),
        )
    }
}

impl Call for Reading {
    type Partition = Asked;

    fn new() -> Self {
        let bounds = Bounds {
            min_bytes: 0,
            max_bytes: 0,
            max_wait: Duration::ZERO,
            isolation: IsolationLevel::ReadUncommitted,
        };
        Self { partitions: Vec::new(), first: 0, bounds }
    }

    fn unresolved() -> Asked {
        let wanted = Wanted { offset: Offset::ZERO, max_bytes: 0, reader_epoch: LeaderEpoch::NONE };
        Asked { target: Err(ErrorCode::UnknownTopicOrPartition), wanted }
    }

    fn ask(partition: &mut Asked, wanted: Wanted) {
        partition.wanted = wanted;
    }

    fn release(partition: &mut Asked) {
        partition.target = Err(ErrorCode::UnknownTopicOrPartition);
    }

    fn partitions_mut(&mut self) -> &mut Vec<Asked> {
        &mut self.partitions
    }

    fn set_bounds(&mut self, bounds: Bounds) {
        self.bounds = bounds;
    }

    fn first_mut(&mut self) -> &mut usize {
        &mut self.first
    }
}

fn refuse_all(code: ErrorCode) -> FetchResponse {
    FetchResponse { error_code: code.code(), ..Default::default() }
}
