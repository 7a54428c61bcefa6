//! Logs a user in with a password or a token, checked as on any other listener.

use http::StatusCode;
use maud::html;

use super::Changed;
use crate::html::{Page, widgets};
use crate::problem::Problem;
use crate::route::{Address, Route};
use crate::session::SessionKey;
use crate::visit::Visit;

pub(super) fn form(visit: &Visit, problem: Option<&Problem>) -> Page {
    let content = html! {
        div.login {
            h1 { "Log in" }
            @if let Some(problem) = problem { (widgets::problem(problem)) }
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
        Ok(session) => {
            let next = Address::parse(visit.text("next"));
            Changed::Session(session, next.unwrap_or_else(|| Route::Cluster.address()))
        }
        Err(problem) => Changed::Shown(form(visit, Some(&problem))),
    }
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
    let ticket = match visit.text("bearer").trim() {
        "" => {
            let (user, password) = (visit.text("user").trim(), visit.text("password"));
            logins.ticket_for_password(caller, user, password).await
        }
        token => logins.ticket_for_token(caller, token).await,
    };
    let ticket = ticket.map_err(|failure| refused(failure.to_string()))?;
    let session = SessionKey::of(&parts.feed).seal(&ticket, parts.clock.now());
    session.ok_or_else(|| Problem::input("the token is too large for a browser's cookies"))
}
