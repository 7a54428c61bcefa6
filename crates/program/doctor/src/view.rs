//! Whether the caller's permissions have shortened a list. Whoever judges the whole from a list must know that.

use thalweg_proto::security::v1::security_client::SecurityClient;
use thalweg_proto::security::v1::{Mode, WhoAmIRequest};
use thalweg_proto::stubs::Transport;

/// The members of this role may do everything.
const ADMIN_ROLE: &str = "admin";

/// The view of several pages or lists is the greatest of theirs.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum View {
    #[default]
    Whole,
    /// The gateway is of release 0.5.0 or earlier, and does not say.
    Unknown,
    Filtered,
}

impl View {
    /// From the field `filtered` of a response.
    pub fn of(filtered: Option<bool>) -> Self {
        match filtered {
            Some(false) => Self::Whole,
            None => Self::Unknown,
            Some(true) => Self::Filtered,
        }
    }

    /// As that field.
    pub fn filtered(self) -> Option<bool> {
        (self != Self::Unknown).then_some(self == Self::Filtered)
    }

    /// Adds another response.
    pub fn add(&mut self, filtered: Option<bool>) {
        *self = Self::of(filtered).max(*self);
    }

    /// Even an old gateway hides nothing from a caller whom no ACL limits.
    pub async fn settled(self, security: &mut SecurityClient<impl Transport>) -> Self {
        if self == Self::Unknown && is_unlimited(security).await { Self::Whole } else { self }
    }

    /// Says which `things` were not seen, if any.
    pub fn gap(self, things: &str) -> Option<String> {
        match self {
            Self::Whole => None,
            Self::Unknown => Some(format!(
                "your permissions may hide some {things}, and a gateway of release 0.5.0 or \
                 earlier does not say so"
            )),
            Self::Filtered => Some(format!("your permissions hide some {things}")),
        }
    }
}

/// Whether the caller is known to be allowed everything.
pub async fn is_unlimited(security: &mut SecurityClient<impl Transport>) -> bool {
    match security.who_am_i(WhoAmIRequest {}).await.map(tonic::Response::into_inner) {
        Ok(me) => me.mode() != Mode::On || me.roles.iter().any(|role| role == ADMIN_ROLE),
        // A release without this call has no ACLs.
        Err(status) => status.code() == tonic::Code::Unimplemented,
    }
}
