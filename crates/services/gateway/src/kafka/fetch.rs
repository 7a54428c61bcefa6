//! Fetch: split by leader and put together again, in full or within a session (KIP-227).
//!
//! Sessions end here and not at the brokers: a client's session names partitions of all of them.

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use thalweg_kafka::RequestContext;
use thalweg_kafka::fetch::{Bounds, Call, FetchSession, Topic, Wanted};
use thalweg_kafka::messages::fetch::PartitionData;
use thalweg_kafka::messages::{FetchRequest, FetchResponse};
use thalweg_routes::kafka::{divergence, partition_data, refused_partition};
use thalweg_routes::{BrokerPort as _, FetchCall, FetchPartition, Resting, Target};
use thalweg_types::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, TopicId};
use tokio::time::Instant;

use super::KafkaBackend;
use super::errors::{TopicRef, read_code};
use super::offsets::{ANSWER_TIME_MAX, ASKED_AT_ONCE, in_time};

const UNRESOLVED: Option<Result<Target, ErrorCode>> = Some(Err(ErrorCode::UnknownTopicOrPartition));

/// What a client reads.
#[derive(Debug)]
pub(super) struct Reading {
    partitions: Vec<Asked>,
    first: usize,
    bounds: Bounds,
    /// With their places in `partitions`.
    resting: Resting<usize>,
}

#[derive(Debug)]
pub(super) struct Asked {
    /// Where it is, or why it cannot be read. `None` while it rests.
    target: Option<Result<Target, ErrorCode>>,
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
    let session = exchange.session();
    // The remaining partitions have changed their places.
    let has_forgotten = !request.forgotten_topics_data.is_empty();
    drop(request);
    session.call_mut().end_rests(has_forgotten);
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
    let until = Instant::now() + session.call().bounds.max_wait;
    let mut results = loop {
        if let Some(results) = read(backend, session.call_mut(), &rack, context).await {
            break results;
        }
        let reading = session.call_mut();
        reading.bounds.max_wait = until.saturating_duration_since(Instant::now());
        reading.end_rests(false);
        resolve(backend, context, session);
    };
    for (place, refusal) in refusals {
        results[place] = Some(refusal);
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
        let at = target.as_ref()?.as_ref().ok()?.at.clone();
        let end = backend.parts.brokers.find_epoch_end(at, last_fetched, wanted.reader_epoch);
        match in_time(until, end).await {
            Ok(end) => Some((place, divergence(wanted.offset, last_fetched, end)?)),
            Err(error) => Some((place, refused_partition(read_code(&error)))),
        }
    };
    let checked: Vec<_> = stream::iter(epochs).map(check).buffered(ASKED_AT_ONCE).collect().await;
    checked.into_iter().flatten().collect()
}

fn resolve(backend: &KafkaBackend, context: &RequestContext, session: &mut FetchSession<Reading>) {
    let (image, mut check) = (backend.parts.feed.image(), context.permit.read_checker());
    session.resolve(|topic, partition, asked| {
        let Some(target) = &mut asked.target else { return };
        let named = match topic {
            Topic::Name(name) => TopicRef::Name(name),
            Topic::Id(id) => TopicRef::Id(*id),
        };
        let found = check(topic).and_then(|()| named.partition(&image, partition));
        *target = found.map(|at| Target { at, topic_id: named.id() });
    });
}

