//! POST: one Produce call, and an answer that says what became of each record.

use axum::body::Body;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use serde::Serialize;
use serde_json::Value;
use thalweg_proto::common::v1::{Compression, Header};
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::{ProduceRequest, ProduceResponse, Record, Records};
use thalweg_rpc::Error;

use super::encode::Encoding;
use super::input::Input;
use crate::media::{self, ContentType, text};
use crate::problem::{self, Problem};
use crate::query::{self, Query};
use crate::server::Call;

const BODY_BYTES_MAX: usize = 16 << 20;
const TOKEN_HEADER: &str = "thalweg-producer-token";
const NUMBER_HEADER: &str = "thalweg-request-number";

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
    /// The first error, if only some records are stored.
    #[serde(flatten)]
    problem: Option<Value>,
    #[serde(skip_serializing_if = "String::is_empty")]
    producer_token: String,
    /// In the order of the body.
    records: Vec<Fate>,
}

#[derive(Clone, Copy, Default, Serialize)]
struct Fate {
    partition: i32,
    /// Null if the record is not stored, or if an earlier attempt stored it long before.
    offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<&'static str>,
}

pub(crate) async fn post(call: Call<'_>, topic: &str, body: Body) -> Result<Response, Problem> {
    let (headers, limits) = (&call.head.headers, &call.shared.limits);
    let mut query = Query::of(&call.head.uri)?;
    let input = Input {
        content_type: ContentType::of(headers),
        is_value: query.choice("as", [("record", false), ("value", true)])?,
        template: Record {
            key: query.text("key")?.map(Into::into),
            headers: query.all("header").iter().map(|it| header(it)).collect::<Result<_, _>>()?,
            ..Record::default()
        },
    };
    let (producer_token, request_number) = numbering(headers)?;
    let mut request = ProduceRequest {
        topic: topic.to_owned(),
        partition: query.parsed("partition")?,
        create_topic: query.choice("create_topic", [("false", false), ("true", true)])?,
        compression: query.choice("compression", COMPRESSIONS)?.into(),
        expected_offset: query.parsed("expected_offset")?,
        producer_token,
        request_number,
        ..ProduceRequest::default()
    };
    let encoding = Encoding::of(&mut query, topic)?;
    query.finish()?;
    let body = limits.receive(call.head, body, BODY_BYTES_MAX).await?;
    // The records may be copies. The body stays until the answer, so that they are counted.
    let read = body.clone();
    let mut records = limits.convert(body.len(), move || input.records(&read)).await?;
    encoding.apply(&call.gateway, &mut records).await?;
    let count = records.len();
    request.payload = Some(Payload::Records(Records { records }));
    let produced = call.gateway.producer().produce(request).await?.into_inner();
    let (status, answer) = answer(&produced, count);
    let mut json = serde_json::to_vec(&answer).unwrap_or_default();
    json.push(b'\n');
    let mut response = call.place.respond(media::JSON, json);
    *response.status_mut() = status;
    Ok(response)
}

fn header(given: &str) -> Result<Header, Problem> {
    let (key, value) =
        given.split_once('=').ok_or_else(|| Problem::input("expected header=NAME=VALUE"))?;
    Ok(Header { key: key.to_owned(), value: Some(value.to_owned().into()) })
}

/// The producer's token and the request's number; empty and 0 without them.
fn numbering(headers: &HeaderMap) -> Result<(Bytes, u64), Problem> {
    let token = text(headers, TOKEN_HEADER);
    // Its sender would believe that a repetition is safe.
    if token.is_none() && headers.contains_key("idempotency-key") {
        return Err(Problem::input(
            "Idempotency-Key is not supported; to make a repetition safe, send \
             Thalweg-Producer-Token and Thalweg-Request-Number, or set expected_offset",
        ));
    }
    let token = BASE64_STANDARD.decode(token.unwrap_or_default());
    let token =
        token.map_err(|why| Problem::input(format!("{TOKEN_HEADER} is not base64: {why}")))?;
    let number = text(headers, NUMBER_HEADER).map(|number| query::parse(NUMBER_HEADER, number));
    Ok((token.into(), number.transpose()?.unwrap_or(0)))
}

fn answer(produced: &ProduceResponse, count: usize) -> (StatusCode, Answer<'_>) {
    let (mut records, mut stored, mut first) = (vec![Fate::default(); count], 0, None);
    for batch in &produced.partitions {
        let error = batch.error.clone().map(Error::from_detail);
        let fate = Fate {
            partition: batch.partition,
            offset: None,
            error: error.as_ref().map(|error| error.code.name()),
            outcome: error.as_ref().map(problem::outcome),
        };
        for place in 0..batch.record_count {
            let index = batch.record_indexes.get(place as usize).unwrap_or(&place);
            let offset = (batch.base_offset >= 0).then(|| batch.base_offset + i64::from(place));
            if let Some(record) = records.get_mut(*index as usize) {
                *record = Fate { offset, ..fate };
            }
        }
        stored += if error.is_none() { batch.record_count } else { 0 };
        first = first.or(error);
    }
    // A client that repeated the whole body would store some records twice.
    let first =
        first.map(|error| Problem::from(Error { retriable: false, ..error }.outcome_unknown()));
    let problem = first.as_ref().map(|problem| {
        let mut json = problem.to_json();
        json["outcome"] = "partly_applied".into();
        json
    });
    let producer_token = BASE64_STANDARD.encode(&produced.producer_token);
    let answer = Answer { topic: &produced.topic, stored, problem, producer_token, records };
    (if first.is_some() { StatusCode::CONFLICT } else { StatusCode::OK }, answer)
}
