//! Accepts and answers a POST in the format of version 2 of Confluent's REST Proxy.

mod body;
mod schemas;

use std::collections::BTreeMap;

use axum::body::Body;
use axum::response::Response;
use futures_util::{StreamExt as _, stream};
use http::request::Parts as Head;
use serde::Serialize;
use serde_json::Value;
use thalweg_client_core::partitioner::partition_of;
use thalweg_proto::producer::v1::{ProduceRequest, Record};
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::Write;

use super::encode::Encoding;
use super::fates::{Called, Fate, Fates};
use super::write;
use crate::gateway::Gateway;
use crate::media::ContentType;
use crate::problem::Problem;
use crate::query;
use crate::server::Call;
use body::{Envelope, Format};

const TYPE_PREFIX: &str = "application/vnd.kafka.";
const RESPONSE_TYPE: &str = "application/vnd.kafka.v2+json";

/// A Produce call names at most one partition, so a body that names several needs several calls.
const CALLS_IN_FLIGHT_MAX: usize = 8;

#[derive(Serialize)]
struct Answer {
    offsets: Vec<Offset>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
    #[serde(flatten)]
    problem: Option<Value>,
}

#[derive(Serialize)]
struct Offset {
    partition: Option<i32>,
    offset: Option<i64>,
    error_code: Option<u32>,
    error: Option<String>,
}

pub(crate) fn is_asked(head: &Head) -> bool {
    head.uri.path().starts_with("/topics/")
        || ContentType::of(&head.headers).media_type.starts_with(TYPE_PREFIX)
}

/// Its clients expect a number that begins with the status.
pub(crate) fn refuse(problem: Problem) -> Response {
    let mut json = problem.to_json();
    json["error_code"] = match problem.error.code {
        ErrorCode::UnknownTopicOrPartition => 40401,
        ErrorCode::ResourceNotFound => 40403,
        _ => problem.status.as_u16(),
    }
    .into();
    problem.respond_with(&json)
}

pub(crate) async fn post(
    call: Call<'_>,
    topic: &str,
    partition: Option<&str>,
    body: Body,
) -> Result<Response, Problem> {
    let (content_type, limits) = (ContentType::of(&call.head.headers), &call.shared.limits);
    let format = Format::of(&content_type.media_type)?;
    let mut query = call.heed.query()?;
    let mut request = write::request(topic, &mut query)?;
    query.finish()?;
    if let Some(partition) = partition
        && request.partition.replace(query::parse("partition", partition)?).is_some()
    {
        return Err(Problem::input("the path names the partition, and so does a parameter"));
    }
    // Refuse these headers, because the sender would wrongly believe that a retry is safe.
    let token = call.heed.header(write::TOKEN_HEADER).map(|_| write::TOKEN_HEADER);
    if let Some(name) = token.or_else(|| call.heed.request_id_header()) {
        return Err(Problem::input(format!(
            "header {name} does not go with a body of the REST Proxy"
        )));
    }
    let body = limits.receive(call.head, body, write::BODY_BYTES_MAX).await?;
    // The records are copies. The body is kept until the response, so that they count against the budget.
    let json = body.clone();
    let read = move || Envelope::read(format, &content_type.decode(&json)?);
    let Envelope { schemas, mut records, mut partitions } =
        limits.convert(body.len(), read).await?;
    partitions.iter_mut().for_each(|own| *own = own.or(request.partition));
    let count = checked_partition_count(&call.gateway, &request, &partitions)?;
    let versions = schemas::versions(&call.gateway, topic, format, schemas).await?;
    let [key_schema_id, value_schema_id] = versions.each_ref().map(|it| Some(it.as_ref()?.id));
    Encoding::by(versions).apply(&call.gateway, &mut records).await?;
    if let Some(count) = count {
        // All records of a partition go in one call, which keeps their order.
        for (own, record) in partitions.iter_mut().zip(&records) {
            *own = own.or_else(|| Some(partition_of(record.key.as_ref()?, count).0));
        }
        // The body takes several calls, so none of them sees whether the topic refuses a record of another.
        let found =
            produce(&call.gateway, &request, partitions.clone(), records.clone(), true).await;
        found.check_any_stored().map_err(Error::not_applied)?;
    }
    let fates = produce(&call.gateway, &request, partitions, records, false).await;
    fates.check_any_stored()?;
    let (status, problem) = fates.status();
    let offsets = fates.records.iter().map(Offset::from).collect();
    let answer = Answer { offsets, key_schema_id, value_schema_id, problem };
    Ok(write::respond(call.place, RESPONSE_TYPE, status, &answer))
}

/// Finds a wrong topic or partition before a schema is registered or a call stores its part. `None` unless the body needs several calls.
fn checked_partition_count(
    gateway: &Gateway,
    request: &ProduceRequest,
    partitions: &[Option<i32>],
) -> Result<Option<u32>, Error> {
    let is_one_call = partitions.iter().all(|own| Some(own) == partitions.first());
    if is_one_call && request.create_topic {
        return Ok(None);
    }
    let (topic, count) = (&request.topic, gateway.topic(Write, &request.topic)?.partition_count);
    match partitions.iter().flatten().find(|own| !(0..count).contains(own)) {
        Some(absent) => {
            let message = format!("topic {topic} has no partition {absent}: it has {count}");
            Err(Error::new(ErrorCode::UnknownTopicOrPartition, message).not_applied())
        }
        None => Ok((!is_one_call).then_some(count.unsigned_abs())),
    }
}

async fn produce(
    gateway: &Gateway,
    request: &ProduceRequest,
    partitions: Vec<Option<i32>>,
    records: Vec<Record>,
    is_look_up: bool,
) -> Fates {
    let mut fates = Fates::new(records.len());
    let mut groups = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
    for (position, (partition, record)) in partitions.into_iter().zip(records).enumerate() {
        groups.entry(partition).or_default().extend([(position, record)]);
    }
    let calls = groups.into_iter().map(|(partition, (positions, records))| async move {
        let request = ProduceRequest { partition, ..request.clone() };
        (positions, Called::produce(gateway, request, records, is_look_up).await)
    });
    let mut answers = stream::iter(calls.collect::<Vec<_>>()).buffered(CALLS_IN_FLIGHT_MAX);
    while let Some((positions, called)) = answers.next().await {
        // A look-up that finds nothing wrong fails with this.
        if !called.result.as_ref().is_err_and(|it| it.code == ErrorCode::InvalidUpdateVersion) {
            fates.note(called, &positions);
        }
    }
    fates
}

impl From<&Fate> for Offset {
    fn from(fate: &Fate) -> Self {
        Self {
            partition: fate.error.is_none().then_some(fate.partition),
            offset: fate.offset,
            error_code: fate.error.map(|_| if fate.is_retriable { 50003 } else { 50002 }),
            error: fate.error.zip(fate.outcome).map(|(name, outcome)| format!("{name}, {outcome}")),
        }
    }
}
