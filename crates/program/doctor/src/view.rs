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
    Filtered,
}

impl View {
    /// From the field `filtered` of a response.
    pub fn of(filtered: Option<bool>) -> Self {
        if filtered == Some(false) { Self::Whole } else { Self::Filtered }
    }

    pub fn is_filtered(self) -> bool {
        self == Self::Filtered
    }

    /// Adds another response.
    pub fn add(&mut self, filtered: Option<bool>) {
        *self = Self::of(filtered).max(*self);
    }

    /// Says which `things` were not seen, if any.
    pub fn gap(self, things: &str) -> Option<String> {
        self.is_filtered().then(|| format!("your permissions hide some {things}"))
    }
}

/// Whether the caller is known to be allowed everything.
pub async fn is_unlimited(security: &mut SecurityClient<impl Transport>) -> bool {
    let me = security.who_am_i(WhoAmIRequest {}).await.map(tonic::Response::into_inner);
    me.is_ok_and(|me| me.mode() != Mode::On || me.roles.iter().any(|role| role == ADMIN_ROLE))
}
