//! Gives a new session to the browser, in several answers if it is large.
//!
//! By default, nginx fails an answer whose headers exceed 4 KiB, and a token with 200 groups is larger than that even when it is compressed. So each
//! answer sets one cookie, and has the rest of the session in a form that sends itself. Gateways store nothing, so any of them can take the next step.
//!
//! The first cookie is never in a page. It has the nonce, without which the rest cannot be decrypted.

use axum::response::Response;
use http::{HeaderMap, HeaderValue, header};
use maud::html;

use crate::html::{Page, widgets};
use crate::pages::login;
use crate::route::{Address, Route};
use crate::server::{self, with_cookies};
use crate::session::{PART_BYTES_MAX, SessionKey};
use crate::visit::Visit;
use crate::{cookies, passes};

/// Time for another window to finish its steps.
const PAUSE_SECONDS_MIN: u8 = 4;

/// Replaces the browser's session, or deletes it if `session` is empty. The browser ends up at `next`.
pub(crate) fn begin(visit: &Visit, session: &str, next: &Address) -> Response {
    let guard = &visit.shared.guard;
    // A gateway of the previous release could not take the next step.
    if !passes::has_level(visit) {
        let parts = session.as_bytes().chunks(cookies::COOKIE_BYTES_MAX).flat_map(str::from_utf8);
        return with_cookies(cookies::set_session(parts, guard), server::redirect(next));
    }
    let (part, response) = step(visit, session, next);
    with_cookies(cookies::set_session([part], guard), response)
}

/// Answers the form that [`begin`] or an earlier step has shown.
pub(crate) fn go_on(visit: &Visit, headers: &HeaderMap) -> Response {
    let (parts, guard) = (&visit.shared.parts, &visit.shared.guard);
    let (rest, next) = (visit.text("rest"), login::next(visit.text("next")));
    let whole = cookies::session(headers, guard) + rest;
    if rest.is_empty() {
        return server::redirect(&next);
    }
    // If the rest does not fit the cookies, another window of this browser is handing over a later session.
    if SessionKey::of(&parts.feed).open(&whole, parts.clock.now()).is_none() {
        return give_way(visit, &next);
    }
    let (part, response) = step(visit, rest, &next);
    with_cookies(cookies::extend_session(part, headers, guard), response)
}

/// A page that found half a session would begin another login, which would break the other window's in turn. The pause is random, because
/// both windows may give way.
fn give_way(visit: &Visit, next: &Address) -> Response {
    let content =
        html! { div.login { h1 { "Logging in" } p { a href=(next.to_string()) { "Continue" } } } };
    let mut response = server::page(visit, &Page::new("Logging in", content));
    let [chance] = cookies::random();
    let refresh = format!("{}; url={next}", PAUSE_SECONDS_MIN + chance % PAUSE_SECONDS_MIN);
    response
        .headers_mut()
        .extend(HeaderValue::try_from(refresh).ok().map(|value| (header::REFRESH, value)));
    response
}

/// The next part of `rest`, and the answer that has room for it. A redirect's address is a header too.
fn step<'a>(visit: &Visit, rest: &'a str, next: &Address) -> (&'a str, Response) {
    let next_text = next.to_string();
    if rest.is_empty() || rest.len() + next_text.len() <= PART_BYTES_MAX {
        return (rest, server::redirect(next));
    }
    let (part, rest) = rest.split_at(rest.floor_char_boundary(PART_BYTES_MAX));
    let content = html! {
        div.login {
            h1 { "Logging in" }
            form #handover method="post" action=(Route::Handover.path()) {
                (widgets::hidden("token", &visit.token)) (widgets::hidden("next", &next_text)) (widgets::hidden("rest", rest))
                button { "Continue" }
            }
        }
    };
    (part, server::page(visit, &Page::new("Logging in", content)))
}
