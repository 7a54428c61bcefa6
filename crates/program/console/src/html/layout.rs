//! The frame around every page: head, navigation and user.

use maud::{DOCTYPE, Markup, html};
use thalweg_types::Proof;

use super::{Page, text, widgets};
use crate::route::Route;
use crate::visit::Visit;

pub(crate) const STYLE_PATH: &str = "/console.css";
pub(crate) const SCRIPT_PATH: &str = "/console.js";
pub(crate) const ICON_PATH: &str = "/icon.svg";

const SECTIONS: [(Route, &str); 7] = [
    (Route::Cluster, "Cluster"),
    (Route::Topics, "Topics"),
    (Route::Groups, "Groups"),
    (Route::Schemas, "Schemas"),
    (Route::Transactions, "Transactions"),
    (Route::Clients, "Clients"),
    (Route::Security, "Security"),
];

/// Without a `visit`, the request was turned away before its user was known.
pub(crate) fn document(visit: Option<&Visit>, page: &Page) -> Markup {
    let current = visit.map(|visit| visit.address.route().section());
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (text::shortened(&page.title)) " · Thalweg" }
                link rel="icon" href=(ICON_PATH);
                link rel="stylesheet" href=(STYLE_PATH);
                script defer src=(SCRIPT_PATH) {}
            }
            body data-stream[page.is_live] {
                a.skip href="#main" { "Skip to the content" }
                header {
                    a.brand href="/" { img src=(ICON_PATH) alt="" width="24" height="24"; "Thalweg" }
                    nav aria-label="Main" {
                        @for (route, name) in SECTIONS {
                            a href=(route.path()) aria-current=[(current == Some(route)).then_some("page")] { (name) }
                        }
                    }
                    @if let Some(visit) = visit { (user(visit)) }
                }
                p #connection .problem role="status" hidden {}
                main #main tabindex="-1" { (page.content) }
            }
        }
    }
}

fn user(visit: &Visit) -> Markup {
    let identity = &visit.caller.identity;
    let name = text::name(identity.principal.strip_prefix("User:").unwrap_or(&identity.principal));
    let has_users = || visit.shared.parts.feed.with_image(|image| image.users().next().is_some());
    html! {
        @match identity.proof {
            Proof::Password { .. } | Proof::Token => {
                form.user method="post" action=(Route::Logout.path()) {
                    (widgets::hidden("token", &visit.token)) (name) button.plain { "Log out" }
                }
            }
            Proof::Certificate => { span.user { (name) } }
            Proof::None => {
                @if visit.address.route() != Route::Login && (has_users() || visit.takes_tokens()) {
                    a.user href=(Route::Login.path()) { "Log in" }
                }
            }
        }
    }
}
