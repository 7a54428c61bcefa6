//! `thalweg acl`: ACLs, the decisions that they lead to, and whether they are enforced.

pub(crate) mod arguments;
mod change;
pub(crate) mod permissions;

use serde_json::{Value, json};
use thalweg_proto::security::v1 as proto;
use thalweg_types::access::{Operation, ResourceType};

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::output;
use arguments::{Acl, Explain, Mode, Rules, Suggest};
use permissions::Resources;

pub(super) use change::Change;

/// The server's limit.
const RULES_PER_CALL: usize = 1_000;

const HEADING: [&str; 7] =
    ["principal", "permission", "operation", "resource", "name", "match", "host"];

pub(crate) async fn run(bootstrap: &Bootstrap, command: Acl) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Acl::Allow(rules) => change(&server, Change::Add, &rules, false).await,
        Acl::Deny(rules) => change(&server, Change::Add, &rules, true).await,
        Acl::Remove { rules, deny } => change(&server, Change::Remove, &rules, deny).await,
        Acl::List { principal, resources, output } => {
            list(&server, principal, &resources, output.format).await
        }
        Acl::Explain(arguments) => explain(&server, &arguments).await,
        Acl::Suggest(arguments) => suggest(&server, arguments).await,
        Acl::Mode { mode: wanted, allow_everyone_if_no_acl_found, output } => {
            mode(&server, wanted, allow_everyone_if_no_acl_found, output.format).await
        }
    }
}

async fn change(
    server: &Server,
    change: Change,
    arguments: &Rules,
    deny: bool,
) -> Result<(), Failure> {
    let Rules { rights, prefix, host, output } = arguments;
    let named = match change {
        Change::Add => rights.checked(),
        Change::Remove => rights.unchecked(),
    };
    let rules = named.map_err(Failure::Usage)?.into_iter().map(|right| proto::Rule {
        principal: rights.principal.clone(),
        operation: right.operation.code().into(),
        resource_type: right.resource.code().into(),
        name: right.name.to_owned(),
        prefix: *prefix,
        host: host.clone().unwrap_or_default(),
        deny,
    });
    apply(server, change, &rules.collect::<Vec<_>>(), output.format).await?;
    warn_if_unenforced(server).await;
    Ok(())
}

/// Call it after a change of ACLs.
pub(super) async fn warn_if_unenforced(server: &Server) {
    // The change stands even if it has removed the caller's permission to make this call.
    let asked =
        server.security().describe_authorization(proto::DescribeAuthorizationRequest {}).await;
    if let Ok(answer) = asked {
        warn_unless_enforced(answer.get_ref().mode());
    }
}

async fn apply(
    server: &Server,
    change: Change,
    rules: &[proto::Rule],
    format: OutputFormat,
) -> Result<(), Failure> {
    let (mut facts, mut rows, mut outcomes) = (Vec::new(), Vec::new(), Vec::new());
    for rules in rules.chunks(RULES_PER_CALL).map(<[_]>::to_vec) {
        let mut client = server.security();
        let results = match change {
            Change::Add => {
                server.answer(client.add_rules(proto::AddRulesRequest { rules }).await)?.results
            }
            Change::Remove => {
                server
                    .answer(client.remove_rules(proto::RemoveRulesRequest { rules }).await)?
                    .results
            }
        };
        for proto::RuleResult { rule, changed, error } in results {
            let (rule, outcome) = (rule.unwrap_or_default(), change.outcome(changed, error));
            facts.push(json!({ "rule": rule_facts(&rule), "result": outcome.name() }));
            rows.push([rule_row(&rule), vec![outcome.name().to_owned()]].concat());
            outcomes.push(outcome);
        }
    }
    output::write(format, &facts, &[&HEADING[..], &["result"]].concat(), rows)?;
    Change::conclude(outcomes, "thalweg acl list")
}

