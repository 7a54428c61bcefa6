//! One module for each page. `show` reads, and `change` carries out a form.

mod change;
mod clients;
mod cluster;
mod configs;
mod diagnosis;
mod group;
mod groups;
mod login;
mod records;
mod reset;
mod schemas;
mod security;
mod subject;
mod topic;
mod topics;
mod transactions;

use crate::html::Page;
use crate::problem::Problem;
use crate::route::{Address, Route};
use crate::visit::Visit;
pub(crate) use records::download;
pub(crate) use records::tail::Tail;

/// What follows a form.
pub(crate) enum Changed {
    /// The result, or the form again with its problem.
    Shown(Page),
    /// Another page, so that a reload does not repeat the change.
    See(Address),
    /// The same with a new session, or with none if it is empty.
    Session(String, Address),
}

pub(crate) async fn show(visit: &Visit) -> Page {
    let route = visit.address.route();
    let _permit = match route {
        // It has a limit of its own.
        Route::Diagnosis => None,
        _ => Some(visit.shared.renderings.acquire().await),
    };
    let page = match route {
        Route::Cluster => cluster::show(visit).await,
        Route::Topics => topics::show(visit).await,
        Route::Topic => topic::show(visit).await,
        Route::Configs => configs::list(visit).await,
        Route::Config => configs::form(visit, None).await,
        Route::Records => records::list::show(visit).await,
        Route::Record => records::single::show(visit).await,
        Route::Download | Route::Bytes => {
            Err(Problem::not_found("this address is a file, not a page"))
        }
        Route::Tail => records::tail::show(visit).await,
        Route::Write => records::write::show(visit).await,
        Route::Groups => groups::show(visit).await,
        Route::Group => group::show(visit).await,
        Route::Diagnosis => diagnosis::show(visit).await,
        Route::Reset => reset::show(visit).await,
        Route::Schemas => schemas::show(visit).await,
        Route::Subject => subject::show(visit).await,
        Route::Transactions => transactions::show(visit).await,
        Route::Clients => clients::show(visit).await,
        Route::Security => security::show(visit).await,
        Route::Login | Route::Logout => Ok(login::form(visit, None)),
        Route::Change(action) => Ok(Box::pin(change::show(visit, action)).await),
    };
    page.unwrap_or_else(|problem| Page::of_problem(&problem))
}

pub(crate) async fn change(visit: &Visit) -> Changed {
    let changed = match visit.address.route() {
        Route::Config => configs::change(visit).await,
        Route::Write => records::write::change(visit).await,
        Route::Reset => reset::change(visit).await,
        Route::Change(action) => Box::pin(change::confirm(visit, action)).await,
        Route::Login => Ok(login::change(visit).await),
        Route::Logout => Ok(Changed::Session(String::new(), Route::Login.address())),
        _ => Err(Problem::not_found("this page has no form")),
    };
    changed.unwrap_or_else(|problem| Changed::Shown(Page::of_problem(&problem)))
}
