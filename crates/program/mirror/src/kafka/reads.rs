//! Offsets and batches of the source. Every request names the leader epoch of its survey, so a change of leader cannot pass unnoticed.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_client::raw::{Connection, To};
use thalweg_kafka_codec::messages::fetch::{FetchPartition, FetchTopic};
use thalweg_kafka_codec::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_kafka_codec::messages::{FetchRequest, FetchResponse, ListOffsetsRequest};
use thalweg_mirror_core::Bounds;
use thalweg_mirror_core::follow::Fetched;
use thalweg_mirror_core::old_formats::converted;
use thalweg_mirror_core::survey::Pair;
use thalweg_types::{NodeId, Offset};

use super::{
    ByPartition, CALL_TIME_MAX, Kafka, Purpose, by_topic, check, in_order, left_out, partition,
};
use crate::Error;

const FETCH_WAIT_MS: i32 = 500;

/// However many partitions share a fetch, each may bring this much.
const PARTITION_BYTES_MIN: u32 = 1 << 20;

/// A request's `replica_id`, timestamp and isolation level.
type Query = (i32, i64, i8);

const START: Query = (-1, -2, 0);
const STABLE: Query = (-1, -1, 1);
const END: Query = (-1, -1, 0);
/// Kafka tells the replica id -2, which is for debugging, the end of what is not committed yet.
const LOG_END: Query = (-2, -1, 0);

pub(super) async fn bounds(
    kafka: &Kafka,
    leader: NodeId,
    pairs: Vec<&Pair>,
) -> Result<ByPartition<Bounds>, Error> {
    // Offsets only grow, so in this order they are in order too.
    let mut starts = list(kafka, leader, &pairs, START).await?;
    let mut stables = list(kafka, leader, &pairs, STABLE).await?;
    let ends = list(kafka, leader, &pairs, END).await?.into_iter().map(|(at, end)| {
        let take = |of: &mut ByPartition<Offset>| of.remove(&at).unwrap_or_else(|| Err(left_out()));
        let (start, stable) = (take(&mut starts), take(&mut stables));
        (at, end.and_then(|end| Ok(Bounds { start: start?, stable: stable?, end })))
    });
    Ok(ends.collect())
}

pub(super) async fn log_ends(
    kafka: &Kafka,
    leader: NodeId,
    pairs: Vec<&Pair>,
) -> Result<ByPartition<Offset>, Error> {
    list(kafka, leader, &pairs, LOG_END).await
}

pub(super) async fn read(
    kafka: &Kafka,
    pair: &Pair,
    from: Offset,
    bytes_max: u32,
) -> Result<Bytes, Error> {
    let wanted = [(pair.clone(), from)];
    let (began, bytes_max) = kafka.throttle.admit(bytes_max).await;
    let request =
        FetchRequest { max_wait_ms: FETCH_WAIT_MS, ..request(&wanted, bytes_max, bytes_max) };
    let response =
        kafka.ask(To::Node(pair.leader), |leader| send(leader, request, has_ids(&wanted))).await;
    kafka.throttle.count(began, response.as_ref().map_or(0, size_bytes));
    let fetched =
        in_order([pair].into_iter(), response.and_then(|it| decode(&wanted, it))).remove(0);
    Ok(fetched?.batches)
}

pub(super) async fn fetch(
    kafka: &Kafka,
    wanted: &[(Pair, Offset)],
    bytes_max: u32,
) -> Result<ByPartition<Fetched>, Error> {
    let Some((first, _)) = wanted.first() else { return Ok(ByPartition::new()) };
    let (began, bytes_max) = kafka.throttle.admit(bytes_max).await;
    let each = (bytes_max / wanted.len() as u32).max(PARTITION_BYTES_MIN);
    let mut session = kafka.sessions.lock().remove(&first.leader).unwrap_or_default();
    let (session_id, session_epoch, named) = session.next(wanted);
    let request = FetchRequest {
        max_wait_ms: FETCH_WAIT_MS,
        session_id,
        session_epoch,
        ..request(&named, bytes_max, each)
    };
    let response = kafka
        .ask_alone((first.leader, Purpose::Fetch), |leader| send(leader, request, has_ids(wanted)))
        .await;
    kafka.throttle.count(began, response.as_ref().map_or(0, size_bytes));
    let found = response.and_then(|response| {
        // A client above its quota gets an answer without partitions, and the connection then waits by itself.
        let is_withheld = response.responses.is_empty() && response.throttle_time_ms > 0;
        // A source with too many sessions ends some, and the next request is a full one.
        if is_withheld || (response.error_code != 0 && session_epoch > 0) {
            session.forget();
            let nothing = Fetched { batches: Bytes::new(), start: Offset::ZERO, end: Offset::MAX };
            return Ok(wanted
                .iter()
                .map(|(pair, _)| (pair.at.clone(), Ok(nothing.clone())))
                .collect());
        }
        let (id, mut found) = (response.session_id, decode(wanted, response)?);
        session.complete(id, wanted, &mut found);
        Ok(found)
    });
    if found.is_err() {
        session.forget();
    }
    kafka.sessions.lock().insert(first.leader, session);
    found
}

