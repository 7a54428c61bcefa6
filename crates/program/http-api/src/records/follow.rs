//! Serves GET as server-sent events. Each record is one event, whose id is the cursor after that record.
//!
//! The records come from `Consumer/Read`, which also takes up added partitions and waits for leaders. Only a filter needs searches instead.
//!
//! The next records are asked for only when the connection has taken the last ones. So a reader that stops reading holds at most two messages.

use std::borrow::Cow;
use std::io::Write as _;
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use http::request::Parts as Head;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use thalweg_notation::StartAt;
use thalweg_proto::consumer::v1::{ReadRequest, ReadResponse, Record};
use thalweg_routes::{Cursor, awaits_leader};
use thalweg_rpc::Error;
use thalweg_rpc::slices::{self, Messages};
use thalweg_types::ErrorCode;
use tokio::time::{sleep, timeout};

use super::reading::{Reading, Start};
use crate::media;
use crate::problem::{self, Problem};
use crate::query::Query;
use crate::sending;
use crate::server::Call;

const READ_PATH: &str = "/thalweg.consumer.v1.Consumer/Read";

const LAST_ID_HEADER: &str = "last-event-id";

/// A browser's `EventSource` can send no header, so a stream also takes its token here (RFC 6750).
const TOKEN_PARAMETER: &str = "access_token";

/// The second asks a proxy to pass each event on at once.
const HEADERS: [(HeaderName, &str); 2] = [
    (header::CONTENT_TYPE, media::EVENT_STREAM),
    (HeaderName::from_static("x-accel-buffering"), "no"),
];

/// A browser connects again after so many milliseconds.
const RETRY: &str = "retry: 1000\n";

/// How often an idle stream sends a comment, by which both ends notice a dead connection.
const COMMENT_PAUSE: Duration = Duration::from_secs(5);

/// While a partition has no leader, a stream with a filter looks for records this often.
const LEADERLESS_PAUSE: Duration = Duration::from_millis(250);

const MESSAGE_BYTES: u32 = 128 << 10;
const MATCHES_MAX: usize = 1_000;

/// With more partitions the cursor would be longer than most records, so only the last event of each message has it.
const PARTITIONS_IN_EVERY_ID_MAX: usize = 64;

struct Follower {
    reading: Reading,
    /// `None` with a filter, which needs searches instead.
    responses: Option<Messages<ReadResponse>>,
}

/// The request's headers, with the token from its URL as the authorization header.
pub(crate) fn with_login(head: &Head) -> Result<Cow<'_, HeaderMap>, Problem> {
    let Some(token) = Query::of(&head.uri)?.text(TOKEN_PARAMETER)? else {
        return Ok(Cow::Borrowed(&head.headers));
    };
    let login = HeaderValue::try_from(format!("Bearer {}", token.trim()));
    let login = login.map_err(|_| Problem::input("access_token is not a token"))?;
    let mut headers = head.headers.clone();
    match headers.insert(header::AUTHORIZATION, login) {
        None => Ok(Cow::Owned(headers)),
        Some(_) => Err(Problem::input("send either access_token or Authorization")),
    }
}

pub(crate) async fn open(call: Call<'_>, topic: &str) -> Result<Response, Problem> {
    let mut query = call.heed.query()?;
    query.all(TOKEN_PARAMETER);
    let mut from = Start::of(&mut query)?;
    if let Some(id) = call.heed.header(LAST_ID_HEADER).filter(|id| !id.is_empty()) {
        let problem =
            || Problem::input("Last-Event-ID is not an id of this stream, such as 0:17,1:5");
        from = Start::Cursor(Cursor::parse(id)?.ok_or_else(problem)?);
    }
    let reading = Reading::begin(call.gateway, topic, from, query).await?;
    // An out-of-range position or an invalid filter must fail with a status, or a browser would reconnect endlessly.
    reading.check_start().await?;
    // Without an id, a reader from `latest` that is cut off before its first record would resume at a later end.
    let greeting = format!("{RETRY}id: {}\n\n", reading.cursor).into_bytes();
    let follower = Follower { responses: read(&reading).await?, reading };
    let events = stream::unfold(Some(Box::new(follower)), async |follower| {
        let (mut follower, mut out) = (follower?, Vec::new());
        match follower.next(&mut out).await {
            Ok(true) => Some((out, Some(follower))),
            Ok(false) => None,
            Err(error) => Some(([out, failure(&error).into_bytes()].concat(), None)),
        }
    });
    let events = stream::iter([greeting]).chain(events);
    Ok((HEADERS, sending::pieces(call.place, events)).into_response())
}

