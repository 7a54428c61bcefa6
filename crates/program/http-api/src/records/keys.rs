//! One key as a resource: GET is `Consumer/Get`, and PUT and DELETE write one record, if asked only while the key is unchanged.
//!
//! The entity tag names the key's newest record, as `"PARTITION-OFFSET"`.

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, header};
use percent_encoding::percent_decode_str;
use serde_json::json;
use thalweg_proto::consumer::v1::{self as consumer, GetRequest};
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::{ProduceRequest, Record, Records};
use thalweg_proto::registry::v1::DecodeRecordsRequest;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Offset};

use super::encode::Encoding;
use super::write;
use crate::heed::Heed;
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
    let request = GetRequest {
        topic: topic.to_owned(),
        keys: vec![key],
        partition: query.parsed("partition")?,
    };
    let decodes = query.choice("decode", [("false", false), ("true", true)])?;
    query.finish()?;
    let mut found =
        call.gateway.clients().consumer().get(request).await.map_err(Error::from)?.into_inner();
    let Some(record) = found.entries.pop().and_then(|entry| entry.record) else {
        let message = format!("topic {topic} has no value for this key");
        return Err(Error::new(ErrorCode::ResourceNotFound, message).not_applied().into());
    };
    let tag = tag(record.partition, record.offset);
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
    add_condition(call.heed, &mut request)?;
    call.heed.request_id_header();
    let value = match body {
        Some(body) => {
            Some(call.shared.limits.receive(call.head, body, write::BODY_BYTES_MAX).await?)
        }
        None => None,
    };
    let mut records = vec![Record { key: Some(key), value, headers, timestamp_ms: None }];
    encoding.apply(&call.gateway, &mut records).await?;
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
    let mut response = write::respond(call.place, media::JSON, StatusCode::OK, &answer);
    if call.head.method == Method::PUT {
        add_tag(&mut response, tag(stored.partition, stored.base_offset));
    }
    Ok(response)
}

/// A condition that cannot be honoured is refused, because the write would otherwise replace a value unseen.
fn add_condition(heed: &Heed<'_>, request: &mut ProduceRequest) -> Result<(), Problem> {
    match (
        heed.header("if-match"),
        heed.header("if-none-match"),
        heed.header("if-unmodified-since"),
    ) {
        (None, None, None) => {}
        (None, Some("*"), None) => request.expected_key_offset = Some(Offset::NONE.0),
        (Some(given), None, None) => {
            // A shell easily loses the quotes.
            let numbers = given.trim_matches('"').split_once('-');
            let numbers = numbers.and_then(|(partition, offset)| {
                Some((partition.parse().ok()?, offset.parse::<u64>().ok()?.try_into().ok()?))
            });
            let (partition, offset) = numbers.ok_or_else(|| {
                Problem::input("If-Match must be one ETag of this key, such as \"0-17\"")
            })?;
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

fn tag(partition: i32, offset: i64) -> String {
    format!("\"{partition}-{offset}\"")
}

fn add_tag(response: &mut Response, tag: String) {
    response.headers_mut().extend(HeaderValue::try_from(tag).ok().map(|tag| (header::ETAG, tag)));
}
