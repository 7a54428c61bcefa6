//! One key as a resource: GET is `Consumer/Get`, and PUT and DELETE write one record, if asked only while the key is unchanged.
//!
//! The entity tag names the key's newest record, as `"PARTITION-OFFSET-TOPIC_ID"`. With the id, it does not fit a later topic of that name.

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, header};
use percent_encoding::percent_decode_str;
use serde_json::json;
use thalweg_proto::consumer::v1::{self as consumer, GetRequest, KeyEntry};
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::{ProduceRequest, Record, Records};
use thalweg_proto::registry::v1::DecodeRecordsRequest;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Describe;
use thalweg_types::{ErrorCode, Offset, TopicId};

use super::encode::Encoding;
use super::write;
use crate::media;
use crate::problem::Problem;
use crate::server::Call;

const BYTES: &str = "application/octet-stream";

pub(crate) async fn answer(
    call: Call<'_>,
    topic: &str,
    key: &str,
    body: Body,
) -> Result<Response, Problem> {
    let key = Bytes::from_iter(percent_decode_str(key));
    if key.is_empty() {
        return Err(
            Problem::input("expected /v1/topics/TOPIC/keys/KEY").with_status(StatusCode::NOT_FOUND)
        );
    }
    match call.head.method {
        Method::GET | Method::HEAD => get(call, topic, key).await,
        Method::PUT => put(call, topic, key, Some(body)).await,
        Method::DELETE => put(call, topic, key, None).await,
        _ => Err(Problem::method("GET, PUT, DELETE")),
    }
}

async fn get(call: Call<'_>, topic: &str, key: Bytes) -> Result<Response, Problem> {
    let mut query = call.heed.query()?;
    let (partition, mut encoding) = (query.parsed("partition")?, Encoding::of(&mut query, topic)?);
    let decodes = query.choice("decode", [("false", false), ("true", true)])?;
    query.finish()?;
    let mut encoded = [Record { key: Some(key), ..Record::default() }];
    encoding.apply(&call.gateway, &mut encoded).await?;
    let Some(record) = look_up(&call, topic, &encoded[0], partition).await?.record else {
        let message = format!("topic {topic} has no value for this key");
        return Err(Error::new(ErrorCode::ResourceNotFound, message).not_applied().into());
    };
    let tag = tag(&call, topic, record.partition, record.offset)?;
    let known = call.heed.header("if-none-match").unwrap_or_default();
    let mut response =
        if known.split(',').any(|it| [&tag, "*"].contains(&it.trim().trim_start_matches("W/"))) {
            let mut response = call.place.respond(BYTES, Vec::new());
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response
        } else if decodes && let Some(json) = decoded(&call, topic, record.clone()).await? {
            call.place.respond(media::JSON, json.into_bytes())
        } else {
            call.place.respond(BYTES, record.value.unwrap_or_default().to_vec())
        };
    add_tag(&mut response, tag);
    Ok(response)
}

async fn look_up(
    call: &Call<'_>,
    topic: &str,
    record: &Record,
    partition: Option<i32>,
) -> Result<KeyEntry, Error> {
    let request =
        GetRequest { topic: topic.to_owned(), keys: Vec::from_iter(record.key.clone()), partition };
    let mut found = call.gateway.clients().consumer().get(request).await?.into_inner();
    Ok(found.entries.pop().unwrap_or_default())
}

/// `None` if the value names no schema.
async fn decoded(
    call: &Call<'_>,
    topic: &str,
    record: consumer::Record,
) -> Result<Option<String>, Error> {
    let request = DecodeRecordsRequest { records: vec![record], topic: topic.to_owned() };
    let mut decoded = call.gateway.clients().registry().decode_records(request).await?.into_inner();
    match decoded.records.pop().and_then(|it| it.value) {
        Some(value) if !value.problem.is_empty() => Err(Error::invalid_request(value.problem)),
        value => Ok(value.map(|it| it.json)),
    }
}

