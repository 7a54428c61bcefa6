//! Applies the security metadata to clients: credentials, rights, quotas and audit.

mod authorizer;
mod users;

pub use authorizer::{Authorizer, Decision, Observer, Outcome, Refusal, Rights, allow_command};
pub use users::ClusterUsers;
