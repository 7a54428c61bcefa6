//! Requests to change security, to messages and back. They are made of the same parts as the facts.

use thalweg_metadata_core::access::{
    PatternFilter, Permission, Requester, RuleFilter, SecurityChange,
};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::internal::controller::v1::security_change::{
    AlterQuotas, Change, SetCredentials, VoidPass,
};
use thalweg_proto::internal::metadata::v1::CredentialName;
use thalweg_types::access::{Operation, ResourceType};
use thalweg_types::{Identity, ScramMechanism};

use super::DecodeError;
use super::security::{
    coded, credential_from_proto, credential_to_proto, entity_from_proto, entity_to_proto,
    holder_from_proto, holder_to_proto, membership_from_proto, membership_to_proto,
    mode_from_proto, mode_to_proto, parsed, pass_from_proto, pass_to_proto, present,
    rate_from_proto, rate_to_proto, rule_from_proto, rule_to_proto,
};

pub fn security_request_to_proto(
    requester: &Requester,
    changes: Vec<SecurityChange>,
) -> proto::AlterSecurityRequest {
    proto::AlterSecurityRequest {
        principal: requester.identity.principal.to_string(),
        groups: requester.identity.groups.iter().map(ToString::to_string).collect(),
        passwordless: requester.is_passwordless,
        changes: changes.into_iter().map(change_to_proto).collect(),
    }
}

pub fn security_request_from_proto(
    request: proto::AlterSecurityRequest,
) -> Result<(Requester, Vec<SecurityChange>), DecodeError> {
    let groups = request.groups.into_iter().map(Into::into).collect();
    let identity = Identity { groups, ..Identity::named(&request.principal) };
    let changes = request.changes.into_iter().map(change_from_proto).collect::<Result<_, _>>()?;
    Ok((Requester { identity, is_passwordless: request.passwordless }, changes))
}

fn change_to_proto(change: SecurityChange) -> proto::SecurityChange {
    let change = match change {
        SecurityChange::AddRule(rule) => Change::AddRule(rule_to_proto(&rule)),
        SecurityChange::RemoveRules(filter) => Change::RemoveRules(filter_to_proto(filter)),
        SecurityChange::SetCredentials { user, credentials } => {
            let credentials = credentials.iter().map(|it| credential_to_proto(it.0, &it.1));
            Change::SetCredentials(SetCredentials { user, credentials: credentials.collect() })
        }
        SecurityChange::DeleteCredential { user, mechanism } => {
            Change::DeleteCredential(CredentialName { user, mechanism: mechanism.code().into() })
        }
        SecurityChange::DeleteUser { user } => Change::DeleteUser(user),
        SecurityChange::AddMember(it) => Change::AddMember(membership_to_proto(it)),
        SecurityChange::RemoveMember(it) => Change::RemoveMember(membership_to_proto(it)),
        SecurityChange::SetMode(mode) => Change::SetMode(mode_to_proto(mode)),
        SecurityChange::SetUnnamedOpen(is_open) => Change::SetUnnamedOpen(is_open),
        SecurityChange::VoidPass(holder, pass) => Change::VoidPass(VoidPass {
            holder: Some(holder_to_proto(holder)),
            pass: Some(pass_to_proto(pass)),
        }),
        SecurityChange::AlterQuotas { entity, rates, validate_only } => {
            let rates = rates.into_iter().map(rate_to_proto).collect();
            Change::AlterQuotas(AlterQuotas {
                entity: entity_to_proto(&entity),
                rates,
                validate_only,
            })
        }
    };
    proto::SecurityChange { change: Some(change) }
}

fn change_from_proto(change: proto::SecurityChange) -> Result<SecurityChange, DecodeError> {
    Ok(match present("change", change.change)? {
        Change::AddRule(rule) => SecurityChange::AddRule(rule_from_proto(rule)?),
        Change::RemoveRules(filter) => SecurityChange::RemoveRules(filter_from_proto(filter)?),
        Change::SetCredentials(SetCredentials { user, credentials }) => {
            let credentials = credentials.into_iter().map(credential_from_proto);
            SecurityChange::SetCredentials {
                user,
                credentials: credentials.collect::<Result<_, _>>()?,
            }
        }
        Change::DeleteCredential(CredentialName { user, mechanism }) => {
            let mechanism = coded("mechanism", mechanism, ScramMechanism::from_code)?;
            SecurityChange::DeleteCredential { user, mechanism }
        }
        Change::DeleteUser(user) => SecurityChange::DeleteUser { user },
        Change::AddMember(it) => SecurityChange::AddMember(membership_from_proto(it)),
        Change::RemoveMember(it) => SecurityChange::RemoveMember(membership_from_proto(it)),
        Change::SetMode(mode) => SecurityChange::SetMode(mode_from_proto(mode)?),
        Change::SetUnnamedOpen(is_open) => SecurityChange::SetUnnamedOpen(is_open),
        Change::VoidPass(VoidPass { holder, pass }) => SecurityChange::VoidPass(
            holder_from_proto(present("holder", holder)?)?,
            pass_from_proto(present("pass", pass)?),
        ),
        Change::AlterQuotas(AlterQuotas { entity, rates, validate_only }) => {
            let rates = rates.into_iter().map(rate_from_proto).collect::<Result<_, _>>()?;
            SecurityChange::AlterQuotas {
                entity: entity_from_proto(&entity)?,
                rates,
                validate_only,
            }
        }
    })
}

fn filter_to_proto(filter: RuleFilter) -> proto::RuleFilter {
    proto::RuleFilter {
        resource_type: filter.resource.map(|it| it.code().into()),
        pattern_type: filter.pattern.code().into(),
        name: filter.name,
        principal: filter.principal,
        host: filter.host.map(|host| host.to_string()),
        operation: filter.operation.map(|it| it.code().into()),
        permission_type: filter.permission.map(|it| it.code().into()),
    }
}

fn filter_from_proto(filter: proto::RuleFilter) -> Result<RuleFilter, DecodeError> {
    let resource = |code| coded("resource_type", code, ResourceType::from_code);
    let operation = |code| coded("operation", code, Operation::from_code);
    let permission = |code| coded("permission_type", code, Permission::from_code);
    Ok(RuleFilter {
        resource: filter.resource_type.map(resource).transpose()?,
        pattern: coded("pattern_type", filter.pattern_type, PatternFilter::from_code)?,
        name: filter.name,
        principal: filter.principal,
        host: filter.host.map(|host| parsed("host", &host)).transpose()?,
        operation: filter.operation.map(operation).transpose()?,
        permission: filter.permission_type.map(permission).transpose()?,
    })
}
