//! The parts that pages are made of. `maud` escapes all text and attributes, and nothing here switches that off.

pub(crate) mod chart;
pub(crate) mod findings;
pub(crate) mod layout;
pub(crate) mod payload;
pub(crate) mod text;
pub(crate) mod tree;
pub(crate) mod widgets;

use http::StatusCode;
use maud::{Html, html};

use crate::problem::Problem;

pub(crate) struct Page {
    pub(crate) title: String,
    /// Everything inside the `main` element.
    pub(crate) content: Html,
    pub(crate) status: StatusCode,
    /// Its elements marked `data-live` are kept current.
    pub(crate) is_live: bool,
}

impl Page {
    pub(crate) fn new(title: impl Into<String>, content: Html) -> Self {
        Self { title: title.into(), content, status: StatusCode::OK, is_live: false }
    }

    pub(crate) fn live(self) -> Self {
        Self { is_live: true, ..self }
    }

    /// For a form that is shown again with a problem.
    pub(crate) fn failed(self, problem: Option<&Problem>) -> Self {
        Self { status: problem.map_or(self.status, |problem| problem.status), ..self }
    }

    pub(crate) fn of_problem(problem: &Problem) -> Self {
        let title = match problem.status {
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::FORBIDDEN => "Not allowed",
            StatusCode::BAD_REQUEST => "Invalid request",
            _ => "Not available",
        };
        Self::new(title, html! { h1 { (title) } (widgets::problem(problem)) }).failed(Some(problem))
    }
}
