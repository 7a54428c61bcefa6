//! The types of authorization: the operation that a client asks for, and its resource. The numbers are Kafka's.

use std::fmt;

/// The only name of the resource [`ResourceType::Cluster`].
pub const CLUSTER_RESOURCE_NAME: &str = "kafka-cluster";

/// The kind of resource that an ACL protects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display(rename_all = "lowercase")]
#[repr(i8)]
pub enum ResourceType {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    #[display("transactional id")]
    TransactionalId = 5,
    #[display("delegation token")]
    DelegationToken = 6,
    User = 7,
}

/// The operation that an ACL allows or denies. Only ACLs name [`Operation::All`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[repr(i8)]
pub enum Operation {
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

/// One operation on one resource: what a request needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Right<'a> {
    pub operation: Operation,
    pub resource: ResourceType,
    pub name: &'a str,
}

impl ResourceType {
    pub const ALL: [Self; 6] = [
        Self::Topic,
        Self::Group,
        Self::Cluster,
        Self::TransactionalId,
        Self::DelegationToken,
        Self::User,
    ];

    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|resource| resource.code() == code)
    }

    pub const fn code(self) -> i8 {
        self as i8
    }
}

impl Operation {
    pub const ALL: [Self; 14] = [
        Self::All,
        Self::Read,
        Self::Write,
        Self::Create,
        Self::Delete,
        Self::Alter,
        Self::Describe,
        Self::ClusterAction,
        Self::DescribeConfigs,
        Self::AlterConfigs,
        Self::IdempotentWrite,
        Self::CreateTokens,
        Self::DescribeTokens,
        Self::TwoPhaseCommit,
    ];

    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|operation| operation.code() == code)
    }

    pub const fn code(self) -> i8 {
        self as i8
    }

    pub const fn on_topic(self, name: &str) -> Right<'_> {
        Right { operation: self, resource: ResourceType::Topic, name }
    }

    pub const fn on_group(self, name: &str) -> Right<'_> {
        Right { operation: self, resource: ResourceType::Group, name }
    }

    pub const fn on_transactional_id(self, name: &str) -> Right<'_> {
        Right { operation: self, resource: ResourceType::TransactionalId, name }
    }

    pub const fn on_cluster(self) -> Right<'static> {
        Right { operation: self, resource: ResourceType::Cluster, name: CLUSTER_RESOURCE_NAME }
    }
}

impl fmt::Display for Right<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.resource {
            ResourceType::Cluster => write!(formatter, "{} on the cluster", self.operation),
            resource => write!(formatter, "{} on {resource} {:?}", self.operation, self.name),
        }
    }
}
