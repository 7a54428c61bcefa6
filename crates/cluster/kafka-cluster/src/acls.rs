//! DescribeAcls, CreateAcls and DeleteAcls (KIP-140, KIP-290).
//!
//! While authorization is off they answer SECURITY_DISABLED, like Kafka without an authorizer. Tools take a successful answer to mean
//! that ACLs are enforced.

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::create_acls::{AclCreation, AclCreationResult};
use thalweg_kafka::messages::delete_acls::{
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use thalweg_kafka::messages::describe_acls::{AclDescription, DescribeAclsResource};
use thalweg_kafka::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use thalweg_metadata_core::Image;
use thalweg_metadata_core::access::{
    Altered, Host, Mode, Pattern, PatternFilter, Permission, Rule, RuleFilter, SecurityChange,
};
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, ResourceType};

use crate::Call;
use crate::security_changes::{alter, told};

/// In a filter: every resource type, operation or permission.
const ANY: i8 = 1;

pub(crate) fn describe_acls(image: &Image, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = enabled(image).and_then(|()| {
        filter(DeleteAclsFilter {
            resource_type_filter: request.resource_type_filter,
            resource_name_filter: request.resource_name_filter,
            pattern_type_filter: request.pattern_type_filter,
            principal_filter: request.principal_filter,
            host_filter: request.host_filter,
            operation: request.operation,
            permission_type: request.permission_type,
        })
    });
    let (error_code, error_message) = told(&filter);
    let rules =
        filter.ok().flatten().map(|filter| image.access().rules(&filter)).unwrap_or_default();
    let by_resource = rules.chunk_by(|one, other| {
        (one.resource, one.pattern, &one.name) == (other.resource, other.pattern, &other.name)
    });
    let resources = by_resource.filter_map(resource).collect();
    DescribeAclsResponse { throttle_time_ms: 0, error_code, error_message, resources }
}

pub(crate) async fn create_acls(call: &Call<'_>, request: CreateAclsRequest) -> CreateAclsResponse {
    let enabled = enabled(&call.member.image());
    let change = |it| enabled.clone().and_then(|()| rule(it)).map(SecurityChange::AddRule);
    let results = alter(call, request.creations.iter().map(change).collect()).await;
    let results = results.iter().map(told);
    let results =
        results.map(|(error_code, error_message)| AclCreationResult { error_code, error_message });
    CreateAclsResponse { throttle_time_ms: 0, results: results.collect() }
}

pub(crate) async fn delete_acls(call: &Call<'_>, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let enabled = enabled(&call.member.image());
    let filters = request.filters.into_iter().map(|it| enabled.clone().and_then(|()| filter(it)));
    let filters: Vec<_> = filters.collect();
    let changes = filters.iter().cloned().filter_map(Result::transpose);
    let changes = changes.map(|filter| filter.map(SecurityChange::RemoveRules));
    let mut decided = alter(call, changes.collect()).await.into_iter();
    let results = filters.iter().filter_map(|filter| match filter {
        Ok(None) => Some(Ok(Altered { is_changed: false, removed_rules: Vec::new() })),
        _ => decided.next(),
    });
    let results: Vec<_> = results.collect();
    let results = results.iter().map(|result| {
        let (error_code, error_message) = told(result);
        let removed = result.iter().flat_map(|altered| &altered.removed_rules);
        DeleteAclsFilterResult {
            error_code,
            error_message,
            matching_acls: removed.map(matching).collect(),
        }
    });
    DeleteAclsResponse { throttle_time_ms: 0, filter_results: results.collect() }
}

fn enabled(image: &Image) -> Result<(), Error> {
    let message = "authorization is off, so all requests are allowed. To prepare ACLs, run \
                   `thalweg acl mode rehearse`";
    match image.access().mode() {
        Mode::Off => Err(Error::new(ErrorCode::SecurityDisabled, message)),
        Mode::Rehearse | Mode::On => Ok(()),
    }
}

fn rule(creation: &AclCreation) -> Result<Rule, Error> {
    Ok(Rule {
        resource: known("resource type", creation.resource_type, ResourceType::from_code)?,
        pattern: known("pattern type", creation.resource_pattern_type, Pattern::from_code)?,
        name: creation.resource_name.to_string(),
        principal: creation.principal.to_string(),
        host: host(&creation.host)?,
        operation: known("operation", creation.operation, Operation::from_code)?,
        permission: known("permission type", creation.permission_type, Permission::from_code)?,
    })
}

/// `None`: the filter matches nothing, because no ACL can have such a host.
fn filter(filter: DeleteAclsFilter) -> Result<Option<RuleFilter>, Error> {
    let Ok(host) = filter.host_filter.as_ref().map(host).transpose() else { return Ok(None) };
    Ok(Some(RuleFilter {
        resource: unless_any(
            "resource type",
            filter.resource_type_filter,
            ResourceType::from_code,
        )?,
        pattern: known("pattern type", filter.pattern_type_filter, PatternFilter::from_code)?,
        name: filter.resource_name_filter.map(|name| name.to_string()),
        principal: filter.principal_filter.map(|principal| principal.to_string()),
        host,
        operation: unless_any("operation", filter.operation, Operation::from_code)?,
        permission: unless_any("permission type", filter.permission_type, Permission::from_code)?,
    }))
}

fn host(text: &KafkaString) -> Result<Host, Error> {
    text.parse::<Host>().map_err(|error| Error::invalid_request(error.to_string()))
}

fn known<T>(what: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<T, Error> {
    from_code(code).ok_or_else(|| Error::invalid_request(format!("invalid {what} {code}")))
}

fn unless_any<T>(what: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<Option<T>, Error> {
    (code != ANY).then(|| known(what, code, from_code)).transpose()
}

/// The ACLs of one resource.
fn resource(rules: &[&Rule]) -> Option<DescribeAclsResource> {
    let first = rules.first()?;
    let acls = rules.iter().map(|rule| AclDescription {
        principal: rule.principal.as_str().into(),
        host: rule.host.as_str().into(),
        operation: rule.operation.code(),
        permission_type: rule.permission.code(),
    });
    Some(DescribeAclsResource {
        resource_type: first.resource.code(),
        resource_name: first.name.as_str().into(),
        pattern_type: first.pattern.code(),
        acls: acls.collect(),
    })
}

fn matching(rule: &Rule) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_code: ErrorCode::None.code(),
        error_message: None,
        resource_type: rule.resource.code(),
        resource_name: rule.name.as_str().into(),
        pattern_type: rule.pattern.code(),
        principal: rule.principal.as_str().into(),
        host: rule.host.as_str().into(),
        operation: rule.operation.code(),
        permission_type: rule.permission.code(),
    }
}
