//! Reads by either protocol. Every reader uses `read_committed`.

use std::time::Duration;

use thalweg_checker::history::Place;
use thalweg_client::{Consumer, ConsumerBuilder, Position};
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1::{
    FetchPartition, FetchRequest, FetchedPartition, ListOffsetsRequest, ListedOffset, OffsetQuery,
    OffsetSpec,
};
use tokio::time::timeout;

use super::{Fetched, Protocol, topic};
use crate::run::Run;
use crate::step::{Fault, Problem};

/// How long a fetch waits for records.
pub(crate) const WAIT: Duration = Duration::from_millis(250);

/// All records that a partition has now.
pub(crate) async fn all(
    run: &Run<'_>,
    protocol: Protocol,
    service: &str,
    place: &Place,
) -> Result<Vec<Fetched>, Problem> {
    let latest = async || look_up(run, place, OffsetSpec::Latest).await;
    let end = run.steps.retried(service, "look up the end offset", latest).await?.offset();
    up_to(run, protocol, service, place, end).await
}

/// Reads from the first record that is left until the reader has reached `end`.
pub(crate) async fn up_to(
    run: &Run<'_>,
    protocol: Protocol,
    service: &str,
    place: &Place,
    end: i64,
) -> Result<Vec<Fetched>, Problem> {
    let what = format!("read by {protocol}");
    let mut consumer = match protocol {
        Protocol::Grpc => None,
        Protocol::Kafka => {
            let open = async || kafka_reader(run.kafka.reader(), std::slice::from_ref(place)).await;
            Some(run.steps.retried(service, &what, open).await?)
        }
    };
    let (mut records, mut position) = (Vec::new(), None);
    // Each advance is a step, so a long partition has no time limit as a whole.
    while position.unwrap_or(0) < end {
        let advance = async || {
            let next = match &mut consumer {
                Some(consumer) => advance_by_kafka(consumer, place, &mut records).await?,
                None => advance_by_grpc(run, place, position, &mut records).await?,
            };
            if position.is_none_or(|position| next > position) {
                Ok(next)
            } else {
                Err(Fault::not_yet(format!("nothing arrives from offset {next} to {end}")))
            }
        };
        position = Some(run.steps.retried(service, &what, advance).await?);
    }
    Ok(records)
}

/// Returns the next offset to read. `None` starts at the first record.
pub(crate) async fn advance_by_grpc(
    run: &Run<'_>,
    place: &Place,
    position: Option<i64>,
    records: &mut Vec<Fetched>,
) -> Result<i64, Fault> {
    let fetched = fetch(run, vec![fetch_from(place, position)], 1).await?.pop();
    let fetched = fetched.ok_or_else(|| Fault::wrong("the response lacks the partition"))?;
    Fault::check(fetched.error)?;
    records.extend(fetched.records.into_iter().map(Fetched::from));
    Ok(fetched.next_offset)
}

async fn advance_by_kafka(
    consumer: &mut Consumer,
    place: &Place,
    records: &mut Vec<Fetched>,
) -> Result<i64, Fault> {
    if let Ok(polled) = timeout(WAIT, consumer.poll()).await {
        records.extend(polled?.into_iter().map(Fetched::from));
    }
    let partition = topic(&place.topic)?.partition(place.partition);
    Ok(consumer.control().position(&partition).await?.0)
}

pub(crate) fn fetch_from(place: &Place, position: Option<i64>) -> FetchPartition {
    let start = if position.is_some() { OffsetSpec::Unspecified } else { OffsetSpec::Earliest };
    FetchPartition {
        topic: place.topic.clone(),
        partition: place.partition,
        offset: position.unwrap_or(0),
        start: start.into(),
        ..FetchPartition::default()
    }
}

/// One gRPC request. The results are in the order of `partitions`.
pub(crate) async fn fetch(
    run: &Run<'_>,
    partitions: Vec<FetchPartition>,
    min_bytes: u32,
) -> Result<Vec<FetchedPartition>, Fault> {
    let request = FetchRequest {
        partitions,
        min_bytes,
        max_wait_ms: WAIT.subsec_millis(),
        isolation_level: IsolationLevel::ReadCommitted.into(),
        ..FetchRequest::default()
    };
    Ok(run.gateway.consumer().fetch(request).await?.into_inner().partitions)
}

/// A consumer of these partitions, from their first records.
pub(crate) async fn kafka_reader(
    builder: ConsumerBuilder,
    places: &[Place],
) -> Result<Consumer, Fault> {
    let mut from = Vec::new();
    for place in places {
        from.push((topic(&place.topic)?.partition(place.partition), Position::Earliest));
    }
    Ok(configured(builder)?.partitions(&from).build().await?)
}

pub(crate) fn configured(builder: ConsumerBuilder) -> Result<ConsumerBuilder, Fault> {
    Ok(builder
        .set("allow.auto.create.topics", "false")?
        .set("auto.offset.reset", "earliest")?
        .set("enable.auto.commit", "false")?
        .set("fetch.max.wait.ms", &WAIT.as_millis().to_string())?
        .set("isolation.level", "read_committed")?)
}

pub(crate) async fn look_up(
    run: &Run<'_>,
    place: &Place,
    spec: OffsetSpec,
) -> Result<ListedOffset, Fault> {
    let query = OffsetQuery {
        topic: place.topic.clone(),
        partition: place.partition,
        spec: spec.into(),
        ..OffsetQuery::default()
    };
    let isolation_level = IsolationLevel::ReadUncommitted.into();
    let request = ListOffsetsRequest { queries: vec![query], isolation_level };
    let listed = run.gateway.consumer().list_offsets(request).await?.into_inner().offsets.pop();
    let mut listed = listed.ok_or_else(|| Fault::wrong("the response lacks the partition"))?;
    Fault::check(listed.error.take())?;
    Ok(listed)
}
