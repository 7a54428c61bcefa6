//! Transactions: the open ones that hold back consumers, and all transactional ids.

use maud::{Html, html};
use thalweg_doctor::blocking;
use thalweg_notation::names;
use thalweg_proto::admin::v1::{self as proto, TransactionOwner, TransactionState};

use super::change;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::route::Action;
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let (open, ids) = tokio::join!(open(visit), ids(visit));
    let content = html! {
        h1 { "Transactions" }
        section { h2 { "Open in partitions" } (widgets::or_problem(open)) }
        section { h2 { "Transactional ids" } (widgets::or_problem(ids)) }
    };
    Ok(Page::new("Transactions", content))
}

async fn open(visit: &Visit) -> Result<Html, Problem> {
    let request = proto::ListBlockingTransactionsRequest::default();
    let mut listed = visit.gateway.admin().list_blocking_transactions(request).await?.into_inner();
    listed.transactions.sort_by_key(|open| std::cmp::Reverse(open.open_ms));
    let slice = widgets::slice(visit, "skip", &listed.transactions)?;
    let row = |open: &proto::BlockingTransaction| {
        let is_owned = blocking::is_owned(open);
        let abort = Action::AbortTransaction.address();
        let abort = if is_owned {
            abort.with("id", &open.transactional_id)
        } else {
            abort
                .with("topic", &open.topic)
                .with("partition", open.partition)
                .with("producer", open.producer_id)
        };
        [
            if is_owned {
                text::name(&open.transactional_id)
            } else {
                html! { "producer " (open.producer_id) }
            },
            badge(
                if open.owner() == TransactionOwner::None { Tone::Bad } else { Tone::Neutral },
                blocking::state_name(open),
            ),
            html! { (widgets::topic_link(&open.topic)) " / " (open.partition) },
            cell(text::counted(open.held_records, "record")),
            text::age(open.open_ms),
            text::age(is_owned.then_some(open.timeout_ms)),
            change::link(&abort, "Abort"),
        ]
    };
    let columns = [
        Text("Transaction"),
        Text("State"),
        Text("Partition"),
        Number("Holds back"),
        Number("Open for"),
        Number("Timeout"),
        Text("Change"),
    ];
    Ok(html! {
        @if let Some(gaps) = blocking::gaps(&listed) { p.problem { (text::sentence(&gaps)) } }
        (widgets::filtered(listed.filtered(), blocking::HIDDEN))
        @if listed.transactions.is_empty() {
            p { "No transaction holds back a consumer" @if listed.filtered() { " of the topics that you may read" } "." }
        } @else {
            (widgets::table("Open transactions, the oldest first", columns, slice.items.iter().map(row)))
            (slice.links)
            p.quiet { "Consumers with read_committed wait behind these." }
        }
    })
}

async fn ids(visit: &Visit) -> Result<Html, Problem> {
    let request = proto::ListTransactionsRequest {
        page_size: PAGE_ROWS as u32,
        page_token: visit.text("after").to_owned(),
        ..Default::default()
    };
    let listed = visit.gateway.admin().list_transactions(request).await?.into_inner();
    let row = |listing: &proto::TransactionListing| {
        let tone = if listing.state() == TransactionState::CompleteCommit {
            Tone::Good
        } else {
            Tone::Neutral
        };
        [
            text::name(&listing.transactional_id),
            badge(tone, names::transaction_state(listing.state())),
            cell(listing.producer_id),
        ]
    };
    let columns = [Text("Transactional id"), Text("State"), Number("Producer id")];
    Ok(html! {
        (widgets::filtered(listed.filtered(), "transactional ids"))
        (widgets::unreached(listed.unreached))
        @if listed.transactions.is_empty() {
            (widgets::empty("There is no transactional id that you can see.", html! {
                p { "Start a producer with " code { "transactional.id" } " set, and it appears here." }
            }))
        } @else {
            (widgets::table("Transactional ids", columns, listed.transactions.iter().map(row)))
        }
        (widgets::continuation(visit, &listed.next_page_token))
    })
}