async fn list(
    server: &Server,
    principal: Option<String>,
    resources: &Resources,
    format: OutputFormat,
) -> Result<(), Failure> {
    let (resource_type, name) = match resources.named().as_slice() {
        [] => (0, String::new()),
        [(resource, name)] => (resource.code().into(), (*name).to_owned()),
        _ => return Err(Failure::Usage("name at most one resource".to_owned())),
    };
    let principal = principal.unwrap_or_default();
    let request = proto::ListRulesRequest { principal, resource_type, name };
    let rules = server.answer(server.security().list_rules(request).await)?.rules;
    let facts: Vec<_> = rules.iter().map(rule_facts).collect();
    Ok(output::write(format, &facts, &HEADING, rules.iter().map(rule_row).collect())?)
}

async fn explain(server: &Server, arguments: &Explain) -> Result<(), Failure> {
    let Explain { rights, host, member_of, output } = arguments;
    let group = |name: &String| format!("Group:{}", name.strip_prefix("Group:").unwrap_or(name));
    let (mut facts, mut rows, mut refused, mut mode) = (Vec::new(), Vec::new(), 0, proto::Mode::On);
    for right in rights.checked().map_err(Failure::Usage)? {
        let request = proto::ExplainRequest {
            principal: rights.principal.clone(),
            groups: member_of.iter().map(group).collect(),
            host: host.map(|host| host.to_string()).unwrap_or_default(),
            operation: right.operation.code().into(),
            resource_type: right.resource.code().into(),
            name: right.name.to_owned(),
        };
        let answer = server.answer(server.security().explain(request).await)?;
        mode = answer.mode();
        refused += usize::from(!answer.allowed);
        facts.push(json!({
            "operation": right.operation.to_string(),
            "resource": resource_name(right.resource.code().into()),
            "name": right.name,
            "allowed": answer.allowed,
            "rule": answer.rule.as_ref().map(rule_facts),
            "reason": answer.reason,
            "mode": mode_name(mode),
        }));
        rows.push(vec![
            if answer.allowed { "allowed" } else { "refused" }.to_owned(),
            answer.reason,
        ]);
    }
    output::write(output.format, &facts, &["decision", "reason"], rows)?;
    warn_unless_enforced(mode);
    match refused {
        0 => Ok(()),
        _ => Err(Failure::Found(format!("the ACLs refuse {refused} of {}", facts.len()))),
    }
}

async fn suggest(server: &Server, arguments: Suggest) -> Result<(), Failure> {
    let Suggest { principal, since, apply: is_applied, output } = arguments;
    let since_ms = since.map_or(0, |since| since.0.0);
    let request = proto::SuggestRulesRequest { principal: principal.clone(), since_ms };
    let answer = server.answer(server.security().suggest_rules(request).await)?;
    if answer.incomplete {
        eprintln!("thalweg: ACLs may be missing, because not every event could be used");
    }
    if answer.suggestions.is_empty() {
        eprintln!("thalweg: dry-run mode has recorded nothing that {principal} may not do");
    }
    let is_whole = !answer.incomplete && answer.suggestions.iter().all(|it| it.denied_by.is_none());
    let mut open = Vec::new();
    for proto::Suggestion { rule, count, denied_by } in answer.suggestions {
        match denied_by {
            Some(deny) => eprintln!(
                "thalweg: left out, because an ACL denies it: {}",
                rule_row(&deny).join(" ").escape_debug()
            ),
            None => open.push((rule.unwrap_or_default(), count)),
        }
    }
    if is_applied {
        let rules: Vec<_> = open.into_iter().map(|(rule, _)| rule).collect();
        apply(server, Change::Add, &rules, output.format).await?;
        let lacking = format!("{principal} may still be refused once the ACLs are enforced");
        return if is_whole { Ok(()) } else { Err(Failure::Incomplete(lacking)) };
    }
    let facts =
        open.iter().map(|(rule, count)| json!({ "rule": rule_facts(rule), "count": count }));
    let rows = open.iter().map(|(rule, count)| [rule_row(rule), vec![count.to_string()]].concat());
    let heading = [&HEADING[..], &["count"]].concat();
    Ok(output::write(output.format, &facts.collect::<Vec<_>>(), &heading, rows.collect())?)
}

