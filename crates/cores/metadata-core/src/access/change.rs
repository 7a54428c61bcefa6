//! Requests to change users, ACLs, roles, quotas and the authorization mode, and the reasons for refusing them.

use thalweg_types::{Caller, ErrorCode, Identity, Proof, ScramCredential, ScramMechanism};

use super::{
    Membership, Mode, Pass, PassHolder, QuotaEntity, QuotaKind, Rule, RuleFilter, SaltSecret,
};

/// The limit on each of a cluster's ACLs, memberships, credentials and quotas. Every node keeps all of them in memory.
pub const ENTRIES_MAX: usize = 100_000;

/// Longest name of a principal, role, resource or client id. Certificates' subjects are the longest in practice.
pub const NAME_BYTES_MAX: usize = 512;

/// One change. It happens whole or not at all, and sees the changes before it in the same request.
#[derive(Debug, Clone, PartialEq)]
pub enum SecurityChange {
    AddRule(Rule),
    RemoveRules(RuleFilter),
    /// The user's credentials of other mechanisms stay.
    SetCredentials {
        user: String,
        credentials: Vec<(ScramMechanism, ScramCredential)>,
    },
    DeleteCredential {
        user: String,
        mechanism: ScramMechanism,
    },
    /// Deletes the user's credentials and memberships. Its ACLs stay.
    DeleteUser {
        user: String,
    },
    AddMember(Membership),
    RemoveMember(Membership),
    SetMode(Mode),
    /// Sets [`ALLOW_EVERYONE`](super::ALLOW_EVERYONE).
    SetUnnamedOpen(bool),
    AlterQuotas {
        entity: QuotaEntity,
        /// `None` removes the quota.
        rates: Vec<(QuotaKind, Option<f64>)>,
        validate_only: bool,
    },
    /// It changes something only the first time, so one of several requests wins.
    VoidPass(PassHolder, Pass),
}

/// The result of a change that was accepted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Altered {
    /// False if everything was as requested already.
    pub is_changed: bool,
    /// By [`SecurityChange::RemoveRules`].
    pub removed_rules: Vec<Rule>,
}

/// The client that asks for a change, as the node that checked it reports it (S7).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requester {
    /// Principal and groups.
    pub identity: Identity,
    /// The client authenticated with a certificate or token, so it needs no password to connect again.
    pub is_passwordless: bool,
}

/// What a controller needs to store credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialPolicy {
    /// Random. Used if the cluster has none yet.
    pub new_salt_secret: SaltSecret,
    pub first_user: Option<FirstUser>,
}

/// The admin that a controller adds if no user has this name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstUser {
    pub name: String,
    pub credentials: Vec<(ScramMechanism, ScramCredential)>,
}

/// Why a [`SecurityChange`] was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecurityRefusal {
    #[error("invalid ACL: {0}")]
    InvalidRule(String),
    #[error("invalid role membership: {0}")]
    InvalidMembership(String),
    #[error("invalid credential: {0}")]
    InvalidCredential(String),
    #[error("invalid quota: {0}")]
    InvalidQuota(String),
    #[error("user {user:?} has no {mechanism} credential")]
    UnknownCredential { user: String, mechanism: ScramMechanism },
    #[error("there is no user {0:?}")]
    UnknownUser(String),
    #[error("too many {what}: the limit is {max}")]
    TooMany { what: &'static str, max: usize },
    #[error(
        "passwords are not accepted while anyone on the network can read the cluster's metadata: \
         set security.internal to require on every node"
    )]
    UnprotectedNetwork,
    #[error(
        "only an authenticated member of the role admin may turn authorization on, and {0} is \
         not one: add a user to the role with `thalweg role add admin User:NAME` and \
         authenticate as that user"
    )]
    NoAuthenticatedAdmin(String),
    #[error("only a member of the role admin may {action}, and {principal} is not one")]
    NotAdmin { principal: String, action: &'static str },
    #[error(
        "this would leave no admin who is known to be able to authenticate: first add a user \
         with a password to the role admin, or make the change as an admin with a certificate or \
         token"
    )]
    LastAdmin,
}

impl From<&Caller> for Requester {
    fn from(caller: &Caller) -> Self {
        let Identity { principal, groups, proof, .. } = &caller.identity;
        Self {
            identity: Identity { groups: groups.clone(), ..Identity::named(principal) },
            is_passwordless: matches!(proof, Proof::Certificate | Proof::Token),
        }
    }
}

impl SecurityRefusal {
    /// Kafka's code for the condition.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidRule(_) | Self::InvalidMembership(_) | Self::InvalidQuota(_) => {
                ErrorCode::InvalidRequest
            }
            Self::InvalidCredential(_) => ErrorCode::UnacceptableCredential,
            Self::UnknownCredential { .. } | Self::UnknownUser(_) => ErrorCode::ResourceNotFound,
            Self::TooMany { .. } | Self::UnprotectedNetwork | Self::LastAdmin => {
                ErrorCode::PolicyViolation
            }
            Self::NoAuthenticatedAdmin(_) | Self::NotAdmin { .. } => {
                ErrorCode::ClusterAuthorizationFailed
            }
        }
    }
}
