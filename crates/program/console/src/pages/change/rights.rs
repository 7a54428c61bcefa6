//! Changes users, roles, ACLs and quotas.

use maud::{Html, html};
use thalweg_notation::{rights, units};
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_proto::security::v1 as proto;
use thalweg_types::access::{Operation, ResourceType};

use super::Field::{Chosen, Given, Typed};
use super::{Confirmation, Field, Next, Plan, filled};
use crate::command::Command;
use crate::html::text;
use crate::pages::preview::Basis;
use crate::pages::security;
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

const OPERATIONS: &[&str] = &[
    "Read",
    "Write",
    "Create",
    "Delete",
    "Alter",
    "Describe",
    "DescribeConfigs",
    "AlterConfigs",
    "All",
];
const QUOTAS: &[&str] = &[
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

pub(super) const NEW_USER: &[Field] = &[Typed("name", "Name", "alice")];
pub(super) const USER: &[Field] = &[Given("name")];
pub(super) const MEMBER: &[Field] =
    &[Typed("role", "Role", "billing"), Typed("member", "Member", "alice, or Group:staff")];
pub(super) const NEW_RULE: &[Field] = &[
    Typed("principal", "Principal", "alice, Group:staff, Role:billing or *"),
    Chosen("effect", "Effect", &["allow", "deny"]),
    Chosen("operation", "Operation", OPERATIONS),
    Chosen("resource", "Resource", &["topic", "group", "transactional id", "cluster"]),
    Chosen("match", "Match", &["literal", "prefix"]),
    Typed("name", "Name", "orders, or * for all"),
    Typed("host", "From", "anywhere, or 10.0.0.0/8"),
];
pub(super) const RULE: &[Field] = &[
    Given("principal"),
    Given("effect"),
    Given("operation"),
    Given("resource"),
    Given("match"),
    Given("name"),
    Given("host"),
];
pub(super) const NEW_QUOTA: &[Field] = &[
    Typed("user", "User", "alice, or * for each"),
    Typed("client_id", "Client id", "with or without a user"),
    Typed("ip", "Or an IP address", "10.0.0.7, or * for each"),
    Chosen("quota", "Quota", QUOTAS),
    Typed("rate", "Rate per second, on each node", "10MB"),
];
pub(super) const QUOTA: &[Field] =
    &[Given("user"), Given("client_id"), Given("ip"), Given("quota")];

pub(super) fn password(visit: &Visit, is_new: bool) -> Result<Plan<'_>, Problem> {
    let name = filled(visit, "name")?;
    let name = name.strip_prefix("User:").unwrap_or(name);
    let (command, expect, effect) = if is_new {
        (
            "user add",
            proto::Expect::New,
            " can authenticate, and has the permissions of the ACLs and roles that name it.",
        )
    } else {
        (
            "user passwd",
            proto::Expect::Existing,
            " must authenticate again: its open connections lose their permissions.",
        )
    };
    let effect = html! { p { strong { (text::name(name)) } (effect) } };
    let plan = of_security(effect, Command::new(command).operand(name), async move {
        let (name, password) = (name.to_owned(), visit.text("password").to_owned());
        let request =
            proto::SetPasswordRequest { name, password, iterations: 0, expect: expect.into() };
        visit.gateway.security().set_password(request).await.map(drop).map_err(Problem::of_change)
    });
    Ok(Plan { confirmation: Confirmation::Password, ..plan })
}

pub(super) fn delete_user(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let name = visit.required("name")?;
    let effect = html! { p { strong { (text::name(name)) } " loses its password, its roles and the ACLs that name it." } };
    let plan = of_security(effect, Command::new("user delete").operand(name), async move {
        let request = proto::DeleteUserRequest { name: name.to_owned(), remove_rights: true };
        visit.gateway.security().delete_user(request).await.map(drop).map_err(Problem::of_change)
    });
    Ok(Plan { confirmation: Confirmation::Name(name.to_owned()), ..plan })
}

