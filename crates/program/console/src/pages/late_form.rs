//! A form that is not carried out: its session has ended, it is too old, or it was sent before. Its values wait here.
//!
//! A record can be far larger than a cookie or a URL, so this page stays open and a new login takes another tab.

use http::StatusCode;
use maud::{Html, html};

use super::preview;
use crate::html::{Page, text, widgets};
use crate::passes;
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

/// The user has not typed these.
const HIDDEN: [&str; 3] = ["back", preview::BASIS_FIELD, preview::OFFSETS_FIELD];

pub(crate) fn after_session(visit: &Visit) -> Page {
    let advice = "Nothing was changed. Log in again, return to this tab, and send the form again.";
    let problem = Problem::new(StatusCode::FORBIDDEN, "your session has ended", advice);
    let login = if visit.unused_logins.is_some() { Route::SignOn } else { Route::Login };
    let link =
        html! { a.action href=(login.path()) target="_blank" { "Log in again in a new tab" } };
    page(visit, &problem, link)
}

pub(super) fn refused(visit: &Visit, problem: &Problem) -> Page {
    let back = visit.back().unwrap_or_else(|| visit.address.route().section().address());
    page(visit, problem, html! { a.action href=(back) { "Leave it" } })
}

fn page(visit: &Visit, problem: &Problem, link: Html) -> Page {
    let values = visit.address.clone().without("token").without(passes::FORM_FIELD);
    let content = html! {
        h1 { "The form was not carried out" }
        (widgets::problem(problem))
        p { (link) }
        form.stacked method="post" action=(values.route().path()) {
            (widgets::once(visit))
            @for (name, value) in values.parameters() {
                @let label = text::capitalised(&name.replace('_', " "));
                @if HIDDEN.contains(&name) {
                    (widgets::hidden(name, value))
                } @else if name == "password" {
                    label { (label) input type="password" name=(name) autocomplete="new-password"; }
                } @else {
                    // A browser drops the line break after the opening tag, so one that begins the value survives.
                    label { (label) textarea name=(name) rows=(value.lines().take(8).count()) readonly { "\n" (value) } }
                }
            }
            button { "Send again" }
        }
    };
    Page::new("The form was not carried out", content).failed(Some(problem))
}
