//! The first screen of a user who may not describe the cluster: the topics and groups that they may see.

use maud::html;

use super::{groups, topics};
use crate::html::{Page, text, widgets};
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

const ROWS_MAX: u32 = 10;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let (topics, groups) = tokio::try_join!(
        topics::list(visit, ROWS_MAX, ""),
        groups::list(visit, &[], ROWS_MAX, "")
    )?;
    let all = |route: Route, label: &str, next: &str| {
        html! { @if !next.is_empty() { p.pager { a href=(route.path()) { (label) " →" } } } }
    };
    let content = html! {
        h1 { "Home" }
        p.quiet {
            "This is what " (text::name(&visit.caller.identity.principal)) " may see. \
             The health of the cluster needs the permission Describe on the cluster."
        }
        div #home data-live {
            section {
                h2 { "Topics" }
                @if topics.topics.is_empty() {
                    (widgets::empty("There is no topic that you can see.", html! { p { "Ask an administrator for the permission Read on one." } }))
                } @else {
                    (topics::table(visit, None, &topics.topics, report.snapshot.as_deref()))
                }
                (all(Route::Topics, "All topics", &topics.next_page_token))
            }
            section {
                h2 { "Groups and queues" }
                @if groups.groups.is_empty() {
                    (widgets::empty("There is no group that you can see.", html! {}))
                } @else {
                    (groups::table(visit, None, &groups.groups).await)
                }
                (widgets::unreached(groups.unreached))
                (all(Route::Groups, "All groups", &groups.next_page_token))
            }
        }
    };
    Ok(Page::new("Home", content).live())
}