pub(super) fn member(visit: &Visit, is_added: bool) -> Result<Plan<'_>, Problem> {
    let role = filled(visit, "role")?;
    let role = role.strip_prefix("Role:").unwrap_or(role);
    let member = rights::principal(filled(visit, "member")?).map_err(Problem::input)?;
    let (command, verb) = if is_added { ("role add", " gets") } else { ("role remove", " loses") };
    let effect = html! { p { strong { (text::name(&member)) } (verb) " the role " strong { (text::name(role)) } "." } };
    let is_unknown = is_added && is_unknown_user(visit, &member);
    let effect = html! {
        (effect)
        @if is_unknown {
            p { strong { "No user with a password has this name." } " The role goes to whoever gets it later, or shows a token or certificate with it." }
        }
    };
    let name = member.strip_prefix("User:").unwrap_or(&member).to_owned();
    // Where people log in with tokens, most names are unknown.
    let confirmation = if is_unknown && !visit.takes_tokens() {
        Confirmation::Name(name)
    } else {
        Confirmation::Button
    };
    let plan =
        of_security(effect, Command::new(command).operand(role).operand(&member), async move {
            let mut request =
                proto::AlterRoleRequest { name: role.to_owned(), ..Default::default() };
            if is_added { &mut request.add } else { &mut request.remove }.push(member);
            let altered = visit.gateway.security().alter_role(request).await;
            let result = Problem::first(altered.map_err(Problem::of_change)?.into_inner().results)?;
            check_result(result.error, is_added || result.changed)
        });
    Ok(Plan { confirmation, ..plan })
}

/// The cluster knows only the users with a password. It tells only those who may list them.
fn is_unknown_user(visit: &Visit, principal: &str) -> bool {
    let feed = &visit.shared.parts.feed;
    let user =
        principal.strip_prefix("User:").filter(|_| *visit.caller.identity.principal != *principal);
    visit.may(Operation::Describe.on_cluster())
        && user.is_some_and(|user| !feed.with_image(|image| image.has_user(user)))
}

pub(super) fn rule(visit: &Visit, is_added: bool) -> Result<Plan<'_>, Problem> {
    let operation = chosen(visit, "operation", Operation::ALL)?;
    let resource = chosen(visit, "resource", ResourceType::ALL)?;
    if is_added && !rights::is_used(operation, resource) {
        return Err(Problem::input(format!(
            "no call needs {operation} on a {resource}, so the ACL would do nothing"
        )));
    }
    let is_cluster = resource == ResourceType::Cluster;
    let rule = proto::Rule {
        principal: rights::principal(filled(visit, "principal")?).map_err(Problem::input)?,
        operation: operation.code().into(),
        resource_type: resource.code().into(),
        name: if is_cluster { "" } else { filled(visit, "name")? }.to_owned(),
        prefix: visit.text("match") == "prefix",
        host: visit.text("host").trim().to_owned(),
        deny: chosen(visit, "effect", ["allow", "deny"])? == "deny",
    };
    let [principal, effect, shown_operation, shown_resource, host] = security::rule_cells(&rule);
    let effect = html! { p {
        @if is_added { "The new ACL: " } @else { "This ACL is removed: " }
        (effect) " " strong { (principal) } " " (shown_operation) " on " (shown_resource) ", from " (host) "."
    } };
    Ok(of_security(effect, rule_command(&rule, operation, resource, is_added), async move {
        let (mut security, rules) = (visit.gateway.security(), vec![rule]);
        let results = if is_added {
            security
                .add_rules(proto::AddRulesRequest { rules })
                .await
                .map(|it| it.into_inner().results)
        } else {
            security
                .remove_rules(proto::RemoveRulesRequest { rules })
                .await
                .map(|it| it.into_inner().results)
        };
        let result = Problem::first(results.map_err(Problem::of_change)?)?;
        check_result(result.error, is_added || result.changed)
    }))
}

