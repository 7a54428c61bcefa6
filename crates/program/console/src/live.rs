//! Server-sent events. Requesting a page's own URL as an event stream keeps that page current.
//!
//! | event | data, as a JSON string |
//! |---|---|
//! | `page` | the page's content again; the script replaces the elements marked `data-live` |
//! | `records` | new rows for the tail, newest first |
//! | `problem` | why the tail has stopped |
//! | `expired` | nothing; the script reloads the page, because a stream cannot follow a redirect to the login |
//!
//! The next event is made only when the browser has taken the previous one, so a slow browser costs
//! no memory. Each one is made with the user's current permissions.

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt as _, stream};
use http::{StatusCode, header};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep;

use crate::html::widgets;
use crate::identity::Credential;
use crate::pages::{self, Tail};
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;
use crate::{Shared, passes};

pub(crate) const MEDIA_TYPE: &str = "text/event-stream";

/// Sent when there is no news, so that a browser that has gone is noticed.
const COMMENT: &str = ":\n\n";

const EXPIRED: &str = "event: expired\ndata: null\n\n";

/// The whole stream for a browser whose session the provider can renew.
pub(crate) fn expired() -> Response {
    ([(header::CONTENT_TYPE, MEDIA_TYPE)], EXPIRED).into_response()
}

pub(crate) fn stream(visit: Visit) -> Result<Response, Problem> {
    let shared = Arc::clone(&visit.shared);
    // Behind a login proxy it is enough that the browser connects again.
    let last = stream::iter([visit.clone()]).filter_map(async |visit| {
        let is_renewed =
            matches!(visit.credential, Credential::Session(_)) && visit.awaits_renewal();
        (is_renewed || passes::is_logged_out(&visit)).then(|| EXPIRED.to_owned())
    });
    let logged_out = passes::logged_out(visit.clone());
    let permit = place(&shared)?;
    let events = match visit.address.route() {
        Route::Tail => tail(visit).boxed(),
        _ => page(visit).boxed(),
    };
    let events = events.take_until(logged_out).chain(last).take_until(async move {
        shared.stopped().await;
        drop(permit);
    });
    let body = Body::from_stream(events.map(Ok::<_, !>));
    // Without the second header, nginx holds events back until its buffer is full.
    Ok(([(header::CONTENT_TYPE.as_str(), MEDIA_TYPE), ("x-accel-buffering", "no")], body)
        .into_response())
}

/// Takes a permit for a response that stays open.
pub(crate) fn place(shared: &Shared) -> Result<OwnedSemaphorePermit, Problem> {
    Arc::clone(&shared.streams).try_acquire_owned().map_err(|_| {
        let (what, advice) =
            ("too many live pages and downloads are open", "Close some tabs of the console.");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, what, advice)
    })
}

fn page(visit: Visit) -> impl Stream<Item = String> {
    let updates = stream::unfold((visit, String::new()), |(visit, sent)| async move {
        visit.shared.survey.next_round().await;
        // A session that has ended gets a refusal when the browser connects again.
        visit.shared.parts.authorizer.admit(&visit.caller).ok()?;
        let page = pages::show(&visit).await;
        let next = if page.is_live { event("page", page.content) } else { return None };
        let text = if next == sent { COMMENT.to_owned() } else { next.clone() };
        Some((text, (visit, next)))
    });
    stream::iter([COMMENT.to_owned()]).chain(updates)
}

fn tail(visit: Visit) -> impl Stream<Item = String> {
    stream::unfold(Some((visit, Tail::default())), |state| async move {
        let (visit, mut tail) = state?;
        sleep(tail.pause()).await;
        Some(match tail.next(&visit).await {
            Err(_) if visit.awaits_renewal() => return None,
            Ok(items) => match items.into_string() {
                items if items.is_empty() => (COMMENT.to_owned(), Some((visit, tail))),
                items => (event("records", items), Some((visit, tail))),
            },
            Err(problem) => (event("problem", widgets::problem(&problem)), None),
        })
    })
}

/// As JSON, the markup has no line break that could end the event.
fn event(name: &str, markup: impl Into<String>) -> String {
    format!("event: {name}\ndata: {}\n\n", serde_json::Value::from(markup.into()))
}
