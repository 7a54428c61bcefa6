//! Users, roles, rules and quotas. The page only reads them; the commands change them.

use maud::{Markup, html};
use thalweg_proto::security::v1::{self as proto, Mode};
use thalweg_types::access::{Operation, ResourceType};

use crate::command::Command;
use crate::html::widgets::Column::Text;
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let me = visit.gateway.security().who_am_i(proto::WhoAmIRequest {}).await?.into_inner();
    let mode = match me.mode() {
        Mode::On => badge(Tone::Good, "on"),
        Mode::Rehearse => badge(Tone::Warning, "rehearsal: all is allowed"),
        Mode::Off | Mode::Unspecified => badge(Tone::Neutral, "off: all is allowed"),
    };
    let figures = [
        ("Authorisation", mode),
        ("You are", text::name(&me.principal)),
        ("Your roles", names(&me.roles)),
    ];
    let (users, roles, rules, quotas) =
        tokio::join!(users(visit), roles(visit), rules(visit), quotas(visit));
    let content = html! {
        h1 { "Security" }
        (widgets::figures(figures))
        section { h2 { "Users" } (widgets::or_problem(users)) }
        section { h2 { "Roles" } (widgets::or_problem(roles)) }
        section { h2 { "Rules" } (widgets::or_problem(rules)) }
        section { h2 { "Quotas" } (widgets::or_problem(quotas)) }
    };
    Ok(Page::new("Security", content))
}

async fn users(visit: &Visit) -> Result<Markup, Problem> {
    let users =
        visit.gateway.security().list_users(proto::ListUsersRequest {}).await?.into_inner().users;
    if users.is_empty() {
        return Ok(first_step("There are no users.", Command::new("user add").operand("alice")));
    }
    let slice = widgets::slice(visit, "skip_users", &users)?;
    let row = |user: &proto::User| {
        let rules = Route::Security.address().with("principal", format!("User:{}", user.name));
        [
            html! { a href=(rules) { (text::name(&user.name)) } },
            names(&user.roles),
            names(&user.mechanisms),
        ]
    };
    let columns = [Text("User"), Text("Roles"), Text("Mechanisms")];
    Ok(html! { (widgets::table("Users", columns, slice.items.iter().map(row))) (slice.links) })
}

async fn roles(visit: &Visit) -> Result<Markup, Problem> {
    let roles =
        visit.gateway.security().list_roles(proto::ListRolesRequest {}).await?.into_inner().roles;
    if roles.is_empty() {
        return Ok(first_step(
            "No role has members.",
            Command::new("role add").operand("admin").operand("User:alice"),
        ));
    }
    let slice = widgets::slice(visit, "skip_roles", &roles)?;
    let rows = slice.items.iter().map(|role| [text::name(&role.name), names(&role.members)]);
    Ok(html! { (widgets::table("Roles", [Text("Role"), Text("Members")], rows)) (slice.links) })
}

async fn rules(visit: &Visit) -> Result<Markup, Problem> {
    let principal = visit.text("principal");
    let request = proto::ListRulesRequest { principal: principal.to_owned(), ..Default::default() };
    let rules = visit.gateway.security().list_rules(request).await?.into_inner().rules;
    let slice = widgets::slice(visit, "skip_rules", &rules)?;
    let row = |rule: &proto::Rule| {
        let code = |code: i32| i8::try_from(code).unwrap_or_default();
        let resource = ResourceType::from_code(code(rule.resource_type));
        [
            text::name(&rule.principal),
            if rule.deny { badge(Tone::Bad, "deny") } else { badge(Tone::Good, "allow") },
            text::known(
                Operation::from_code(code(rule.operation)).map(|operation| operation.to_string()),
            ),
            html! {
                (text::known(resource.map(|resource| resource.to_string())))
                @if resource != Some(ResourceType::Cluster) { @if rule.prefix { " beginning with" } " " code { (text::name(&rule.name)) } }
            },
            if matches!(rule.host.as_str(), "" | "*") {
                cell("anywhere")
            } else {
                text::name(&rule.host)
            },
        ]
    };
    let columns =
        [Text("Principal"), Text("Effect"), Text("Operation"), Text("Resource"), Text("From")];
    let example =
        Command::new("acl allow").operand("User:alice").operand("Read").option("--topic", "orders");
    Ok(html! {
        @if !principal.is_empty() { p { "Of " (text::name(principal)) ". " a href=(Route::Security.path()) { "Show all" } } }
        @if rules.is_empty() {
            (first_step("There are no rules.", example))
        } @else {
            (widgets::table("Rules", columns, slice.items.iter().map(row))) (slice.links)
        }
    })
}

async fn quotas(visit: &Visit) -> Result<Markup, Problem> {
    let quotas = visit
        .gateway
        .security()
        .describe_quotas(proto::DescribeQuotasRequest {})
        .await?
        .into_inner()
        .quotas;
    if quotas.is_empty() {
        return Ok(first_step("There are no quotas.", Command::new("quota set").flag("--help")));
    }
    let slice = widgets::slice(visit, "skip_quotas", &quotas)?;
    let row = |quota: &proto::Quota| {
        let proto::QuotaEntity { user, client_id, ip } = quota.entity.clone().unwrap_or_default();
        let parts = [("user", user), ("client id", client_id), ("address", ip)];
        let mut limits: Vec<_> = quota.values.iter().collect();
        limits.sort_by_key(|(name, _)| *name);
        [
            html! {
                @for (kind, name) in parts.into_iter().filter_map(|(kind, name)| Some((kind, name?.name))) {
                    div { @match name { Some(name) => { (kind) " " (text::name(&name)) } None => { "each " (kind) } } }
                }
            },
            html! { @for (name, value) in limits { div { (limit(name, *value)) } } },
        ]
    };
    Ok(
        html! { (widgets::table("Quotas", [Text("For"), Text("Limits on each node")], slice.items.iter().map(row))) (slice.links) },
    )
}

fn limit(name: &str, value: f64) -> String {
    match name {
        "producer_byte_rate" => format!("write {}", text::byte_rate(value)),
        "consumer_byte_rate" => format!("read {}", text::byte_rate(value)),
        "request_percentage" => format!("{value}% of a thread"),
        "controller_mutation_rate" => format!("create or delete {value} partitions/s"),
        "connection_creation_rate" => format!("{value} new connections/s"),
        _ => format!("{name} {value}"),
    }
}

fn names(all: &[String]) -> Markup {
    html! {
        @for (index, name) in all.iter().take(PAGE_ROWS).enumerate() { @if index > 0 { ", " } (text::name(name)) }
        @if all.len() > PAGE_ROWS { " and " (all.len() - PAGE_ROWS) " more" }
        @if all.is_empty() { span.quiet { "none" } }
    }
}

fn first_step(what: &str, command: Command) -> Markup {
    widgets::empty(what, html! { (command) })
}
