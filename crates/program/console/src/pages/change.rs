//! The changes that share one flow: a form, a preview with the command, and a confirmation.
//!
//! Only the confirmation changes anything. It makes the plan again, and applies it if the plan has the same basis as its preview.

mod backups;
mod groups;
mod letters;
mod records;
mod rights;
mod topics;
mod transactions;

use futures_util::future::BoxFuture;
use maud::{Html, html};

use super::Changed;
use super::preview::{Basis, EDITOR_ID, Preview};
use crate::command::Command;
use crate::html::{Page, text, widgets};
use crate::notice::Notice;
use crate::problem::Problem;
use crate::route::{Action, Address, Route};
use crate::visit::Visit;

#[derive(Clone, Copy)]
enum Field {
    /// Comes with the link that leads here.
    Given(&'static str),
    /// Name, label and example.
    Typed(&'static str, &'static str, &'static str),
    /// Name, label and values.
    Chosen(&'static str, &'static str, &'static [&'static str]),
}

/// What a filled form would do.
struct Plan<'a> {
    effect: Html,
    basis: Basis,
    confirmation: Confirmation,
    command: Command,
    /// The notice afterwards.
    done: String,
    next: Next,
    /// Does nothing until it is awaited.
    apply: BoxFuture<'a, Result<(), Problem>>,
}

enum Next {
    /// The user returns to where they were. The result can be seen here.
    Back(Address),
    /// That page may be gone, so they go here.
    Away(Address),
}

#[derive(Debug)]
enum Confirmation {
    Button,
    /// Data is lost, or a typo would go unnoticed, so this name must be typed.
    Name(String),
    /// The password is asked for last, so that it never appears in a URL.
    Password,
}

impl Plan<'_> {
    /// A click is no consent to a loss that has arisen since the preview.
    fn basis_with_consent(&self) -> Basis {
        Basis::of(&(&self.basis, &self.confirmation))
    }
}

pub(super) async fn show(visit: &Visit, action: Action) -> Page {
    if has_form(action) && visit.text("preview").is_empty() {
        return page(visit, action, html! {});
    }
    match plan(visit, action).await {
        Ok(plan) => page(visit, action, preview(visit, action, &plan)),
        Err(problem) => page(visit, action, widgets::problem(&problem)).failed(Some(&problem)),
    }
}

pub(super) async fn confirm(visit: &Visit, action: Action) -> Changed {
    let plan = match plan(visit, action).await {
        Ok(plan) => plan,
        Err(problem) => {
            let content = html! { (widgets::problem(&problem)) p { "Nothing was changed." } };
            return Changed::Shown(page(visit, action, content).failed(Some(&problem)));
        }
    };
    let again = preview(visit, action, &plan);
    let checked = plan.basis_with_consent().check(visit);
    let applied = match (checked, &plan.confirmation) {
        (Err(outdated), _) => Err(outdated),
        (_, Confirmation::Name(name)) if !is_typed(name, visit.text("confirmation")) => {
            Err(Problem::input("nothing was changed, because the name differs"))
        }
        _ => plan.apply.await,
    };
    match (applied, plan.next) {
        (Ok(()), Next::Back(result)) => Changed::back(visit, plan.done, result),
        (Ok(()), Next::Away(list)) => Changed::Done(Notice { text: plan.done, link: None }, list),
        (Err(problem), _) => {
            let content = html! { (widgets::problem(&problem)) (again) };
            Changed::Shown(page(visit, action, content).failed(Some(&problem)))
        }
    }
}

/// The preview and the confirmation, as a part of another page. That page's address has the action's fields.
pub(super) async fn within(visit: &Visit, action: Action) -> Html {
    widgets::or_problem(plan(visit, action).await.map(|plan| preview(visit, action, &plan)))
}

/// A link to an action. `address` is the action's own, with what is given.
pub(super) fn link(address: &Address, label: &str) -> Html {
    html! { a.action href=(address) { (label) } " " }
}

/// A name with hidden characters can only be typed as the page shows it.
fn is_typed(name: &str, typed: &str) -> bool {
    [name, &text::shortened(name)].iter().any(|it| it.trim() == typed.trim())
}

fn has_form(action: Action) -> bool {
    form(action).1.iter().any(|field| !matches!(field, Field::Given(_)))
}

