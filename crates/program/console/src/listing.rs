//! The filter and the sort order of a long list, taken from the URL.

use maud::{Html, html};

use crate::html::widgets;
use crate::visit::Visit;

pub(crate) struct Listing<'a> {
    visit: &'a Visit,
    /// In lower case.
    filter: String,
}

impl<'a> Listing<'a> {
    pub(crate) fn of(visit: &'a Visit) -> Self {
        Self { visit, filter: visit.text("name").trim().to_lowercase() }
    }

    /// Without a filter or a sort order, the server's paging is used, and a page costs the same however long the list is.
    pub(crate) fn is_plain(&self) -> bool {
        self.filter.is_empty() && self.visit.text("sort").is_empty()
    }

    pub(crate) fn filter(&self) -> &str {
        &self.filter
    }

    /// Filters items that are sorted by name, and sorts them. `figure` is an item's number in a column; the largest comes first.
    pub(crate) fn arrange<T>(
        &self,
        items: &mut Vec<T>,
        name: fn(&T) -> &str,
        figure: impl Fn(&T, &str) -> Option<f64>,
    ) {
        items.retain(|item| name(item).to_lowercase().contains(&self.filter));
        self.sort(items, figure);
    }

    /// Items with the same figure keep their order.
    pub(crate) fn sort<T>(&self, items: &mut [T], figure: impl Fn(&T, &str) -> Option<f64>) {
        let key = |item: &T| figure(item, self.visit.text("sort")).unwrap_or(-1.0);
        items.sort_by(|one, other| key(other).total_cmp(&key(one)));
        if self.is_reversed() {
            items.reverse();
        }
    }

    pub(crate) fn form(&self, example: &str) -> Html {
        html! {
            form.inline role="search" action=(self.visit.address.route().path()) {
                (widgets::hidden("sort", self.visit.text("sort"))) (widgets::hidden("reverse", self.visit.text("reverse")))
                (widgets::field(self.visit, "name", "Name contains", example))
                button { "Filter" }
            }
        }
    }

    /// A column's heading, as a link that sorts by it or turns its order round.
    pub(crate) fn heading(&self, column: &str, is_number: bool) -> Html {
        let is_current = self.visit.text("sort") == column;
        let reverse = if is_current && !self.is_reversed() { "yes" } else { "" };
        let address = self.visit.address.clone().without("after").without("skip");
        let (arrow, order) = if is_number == self.is_reversed() {
            ("↑", "ascending")
        } else {
            ("↓", "descending")
        };
        html! {
            a href=(address.with("sort", column).with("reverse", reverse)) { (column) }
            @if is_current { " " span role="img" aria-label=(order) { (arrow) } }
        }
    }

    pub(crate) fn is_reversed(&self) -> bool {
        !self.visit.text("reverse").is_empty()
    }
}
