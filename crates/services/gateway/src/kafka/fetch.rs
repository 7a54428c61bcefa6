//! Fetch: split by leader and put together again, in full or within a session (KIP-227).
//!
//! Sessions end here and not at the brokers: a client's session names partitions of all of them.

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use thalweg_kafka::RequestContext;
use thalweg_kafka::fetch::{Bounds, Call, Session, Topic, Wanted};
use thalweg_kafka::messages::fetch::PartitionData;
use thalweg_kafka::messages::{FetchRequest, FetchResponse};
use thalweg_routes::kafka::{divergence, partition_data, refused_partition};
use thalweg_routes::{BrokerPort as _, FetchCall, FetchPartition, Target};
use thalweg_types::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, TopicId, TopicPartition};
use tokio::time::Instant;

use super::KafkaBackend;
use super::errors::{TopicRef, read_code};
use super::offsets::{ANSWER_TIME_MAX, ASKED_AT_ONCE, in_time};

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
    let bytes_max = backend.options.fetch_bytes_max;
    let mut exchange = match backend.sessions.begin(&request, context.api_version, bytes_max) {
        Ok(exchange) => exchange,
        Err(response) => return response,
    };
    let rack = backend.parts.brokers.rack().unwrap_or(&request.rack_id).to_owned();
    drop(request);
    let session = exchange.session();
    resolve(backend, context, session);
    let epochs = session.last_fetched_epochs();
    let mut refusals = Vec::new();
    if !epochs.is_empty() {
        // Boxed, so that the future of every other fetch stays small.
        refusals = Box::pin(diverged(backend, session.call(), epochs)).await;
    }
    if !refusals.is_empty() {
        session.call_mut().bounds.max_wait = Duration::ZERO;
    }
    let mut results = read(backend, session.call(), rack, context).await;
    for (place, refusal) in refusals {
        results[place] = refusal;
    }
    exchange.answer(results)
}

/// The responses for the partitions whose reader has seen another history, or whose leader cannot tell, with their places.
async fn diverged(
    backend: &KafkaBackend,
    reading: &Reading,
    epochs: Vec<(usize, LeaderEpoch)>,
) -> Vec<(usize, PartitionData)> {
    let until = Instant::now() + ANSWER_TIME_MAX;
    let check = |(place, last_fetched): (usize, LeaderEpoch)| async move {
        let Asked { target, wanted } = reading.partitions.get(place)?;
        let at = target.as_ref().ok()?.at.clone();
        let end = backend.parts.brokers.find_epoch_end(at, last_fetched, wanted.reader_epoch);
        match in_time(until, end).await {
            Ok(end) => Some((place, divergence(wanted.offset, last_fetched, end)?)),
            Err(error) => Some((place, refused_partition(read_code(&error)))),
        }
    };
    let checked: Vec<_> = stream::iter(epochs).map(check).buffered(ASKED_AT_ONCE).collect().await;
    checked.into_iter().flatten().collect()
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

/// Returns a result for every partition, in the order of the session. The gateway reads from replicas in `rack`, which is its own or else
/// the reader's (`client.rack`). The reader sees only gateways, so it cannot be redirected to those replicas.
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
                Ok(fetched) => partition_data(fetched),
                Err(error) => refused_partition(read_code(&error)),
            };
        }
    }
    results
}

impl Reading {
    /// Builds the call to the brokers, with the partitions in the order in which to fill them. Also returns each partition's topic id, if
    /// it was named by id, and its index in the session.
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
        // If a partition has an error already, report it without waiting for records.
        let is_whole = partitions.len() == self.partitions.len();
        let max_wait = if is_whole { self.bounds.max_wait } else { Duration::ZERO };
        let call = FetchCall { partitions, bounds: Bounds { max_wait, ..self.bounds }, rack };
        (call, topic_ids, places)
    }
}

impl Asked {
    /// The response for this partition if the brokers return no result for it.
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
