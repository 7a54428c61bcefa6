//! Users, roles, ACLs and quotas, with links to change them.

use maud::{Html, html};
use thalweg_proto::security::v1::{self as proto, Mode};
use thalweg_types::access::{Operation, ResourceType};

use super::change::link;
use crate::command::Command;
use crate::html::widgets::Column::Text;
use crate::html::widgets::{self, Tone, badge, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::route::{Action, Address, Route};
use crate::visit::Visit;

/// Stands for the default entity, which covers all that have no quota of their own.
pub(super) const EACH: &str = "*";

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let me = visit.gateway.security().who_am_i(proto::WhoAmIRequest {}).await?.into_inner();
    let mode = match me.mode() {
        Mode::On => badge(Tone::Good, "on"),
        Mode::Rehearse => badge(Tone::Warning, "dry-run mode: everything is allowed"),
        Mode::Off | Mode::Unspecified => badge(Tone::Neutral, "off: everything is allowed"),
    };
    let figures = [
        ("Authorization", mode),
        ("You are", text::name(&me.principal)),
        ("Your roles", names(&me.roles)),
    ];
    let (users, roles, rules, quotas) =
        tokio::join!(users(visit), roles(visit), rules(visit), quotas(visit));
    let content = html! {
        h1 { "Security" }
        (widgets::figures(figures))
        (section("Users", users, Action::AddUser, "Add a user"))
        (section("Roles", roles, Action::AddMember, "Add a member"))
        (section("ACLs", rules, Action::AddRule, "Add an ACL"))
        (section("Quotas", quotas, Action::SetQuota, "Set a quota"))
    };
    Ok(Page::new("Security", content))
}

fn section(heading: &str, list: Result<Html, Problem>, add: Action, label: &str) -> Html {
    let content = list.map(|list| html! { (list) p { (link(&add.address(), label)) } });
    html! { section { h2 { (heading) } (widgets::or_problem(content)) } }
}

async fn users(visit: &Visit) -> Result<Html, Problem> {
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
            html! {
                (link(&Action::ChangePassword.address().with("name", &user.name), "Password"))
                (link(&Action::DeleteUser.address().with("name", &user.name), "Delete"))
            },
        ]
    };
    let columns = [Text("User"), Text("Roles"), Text("Mechanisms"), Text("Change")];
    Ok(html! { (widgets::table("Users", columns, slice.items.iter().map(row))) (slice.links) })
}

async fn roles(visit: &Visit) -> Result<Html, Problem> {
    let roles =
        visit.gateway.security().list_roles(proto::ListRolesRequest {}).await?.into_inner().roles;
    if roles.is_empty() {
        return Ok(first_step(
            "No role has members.",
            Command::new("role add").operand("admin").operand("User:alice"),
        ));
    }
    let slice = widgets::slice(visit, "skip_roles", &roles)?;
    let rows = slice.items.iter().map(|role| {
        let remove = Action::RemoveMember.address().with("role", &role.name);
        [text::name(&role.name), names(&role.members), link(&remove, "Remove a member")]
    });
    let columns = [Text("Role"), Text("Members"), Text("Change")];
    Ok(html! { (widgets::table("Roles", columns, rows)) (slice.links) })
}

async fn rules(visit: &Visit) -> Result<Html, Problem> {
    let principal = visit.text("principal");
    let request = proto::ListRulesRequest { principal: principal.to_owned(), ..Default::default() };
    let rules = visit.gateway.security().list_rules(request).await?.into_inner().rules;
    let slice = widgets::slice(visit, "skip_rules", &rules)?;
    let row = |rule: &proto::Rule| {
        let [principal, effect, operation, resource, host] = rule_cells(rule);
        [principal, effect, operation, resource, host, link(&removal(rule), "Remove")]
    };
    let columns = [
        Text("Principal"),
        Text("Effect"),
        Text("Operation"),
        Text("Resource"),
        Text("From"),
        Text("Change"),
    ];
    let example =
        Command::new("acl allow").operand("User:alice").operand("Read").option("--topic", "orders");
    Ok(html! {
        @if !principal.is_empty() { p { "Of " (text::name(principal)) ". " a href=(Route::Security.path()) { "Show all" } } }
        @if rules.is_empty() {
            (first_step("There are no ACLs.", example))
        } @else {
            (widgets::table("ACLs", columns, slice.items.iter().map(row))) (slice.links)
        }
    })
}

