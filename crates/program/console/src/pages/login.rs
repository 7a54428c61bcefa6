//! Logs a user in with a password or a token, checked as on any other listener, and out again.

use http::StatusCode;
use maud::html;
use thalweg_types::Timestamp;

use super::Changed;
use crate::html::{Page, widgets};
use crate::notice::Notice;
use crate::problem::Problem;
use crate::route::{Address, Route};
use crate::session::{SessionKey, end_from};
use crate::visit::Visit;
use crate::{identity, passes};

pub(crate) fn form(visit: &Visit, problem: Option<&Problem>) -> Page {
    let content = html! {
        div.login {
            h1 { "Log in" }
            @if let Some(problem) = problem { (widgets::problem(problem)) }
            // A link, because the content policy lets no form lead to another site.
            @if let Some(sign_on) = &visit.shared.parts.sign_on {
                p { a.action href=(sign_on.link(visit.text("next"))) { "Log in with " (sign_on.name()) } }
            }
            form.stacked method="post" action=(Route::Login.path()) {
                (widgets::hidden("token", &visit.token)) (widgets::hidden("next", visit.text("next")))
                label { "User" input name="user" value=(visit.text("user")) autocomplete="username" autocapitalize="none" autofocus; }
                label { "Password" input type="password" name="password" autocomplete="current-password"; }
                @if visit.takes_tokens() { label { "Or an OAuth token" input type="password" name="bearer" autocomplete="off"; } }
                button { "Log in" }
            }
            p.quiet { "The console acts as this user, with this user's permissions." }
        }
    };
    Page::new("Log in", content).failed(problem)
}

pub(super) async fn change(visit: &Visit) -> Changed {
    match session(visit).await {
        Ok(session) => Changed::Session(session, None, next(visit.text("next"))),
        Err(problem) => Changed::Shown(form(visit, Some(&problem))),
    }
}

pub(super) async fn log_out(visit: &Visit) -> Changed {
    let notice = passes::end_session(visit).await.err().map(|text| Notice { text, link: None });
    Changed::Session(String::new(), notice, Route::Login.address())
}

/// The page that follows a login. It is always one of this console, and never a step of another login.
pub(crate) fn next(wanted: &str) -> Address {
    let next = Address::parse(wanted).filter(|next| !next.route().is_login());
    next.unwrap_or_else(|| Route::Cluster.address())
}

/// With an `end`, it continues the session that has this end.
pub(crate) fn seal(
    visit: &Visit,
    ticket: &[u8],
    end: Option<Timestamp>,
) -> Result<String, Problem> {
    let parts = &visit.shared.parts;
    let end = end.unwrap_or_else(|| end_from(parts.clock.now()));
    let session = SessionKey::of(&parts.feed).seal(ticket, end, passes::has_level(visit));
    let advice = "An administrator must have the provider put fewer groups or claims into it.";
    let what = "the token is too large for a browser's cookies";
    session.ok_or_else(|| Problem::new(StatusCode::BAD_REQUEST, what, advice))
}

async fn session(visit: &Visit) -> Result<String, Problem> {
    let parts = &visit.shared.parts;
    let refused = |what: String| {
        Problem::new(
            StatusCode::FORBIDDEN,
            what,
            "Try again, or ask an administrator for a new password or token.",
        )
    };
    let (logins, caller) = (&parts.authenticator, &visit.caller);
    let token = visit.text("bearer").trim();
    let ticket = match token {
        "" => {
            let (user, password) = (visit.text("user").trim(), visit.text("password"));
            logins.ticket_for_password(caller, user, password).await
        }
        token => logins.ticket_for_token(caller, token).await,
    };
    seal(
        visit,
        &ticket.map_err(|failure| refused(identity::refusal(parts, token, &failure)))?,
        None,
    )
}
