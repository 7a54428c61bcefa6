//! One thing that happened, without its time: equal events can be merged.

use serde::{Deserialize, Serialize};
use thalweg_types::Caller;
use thalweg_types::access::{Operation, ResourceType, Right};

/// Longest text that a client can choose. Longer ones are cut.
const TEXT_BYTES_MAX: usize = 256;
const DETAIL_BYTES_MAX: usize = 1024;
const GROUPS_MAX: usize = 32;

/// Its fields are stored under these names; `record.rs` describes them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Event {
    /// A [`Kind`]'s name, or one that a later release has added.
    pub kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub principal: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub host: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub listener: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub action: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub operation: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub resource: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::AsRefStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Kind {
    Login,
    LoginFailed,
    Refused,
    /// Allowed only because authorization was in dry-run mode.
    Rehearsed,
    Change,
    /// A node, a controller or replicas have come, gone or moved.
    Cluster,
    /// A period without writes, or without a controller.
    Outage,
    /// Stands for events that were dropped.
    Lost,
}

impl Event {
    pub(crate) fn new(kind: Kind) -> Self {
        Self { kind: kind.as_ref().to_owned(), ..Self::default() }
    }

    /// The port is left out, so that the events of several connections merge.
    pub(crate) fn by(kind: Kind, caller: &Caller) -> Self {
        let groups = caller.identity.groups.iter().take(GROUPS_MAX);
        Self {
            principal: cut(&caller.identity.principal, TEXT_BYTES_MAX),
            groups: groups.map(|group| cut(group, TEXT_BYTES_MAX)).collect(),
            host: caller.peer.map(|peer| peer.ip().to_canonical().to_string()).unwrap_or_default(),
            listener: caller.listener.to_string(),
            ..Self::new(kind)
        }
    }

    pub(crate) fn doing(self, action: &str) -> Self {
        Self { action: cut(action, TEXT_BYTES_MAX), ..self }
    }

    pub(crate) fn needing(self, right: Right<'_>) -> Self {
        Self {
            operation: operation_name(right.operation).to_owned(),
            resource: resource_name(right.resource).to_owned(),
            name: cut(right.name, TEXT_BYTES_MAX),
            ..self
        }
    }

    pub(crate) fn with_detail(self, detail: &str) -> Self {
        Self { detail: cut(detail, DETAIL_BYTES_MAX), ..self }
    }

    pub fn is(&self, kind: Kind) -> bool {
        self.kind == kind.as_ref()
    }

    /// The permission that was checked, if any.
    pub fn right(&self) -> Option<Right<'_>> {
        let operation =
            Operation::ALL.into_iter().find(|it| operation_name(*it) == self.operation)?;
        let resource =
            ResourceType::ALL.into_iter().find(|it| resource_name(*it) == self.resource)?;
        Some(Right { operation, resource, name: &self.name })
    }

    pub(crate) fn is_name_cut(&self) -> bool {
        self.name.len() > TEXT_BYTES_MAX
    }

    /// About what it takes in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        let texts = [
            &self.kind,
            &self.principal,
            &self.host,
            &self.listener,
            &self.action,
            &self.operation,
            &self.resource,
            &self.name,
            &self.detail,
        ];
        let texts = texts.into_iter().chain(&self.groups);
        texts.map(|text| size_of::<String>() + text.len()).sum::<usize>() + size_of::<Vec<String>>()
    }
}

/// A text that was cut ends in an ellipsis, and is longer than `bytes_max`. So it differs from every text that was not.
fn cut(text: &str, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        format!("{}…", &text[..text.ceil_char_boundary(bytes_max)])
    } else {
        text.to_owned()
    }
}

// These names are stored, so they must not follow a `Display` text.

const fn operation_name(operation: Operation) -> &'static str {
    match operation {
        Operation::All => "all",
        Operation::Read => "read",
        Operation::Write => "write",
        Operation::Create => "create",
        Operation::Delete => "delete",
        Operation::Alter => "alter",
        Operation::Describe => "describe",
        Operation::ClusterAction => "cluster-action",
        Operation::DescribeConfigs => "describe-configs",
        Operation::AlterConfigs => "alter-configs",
        Operation::IdempotentWrite => "idempotent-write",
        Operation::CreateTokens => "create-tokens",
        Operation::DescribeTokens => "describe-tokens",
        Operation::TwoPhaseCommit => "two-phase-commit",
    }
}

const fn resource_name(resource: ResourceType) -> &'static str {
    match resource {
        ResourceType::Topic => "topic",
        ResourceType::Group => "group",
        ResourceType::Cluster => "cluster",
        ResourceType::TransactionalId => "transactional-id",
        ResourceType::DelegationToken => "delegation-token",
        ResourceType::User => "user",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_right_is_read_as_it_was_written() {
        for operation in Operation::ALL {
            for resource in ResourceType::ALL {
                let right = Right { operation, resource, name: "a" };
                assert_eq!(Event::new(Kind::Refused).needing(right).right(), Some(right));
            }
        }
    }

    #[test]
    fn a_long_name_is_cut_and_known_to_be_cut() {
        let event =
            |name: String| Event::new(Kind::Refused).needing(Operation::Read.on_group(&name));
        assert!(!event("a".repeat(TEXT_BYTES_MAX)).is_name_cut());
        for character in ["a", "€", "🦀"] {
            let long = event(format!("a{}", character.repeat(10_000)));
            assert!(long.is_name_cut() && long.name.len() < TEXT_BYTES_MAX + 8);
        }
    }
}
