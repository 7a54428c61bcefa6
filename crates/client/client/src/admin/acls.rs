//! Access control lists.

use thalweg_kafka_codec::KafkaString;
use thalweg_kafka_codec::messages::create_acls::AclCreation;
use thalweg_kafka_codec::messages::delete_acls::{DeleteAclsFilter, DeleteAclsFilterResult};
use thalweg_kafka_codec::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use thalweg_types::access::{CLUSTER_RESOURCE_NAME, Operation, ResourceType};

use super::items::{check, keys, malformed};
use super::rounds::{Effect, Target};
use super::{Admin, Results};
use crate::Error;

/// In a filter, the code that matches every value.
const ANY: i8 = 1;

/// One ACL: it allows or denies a principal an operation on some resources.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    /// The kind of resource.
    pub resource: ResourceType,
    /// The resource's name or prefix. The literal `*` stands for all.
    pub name: String,
    /// How `name` is compared.
    pub pattern: PatternType,
    /// Such as `User:alice`.
    pub principal: String,
    /// The client's address, or `*`.
    pub host: String,
    /// What the rule is about.
    pub operation: Operation,
    /// Whether it allows or denies.
    pub permission: Permission,
}

/// How the name in an ACL is compared with a resource's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PatternType {
    /// It is the whole name.
    Literal = 3,
    /// It is the start of the name.
    Prefixed = 4,
}

/// Whether an ACL allows or denies. A denial wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Permission {
    /// It forbids.
    Deny = 2,
    /// It permits.
    Allow = 3,
}

/// Selects the ACLs that have all given fields. The default selects every ACL.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclFilter {
    /// As [`Acl::resource`].
    pub resource: Option<ResourceType>,
    /// As [`Acl::name`].
    pub name: Option<String>,
    /// As [`Acl::pattern`].
    pub pattern: Option<PatternType>,
    /// As [`Acl::principal`].
    pub principal: Option<String>,
    /// As [`Acl::host`].
    pub host: Option<String>,
    /// As [`Acl::operation`].
    pub operation: Option<Operation>,
    /// As [`Acl::permission`].
    pub permission: Option<Permission>,
}

impl Acl {
    /// Allows an operation on one resource, from any host.
    pub fn allow(
        principal: &str,
        operation: Operation,
        resource: ResourceType,
        name: &str,
    ) -> Self {
        Self {
            resource,
            name: name.to_owned(),
            pattern: PatternType::Literal,
            principal: principal.to_owned(),
            host: "*".to_owned(),
            operation,
            permission: Permission::Allow,
        }
    }

    /// Allows an operation on the cluster, from any host.
    pub fn allow_on_cluster(principal: &str, operation: Operation) -> Self {
        Self::allow(principal, operation, ResourceType::Cluster, CLUSTER_RESOURCE_NAME)
    }

    fn on_the_wire(&self) -> AclCreation {
        AclCreation {
            resource_type: self.resource.code(),
            resource_name: self.name.as_str().into(),
            resource_pattern_type: self.pattern as i8,
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: self.operation.code(),
            permission_type: self.permission as i8,
        }
    }

    /// `codes` are those of the resource, the pattern, the operation and the permission.
    fn read(codes: [i8; 4], name: &str, principal: &str, host: &str) -> Result<Self, Error> {
        let known = || {
            let patterns = [PatternType::Literal, PatternType::Prefixed];
            let permissions = [Permission::Deny, Permission::Allow];
            Some(Self {
                resource: ResourceType::from_code(codes[0])?,
                name: name.to_owned(),
                pattern: patterns.into_iter().find(|it| *it as i8 == codes[1])?,
                principal: principal.to_owned(),
                host: host.to_owned(),
                operation: Operation::from_code(codes[2])?,
                permission: permissions.into_iter().find(|it| *it as i8 == codes[3])?,
            })
        };
        known().ok_or_else(|| malformed(&format!("has a rule with unknown codes {codes:?}")))
    }
}

impl AclFilter {
    fn on_the_wire(&self) -> DeleteAclsFilter {
        let text = |text: &Option<String>| text.as_deref().map(KafkaString::from);
        DeleteAclsFilter {
            resource_type_filter: self.resource.map_or(ANY, ResourceType::code),
            resource_name_filter: text(&self.name),
            pattern_type_filter: self.pattern.map_or(ANY, |it| it as i8),
            principal_filter: text(&self.principal),
            host_filter: text(&self.host),
            operation: self.operation.map_or(ANY, Operation::code),
            permission_type: self.permission.map_or(ANY, |it| it as i8),
        }
    }
}

impl From<Acl> for AclFilter {
    /// Selects exactly this ACL.
    fn from(acl: Acl) -> Self {
        Self {
            resource: Some(acl.resource),
            name: Some(acl.name),
            pattern: Some(acl.pattern),
            principal: Some(acl.principal),
            host: Some(acl.host),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }
}

impl Admin {
    /// Adds ACLs. Adding an ACL that exists changes nothing.
    pub async fn create_acls(&self, acls: &[Acl]) -> Results<Acl> {
        self.each(
            Effect::Write,
            keys(acls),
            |_| Target::Controller,
            |acls, _| CreateAclsRequest {
                creations: acls.iter().map(|(it, ())| it.on_the_wire()).collect(),
            },
            |response, acls| {
                let results =
                    response.results.iter().map(|it| check(it.error_code, &it.error_message));
                Ok(acls.iter().map(|(acl, ())| acl.clone()).zip(results).collect())
            },
        )
        .await
    }

    /// The ACLs that the filter selects, sorted.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, Error> {
        let request = |_| {
            let filter = filter.on_the_wire();
            DescribeAclsRequest {
                resource_type_filter: filter.resource_type_filter,
                resource_name_filter: filter.resource_name_filter,
                pattern_type_filter: filter.pattern_type_filter,
                principal_filter: filter.principal_filter,
                host_filter: filter.host_filter,
                operation: filter.operation,
                permission_type: filter.permission_type,
            }
        };
        self.one(Effect::Read, Target::Controller, request, |response| {
            check(response.error_code, &response.error_message)?;
            let mut acls = Vec::new();
            for on in &response.resources {
                for it in &on.acls {
                    let codes =
                        [on.resource_type, on.pattern_type, it.operation, it.permission_type];
                    acls.push(Acl::read(codes, &on.resource_name, &it.principal, &it.host)?);
                }
            }
            acls.sort();
            Ok(acls)
        })
        .await
    }

    /// Deletes the ACLs that each filter selects, and returns them.
    pub async fn delete_acls(&self, filters: &[AclFilter]) -> Results<AclFilter, Vec<Acl>> {
        self.each(
            Effect::Write,
            keys(filters),
            |_| Target::Controller,
            |filters, _| DeleteAclsRequest {
                filters: filters.iter().map(|(it, ())| it.on_the_wire()).collect(),
            },
            |response, filters| {
                let results = response.filter_results.iter().map(deleted);
                Ok(filters.iter().map(|(filter, ())| filter.clone()).zip(results).collect())
            },
        )
        .await
    }
}

fn deleted(result: &DeleteAclsFilterResult) -> Result<Vec<Acl>, Error> {
    check(result.error_code, &result.error_message)?;
    let acls = result.matching_acls.iter().map(|it| {
        check(it.error_code, &it.error_message)?;
        let codes = [it.resource_type, it.pattern_type, it.operation, it.permission_type];
        Acl::read(codes, &it.resource_name, &it.principal, &it.host)
    });
    acls.collect()
}