async fn list(
    kafka: &Kafka,
    leader: NodeId,
    pairs: &[&Pair],
    query: Query,
) -> Result<ByPartition<Offset>, Error> {
    let (replica_id, timestamp, isolation_level) = query;
    let partitions = pairs.iter().map(|pair| {
        let (partition_index, current_leader_epoch) = (pair.at.partition.0, pair.leader_epoch.0);
        (*pair, ListOffsetsPartition { partition_index, current_leader_epoch, timestamp })
    });
    let topic = |(pair, partitions): (&Pair, _)| ListOffsetsTopic {
        name: pair.at.topic.as_str().into(),
        partitions,
    };
    let topics = by_topic(partitions).into_iter().map(topic).collect();
    let request = ListOffsetsRequest {
        replica_id,
        isolation_level,
        topics,
        timeout_ms: CALL_TIME_MAX.as_millis() as i32,
    };
    let response = kafka.ask(To::Node(leader), async |leader| leader.call(request).await).await?;
    let found = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().filter_map(|it| {
            let offset = check(it.error_code)
                .and_then(|()| if it.offset < 0 { Err(left_out()) } else { Ok(Offset(it.offset)) });
            Some((partition(&topic.name, it.partition_index)?, offset))
        })
    });
    Ok(found.collect())
}

/// Reads uncommitted records, so that open and aborted transactions follow from the log.
fn request(wanted: &[(Pair, Offset)], bytes_max: u32, partition_bytes_max: u32) -> FetchRequest {
    let partitions = wanted.iter().map(|(pair, from)| {
        let partition = FetchPartition {
            partition: pair.at.partition.0,
            current_leader_epoch: pair.leader_epoch.0,
            fetch_offset: from.0,
            partition_max_bytes: partition_bytes_max.cast_signed(),
            ..Default::default()
        };
        (pair, partition)
    });
    let topic = |(pair, partitions): (&Pair, _)| FetchTopic {
        topic: pair.at.topic.as_str().into(),
        topic_id: pair.source_topic_id.0,
        partitions,
    };
    let topics = by_topic(partitions).into_iter().map(topic).collect();
    FetchRequest { min_bytes: 1, max_bytes: bytes_max.cast_signed(), topics, ..Default::default() }
}

/// By topic id where the source has them, so that a new topic of the same name is not read in the old one's place.
async fn send(
    leader: Connection,
    request: FetchRequest,
    has_ids: bool,
) -> Result<FetchResponse, thalweg_client::Error> {
    leader
        .call_up_to(if has_ids { i16::MAX } else { FetchRequest::TOPIC_IDS_FROM - 1 }, request)
        .await
}

fn has_ids(wanted: &[(Pair, Offset)]) -> bool {
    wanted.iter().all(|(pair, _)| !pair.source_topic_id.is_zero())
}

fn size_bytes(response: &FetchResponse) -> usize {
    response
        .responses
        .iter()
        .flat_map(|it| &it.partitions)
        .flat_map(|it| &it.records)
        .map(Bytes::len)
        .sum()
}

fn decode(
    wanted: &[(Pair, Offset)],
    response: FetchResponse,
) -> Result<ByPartition<Fetched>, Error> {
    check(response.error_code)?;
    let names: BTreeMap<_, _> =
        wanted.iter().map(|(it, _)| (it.source_topic_id.0, it.at.topic.as_str())).collect();
    let offsets: BTreeMap<_, _> = wanted.iter().map(|(pair, from)| (&pair.at, *from)).collect();
    let mut found = ByPartition::new();
    for topic in response.responses {
        let name = if topic.topic.is_empty() {
            names.get(&topic.topic_id).copied()
        } else {
            Some(&*topic.topic)
        };
        for mut it in topic.partitions {
            let Some(at) = name.and_then(|name| partition(name, it.partition_index)) else {
                continue;
            };
            let batches = if it.records.len() == 1 {
                it.records.remove(0)
            } else {
                it.records.concat().into()
            };
            let batches = converted(batches, offsets.get(&at).copied().unwrap_or(Offset::ZERO));
            let (start, end) = (Offset(it.log_start_offset.max(0)), Offset(it.high_watermark));
            found.insert(at, check(it.error_code).map(|()| Fetched { batches, start, end }));
        }
    }
    Ok(found)
}
