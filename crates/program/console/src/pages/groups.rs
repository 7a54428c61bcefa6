//! The list of groups with their lag, a page at a time.

use maud::{Markup, html};
use thalweg_notation::names;
use thalweg_proto::admin::v1 as proto;

use super::group;
use crate::command::Command;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let request = proto::ListGroupsRequest {
        page_size: PAGE_ROWS as u32,
        page_token: visit.text("after").to_owned(),
        ..Default::default()
    };
    let listed = visit.gateway.admin().list_groups(request).await?.into_inner();
    let list = match listed.groups.is_empty() {
        true => widgets::empty(
            "There is no group that you can see.",
            html! {
                p { "Read a topic as a group, and it appears here:" }
                (Command::new("consume").operand("orders").option("--group", "my-group"))
            },
        ),
        false => table(visit, &listed.groups).await,
    };
    let content = html! {
        h1 { "Groups" }
        div #groups data-live {
            (widgets::unreached(listed.unreached))
            (list)
            (widgets::continuation(visit, &listed.next_page_token))
        }
    };
    Ok(Page::new("Groups", content).live())
}

async fn table(visit: &Visit, groups: &[proto::GroupListing]) -> Markup {
    let group_ids = groups.iter().map(|group| group.group_id.clone()).collect();
    let lags = visit
        .gateway
        .admin()
        .group_lag(proto::GroupLagRequest { group_ids, records_only: false })
        .await;
    let lags = lags.map(|lags| lags.into_inner().groups).map_err(Problem::from);
    let row = |(index, group): (usize, &proto::GroupListing)| {
        let lag =
            lags.as_ref().ok().and_then(|lags| lags.get(index)).filter(|lag| lag.error.is_none());
        [
            widgets::group_link(&group.group_id),
            group::state(group.state()),
            cell(names::group_type(group.r#type())),
            text::known(lag.map(|lag| lag.members.len().to_string())),
            text::known(lag.map(|lag| text::counted(lag.lag_records, "record"))),
            text::age(lag.and_then(|lag| lag.lag_ms)),
        ]
    };
    let columns = [
        Text("Group"),
        Text("State"),
        Text("Protocol"),
        Number("Members"),
        Number("Lag"),
        Number("Behind by"),
    ];
    html! {
        @if let Err(problem) = &lags { (widgets::problem(problem)) }
        (widgets::table("Groups", columns, groups.iter().enumerate().map(row)))
    }
}