/// Principal, effect, operation, resource and host.
pub(super) fn rule_cells(rule: &proto::Rule) -> [Html; 5] {
    let (operation, resource) = operation_and_resource(rule.operation, rule.resource_type);
    let is_cluster = resource == ResourceType::Cluster.to_string();
    [
        text::name(&rule.principal),
        if rule.deny { badge(Tone::Bad, "deny") } else { badge(Tone::Good, "allow") },
        cell(operation),
        html! {
            (resource)
            @if !is_cluster { @if rule.prefix { " beginning with" } " " code { (text::name(&rule.name)) } }
        },
        if matches!(rule.host.as_str(), "" | "*") {
            cell("anywhere")
        } else {
            text::name(&rule.host)
        },
    ]
}

fn removal(rule: &proto::Rule) -> Address {
    let (operation, resource) = operation_and_resource(rule.operation, rule.resource_type);
    Action::RemoveRule
        .address()
        .with("principal", &rule.principal)
        .with("effect", if rule.deny { "deny" } else { "allow" })
        .with("operation", operation)
        .with("resource", resource)
        .with("match", if rule.prefix { "prefix" } else { "literal" })
        .with("name", &rule.name)
        .with("host", &rule.host)
}

/// A code that this build does not know is shown as it is.
pub(super) fn operation_and_resource(operation: i32, resource: i32) -> (String, String) {
    let code = |code: i32| i8::try_from(code).unwrap_or_default();
    (
        Operation::from_code(code(operation))
            .map_or_else(|| operation.to_string(), |it| it.to_string()),
        ResourceType::from_code(code(resource))
            .map_or_else(|| resource.to_string(), |it| it.to_string()),
    )
}

async fn quotas(visit: &Visit) -> Result<Html, Problem> {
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
        let whose = quota.entity.clone().unwrap_or_default();
        let mut delete = Action::DeleteQuota.address();
        for (field, _, name) in parts(&whose) {
            delete = delete.with(field, name.unwrap_or(EACH));
        }
        let mut limits: Vec<_> = quota.values.iter().collect();
        limits.sort_by_key(|(name, _)| *name);
        let limits = html! {
            @for (name, value) in limits { div { (limit(name, *value)) " " (link(&delete.clone().with("quota", name), "Remove")) } }
        };
        [entity(&whose), limits]
    };
    Ok(
        html! { (widgets::table("Quotas", [Text("For"), Text("Limits on each node")], slice.items.iter().map(row))) (slice.links) },
    )
}

pub(super) fn entity(entity: &proto::QuotaEntity) -> Html {
    html! {
        @for (_, kind, name) in parts(entity) {
            div { @match name { Some(name) => { (kind) " " (text::name(name)) } None => { "each " (kind) } } }
        }
    }
}

/// The field of a form, the word for it, and the name unless it is the default.
fn parts(entity: &proto::QuotaEntity) -> impl Iterator<Item = (&str, &str, Option<&str>)> {
    let proto::QuotaEntity { user, client_id, ip } = entity;
    let parts =
        [("user", "user", user), ("client_id", "client id", client_id), ("ip", "address", ip)];
    parts
        .into_iter()
        .filter_map(|(field, kind, part)| Some((field, kind, part.as_ref()?.name.as_deref())))
}

pub(super) fn limit(name: &str, value: f64) -> String {
    match name {
        "producer_byte_rate" => format!("write {}", text::byte_rate(value)),
        "consumer_byte_rate" => format!("read {}", text::byte_rate(value)),
        "request_percentage" => format!("{value}% of a thread"),
        "controller_mutation_rate" => format!("create or delete {value} partitions/s"),
        "connection_creation_rate" => format!("{value} new connections/s"),
        _ => format!("{name} {value}"),
    }
}

fn names(all: &[String]) -> Html {
    widgets::names(all.iter().map(|name| text::name(name)))
}

fn first_step(what: &str, command: Command) -> Html {
    widgets::empty(what, html! { (command) })
}
