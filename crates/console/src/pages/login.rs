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
    let mechanisms = visit.shared.parts.authenticator.mechanisms(&visit.caller);
    let takes_tokens = mechanisms.into_iter().any(|it| it == thalweg_login::Mechanism::OAuthBearer);
    let content = html! {
        div.login {
            h1 { "Log in" }
            @if let Some(problem) = problem { (widgets::problem(problem)) }
            form.stacked method="post" action=(Route::Login.path()) {
                (widgets::hidden("token", &visit.token)) (widgets::hidden("next", visit.text("next")))
                label { "User" input name="user" value=(visit.text("user")) autocomplete="username" autocapitalize="none" autofocus; }
                label { "Password" input type="password" name="password" autocomplete="current-password"; }
                @if takes_tokens { label { "Or an OAuth token" input type="password" name="bearer" autocomplete="off"; } }
                button { "Log in" }
            }
            p.quiet { "The console acts as this user, with the rights that the cluster gives it." }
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
            "Try again, or ask an administrator for a new password.",
        )
    };
    let identity = match visit.text("bearer").trim() {
        "" => {
            parts
                .authenticator
                .log_in_with_password(
                    &visit.caller,
                    visit.text("user").trim(),
                    visit.text("password"),
                )
                .await
        }
        token => parts.authenticator.log_in_with_token(&visit.caller, token).await,
    };
    let identity = identity.map_err(|failure| refused(failure.to_string()))?;
    let key = parts.feed.with_image(|image| image.salt_secret().map(SessionKey::new));
    let key = key.ok_or_else(|| {
        let advice = "Add a user with `thalweg user add`; that also creates the key.";
        Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "the cluster has no key for sessions yet",
            advice,
        )
    })?;
    key.sign(&identity, parts.clock.now())
        .ok_or_else(|| refused("the token names too many groups for a cookie".to_owned()))
}
