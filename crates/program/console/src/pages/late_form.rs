//! A form that arrives after its session has ended. Nothing is changed, and its values wait here while the user logs in again.
//!
//! A record can be far larger than a cookie or a URL, so this page stays open and the login takes another tab.

use http::StatusCode;
use maud::html;

use crate::html::{Page, text, widgets};
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

/// The user has not typed these.
const HIDDEN: [&str; 2] = ["token", "back"];

pub(crate) fn show(visit: &Visit) -> Page {
    let advice = "Nothing was changed. Log in again, return to this tab, and send the form again.";
    let problem = Problem::new(StatusCode::FORBIDDEN, "your session has ended", advice);
    let login = if visit.unused_logins.is_some() { Route::SignOn } else { Route::Login };
    let content = html! {
        h1 { "Send the form again" }
        (widgets::problem(&problem))
        p { a.action href=(login.path()) target="_blank" { "Log in again in a new tab" } }
        form.stacked method="post" action=(visit.address.route().path()) {
            @for (name, value) in visit.address.parameters() {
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
    Page::new("Send the form again", content).failed(Some(&problem))
}
