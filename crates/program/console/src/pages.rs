//! One module for each page. `show` reads, and `change` carries out a form.

mod add_schema;
mod audit;
mod backups;
mod broker;
mod change;
mod clients;
mod cluster;
mod configs;
mod deleted_topics;
mod diagnosis;
mod group;
mod groups;
mod home;
pub(crate) mod late_form;
pub(crate) mod login;
mod mirrors;
mod preview;
mod queue;
mod queues;
mod records;
mod reset;
mod schemas;
mod security;
mod subject;
mod topic;
mod topics;
mod transactions;

use thalweg_types::access::Operation;

use crate::html::Page;
use crate::notice::Notice;
use crate::passes;
use crate::problem::Problem;
use crate::route::{Address, Route};
use crate::visit::Visit;
pub(crate) use records::download;
pub(crate) use records::tail::Tail;

/// What follows a form.
pub(crate) enum Changed {
    /// The form again, with its problem or its next step.
    Shown(Page),
    /// Another page, so that a reload does not repeat the change.
    Done(Notice, Address),
    /// Another page with a new session, or with none if it is empty.
    Session(String, Option<Notice>, Address),
}

impl Changed {
    /// Returns to where the user was, or else shows the result.
    fn back(visit: &Visit, text: impl Into<String>, result: Address) -> Self {
        let back = visit.back().unwrap_or_else(|| result.clone());
        let link = Some(result).filter(|result| !back.is_within(result));
        Self::Done(Notice { text: text.into(), link }, back)
    }
}

pub(crate) async fn show(visit: &Visit) -> Page {
    let route = visit.address.route();
    let _permit = match route {
        // It has a limit of its own.
        Route::Diagnosis => None,
        _ => Some(visit.shared.renderings.acquire().await),
    };
    let page = match route {
        Route::Cluster if visit.may(Operation::Describe.on_cluster()) => cluster::show(visit).await,
        Route::Cluster => home::show(visit).await,
        Route::Broker => broker::show(visit).await,
        Route::Backups => backups::show(visit).await,
        Route::Mirrors => mirrors::show(visit).await,
        Route::DeletedTopics => deleted_topics::show(visit).await,
        Route::Topics => topics::show(visit).await,
        Route::Topic => topic::show(visit).await,
        Route::Configs => configs::list(visit).await,
        Route::Config | Route::QueueConfig => configs::form(visit, None).await,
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
        Route::Queues => queues::show(visit).await,
        Route::Queue => Box::pin(queue::show(visit)).await,
        Route::AddSchema => add_schema::show(visit).await,
        Route::Schemas => schemas::show(visit).await,
        Route::Subject => subject::show(visit).await,
        Route::Transactions => transactions::show(visit).await,
        Route::Clients => clients::show(visit).await,
        Route::Security => security::show(visit).await,
        Route::Audit => audit::show(visit).await,
        Route::Login | Route::Logout | Route::Handover => Ok(login::form(visit, None)),
        Route::SignOn | Route::Callback => {
            Err(Problem::not_found("this gateway has no single sign-on; see gateway.sso.client_id"))
        }
        Route::Change(action) => Ok(Box::pin(change::show(visit, action)).await),
    };
    page.unwrap_or_else(|problem| Page::of_problem(&problem))
}

pub(crate) async fn change(visit: &Visit) -> Changed {
    let route = visit.address.route();
    // A schema is too large for an address, so its preview is posted too.
    let is_preview = route == Route::AddSchema && !preview::is_confirmed(visit);
    if !route.is_login()
        && !is_preview
        && let Err(problem) = passes::use_form(visit).await
    {
        return Changed::Shown(late_form::refused(visit, &problem));
    }
    let changed = match route {
        Route::Config | Route::QueueConfig => configs::change(visit).await,
        Route::AddSchema => add_schema::change(visit).await,
        Route::Write => records::write::change(visit).await,
        Route::Reset => reset::change(visit).await,
        Route::Change(action) => Ok(Box::pin(change::confirm(visit, action)).await),
        Route::Login => Ok(login::change(visit).await),
        Route::Logout => Ok(login::log_out(visit).await),
        _ => Err(Problem::not_found("this page has no form")),
    };
    changed.unwrap_or_else(|problem| Changed::Shown(Page::of_problem(&problem)))
}