/// Without a body, it writes a tombstone.
async fn put(
    call: Call<'_>,
    topic: &str,
    key: Bytes,
    body: Option<Body>,
) -> Result<Response, Problem> {
    let mut query = call.heed.query()?;
    let mut request = write::request(topic, &mut query)?;
    let headers =
        query.all("header").iter().map(|it| write::header(it)).collect::<Result<_, _>>()?;
    let mut encoding = Encoding::of(&mut query, topic)?;
    query.finish()?;
    add_condition(&call, &mut request)?;
    call.heed.request_id_header();
    let value = match body {
        Some(body) => {
            Some(call.shared.limits.receive(call.head, body, write::BODY_BYTES_MAX).await?)
        }
        None => None,
    };
    let mut records = vec![Record { key: Some(key), value, headers, timestamp_ms: None }];
    encoding.apply(&call.gateway, &mut records).await?;
    follow_key(&call, &mut request, &records[0]).await?;
    request.payload = Some(Payload::Records(Records { records }));
    let produced = call.gateway.clients().producer().produce(request).await.map_err(|status| {
        let error = Error::from(status);
        let is_conflict = error.code == ErrorCode::InvalidUpdateVersion;
        let problem = Problem::from(error);
        if is_conflict { problem.with_status(StatusCode::PRECONDITION_FAILED) } else { problem }
    })?;
    let stored = produced
        .into_inner()
        .partitions
        .pop()
        .ok_or_else(|| Error::from(ErrorCode::UnknownServerError))?;
    let answer = json!({ "topic": topic, "partition": stored.partition, "offset": stored.base_offset, "duplicate": stored.duplicate });
    let tag = tag(&call, topic, stored.partition, stored.base_offset)
        .ok()
        .filter(|_| call.head.method == Method::PUT);
    let mut response = write::respond(call.place, media::JSON, StatusCode::OK, &answer);
    tag.into_iter().for_each(|tag| add_tag(&mut response, tag));
    Ok(response)
}

/// Sends the record to the partition that has its key, which another partitioner may have chosen. Before a deletion it deletes the key's
/// older values in other partitions. They would count again once compaction has erased the tombstone.
async fn follow_key(
    call: &Call<'_>,
    request: &mut ProduceRequest,
    record: &Record,
) -> Result<(), Error> {
    let is_deletion = record.value.is_none();
    let is_placed = if request.expected_key_offset.is_some() {
        !is_deletion
    } else {
        request.partition.is_some()
    };
    if is_placed {
        return Ok(());
    }
    let entry = match look_up(call, &request.topic, record, None).await {
        // A writer that may not read, and a topic that is new or has no index, are left to the partitioner.
        Err(error) if !error.retriable || error.code == ErrorCode::UnknownTopicOrPartition => {
            return Ok(());
        }
        entry => entry?,
    };
    let Some(newest) = entry.record else { return Ok(()) };
    let will_succeed = *request.partition.get_or_insert(newest.partition) == newest.partition
        && request.expected_key_offset.is_none_or(|it| it == newest.offset);
    for partition in entry.other_partitions.into_iter().filter(|_| is_deletion && will_succeed) {
        // With an earlier timestamp it hides nothing, even if the deletion then fails.
        let records =
            vec![Record { timestamp_ms: Some((newest.timestamp_ms - 1).max(0)), ..record.clone() }];
        let (topic, payload) = (request.topic.clone(), Some(Payload::Records(Records { records })));
        let request_id = format!("older than {}-{}", newest.partition, newest.offset);
        let tombstone = ProduceRequest {
            topic,
            partition: Some(partition),
            payload,
            request_id,
            ..Default::default()
        };
        call.gateway.clients().producer().produce(tombstone).await?;
    }
    Ok(())
}

/// A condition that cannot be honoured is refused, because the write would otherwise replace a value unseen.
fn add_condition(call: &Call<'_>, request: &mut ProduceRequest) -> Result<(), Problem> {
    let heed = call.heed;
    match (
        heed.header("if-match"),
        heed.header("if-none-match"),
        heed.header("if-unmodified-since"),
    ) {
        (None, None, None) => {}
        (None, Some("*"), None) => request.expected_key_offset = Some(Offset::NONE.0),
        (Some(given), None, None) => {
            // A shell easily loses the quotes.
            let (partition, offset, id) = parse_tag(given.trim_matches('"'))
                .ok_or_else(|| Problem::input("If-Match must be one ETag of this key"))?;
            if id != call.gateway.topic(Describe, &request.topic)?.id {
                let error =
                    Error::new(ErrorCode::InvalidUpdateVersion, "the ETag is of another topic");
                return Err(
                    Problem::from(error.not_applied()).with_status(StatusCode::PRECONDITION_FAILED)
                );
            }
            if request.partition.replace(partition).is_some_and(|it| it != partition) {
                return Err(Problem::input("If-Match names another partition than the parameter"));
            }
            request.expected_key_offset = Some(offset);
        }
        _ => {
            return Err(Problem::input(
                "a write takes one condition: If-Match with an ETag, or If-None-Match: *",
            ));
        }
    }
    Ok(())
}

fn tag(call: &Call<'_>, topic: &str, partition: i32, offset: i64) -> Result<String, Error> {
    Ok(format!("\"{partition}-{offset}-{}\"", call.gateway.topic(Describe, topic)?.id))
}

fn parse_tag(text: &str) -> Option<(i32, i64, TopicId)> {
    let (partition, rest) = text.split_once('-')?;
    let (offset, id) = rest.split_once('-')?;
    Some((partition.parse().ok()?, offset.parse().ok()?, id.parse().ok()?))
}

fn add_tag(response: &mut Response, tag: String) {
    response.headers_mut().extend(HeaderValue::try_from(tag).ok().map(|tag| (header::ETAG, tag)));
}
