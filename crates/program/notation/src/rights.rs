//! Principals as people type them, and the permissions for which an ACL has an effect.

use thalweg_types::access::{Operation, ResourceType};

pub fn principal(text: &str) -> Result<String, String> {
    let (kind, name) = text.trim().split_once(':').unwrap_or_else(|| ("User", text.trim()));
    match ["User", "Group", "Role"].into_iter().find(|known| known.eq_ignore_ascii_case(kind)) {
        Some(kind) if !name.is_empty() => Ok(format!("{kind}:{name}")),
        _ => Err("expected a user's name, User:NAME, Group:NAME or Role:NAME".to_owned()),
    }
}

/// Whether any call of Kafka's needs this operation on this kind of resource.
pub fn is_used(operation: Operation, resource: ResourceType) -> bool {
    use {Operation as O, ResourceType as R};
    match operation {
        O::All => true,
        O::Describe => resource != R::User,
        O::Read | O::Delete => matches!(resource, R::Topic | R::Group),
        O::Write => matches!(resource, R::Topic | R::TransactionalId),
        O::Create | O::Alter => matches!(resource, R::Topic | R::Cluster),
        O::DescribeConfigs | O::AlterConfigs => {
            matches!(resource, R::Topic | R::Group | R::Cluster)
        }
        O::ClusterAction | O::IdempotentWrite => resource == R::Cluster,
        O::CreateTokens | O::DescribeTokens => resource == R::User,
        O::TwoPhaseCommit => resource == R::TransactionalId,
    }
}