fn form(action: Action) -> (&'static str, &'static [Field]) {
    match action {
        Action::CreateTopic => ("Create a topic", topics::CREATE),
        Action::AddPartitions => ("Add partitions", topics::GROW),
        Action::ChangeConfig => ("Change a config", topics::CONFIG),
        Action::EmptyTopic => ("Empty a topic", topics::TOPIC),
        Action::DeleteTopic => ("Delete a topic", topics::TOPIC),
        Action::RestoreTopic => ("Restore a topic", topics::RESTORE),
        Action::SendBack => ("Send dead letters back", letters::CHOICE),
        Action::Discard => ("Discard dead letters", letters::CHOICE),
        Action::BackUp => ("Take a backup", &[]),
        Action::SendAgain => ("Send a record again", records::AGAIN),
        Action::DeleteGroup => ("Delete a group", groups::GROUP),
        Action::DeleteOffsets => ("Delete offsets", groups::OFFSETS),
        Action::AbortTransaction => ("Abort a transaction", transactions::ABORT),
        Action::AddUser => ("Add a user", rights::NEW_USER),
        Action::ChangePassword => ("Change a password", rights::USER),
        Action::DeleteUser => ("Delete a user", rights::USER),
        Action::AddMember => ("Add a member to a role", rights::MEMBER),
        Action::RemoveMember => ("Remove a member from a role", rights::MEMBER),
        Action::AddRule => ("Add an ACL", rights::NEW_RULE),
        Action::RemoveRule => ("Remove an ACL", rights::RULE),
        Action::SetQuota => ("Set a quota", rights::NEW_QUOTA),
        Action::DeleteQuota => ("Delete a quota", rights::QUOTA),
    }
}

async fn plan(visit: &Visit, action: Action) -> Result<Plan<'_>, Problem> {
    match action {
        Action::CreateTopic => topics::create(visit).await,
        Action::AddPartitions => topics::add_partitions(visit).await,
        Action::ChangeConfig => topics::change_config(visit).await,
        Action::EmptyTopic => topics::empty(visit).await,
        Action::DeleteTopic => topics::delete(visit).await,
        Action::RestoreTopic => topics::restore(visit),
        Action::SendBack => letters::send_back(visit).await,
        Action::Discard => letters::discard(visit).await,
        Action::BackUp => backups::take(visit).await,
        Action::SendAgain => records::send_again(visit).await,
        Action::DeleteGroup => groups::delete(visit).await,
        Action::DeleteOffsets => groups::delete_offsets(visit).await,
        Action::AbortTransaction => transactions::abort(visit).await,
        Action::AddUser | Action::ChangePassword => {
            rights::password(visit, action == Action::AddUser)
        }
        Action::DeleteUser => rights::delete_user(visit),
        Action::AddMember | Action::RemoveMember => {
            rights::member(visit, action == Action::AddMember)
        }
        Action::AddRule | Action::RemoveRule => rights::rule(visit, action == Action::AddRule),
        Action::SetQuota | Action::DeleteQuota => {
            rights::quota(visit, action == Action::SetQuota).await
        }
    }
}

fn page(visit: &Visit, action: Action, below: Html) -> Page {
    let (title, fields) = form(action);
    let content = html! {
        h1 { (title) }
        @if has_form(action) {
            form.inline id=(EDITOR_ID) action=(Route::Change(action).path()) {
                (widgets::way_back(visit))
                @for field in fields {
                    @match *field {
                        Field::Given(name) => (widgets::hidden(name, visit.text(name))),
                        Field::Typed(name, label, example) => (widgets::field(visit, name, label, example)),
                        Field::Chosen(name, label, values) => (widgets::choice(visit, name, label, values)),
                    }
                }
                button.plain name="preview" value="yes" { "Preview" }
            }
        }
        (below)
    };
    Page::new(title, content)
}

fn preview(visit: &Visit, action: Action, plan: &Plan<'_>) -> Html {
    let loses_data = matches!(plan.confirmation, Confirmation::Name(_));
    let values = form(action).1.iter().fold(action.address(), |values, field| {
        let (Field::Given(name) | Field::Typed(name, ..) | Field::Chosen(name, ..)) = *field;
        values.with_all(name, visit.address.all(name))
    });
    let controls = html! {
        @match &plan.confirmation {
            Confirmation::Button => {}
            Confirmation::Name(name) => label {
                span { "To confirm, type " code { (text::name(name)) } }
                input name="confirmation" autocomplete="off" spellcheck="false";
            },
            Confirmation::Password => label { "New password" input type="password" name="password" autocomplete="new-password"; },
        }
        button.danger[loses_data] { "Confirm" }
    };
    let effect = html! { div.effect.bad[loses_data] { (plan.effect) } };
    let (basis, command) = (plan.basis_with_consent(), widgets::same_as(&plan.command));
    Preview { effect, values, basis, controls, command }.show(visit)
}

/// A field that the user must fill in, without blanks around it.
fn filled<'a>(visit: &'a Visit, name: &str) -> Result<&'a str, Problem> {
    let text = Some(visit.text(name).trim()).filter(|text| !text.is_empty());
    text.ok_or_else(|| Problem::input(format!("the {name} is missing")))
}