/// A browser abandons a stream if the status is not 200. So a reconnection gets a transient error as an event.
pub(crate) fn refuse(head: &Head, problem: Problem) -> Response {
    let will_pass = problem.error.retriable && problem.status != StatusCode::NOT_FOUND;
    if will_pass && head.headers.contains_key(LAST_ID_HEADER) {
        let events = format!("{RETRY}{}", failure(&problem.error));
        (HEADERS, [(header::CONNECTION, "close")], events).into_response()
    } else {
        problem.into_response()
    }
}

/// The last event of a stream. The name `error` is the browser's own.
fn failure(error: &Error) -> String {
    format!("event: failure\ndata: {}\n\n", problem::summary(error))
}

async fn read(reading: &Reading) -> Result<Option<Messages<ReadResponse>>, Error> {
    if reading.filter.is_some() {
        return Ok(None);
    }
    let request = ReadRequest {
        topic: reading.topic.clone(),
        cursor: reading.cursor.to_compact(),
        follow: true,
        isolation_level: reading.isolation.into(),
        partitions: reading.partitions.iter().copied().collect(),
        max_bytes: MESSAGE_BYTES,
        ..ReadRequest::default()
    };
    // The generated client would keep a buffer of the largest message's size.
    Ok(Some(slices::call(reading.gateway.clone(), READ_PATH, &request).await?))
}

impl Follower {
    /// Waits for something to send. Returns false at the end of the stream.
    async fn next(&mut self, out: &mut Vec<u8>) -> Result<bool, Error> {
        match &mut self.responses {
            Some(responses) => {
                if let Ok(response) = timeout(COMMENT_PAUSE, responses.next()).await {
                    let Some(ReadResponse { records, cursor }) = response? else {
                        return Ok(false);
                    };
                    let after = Cursor::parse(&cursor)?.ok_or(ErrorCode::UnknownServerError)?;
                    self.write(&Vec::from_iter(&records), after, out).await?;
                }
            }
            None => {
                // A partition that the cursor lacks was added after it, so all its records are new.
                self.reading.fill_cursor(StartAt::Earliest).await?;
                let found = self.reading.search(MATCHES_MAX, COMMENT_PAUSE, awaits_leader).await?;
                let mut after = self.reading.cursor.clone();
                after.offsets.extend(found.iter().map(|one| (one.partition, one.next_offset)));
                if after == self.reading.cursor && found.iter().any(|one| one.error.is_some()) {
                    sleep(LEADERLESS_PAUSE).await;
                }
                let records: Vec<_> = found.iter().flat_map(|one| &one.records).collect();
                self.write(&records, after, out).await?;
            }
        }
        if out.is_empty() {
            out.extend(b":\n\n");
        }
        Ok(true)
    }

    /// `after` is the cursor after these records, and after any offsets that have none to show.
    async fn write(
        &mut self,
        records: &[&Record],
        after: Cursor,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let reading = &mut self.reading;
        let decoded = reading.decode(records).await?;
        let has_every_id = after.offsets.len() <= PARTITIONS_IN_EVERY_ID_MAX;
        // Memory takes every byte.
        let write_id = |out: &mut Vec<u8>, cursor: &Cursor| drop(writeln!(out, "id: {cursor}"));
        for (place, record) in records.iter().enumerate() {
            if has_every_id {
                reading.cursor.offsets.insert(record.partition, record.offset.saturating_add(1));
                write_id(out, &reading.cursor);
            }
            out.extend(b"data: ");
            reading.write(out, record, decoded.get(place));
            out.extend(b"\n\n");
        }
        if std::mem::replace(&mut reading.cursor, after) != reading.cursor {
            write_id(out, &reading.cursor);
            out.push(b'\n');
        }
        Ok(())
    }
}