fn rule_command(
    rule: &proto::Rule,
    operation: Operation,
    resource: ResourceType,
    is_added: bool,
) -> Command {
    let command = match (is_added, rule.deny) {
        (true, false) => Command::new("acl allow"),
        (true, true) => Command::new("acl deny"),
        (false, false) => Command::new("acl remove"),
        (false, true) => Command::new("acl remove").flag("--deny"),
    };
    let command = command.operand(&rule.principal).operand(operation);
    let command = match resource {
        ResourceType::Cluster => command.flag("--cluster"),
        ResourceType::Topic => command.option("--topic", &rule.name),
        ResourceType::Group => command.option("--group", &rule.name),
        ResourceType::TransactionalId => command.option("--transactional-id", &rule.name),
        ResourceType::DelegationToken => command.option("--delegation-token", &rule.name),
        ResourceType::User => command.option("--on-user", &rule.name),
    };
    let command = if rule.prefix { command.flag("--prefix") } else { command };
    command.options("--host", Some(&rule.host).filter(|host| !matches!(host.as_str(), "" | "*")))
}

pub(super) async fn quota(visit: &Visit, is_set: bool) -> Result<Plan<'_>, Problem> {
    // A link gives a name exactly as it is stored, including blanks, so only typed names are trimmed.
    let part = |name| {
        Some(if is_set { visit.text(name).trim() } else { visit.text(name) })
            .filter(|it| !it.is_empty())
    };
    let user = part("user").map(|name| name.strip_prefix("User:").unwrap_or(name));
    let (client_id, ip, kind) = (part("client_id"), part("ip"), filled(visit, "quota")?);
    let named =
        |name: &str| proto::QuotaName { name: (name != security::EACH).then(|| name.to_owned()) };
    let entity = proto::QuotaEntity {
        user: user.map(named),
        client_id: client_id.map(named),
        ip: ip.map(named),
    };
    let whose = security::entity(&entity);
    let mut request = proto::AlterQuotasRequest { entity: Some(entity), ..Default::default() };
    let (command, effect) = if is_set {
        let rate = units::quota_rate(kind, filled(visit, "rate")?).map_err(Problem::input)?;
        request.set.insert(kind.to_owned(), rate);
        let effect = html! { p { "The new limit on each node: " strong { (security::limit(kind, rate)) } ", for" } (whose) };
        (Command::new("quota set").operand(format!("{kind}={rate}")), effect)
    } else {
        request.remove.push(kind.to_owned());
        (
            Command::new("quota delete").operand(kind),
            html! { p { strong { (text::name(kind)) } " is removed for" } (whose) },
        )
    };
    let check = proto::AlterQuotasRequest { validate_only: true, ..request.clone() };
    visit.gateway.security().alter_quotas(check).await?;
    let command = command
        .options("--for-user", user)
        .options("--for-client-id", client_id)
        .options("--for-ip", ip);
    Ok(of_security(effect, command, async move {
        visit.gateway.security().alter_quotas(request).await.map(drop).map_err(Problem::of_change)
    }))
}

fn of_security<'a>(
    effect: Html,
    command: Command,
    apply: impl Future<Output = Result<(), Problem>> + Send + 'a,
) -> Plan<'a> {
    let (done, next) =
        ("The change is in effect.".to_owned(), Next::Back(Route::Security.address()));
    Plan {
        effect,
        basis: Basis::none(),
        confirmation: Confirmation::Button,
        command,
        done,
        next,
        apply: Box::pin(apply),
    }
}

fn chosen<T: ToString, const N: usize>(
    visit: &Visit,
    name: &str,
    all: [T; N],
) -> Result<T, Problem> {
    let found = all.into_iter().find(|it| it.to_string() == visit.text(name));
    found.ok_or_else(|| Problem::input(format!("there is no such {name}")))
}

/// Removing something that does not exist fails. Otherwise a typo would leave the permission in force unnoticed.
fn check_result(error: Option<ErrorDetail>, was_found: bool) -> Result<(), Problem> {
    Problem::check_change(error)?;
    was_found
        .then_some(())
        .ok_or_else(|| Problem::input("nothing was removed, because it does not exist"))
}