/// Returns a result for every partition that does not rest, in the order of the session, or `None` if it should be called again.
///
/// The gateway reads from replicas in `rack`, which is its own or else the reader's (`client.rack`). The reader sees only gateways, so it
/// cannot be redirected to those replicas.
async fn read(
    backend: &KafkaBackend,
    reading: &mut Reading,
    rack: &str,
    context: &RequestContext,
) -> Option<Vec<Option<PartitionData>>> {
    let (mut call, topic_ids, places) = reading.call(rack);
    let wanted_wait = call.bounds.max_wait;
    call.bounds.max_wait = reading.resting.max_wait(wanted_wait);
    let mut may_go_on = call.bounds.max_wait < wanted_wait;
    let (brokers, memory) = (&backend.parts.brokers, &backend.memory);
    let fetched = tokio::select! {
        biased;
        fetched = context.hurry.interrupt(brokers.fetch_within(call, topic_ids, memory)) => fetched,
        () = reading.resting.interruption() => return None,
    };
    let fetched = if let Some(fetched) = fetched {
        fetched
    } else {
        let (mut call, topic_ids, _) = reading.call(rack);
        (call.bounds.max_wait, may_go_on) = (Duration::ZERO, false);
        brokers.fetch_within(call, topic_ids, memory).await
    };
    reading.resting.note(&fetched, reading.bounds.min_bytes);
    if may_go_on
        && fetched.iter().all(|it| it.result.as_ref().is_ok_and(|it| it.batches.is_empty()))
    {
        return None;
    }
    let mut results: Vec<_> = reading.partitions.iter().map(Asked::refusal).collect();
    for (place, fetched) in places.into_iter().zip(fetched) {
        if reading.resting.add(place, &fetched).is_ok() {
            reading.partitions[place].target = None;
        }
        results[place] = Some(match fetched.result {
            Ok(fetched) => partition_data(fetched),
            Err(error) => refused_partition(read_code(&error)),
        });
    }
    Some(results)
}

impl Reading {
    /// Builds the call to the brokers, with the partitions in the order in which to fill them. Also returns each partition's topic id, if
    /// it was named by id, and its index in the session.
    fn call(&self, rack: &str) -> (FetchCall, Vec<Option<TopicId>>, Vec<usize>) {
        let first = self.first.min(self.partitions.len());
        let places = (first..self.partitions.len()).chain(0..first);
        let mut bounds = self.bounds;
        let found = places.filter_map(|place| {
            let Asked { target, wanted } = self.partitions.get(place)?;
            // If a partition has an error already, report it without waiting for records.
            let found = target.clone()?.inspect_err(|_| bounds.max_wait = Duration::ZERO);
            let Target { at, topic_id } = found.ok()?;
            let partition =
                FetchPartition { topic: at.topic, partition: at.partition, wanted: *wanted };
            Some(((partition, topic_id), place))
        });
        let ((partitions, topic_ids), places): ((Vec<_>, Vec<_>), Vec<_>) = found.unzip();
        (FetchCall { partitions, bounds, rack: rack.to_owned() }, topic_ids, places)
    }

    /// Ends the rests that are over, or `all`.
    fn end_rests(&mut self, all: bool) {
        if all {
            self.resting.take_all();
            self.partitions.iter_mut().for_each(|asked| asked.target = UNRESOLVED);
        }
        for place in self.resting.take_due() {
            self.partitions[place].target = UNRESOLVED;
        }
    }
}

impl Asked {
    /// The response for this partition if it cannot be asked for.
    fn refusal(&self) -> Option<PartitionData> {
        self.target.as_ref()?.as_ref().err().copied().map(refused_partition)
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
        Self { partitions: Vec::new(), first: 0, bounds, resting: Resting::default() }
    }

    fn unresolved() -> Asked {
        let wanted = Wanted { offset: Offset::ZERO, max_bytes: 0, reader_epoch: LeaderEpoch::NONE };
        Asked { target: UNRESOLVED, wanted }
    }

    fn ask(partition: &mut Asked, wanted: Wanted) {
        *partition = Asked { target: UNRESOLVED, wanted };
    }

    fn release(partition: &mut Asked) {
        if partition.target.is_some() {
            partition.target = UNRESOLVED;
        }
    }

    fn partitions_mut(&mut self) -> &mut Vec<Asked> {
        &mut self.partitions
    }

    fn set_bounds(&mut self, bounds: Bounds) {
        // Rests are only for fetches that wait for the next record, at the same isolation level.
        let has_changed = bounds.min_bytes != 1
            || bounds.max_wait.is_zero()
            || bounds.isolation != self.bounds.isolation;
        self.bounds = bounds;
        if has_changed {
            self.end_rests(true);
        }
    }

    fn first_mut(&mut self) -> &mut usize {
        &mut self.first
    }
}
