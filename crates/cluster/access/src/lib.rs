//! Applies the security metadata to clients: credentials, rights, quotas and audit.

mod authorizer;
mod quota;
mod users;

pub use authorizer::{
    Authorizer, Decision, Observer, Outcome, Refusal, Rights, allow_command, own_caller,
};
pub use quota::{Account, Meters, Mutation, NamedTopic, PAUSE_MAX};
pub use users::ClusterUsers;
