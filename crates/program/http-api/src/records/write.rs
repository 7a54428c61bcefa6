//! POST: one Produce call, and an answer that says what became of each record.

use std::ops::Range;

use axum::body::Body;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::StatusCode;
use serde::Serialize;
use serde_json::Value;
use thalweg_proto::common::v1::{Compression, Header};
use thalweg_proto::producer::v1::{ProduceRequest, Record};

use super::encode::Encoding;
use super::fates::{Called, Fate, Fates};
use super::input::{Input, SHAPES};
use super::versions;
use crate::heed::Heed;
use crate::limits::RequestPermit;
use crate::media::{self, ContentType};
use crate::problem::Problem;
use crate::query::{self, Query};
use crate::server::Call;

pub(super) const BODY_BYTES_MAX: usize = 16 << 20;
pub(super) const TOKEN_HEADER: &str = "thalweg-producer-token";
const NUMBER_HEADER: &str = "thalweg-request-number";

/// From 2001 to 2286.
const SECONDS_OF_OUR_TIME: Range<i64> = 1_000_000_000..10_000_000_000;

const COMPRESSIONS: [(&str, Compression); 5] = [
    ("none", Compression::None),
    ("gzip", Compression::Gzip),
    ("snappy", Compression::Snappy),
    ("lz4", Compression::Lz4),
    ("zstd", Compression::Zstd),
];

#[derive(Serialize)]
struct Answer<'a> {
    topic: &'a str,
    stored: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    duplicates: Option<u32>,
    /// The first error, if only some records are stored.
    #[serde(flatten)]
    problem: Option<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    producer_token: String,
    /// In the order of the body.
    records: Vec<Fate>,
}

pub(crate) async fn post(call: Call<'_>, topic: &str, body: Body) -> Result<Response, Problem> {
    let (heed, limits) = (call.heed, &call.shared.limits);
    let mut query = heed.query()?;
    let input = Input {
        content_type: ContentType::of(&call.head.headers),
        shape: query.chosen("as", SHAPES)?,
        template: Record {
            key: query.text("key")?.map(Into::into),
            headers: query.all("header").iter().map(|it| header(it)).collect::<Result<_, _>>()?,
            ..Record::default()
        },
    };
    let (producer_token, request_number) = numbering(heed)?;
    let has_id = heed.request_id_header().is_some() && producer_token.is_empty();
    let request = ProduceRequest {
        expected_offset: query.parsed("expected_offset")?,
        producer_token,
        request_number,
        ..request(topic, &mut query)?
    };
    let mut encoding = Encoding::of(&mut query, topic)?;
    query.finish()?;
    let body = limits.receive(call.head, body, BODY_BYTES_MAX).await?;
    // The records may be copies. The body is kept until the response, so that they count against the budget.
    let read = body.clone();
    let (mut records, doubt) = limits.convert(body.len(), move || input.records(&read)).await?;
    doubt.into_iter().chain(in_seconds(&records)).for_each(|warning| heed.warn(warning));
    let has_timestamp = records.iter().any(|record| record.timestamp_ms.is_some());
    let (fates, producer_token) = if has_id && encoding.takes_latest().contains(&true) {
        (Box::pin(versions::write(&call.gateway, request, encoding, records)).await?, Bytes::new())
    } else {
        encoding.apply(&call.gateway, &mut records).await?;
        let (mut fates, in_body) = (Fates::new(records.len()), Vec::from_iter(0..records.len()));
        let token =
            fates.note(Called::produce(&call.gateway, request, records, false).await, &in_body);
        (fates, token)
    };
    if has_id || request_number > 0 {
        fates.check_repeatable()?;
    }
    fates.check_any_stored()?;
    if has_timestamp && fates.has_append_time {
        heed.warn(
            "timestamp_ms is replaced, because the topic's message.timestamp.type is LogAppendTime",
        );
    }
    if fates.duplicates > 0 && request_number > 0 {
        heed.warn(format!(
            "request {request_number} was stored before, and the offsets are those of its records"
        ));
    }
    let (status, problem) = fates.status();
    let answer = Answer {
        topic,
        stored: fates.stored,
        duplicates: Some(fates.duplicates).filter(|count| *count > 0),
        problem,
        warnings: heed.warnings(),
        producer_token: BASE64_STANDARD.encode(producer_token),
        records: fates.records,
    };
    Ok(respond(call.place, media::JSON, status, &answer))
}

/// With the parameters that every kind of body takes.
pub(super) fn request(topic: &str, query: &mut Query) -> Result<ProduceRequest, Problem> {
    Ok(ProduceRequest {
        topic: topic.to_owned(),
        partition: query.parsed("partition")?,
        create_topic: query.choice("create_topic", [("false", false), ("true", true)])?,
        compression: query.choice("compression", COMPRESSIONS)?.into(),
        ..ProduceRequest::default()
    })
}

pub(super) fn respond(
    place: RequestPermit,
    media_type: &'static str,
    status: StatusCode,
    answer: &impl Serialize,
) -> Response {
    let mut json = serde_json::to_vec(answer).unwrap_or_default();
    json.push(b'\n');
    let mut response = place.respond(media_type, json);
    *response.status_mut() = status;
    response
}

/// Warns of a timestamp that seems to be in seconds. It is not an error, because a topic may keep records from 1970.
fn in_seconds(records: &[Record]) -> Option<String> {
    let times = (1..).zip(records).filter_map(|(at, it): (u32, _)| Some((at, it.timestamp_ms?)));
    let (number, time) = times.into_iter().find(|(_, time)| SECONDS_OF_OUR_TIME.contains(time))?;
    Some(format!(
        "record {number}: timestamp_ms {time} is in 1970; if it is in seconds, multiply it by 1000"
    ))
}

pub(super) fn header(given: &str) -> Result<Header, Problem> {
    let (key, value) =
        given.split_once('=').ok_or_else(|| Problem::input("expected header=NAME=VALUE"))?;
    Ok(Header { key: key.to_owned(), value: Some(value.to_owned().into()) })
}

/// The producer's token and the request's number; empty and 0 without them.
fn numbering(heed: &Heed<'_>) -> Result<(Bytes, u64), Problem> {
    let token = heed.header(TOKEN_HEADER);
    let token = BASE64_STANDARD.decode(token.unwrap_or_default());
    let token =
        token.map_err(|why| Problem::input(format!("{TOKEN_HEADER} is not base64: {why}")))?;
    let number = heed.header(NUMBER_HEADER).map(|number| query::parse(NUMBER_HEADER, number));
    Ok((token.into(), number.transpose()?.unwrap_or(0)))
}
