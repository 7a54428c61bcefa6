//! The list of groups with their lag, a page at a time.

use maud::{Html, html};
use thalweg_notation::names;
use thalweg_proto::admin::v1 as proto;

use super::group;
use crate::command::Command;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, cell};
use crate::html::{Page, text};
use crate::listing::Listing;
use crate::problem::Problem;
use crate::visit::Visit;

/// The largest page of the server.
const GROUPS_PER_CALL: u32 = 10_000;

/// A filter or an order looks at no more groups than this.
const GROUPS_MAX: usize = 100_000;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let listing = Listing::of(visit);
    let (listed, links) = if listing.is_plain() {
        let listed = list(visit, &[], PAGE_ROWS as u32, visit.text("after")).await?;
        let links = widgets::continuation(visit, &listed.next_page_token);
        (listed, links)
    } else {
        arranged(visit, &listing).await?
    };
    let list = match (listed.groups.is_empty(), listing.is_plain()) {
        (true, true) => widgets::empty(
            "There is no group that you can see.",
            html! {
                p { "Read a topic as a group, and it appears here:" }
                (Command::new("consume").operand("orders").option("--group", "my-group"))
            },
        ),
        (true, false) => widgets::empty("No group name contains that text.", html! {}),
        (false, _) => table(visit, Some(&listing), &listed.groups).await,
    };
    let hidden = widgets::filtered(listed.filtered(), "groups");
    let content = html! {
        h1 { "Groups" }
        (listing.form(""))
        div #groups data-live { (widgets::unreached(listed.unreached)) (list) (links) (hidden) }
    };
    Ok(Page::new("Groups", content).live())
}

/// Without `types`, groups of all types.
pub(super) async fn list(
    visit: &Visit,
    types: &[proto::GroupType],
    page_size: u32,
    after: &str,
) -> Result<proto::ListGroupsResponse, Problem> {
    let (types, page_token) = (types.iter().map(|it| (*it).into()).collect(), after.to_owned());
    let request = proto::ListGroupsRequest { types, page_size, page_token, ..Default::default() };
    Ok(visit.gateway.admin().list_groups(request).await?.into_inner())
}

/// One page of the filtered and sorted groups, and the links to the others.
async fn arranged(
    visit: &Visit,
    listing: &Listing<'_>,
) -> Result<(proto::ListGroupsResponse, Html), Problem> {
    let mut listed = list(visit, &[], GROUPS_PER_CALL, "").await?;
    while !listed.next_page_token.is_empty() && listed.groups.len() < GROUPS_MAX {
        let next = list(visit, &[], GROUPS_PER_CALL, &listed.next_page_token).await?;
        listed.groups.extend(next.groups);
        listed.unreached.extend(next.unreached);
        listed.next_page_token = next.next_page_token;
    }
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let lags = report.snapshot.as_deref().and_then(|snapshot| snapshot.readers.as_ref());
    let figure = |group: &proto::GroupListing, column: &str| match column {
        "State" => Some(group.state.into()),
        "Lag" => lags?.by_group.get(&group.group_id).map(|it| it.lag_records as f64),
        _ => None,
    };
    listing.arrange(&mut listed.groups, |group| &group.group_id, figure);
    let slice = widgets::slice(visit, "skip", &listed.groups)?;
    let links = html! {
        (slice.links)
        @if !listed.next_page_token.is_empty() { p.quiet { "This covers the first " (text::counted(GROUPS_MAX, "group")) "." } }
    };
    listed.groups = slice.items.to_vec();
    Ok((listed, links))
}

/// In the same order.
pub(super) async fn lags(
    visit: &Visit,
    group_ids: Vec<String>,
) -> Result<Vec<proto::GroupLag>, Problem> {
    if group_ids.is_empty() {
        return Ok(Vec::new());
    }
    let request = proto::GroupLagRequest { group_ids, records_only: false };
    Ok(visit.gateway.admin().group_lag(request).await?.into_inner().groups)
}

pub(super) fn link(group: &str, kind: proto::GroupType) -> Html {
    if kind == proto::GroupType::Share {
        widgets::queue_link(group)
    } else {
        widgets::group_link(group)
    }
}

/// With a `listing`, its headings sort it.
pub(super) async fn table(
    visit: &Visit,
    listing: Option<&Listing<'_>>,
    groups: &[proto::GroupListing],
) -> Html {
    let lags = lags(visit, groups.iter().map(|group| group.group_id.clone()).collect()).await;
    let row = |(index, group): (usize, &proto::GroupListing)| {
        let lag =
            lags.as_ref().ok().and_then(|lags| lags.get(index)).filter(|lag| lag.error.is_none());
        [
            link(&group.group_id, group.r#type()),
            group::state(group.state()),
            cell(names::group_type(group.r#type())),
            text::known(lag.map(|lag| lag.members.len().to_string())),
            text::known(lag.map(|lag| text::counted(lag.lag_records, "record"))),
            widgets::behind_by(lag.and_then(|lag| lag.lag_ms)),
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
    let heading = |column: &str, is_number| match (column, listing) {
        ("Group" | "State" | "Lag", Some(listing)) => listing.heading(column, is_number),
        _ => cell(column),
    };
    html! {
        @if let Err(problem) = &lags { (widgets::problem(problem)) }
        (widgets::table_with_headings("Groups", columns, groups.iter().enumerate().map(row), heading))
        (widgets::filtered(lags.iter().flatten().any(proto::GroupLag::filtered), "topics of these groups, whose lag is not counted"))
    }
}
