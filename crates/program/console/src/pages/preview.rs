//! A preview with its confirmation, for every form that has one.
//!
//! The confirmation carries the previewed values, and a digest of the state that the preview rests on. It is refused if that state has
//! changed. Offsets that move by themselves, such as the end of a log, travel with it instead. An edit of the form hides the preview.

use std::fmt::Debug;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use http::StatusCode;
use maud::{Html, html};
use ring::digest::{SHA256, digest};

use crate::html::widgets;
use crate::problem::Problem;
use crate::route::Address;
use crate::visit::Visit;

/// Of the form whose values are previewed. The script and the style sheet know it too.
pub(super) const EDITOR_ID: &str = "edit";
pub(super) const CONFIRMATION_ID: &str = "confirm";

pub(super) const BASIS_FIELD: &str = "basis";
pub(super) const OFFSETS_FIELD: &str = "offsets";

pub(super) struct Preview {
    pub(super) effect: Html,
    /// Where the confirmation goes, with the previewed values.
    pub(super) values: Address,
    pub(super) basis: Basis,
    /// The confirmation's button, and what must be typed for it.
    pub(super) controls: Html,
    pub(super) command: Html,
}

/// The state of the cluster that a preview rests on.
#[derive(Debug)]
pub(super) struct Basis(String);

impl Preview {
    pub(super) fn show(self, visit: &Visit) -> Html {
        html! {
            div #preview {
                (self.effect)
                form.inline id=(CONFIRMATION_ID) method="post" action=(self.values.route().path()) {
                    (widgets::once(visit)) (widgets::way_back(visit))
                    (widgets::hidden_all(&self.values)) (widgets::hidden(BASIS_FIELD, &self.basis.0))
                    (self.controls)
                    a.cancel.edit href={ "#" (EDITOR_ID) } { "Edit" }
                    @if let Some(back) = visit.back() { a.cancel href=(back) { "Cancel" } }
                }
                (self.command)
            }
            p #outdated .effect role="status" hidden { "The form was edited, so its preview no longer holds." }
        }
    }
}

impl Basis {
    pub(super) fn of(state: &impl Debug) -> Self {
        Self(BASE64.encode(digest(&SHA256, format!("{state:?}").as_bytes())))
    }

    /// For a change that means the same in every state.
    pub(super) fn none() -> Self {
        Self::of(&())
    }

    /// Fails unless the confirmation comes from a preview with this basis.
    pub(super) fn check(&self, visit: &Visit) -> Result<(), Problem> {
        if visit.text(BASIS_FIELD) == self.0 { Ok(()) } else { Err(outdated()) }
    }
}

pub(super) fn is_confirmed(visit: &Visit) -> bool {
    !visit.text(BASIS_FIELD).is_empty()
}

/// A part of the effect that hands offsets on to the confirmation.
pub(super) fn with_offsets(offsets: impl Iterator<Item = Option<i64>>) -> Html {
    let texts: Vec<_> = offsets.map(|it| it.map(|it| it.to_string()).unwrap_or_default()).collect();
    html! { input type="hidden" form=(CONFIRMATION_ID) name=(OFFSETS_FIELD) value=(texts.join(",")); }
}

/// The `count` offsets that the preview has shown.
pub(super) fn offsets(visit: &Visit, count: usize) -> Result<Vec<Option<i64>>, Problem> {
    let texts = visit.text(OFFSETS_FIELD).split(',');
    let offsets: Result<Vec<_>, _> =
        texts.map(|text| (!text.is_empty()).then(|| text.parse::<i64>()).transpose()).collect();
    offsets.ok().filter(|offsets| offsets.len() == count).ok_or_else(outdated)
}

pub(super) fn outdated() -> Problem {
    let what = "nothing was changed, because the preview is out of date";
    Problem::new(StatusCode::CONFLICT, what, "Check the new preview.")
}
