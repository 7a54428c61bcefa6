//! The result of a decision, with its reason.

use std::sync::Arc;

use thalweg_types::Identity;
use thalweg_types::access::Right;

use super::{ADMIN_ROLE, ALLOW_EVERYONE, Rule};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The client has the role `admin`, so ACLs do not apply.
    Admin,
    Allowed(Arc<Rule>),
    /// Allowed, because no ACL names the resource and [`ALLOW_EVERYONE`] is on.
    Open,
    Denied(Arc<Rule>),
    /// Refused, because no ACL matches.
    NoRule,
}

impl Verdict {
    pub fn is_allowed(&self) -> bool {
        matches!(self, Self::Admin | Self::Allowed(_) | Self::Open)
    }

    /// The ACL that decided, if one did.
    pub fn rule(&self) -> Option<&Rule> {
        match self {
            Self::Allowed(rule) | Self::Denied(rule) => Some(rule),
            Self::Admin | Self::Open | Self::NoRule => None,
        }
    }

    /// One sentence that names the deciding ACL, or the ACL that would allow the request.
    pub fn explain(&self, identity: &Identity, right: Right<'_>) -> String {
        let principal = &identity.principal;
        match self {
            Self::Admin => format!("{principal} may {right}: it has the role {ADMIN_ROLE}"),
            Self::Allowed(rule) => format!("{principal} may {right}, by the ACL: {rule}"),
            Self::Open => {
                format!("{principal} may {right}: no ACL names it, and {ALLOW_EVERYONE} is true")
            }
            Self::Denied(rule) => format!("{principal} may not {right}, by the ACL: {rule}"),
            Self::NoRule => {
                let missing = Rule::allowing(principal, right);
                format!("{principal} may not {right}: no ACL allows it, such as: {missing}")
            }
        }
    }
}
