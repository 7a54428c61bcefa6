//! Serves GET as server-sent events. Each record is one event, whose id is the cursor after that record.
//!
//! The next records are asked for only when the connection has taken the last ones. So a reader that stops reading holds at most two messages.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use http::request::Parts as Head;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use thalweg_notation::StartAt;
use thalweg_proto::consumer::v1::fetch_stream_request::Message;
use thalweg_proto::consumer::v1::{
    FetchStreamRequest, FetchStreamResponse, FetchStreamStart, FetchedPartition,
};
use thalweg_rpc::Error;
use thalweg_rpc::slices::{self, Messages};
use thalweg_types::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::cursor::Cursor;
use super::reading::{self, Reading, Start};
use crate::media;
use crate::problem::{self, Problem};
use crate::query::Query;
use crate::sending;
use crate::server::Call;

const FETCH_STREAM_PATH: &str = "/thalweg.consumer.v1.Consumer/FetchStream";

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

/// How often a stream looks for new partitions, and sends a comment by which both ends notice a dead connection.
const LOOK_PAUSE: Duration = Duration::from_secs(5);

const MESSAGE_BYTES: u32 = 128 << 10;
const MATCHES_MAX: usize = 1_000;

/// Only an idle stream waits so long, and it costs nothing meanwhile.
const FETCH_WAIT_MS: u32 = 30_000;

/// With more partitions the cursor would be longer than most records, so only the last event of each message has it.
const PARTITIONS_IN_EVERY_ID_MAX: usize = 64;

struct Follower {
    reading: Reading,
    /// `None` with a filter, which needs searches instead.
    messages: Option<Messages<FetchStreamResponse>>,
    look_at: Instant,
    /// Finds where new partitions begin. Their leaders may take a while, and the others' records do not wait for that.
    looking: JoinSet<Result<BTreeMap<i32, i64>, Error>>,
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
        from = Start::Cursor(Cursor::parse(id).ok_or_else(problem)?);
    }
    let mut reading = Reading::begin(call.gateway, topic, from, query).await?;
    // An out-of-range position or an invalid filter must fail with a status, or a browser would reconnect endlessly.
    match reading.filter {
        Some(_) => reading.search(1, Duration::ZERO).await?,
        None => reading.fetch(reading.positions(1), 1, Duration::ZERO).await?,
    };
    // Without an id, a reader from `latest` that is cut off before its first record would resume at a later end.
    let greeting = format!("{RETRY}id: {}\n\n", reading.cursor).into_bytes();
    let (messages, look_at) = (subscribe(&reading).await?, Instant::now() + LOOK_PAUSE);
    let follower = Follower { reading, messages, look_at, looking: JoinSet::new() };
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

async fn subscribe(reading: &Reading) -> Result<Option<Messages<FetchStreamResponse>>, Error> {
    if reading.filter.is_some() {
        return Ok(None);
    }
    let start = FetchStreamStart {
        partitions: reading.positions(MESSAGE_BYTES),
        max_wait_ms: FETCH_WAIT_MS,
        max_bytes: MESSAGE_BYTES,
        isolation_level: reading.isolation.into(),
        ..FetchStreamStart::default()
    };
    // The generated client would keep a buffer of the largest message's size.
    let request = FetchStreamRequest { message: Some(Message::Start(start)) };
    Ok(Some(slices::call(reading.gateway.clone(), FETCH_STREAM_PATH, &request).await?))
}

impl Follower {
    /// Waits for something to send. Returns false at the end of the stream.
    async fn next(&mut self, out: &mut Vec<u8>) -> Result<bool, Error> {
        if Instant::now() >= self.look_at {
            self.look_at = Instant::now() + LOOK_PAUSE;
            let new = self.reading.new_partitions()?;
            if !new.is_empty() && self.looking.is_empty() {
                let reading = self.reading.clone();
                self.looking.spawn(async move { reading.find(&new, StartAt::Earliest).await });
            }
        }
        let records = async {
            match &mut self.messages {
                Some(messages) => tokio::select! {
                    biased;
                    message = messages.next() => Ok(message?.map(|message| message.partitions)),
                    () = sleep_until(self.look_at) => Ok(Some(Vec::new())),
                },
                None => self.reading.search(MATCHES_MAX, LOOK_PAUSE).await.map(Some),
            }
        };
        let partitions = tokio::select! {
            biased;
            Some(starts) = self.looking.join_next() => {
                self.reading.cursor.0.extend(starts.or(Err(ErrorCode::UnknownServerError))??);
                self.messages = subscribe(&self.reading).await?;
                Vec::new()
            }
            partitions = records => match partitions? {
                Some(partitions) => partitions,
                None => return Ok(false),
            },
        };
        self.write(&partitions, out).await?;
        if out.is_empty() {
            out.extend(b":\n\n");
        }
        Ok(true)
    }

    async fn write(
        &mut self,
        partitions: &[FetchedPartition],
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let reading = &mut self.reading;
        let decoded = reading.decode(partitions).await?;
        let has_every_id = reading.cursor.0.len() <= PARTITIONS_IN_EVERY_ID_MAX;
        // Memory takes every byte.
        let write_id = |out: &mut Vec<u8>, cursor: &Cursor| drop(writeln!(out, "id: {cursor}"));
        let mut is_id_owed = !has_every_id && !partitions.is_empty();
        for (fetched, decoded) in
            partitions.iter().zip(&decoded).filter(|(it, _)| it.error.is_none())
        {
            for (place, record) in fetched.records.iter().enumerate() {
                reading.cursor.0.insert(fetched.partition, record.offset.saturating_add(1));
                if has_every_id {
                    write_id(out, &reading.cursor);
                }
                out.extend(b"data: ");
                reading.write(out, fetched.partition, record, decoded.get(place));
                out.extend(b"\n\n");
            }
            let told = reading.cursor.0.insert(fetched.partition, fetched.next_offset);
            is_id_owed |= told != Some(fetched.next_offset);
        }
        if is_id_owed {
            write_id(out, &reading.cursor);
            out.push(b'\n');
        }
        partitions.iter().try_for_each(reading::check)
    }
}
