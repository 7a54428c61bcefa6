//! The frame around every page: head, navigation and user.

use maud::{DOCTYPE, Html, html};
use thalweg_metadata_core::access::AUDIT_TOPIC;
use thalweg_types::Proof;
use thalweg_types::access::{Operation, Right};

use super::{Page, text, widgets};
use crate::identity::Credential;
use crate::notice::Notice;
use crate::route::Route;
use crate::visit::Visit;

pub(crate) const STYLE_PATH: &str = "/console.css";
pub(crate) const SCRIPT_PATH: &str = "/console.js";
pub(crate) const ICON_PATH: &str = "/icon.svg";

/// Each with the permission without which it would show nothing.
const SECTIONS: [(Route, &str, Option<Right<'static>>); 12] = [
    (Route::Cluster, "Cluster", Some(Operation::Describe.on_cluster())),
    (Route::Cluster, "Home", None),
    (Route::Topics, "Topics", None),
    (Route::Groups, "Groups", None),
    (Route::Queues, "Queues", None),
    (Route::Schemas, "Schemas", None),
    (Route::Transactions, "Transactions", None),
    (Route::Clients, "Clients", Some(Operation::Describe.on_cluster())),
    (Route::Backups, "Backups", Some(Operation::Describe.on_cluster())),
    (Route::Mirrors, "Mirrors", Some(Operation::Describe.on_cluster())),
    (Route::Security, "Security", None),
    (Route::Audit, "Audit", Some(Operation::Read.on_topic(AUDIT_TOPIC))),
];

/// Without a `visit`, the request was turned away before its user was known.
pub(crate) fn document(visit: Option<&Visit>, notice: Option<&Notice>, page: &Page) -> Html {
    let mut sections = SECTIONS.to_vec();
    sections.retain(|(.., right)| right.is_none_or(|right| visit.is_some_and(|it| it.may(right))));
    sections.dedup_by_key(|(route, ..)| *route);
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
                        @for (route, name, _) in sections {
                            a href=(route.path()) aria-current=[(current == Some(route)).then_some("page")] { (name) }
                        }
                    }
                    div.user {
                        button #zone .plain.scripted type="button" aria-pressed="false" { "Local time" }
                        @if let Some(visit) = visit { (user(visit)) }
                    }
                }
                main #main tabindex="-1" {
                    p #connection .problem role="status" hidden {}
                    @if let Some(notice) = notice { (notice) }
                    (page.content)
                }
            }
        }
    }
}

fn user(visit: &Visit) -> Html {
    let identity = &visit.caller.identity;
    let name = text::name(identity.principal.strip_prefix("User:").unwrap_or(&identity.principal));
    let has_users = || visit.shared.parts.feed.with_image(|image| image.users().next().is_some());
    html! {
        @match identity.proof {
            Proof::Token if visit.credential == Credential::Header => { (name) }
            Proof::Password { .. } | Proof::Token => {
                form.user method="post" action=(Route::Logout.path()) {
                    (widgets::hidden("token", &visit.token)) (name) button.plain { "Log out" }
                }
            }
            Proof::Certificate => { (name) }
            Proof::None => {
                @if !visit.address.route().is_login() && (has_users() || visit.takes_tokens()) {
                    a href=(Route::Login.path()) { "Log in" }
                }
            }
        }
    }
}
