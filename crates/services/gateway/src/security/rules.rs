//! Lists and changes ACLs, and explains their decisions.

use std::net::IpAddr;

use thalweg_access::Refusal;
use thalweg_metadata_core::access::{
    NAME_BYTES_MAX, PatternFilter, Rule, RuleFilter, SecurityChange,
};
use thalweg_proto::security::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::access::Operation;
use thalweg_types::{Caller, Identity};

use super::{CHANGES_MAX, alter, wire};
use crate::call::Call;
use crate::convert;

const GROUPS_MAX: usize = 100;

pub(super) async fn list(
    call: &Call,
    request: proto::ListRulesRequest,
) -> Result<proto::ListRulesResponse, Error> {
    let proto::ListRulesRequest { principal, resource_type, name } = request;
    let filter = RuleFilter {
        resource: (resource_type != 0).then(|| wire::resource_type(resource_type)).transpose()?,
        pattern: PatternFilter::Match,
        name: Some(name).filter(|name| !name.is_empty()),
        principal: Some(principal).filter(|principal| !principal.is_empty()),
        ..RuleFilter::default()
    };
    let rules = call.image().access().rules(&filter).into_iter().map(wire::from_rule).collect();
    Ok(proto::ListRulesResponse { rules })
}

pub(super) async fn add(
    call: &Call,
    request: proto::AddRulesRequest,
) -> Result<proto::AddRulesResponse, Error> {
    let results = change(call, request.rules, SecurityChange::AddRule).await?;
    Ok(proto::AddRulesResponse { results })
}

pub(super) async fn remove(
    call: &Call,
    request: proto::RemoveRulesRequest,
) -> Result<proto::RemoveRulesResponse, Error> {
    let remove = |rule: Rule| SecurityChange::RemoveRules((&rule).into());
    Ok(proto::RemoveRulesResponse { results: change(call, request.rules, remove).await? })
}

/// An invalid ACL fails the whole call, and nothing is changed.
async fn change(
    call: &Call,
    rules: Vec<proto::Rule>,
    change: fn(Rule) -> SecurityChange,
) -> Result<Vec<proto::RuleResult>, Error> {
    convert::some_but_at_most("rules", rules.len(), CHANGES_MAX)?;
    let rules: Vec<_> = rules.into_iter().map(wire::rule).collect::<Result<_, _>>()?;
    let results = alter(call, rules.iter().cloned().map(change).collect()).await?;
    let results = rules.iter().zip(results).map(|(rule, result)| {
        let (changed, error) = wire::outcome(result);
        proto::RuleResult { rule: Some(wire::from_rule(rule)), changed, error }
    });
    Ok(results.collect())
}

pub(super) async fn explain(
    call: &Call,
    request: proto::ExplainRequest,
) -> Result<proto::ExplainResponse, Error> {
    let caller = &call.context.caller;
    let right = wire::right(request.operation, request.resource_type, &request.name)?;
    if right.operation == Operation::All {
        return Err(Error::invalid_request("no request needs All; ask about one operation"));
    }
    convert::at_most("the length of name", right.name.len(), NAME_BYTES_MAX)?;
    let (identity, host) = subject(&request, caller)?;
    // The response shows ACLs, so the caller needs permission to list them unless they are its own.
    let is_own = identity.principal == caller.identity.principal
        && identity.groups.iter().all(|group| caller.identity.groups.contains(group));
    if !is_own {
        call.require(Operation::Describe.on_cluster())?;
    }
    let image = call.image();
    let verdict = image.access().decide(&identity, host, right);
    Ok(proto::ExplainResponse {
        allowed: verdict.is_allowed(),
        rule: verdict.rule().map(wire::from_rule),
        reason: if verdict.is_allowed() {
            verdict.explain(&identity, right)
        } else {
            Refusal::of(&identity, right, &verdict).message
        },
        mode: wire::mode_of(&image),
    })
}

/// The client that the question is about, and its address.
fn subject(
    request: &proto::ExplainRequest,
    caller: &Caller,
) -> Result<(Identity, Option<IpAddr>), Error> {
    let proto::ExplainRequest { principal, groups, host, .. } = request;
    convert::at_most("the length of principal", principal.len(), NAME_BYTES_MAX)?;
    convert::at_most("the number of groups", groups.len(), GROUPS_MAX)?;
    let invalid =
        |_| Error::invalid_request(format!("host {:?} is not an IP address", convert::shown(host)));
    let host = (!host.is_empty()).then(|| host.parse().map_err(invalid)).transpose()?;
    let (mut identity, host) = if principal.is_empty() {
        (caller.identity.clone(), host.or_else(|| Some(caller.peer?.ip())))
    } else {
        (Identity::named(principal), host)
    };
    identity.groups.extend(groups.iter().map(|group| group.as_str().into()));
    Ok((identity, host))
}
