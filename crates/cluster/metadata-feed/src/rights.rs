//! Converts ACLs, permissions and the authorization mode to and from the public protobuf messages. The controller checks an ACL's names.

use thalweg_metadata_core::Image;
use thalweg_metadata_core::access::{Altered, Host, InvalidHost, Mode, Pattern, Permission, Rule};
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_proto::security::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::access::{CLUSTER_RESOURCE_NAME, Operation, ResourceType, Right};

pub fn rule(rule: proto::Rule) -> Result<Rule, Error> {
    let right = right(rule.operation, rule.resource_type, &rule.name)?;
    let invalid = |error: InvalidHost| Error::invalid_request(error.to_string());
    Ok(Rule {
        pattern: if rule.prefix { Pattern::Prefix } else { Pattern::Literal },
        host: if rule.host.is_empty() {
            Host::any()
        } else {
            rule.host.parse().map_err(invalid)?
        },
        permission: if rule.deny { Permission::Deny } else { Permission::Allow },
        ..Rule::allowing(&rule.principal, right)
    })
}

pub fn from_rule(rule: &Rule) -> proto::Rule {
    proto::Rule {
        principal: rule.principal.clone(),
        operation: rule.operation.code().into(),
        resource_type: rule.resource.code().into(),
        name: rule.name.clone(),
        prefix: rule.pattern == Pattern::Prefix,
        host: rule.host.to_string(),
        deny: rule.permission == Permission::Deny,
    }
}

pub fn right(operation: i32, resource: i32, name: &str) -> Result<Right<'_>, Error> {
    let known = i8::try_from(operation).ok().and_then(Operation::from_code);
    let operation = known.ok_or_else(|| invalid("operation", operation))?;
    let resource = resource_type(resource)?;
    let is_cluster = resource == ResourceType::Cluster && name.is_empty();
    Ok(Right { operation, resource, name: if is_cluster { CLUSTER_RESOURCE_NAME } else { name } })
}

pub fn resource_type(code: i32) -> Result<ResourceType, Error> {
    let known = i8::try_from(code).ok().and_then(ResourceType::from_code);
    known.ok_or_else(|| invalid("resource_type", code))
}

pub fn mode(code: i32) -> Result<Mode, Error> {
    match proto::Mode::try_from(code) {
        Ok(proto::Mode::Off) => Ok(Mode::Off),
        Ok(proto::Mode::Rehearse) => Ok(Mode::Rehearse),
        Ok(proto::Mode::On) => Ok(Mode::On),
        Ok(proto::Mode::Unspecified) | Err(_) => Err(invalid("mode", code)),
    }
}

pub fn mode_of(image: &Image) -> i32 {
    let mode = match image.access().mode() {
        Mode::Off => proto::Mode::Off,
        Mode::Rehearse => proto::Mode::Rehearse,
        Mode::On => proto::Mode::On,
    };
    mode.into()
}

/// The fields `changed` and `error` of a result.
pub fn outcome(result: Result<Altered, Error>) -> (bool, Option<ErrorDetail>) {
    match result {
        Ok(altered) => (altered.is_changed, None),
        Err(error) => (false, Some(error.to_detail())),
    }
}

pub fn invalid(field: &str, code: i32) -> Error {
    Error::invalid_request(match code {
        0 => format!("{field} is required"),
        _ => format!("invalid value {code} for {field}"),
    })
}