async fn mode(
    server: &Server,
    wanted: Option<Mode>,
    allow_everyone: Option<bool>,
    format: OutputFormat,
) -> Result<(), Failure> {
    let mut client = server.security();
    let wanted = wanted.map(|mode| match mode {
        Mode::Off => proto::Mode::Off,
        Mode::Rehearse => proto::Mode::Rehearse,
        Mode::On => proto::Mode::On,
    });
    // In this order, no client that depends on open resources is refused in between.
    let changes = [
        allow_everyone.map(|_| (proto::Mode::Unspecified, allow_everyone)),
        wanted.map(|mode| (mode, None)),
    ];
    for (mode, allow_everyone_if_no_acl_found) in changes.into_iter().flatten() {
        let request =
            proto::SetAuthorizationRequest { mode: mode.into(), allow_everyone_if_no_acl_found };
        server.answer(client.set_authorization(request).await)?;
    }
    let request = proto::DescribeAuthorizationRequest {};
    let now = server.answer(client.describe_authorization(request).await)?;
    let (name, is_open) = (mode_name(now.mode()), now.allow_everyone_if_no_acl_found);
    let facts = json!({ "mode": name, "allow_everyone_if_no_acl_found": is_open });
    // Scripts read the table, so it has a second column only where an admin has opened resources.
    let columns = if is_open { 2 } else { 1 };
    let row = [name, "everyone"].map(str::to_owned)[..columns].to_vec();
    output::write(format, &facts, &["mode", "without a rule"][..columns], vec![row])?;
    if is_open {
        warn_if_cluster_is_open(server).await?;
    }
    Ok(())
}

/// The role `admin` needs no ACL, so a cluster often has none that names it.
async fn warn_if_cluster_is_open(server: &Server) -> Result<(), Failure> {
    let resource_type = ResourceType::Cluster.code().into();
    let request = proto::ListRulesRequest { resource_type, ..Default::default() };
    if server.answer(server.security().list_rules(request).await)?.rules.is_empty() {
        eprintln!(
            "thalweg: no ACL names the cluster, so every client may change ACLs and users; to \
             close it: thalweg acl allow Role:admin all --cluster"
        );
    }
    Ok(())
}

fn warn_unless_enforced(mode: proto::Mode) {
    if mode != proto::Mode::On {
        let mode = mode_name(mode);
        eprintln!("thalweg: ACLs are not enforced in the mode {mode}; see thalweg acl mode");
    }
}

pub(super) fn rule_facts(rule: &proto::Rule) -> Value {
    HEADING.into_iter().zip(rule_row(rule)).collect()
}

fn rule_row(rule: &proto::Rule) -> Vec<String> {
    vec![
        rule.principal.clone(),
        if rule.deny { "deny" } else { "allow" }.to_owned(),
        operation_name(rule.operation),
        resource_name(rule.resource_type),
        rule.name.clone(),
        if rule.prefix { "prefix" } else { "literal" }.to_owned(),
        rule.host.clone(),
    ]
}

/// A code that this build does not know is shown as it is.
pub(super) fn operation_name(code: i32) -> String {
    let known = i8::try_from(code).ok().and_then(Operation::from_code);
    known.map_or_else(|| code.to_string(), |operation| operation.to_string())
}

/// As its flag is called.
pub(super) fn resource_name(code: i32) -> String {
    let known = i8::try_from(code).ok().and_then(ResourceType::from_code);
    known.map_or_else(|| code.to_string(), |resource| resource.to_string().replace(' ', "-"))
}

pub(super) fn mode_name(mode: proto::Mode) -> &'static str {
    match mode {
        proto::Mode::Off => "off",
        proto::Mode::Rehearse => "rehearse",
        proto::Mode::On => "on",
        proto::Mode::Unspecified => "unknown",
    }
}
