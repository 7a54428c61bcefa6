//! Serves GET as server-sent events. Each record is one event, whose id is the cursor after that record.
//!
//! The records come from `Consumer/Read`, which also filters them, takes up added partitions and waits for leaders.
//!
//! The next records are asked for only when the connection has taken the last ones. So a reader that stops reading holds at most two messages.

use std::borrow::Cow;
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use http::request::Parts as Head;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use thalweg_proto::consumer::v1::ReadResponse;
use thalweg_routes::Cursor;
use thalweg_rpc::Error;
use thalweg_rpc::slices::Messages;
use tokio::time::timeout;

use super::reading::{self, Reading, Start, UNDECIDED};
use crate::media;
use crate::problem::{self, Problem};
use crate::query::Query;
use crate::sending;
use crate::server::Call;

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

const MESSAGE_BYTES: u32 = 128 << 10;

/// With more partitions the cursor would be longer than most records, so only the last event of each message has it.
const PARTITIONS_IN_EVERY_ID_MAX: usize = 64;

struct Follower {
    reading: Reading,
    responses: Messages<ReadResponse>,
    /// The last id that was sent.
    cursor: String,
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
        if !Cursor::is_one(id) {
            return Err(Problem::input(
                "Last-Event-ID is neither an id of this stream, nor a list such as 0:17,1:5",
            ));
        }
        from = Start::Cursor(id.to_owned());
    }
    let mut reading = Reading::new(call.gateway, topic, from, query).await?;
    (reading.request.follow, reading.request.max_bytes) = (true, MESSAGE_BYTES);
    // An out-of-range position or an invalid filter must fail with a status, or a browser would reconnect endlessly.
    let (responses, ReadResponse { cursor, .. }) = reading.open(false).await?;
    // Without an id, a reader from `latest` that is cut off before its first record would resume at a later end.
    let greeting = format!("{RETRY}id: {cursor}\n\n").into_bytes();
    let follower = Follower { reading, responses, cursor };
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

impl Follower {
    /// Waits for something to send. Returns false at the end of the stream.
    async fn next(&mut self, out: &mut Vec<u8>) -> Result<bool, Error> {
        if let Ok(response) = timeout(COMMENT_PAUSE, self.responses.next()).await {
            let Some(response) = response? else { return Ok(false) };
            self.write(response, out).await?;
        }
        if out.is_empty() {
            out.extend(b":\n\n");
        }
        Ok(true)
    }

    async fn write(&mut self, response: ReadResponse, out: &mut Vec<u8>) -> Result<(), Error> {
        let decoded = self.reading.decode(&Vec::from_iter(&response.records)).await?;
        if !response.undecided_reason.is_empty() {
            let reason = response.undecided_reason.escape_debug();
            out.extend(format!(": {UNDECIDED}: {reason}\n\n").bytes());
        }
        let has_every_id = self.reading.partition_count <= PARTITIONS_IN_EVERY_ID_MAX;
        let mut cursor = has_every_id.then(|| Cursor::of_response(&self.cursor)).transpose()?;
        for (place, record) in response.records.iter().enumerate() {
            if let Some(cursor) = &mut cursor {
                reading::pass(cursor, record);
                self.cursor = cursor.to_string();
                out.extend(["id: ", &self.cursor, "\n"].concat().bytes());
            }
            out.extend(b"data: ");
            self.reading.write(out, record, decoded.get(place));
            out.extend(b"\n\n");
        }
        // The response's cursor is also past any offsets that have no record to show.
        if std::mem::replace(&mut self.cursor, response.cursor) != self.cursor {
            out.extend(["id: ", &self.cursor, "\n\n"].concat().bytes());
        }
        Ok(())
    }
}
