//! The facts of security, and the keys that they are stored under.
//!
//! A key follows the byte 11. Numbers are Kafka's, or those of [`QuotaKind`]. A text is its length in 4 bytes and its UTF-8.
//!
//! ```text
//!  0                                                                         the mode, unless it is off
//!  1                                                                         the salt secret
//!  2 resource[1] pattern[1] operation[1] permission[1] name principal host   an ACL
//!  3 member role                                                             a membership
//!  4 mechanism[1] user                                                       a credential
//!  5 kind[1] (type name)+                                                    a quota; a default's name is empty
//!  6                                                                         that resources without an ACL are open
//!  7 kind[1] principal                                                       a user's void passes
//! ```

use std::fmt;
use std::sync::Arc;

use thalweg_types::{ScramCredential, ScramMechanism};

use super::{
    ALLOW_EVERYONE, Membership, Mode, Pass, PassHolder, QuotaEntity, QuotaKind, Rate, Rule,
};

/// A fact about users, ACLs, roles, quotas or passes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecurityFact {
    ModeSet(Mode),
    /// Whether resources that no ACL names are open.
    UnnamedOpenSet(bool),
    /// Written once, with the cluster's first credential.
    SaltSecretSet(SaltSecret),
    RuleAdded(Rule),
    RuleRemoved(Rule),
    MemberAdded(Membership),
    MemberRemoved(Membership),
    CredentialSet {
        user: String,
        mechanism: ScramMechanism,
        credential: Arc<ScramCredential>,
    },
    CredentialRemoved {
        user: String,
        mechanism: ScramMechanism,
    },
    /// `None` removes the quota.
    QuotaSet {
        entity: QuotaEntity,
        kind: QuotaKind,
        rate: Option<Rate>,
    },
    /// In order. An empty list removes the entry. Needs [`PASS_LEVEL`](crate::PASS_LEVEL).
    VoidPassesSet {
        holder: PassHolder,
        passes: Vec<Pass>,
    },
}

/// The entity that a [`SecurityFact`] is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecurityKey {
    Mode,
    SaltSecret,
    Rule(Box<Rule>),
    Membership(Membership),
    Credential(String, ScramMechanism),
    Quota(QuotaEntity, QuotaKind),
    UnnamedOpen,
    VoidPasses(PassHolder),
}

/// Lets all nodes invent the same salt for an unknown user, so authentication does not reveal who exists. `Debug` hides it (S8).
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("SaltSecret")]
pub struct SaltSecret(pub [u8; 32]);

impl SecurityFact {
    /// The fact that removes what this one sets. `None` for a removal, and for the secret and void passes, which stay.
    pub(crate) fn undone(self) -> Option<Self> {
        match self {
            Self::ModeSet(_) => Some(Self::ModeSet(Mode::Off)),
            Self::UnnamedOpenSet(_) => Some(Self::UnnamedOpenSet(false)),
            Self::RuleAdded(rule) => Some(Self::RuleRemoved(rule)),
            Self::MemberAdded(membership) => Some(Self::MemberRemoved(membership)),
            Self::CredentialSet { user, mechanism, .. } => {
                Some(Self::CredentialRemoved { user, mechanism })
            }
            Self::QuotaSet { entity, kind, .. } => {
                Some(Self::QuotaSet { entity, kind, rate: None })
            }
            Self::SaltSecretSet(_)
            | Self::VoidPassesSet { .. }
            | Self::RuleRemoved(_)
            | Self::MemberRemoved(_)
            | Self::CredentialRemoved { .. } => None,
        }
    }

    pub fn key(&self) -> SecurityKey {
        match self {
            Self::ModeSet(_) => SecurityKey::Mode,
            Self::UnnamedOpenSet(_) => SecurityKey::UnnamedOpen,
            Self::SaltSecretSet(_) => SecurityKey::SaltSecret,
            Self::RuleAdded(rule) | Self::RuleRemoved(rule) => {
                SecurityKey::Rule(Box::new(rule.clone()))
            }
            Self::MemberAdded(membership) | Self::MemberRemoved(membership) => {
                SecurityKey::Membership(membership.clone())
            }
            Self::CredentialSet { user, mechanism, .. }
            | Self::CredentialRemoved { user, mechanism } => {
                SecurityKey::Credential(user.clone(), *mechanism)
            }
            Self::QuotaSet { entity, kind, .. } => SecurityKey::Quota(entity.clone(), *kind),
            Self::VoidPassesSet { holder, .. } => SecurityKey::VoidPasses(holder.clone()),
        }
    }
}

impl SecurityKey {
    pub(crate) fn push_to(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Mode => bytes.push(0),
            Self::SaltSecret => bytes.push(1),
            Self::Rule(rule) => {
                let Rule { resource, pattern, name, principal, host, operation, permission } =
                    &**rule;
                let codes = [resource.code(), pattern.code(), operation.code(), permission.code()];
                bytes.push(2);
                bytes.extend(codes.map(i8::unsigned_abs));
                push_texts(bytes, &[name, principal, host.as_str()]);
            }
            Self::Membership(Membership { member, role }) => {
                bytes.push(3);
                push_texts(bytes, &[member, role]);
            }
            Self::Credential(user, mechanism) => {
                bytes.extend([4, mechanism.code().unsigned_abs()]);
                push_texts(bytes, &[user]);
            }
            Self::Quota(entity, kind) => {
                bytes.extend([5, *kind as u8]);
                for (part, name) in entity.parts() {
                    push_texts(bytes, &[part, name.as_deref().unwrap_or_default()]);
                }
            }
            Self::UnnamedOpen => bytes.push(6),
            Self::VoidPasses(PassHolder { kind, principal }) => {
                bytes.extend([7, *kind as u8]);
                push_texts(bytes, &[principal]);
            }
        }
    }
}

fn push_texts(bytes: &mut Vec<u8>, texts: &[&str]) {
    for text in texts {
        bytes.extend(u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes());
        bytes.extend(text.as_bytes());
    }
}

/// For the controller's log. It shows no secret.
impl fmt::Display for SecurityFact {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::ModeSet(mode) => format!("authorization set to {mode}"),
            Self::UnnamedOpenSet(is_open) => format!("{ALLOW_EVERYONE} set to {is_open}"),
            Self::SaltSecretSet(_) => "salt secret created".to_owned(),
            Self::RuleAdded(rule) => format!("rule added: {rule}"),
            Self::RuleRemoved(rule) => format!("rule removed: {rule}"),
            Self::MemberAdded(it) => format!("{} added to role {}", it.member, it.role),
            Self::MemberRemoved(it) => format!("{} removed from role {}", it.member, it.role),
            Self::CredentialSet { user, mechanism, .. } => {
                format!("{mechanism} credential of user {user:?} set")
            }
            Self::CredentialRemoved { user, mechanism } => {
                format!("{mechanism} credential of user {user:?} deleted")
            }
            Self::QuotaSet { entity, kind, rate: Some(rate) } => {
                format!("{kind} of {entity} set to {}", rate.get())
            }
            Self::QuotaSet { entity, kind, rate: None } => format!("{kind} of {entity} removed"),
            Self::VoidPassesSet { holder, passes } => format!("void {holder}: {}", passes.len()),
        };
        formatter.write_str(&text)
    }
}
