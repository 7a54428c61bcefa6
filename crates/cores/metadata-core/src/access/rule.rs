//! One ACL: Kafka's ACL binding.

use std::fmt;
use std::net::IpAddr;

use thalweg_types::access::{Operation, ResourceType, Right};

use super::{Host, WILDCARD};

/// Allows or denies one operation to one principal. The whole ACL is its key, so removing one never affects another.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rule {
    // Searches rely on ACLs sorting by these three fields first.
    pub resource: ResourceType,
    pub pattern: Pattern,
    pub name: String,
    /// `User:NAME`, `Group:NAME`, `Role:NAME` or `User:*`.
    pub principal: String,
    pub host: Host,
    pub operation: Operation,
    pub permission: Permission,
}

/// How an ACL's name is compared (KIP-290). The numbers are Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum Pattern {
    /// The whole name, or `*` for every name.
    Literal = 3,
    Prefix = 4,
}

/// The numbers are Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display(rename_all = "lowercase")]
#[repr(i8)]
pub enum Permission {
    Deny = 2,
    Allow = 3,
}

impl Rule {
    /// The ACL that gives a principal exactly this permission, from any host.
    pub fn allowing(principal: &str, right: Right<'_>) -> Self {
        Self {
            resource: right.resource,
            pattern: Pattern::Literal,
            name: right.name.to_owned(),
            principal: principal.to_owned(),
            host: Host::any(),
            operation: right.operation,
            permission: Permission::Allow,
        }
    }

    pub(super) fn target(&self) -> (ResourceType, Pattern, &[u8]) {
        (self.resource, self.pattern, self.name.as_bytes())
    }

    /// Whether the ACL applies to this operation from this address.
    pub(super) fn covers(&self, operation: Operation, address: Option<IpAddr>) -> bool {
        use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let is_implied = matches!(
            (self.operation, operation),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        );
        let is_allow = self.permission == Permission::Allow;
        let is_from_host = match address {
            Some(address) => self.host.contains(address),
            None => self.host.is_any() || !is_allow,
        };
        is_from_host
            && (self.operation == operation || self.operation == All || is_allow && is_implied)
    }
}

impl Pattern {
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Literal, Self::Prefix].into_iter().find(|pattern| pattern.code() == code)
    }

    pub const fn code(self) -> i8 {
        self as i8
    }
}

impl Permission {
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Deny, Self::Allow].into_iter().find(|permission| permission.code() == code)
    }

    pub const fn code(self) -> i8 {
        self as i8
    }
}

/// As in `allow User:alice Read on every topic starting with "orders." from 10.0.0.0/8`.
impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource, pattern, name, principal, host, operation, permission } = self;
        write!(formatter, "{permission} {principal} {operation} on ")?;
        match pattern {
            Pattern::Prefix => write!(formatter, "every {resource} starting with {name:?}"),
            Pattern::Literal if *resource == ResourceType::Cluster => {
                formatter.write_str("the cluster")
            }
            Pattern::Literal if name == WILDCARD => write!(formatter, "every {resource}"),
            Pattern::Literal => write!(formatter, "{resource} {name:?}"),
        }?;
        if host.is_any() { Ok(()) } else { write!(formatter, " from {host}") }
    }
}
